/*
 * Judging progress: which tuples of process states lead to which.
 *
 * An *exchange* is one action of one process, alone, or followed by all messages that it and one
 * other process then send each other, in order, until both are silent; or all that is answered is
 * lost, if that is asked for as well. It begins and ends with an empty network, so it leads from one
 * tuple of process states to another.
 */

/* Replace each of these tuples by its least renaming. */
API void least_tuples(struct tables *t, struct worker *x, int32_t *tuples, word count)
{
    for (word n = t->processes; count; count--, tuples += n) {
        for (word p = 0; p < n; p++)
            x->states[p] = tuples[p];
        least_states(t, x, x->states);
        for (word p = 0, r = x->buffer[0]; p < n; p++)
            tuples[p] = (int32_t)rename_one(t, x->states[t->former_process[n * r + p]], r);
    }
}

/* The entry of a delivery; 0 if it does nothing, MISS if the model must be asked first. */
static word step_of(struct tables *t, word state, word message)
{
    word entry = map_find(t->steps, join(state, message));
    if (entry != MISS)
        return entry;
    if (t->prunes) {
        word kept = map_find(t->kept, join(state, message));
        if (kept == MISS)
            return ask(t, ASK_KEPT, state, message);
        if (kept == 0)
            return 0;
        message = kept - 1;
        entry = map_find(t->steps, join(state, message));
    }
    return entry == MISS ? ask(t, ASK_STEP, state, message) : entry;
}

/* Queue the messages of a step to `target`; returns the new end of the queue. */
static word enqueue(struct tables *t, struct entry *entry, word target, word *queue, word end)
{
    struct set *messages = set_of(t, low(entry->changes[target]));
    for (word i = 0; i < messages->count && end < LONGEST_TALK; i++, end++) {
        queue[2 * end] = messages->tokens[i];
        queue[2 * end + 1] = target;
    }
    return end;
}

/* Both states after `p` takes an action and talks with `q`, packed; or MISS.

   If it `loses` the answers, `q` only hears what `p` says first. */
static word talk(struct tables *t, struct exchanges *g, word p, word q, word other,
                 struct entry *entry, bool loses)
{
    word state = entry->after;
    word end = enqueue(t, entry, q, g->queue, 0);
    for (word i = 0; i < end; i++) {
        word receiver = g->queue[2 * i + 1];
        word step = step_of(t, receiver == p ? state : other, g->queue[2 * i]);
        if (step == MISS)
            return MISS;
        if (step == 0)
            continue;
        struct entry *answer = entry_of(t, step);
        *(receiver == p ? &state : &other) = answer->after;
        if (!loses)
            end = enqueue(t, answer, receiver == p ? q : p, g->queue, end);
    }
    return join(state, other);
}

/* The tuple after an exchange of `p` and `q` (none if they are equal), or MISS. */
static word after_exchange(struct tables *t, struct exchanges *g, const int32_t *tuple, word p,
                           word q, word action, struct entry *entry, bool loses)
{
    word n = t->processes;
    int32_t *trial = memcpy(g->trial, tuple, (size_t)n * sizeof *tuple);
    if (p == q)
        trial[p] = (int32_t)entry->after;
    else {
        word key = (word)tuple[p] << 35 | (word)tuple[q] << 7 | action << 1 | loses;
        word both = map_find(g->talks, key);
        if (both == MISS) {
            both = talk(t, g, p, q, tuple[q], entry, loses);
            if (both == MISS)
                return MISS;
            map_put(g->talks, key, both);
        }
        trial[p] = (int32_t)high(both);
        trial[q] = (int32_t)low(both);
    }
    least_tuples(t, g->worker, trial, 1);
    word found = (word)*place_of_row(&g->tuples, (uint32_t *)trial) - 1;
    g->stray |= found == MISS;
    return found;
}

/* Write the tuples that one exchange leads to, first the tuple itself; how many, or MISS. */
static word expand_tuple(struct tables *t, struct exchanges *g, word number, word *out)
{
    word n = t->processes, count = 0;
    const int32_t *tuple = (int32_t *)g->tuples.rows + n * number;
    out[count++] = number;
    for (word p = 0; p < n; p++) {
        if (tuple[p] == DOWN)
            continue;
        const word *actions = g->rows + g->actions[tuple[p]];
        for (word action = 0; action < actions[0]; action++) {
            struct entry *entry = (struct entry *)(g->rows + actions[1 + action]);
            for (word way = 0; way < (g->loses ? 2 * n : n); way++) {
                word q = way % n;
                if (tuple[q] == DOWN)
                    continue;
                word found = after_exchange(t, g, tuple, p, q, action, entry, way >= n);
                if (found == MISS)
                    return MISS;
                word i = 0;
                while (i < count && out[i] != found)
                    i++;
                out[i] = found;
                count = max(count, i + 1);
            }
        }
    }
    return count;
}

/* Where exchanges lead from many tuples: `counts` a tuple, `out` one after the other.

   Returns where it stopped: a table or the output has no room, or the model must be asked. */
API word expand_tuples(struct tables *t, struct exchanges *g, word *tuples, word first, word end,
                       word *counts, word *out, word room)
{
    word most = 1 + 2 * t->processes * t->processes * MOST_ACTIONS, place = 0;
    for (word i = first; i < end; i++) {
        if ((g->talks->count + most) * 2 > g->talks->mask || place + most > room)
            return i;
        word count = expand_tuple(t, g, tuples[i], out + place);
        if (count == MISS)
            return i;
        counts[i] = count;
        place += count;
    }
    return end;
}
