/* Rows: what a process in a state does with a channel, or by itself. All stand in the arena. */

/* One outcome of a step. */
struct entry {
    word after; /* the state of the process */
    uint32_t kind;
    uint32_t other; /* the next outcome of the same delivery, or 0 */
    word facts;
    word changes[]; /* [process] -> number of the change of its link << 32 | messages it is sent */
};

/* What several quiet steps add. */
struct bundle {
    word facts;
    word count;
    struct sent {
        word target, messages;
    } sent[];
};

struct row {
    word moves;   /* steps that change the state of the process */
    word quiets;  /* steps that do not */
    word bundle;  /* of all quiet ones */
    word state;   /* of the process */
    word channel; /* without what cannot matter */
    word adding;  /* quiet steps that may add anything */
    word entries[]; /* of all moves, then of these quiet steps */
};

static struct entry *entry_of(struct tables *t, word place)
{
    return (struct entry *)&t->arena[place];
}

static struct row *row_at(struct tables *t, word place)
{
    return (struct row *)&t->arena[place];
}

static struct bundle *bundle_of(struct tables *t, word row)
{
    return (struct bundle *)&t->arena[row_at(t, row)->bundle];
}

/* Add up in `sums` and `facts` what the quiet steps of a state add; false if there is no room. */
static bool add_up(struct tables *t, struct worker *x, word state, const word *entries, word count,
                   word *facts)
{
    *facts = 0;
    for (word p = 0; p < t->processes; p++)
        x->sums[p] = 0;
    for (word i = 0; i < count; i++) {
        struct entry *entry = entry_of(t, entries[i]);
        if (entry->after != state)
            continue;
        *facts = unite_sets(t, x, *facts, entry->facts, true);
        if (*facts == MISS)
            return false;
        for (word p = 0; p < t->processes; p++) {
            x->sums[p] = unite_sets(t, x, x->sums[p], low(entry->changes[p]), true);
            if (x->sums[p] == MISS)
                return false;
        }
    }
    return true;
}

/* Can a quiet step add anything? */
static bool may_add(struct tables *t, struct entry *entry)
{
    word adds = entry->facts;
    for (word p = 0; p < t->processes; p++)
        adds |= low(entry->changes[p]);
    return adds != 0;
}

/* Write the row of these entries; returns its place in the arena, or MISS. */
static word add_row(struct tables *t, struct worker *x, word state, word channel, word *entries,
                 word count)
{
    word facts;
    if (!add_up(t, x, state, entries, count, &facts))
        return MISS;
    word most = sizeof(struct bundle) + sizeof(struct row) + t->processes * sizeof(struct sent);
    if (t->arena_top + most / (word)sizeof(word) + count > t->arena_capacity)
        return MISS;
    struct bundle *bundle = (struct bundle *)&t->arena[t->arena_top];
    *bundle = (struct bundle){.facts = facts};
    for (word p = 0; p < t->processes; p++)
        if (x->sums[p])
            bundle->sent[bundle->count++] = (struct sent){p, x->sums[p]};
    struct row *row = (struct row *)&bundle->sent[bundle->count];
    *row = (struct row){.bundle = t->arena_top, .state = state, .channel = channel};
    for (word i = 0; i < count; i++)
        if (entry_of(t, entries[i])->after != state)
            row->entries[row->moves++] = entries[i];
    for (word i = 0; i < count; i++) {
        struct entry *entry = entry_of(t, entries[i]);
        if (entry->after == state && may_add(t, entry))
            row->entries[row->moves + row->adding++] = entries[i];
    }
    row->quiets = count - row->moves;
    t->arena_top = row->entries + row->moves + row->adding - t->arena;
    return (word *)row - t->arena;
}

/* The row of a process for the messages of a channel, or MISS. */
static word new_row(struct tables *t, struct worker *x, word state, word channel)
{
    word key = join(state, channel);
    word kept = prune(t, x, state, channel);
    if (kept == MISS)
        return MISS;
    if (kept != channel) {
        word known = map_find(t->rows, join(state, kept));
        if (known != MISS)
            return remember(t, &t->rows, key, known);
    }
    struct set *set = set_of(t, kept);
    word *entries = x->buffer + LARGEST_SET, count = 0;
    bool complete = true;
    for (word i = 0; i < set->count; i++) {
        word place = map_find(t->steps, join(state, set->tokens[i]));
        if (place == MISS) {
            complete = false;
            ask(t, ASK_STEP, state, set->tokens[i]);
        }
        for (; place > 0; place = entry_of(t, place)->other)
            entries[count++] = place;
    }
    if (!complete)
        return MISS;
    word row = add_row(t, x, state, kept, entries, count);
    if (kept != channel)
        row = remember(t, &t->rows, join(state, kept), row);
    return remember(t, &t->rows, key, row);
}

static word row_of(struct tables *t, struct worker *x, word state, word channel, bool fill)
{
    word known = map_find(t->rows, join(state, channel));
    return known == MISS && fill ? new_row(t, x, state, channel) : known;
}

/* The row of the same process for the same channel after more was sent on it, or MISS. */
static word row_after(struct tables *t, struct worker *x, word row, word messages, bool fill)
{
    if (messages == 0)
        return row;
    word key = join(row, messages);
    word known = map_find(t->added, key);
    if (known != MISS || !fill)
        return known;
    word both = unite_sets(t, x, row_at(t, row)->channel, messages, fill);
    if (both == MISS)
        return MISS;
    return remember(t, &t->added, key, row_of(t, x, row_at(t, row)->state, both, fill));
}

/* The row of what a process does by itself, or MISS. */
static word local_row(struct tables *t, word state, bool fill)
{
    word row = t->local_row[state];
    return row == MISS && fill ? ask(t, ASK_LOCAL, state, 0) : row;
}

/* --- What the model answers -------------------------------------------------------------------- */

/* What a step makes of a link to another process: the number of the change, and the messages. */
static word change_of(struct tables *t, word state, word other, word after, word messages)
{
    word place = state * t->processes + other;
    word effect = pair(t->effects, after, messages, true);
    if (effect == MISS || !has_room(t, t->numbered))
        return MISS;
    word number = map_find(t->numbered, join(place, effect));
    if (number == MISS) {
        number = t->changes[place]++;
        map_put(t->numbered, join(place, effect), number);
    }
    return join(min(number, UNNUMBERED), messages);
}

/* Write what a process does in `state`, with other names; returns where, or MISS.

   `said` is an entry with the names that the processes had, and its changes are messages alone. */
static word write_entry(struct tables *t, struct worker *x, word process, word state,
                        word renaming, const word *said)
{
    word n = t->processes, after = t->rename_state[said[0] * t->renamings + renaming];
    for (word q = 0; q < n; q++) {
        word former = t->former_process[n * renaming + q];
        word messages = rename_tokens(t, x, renaming, said[3 + former]);
        x->sums[q] = 0;
        if (messages != MISS && (q != process || n == 1))
            x->sums[q] = change_of(t, state, q, after, messages);
        if (messages == MISS || x->sums[q] == MISS)
            return MISS;
    }
    word facts = rename_tokens(t, x, renaming, said[2]), place = t->arena_top;
    if (facts == MISS || place + 3 + n > t->arena_capacity)
        return MISS;
    *entry_of(t, place) = (struct entry){after, (uint32_t)said[1], 0, facts};
    copy_words(x->sums, entry_of(t, place)->changes, n);
    t->arena_top += 3 + n;
    return place;
}

/* Write the outcomes of a delivery, under all names; false if there is no room. */
API bool write_steps(struct tables *t, struct worker *x, word process, word state, word message,
                     word *said, word count)
{
    for (word r = 0; r < t->renamings; r++) {
        word image = t->rename_state[state * t->renamings + r];
        word key = join(image, t->rename_token[message * t->renamings + r]);
        if (map_find(t->steps, key) != MISS)
            continue;
        word name = t->rename_process[t->processes * r + process], place = 0;
        for (word i = count - 1; i >= 0; i--) {
            word other = place;
            place = write_entry(t, x, name, image, r, said + i * (3 + t->processes));
            if (place == MISS)
                return false;
            entry_of(t, place)->other = (uint32_t)other;
        }
        if (!has_room(t, t->steps))
            return false;
        map_put(t->steps, key, place);
    }
    return true;
}

/* Write all that a process may do by itself, one after the other; false if there is no room. */
API bool write_actions(struct tables *t, struct worker *x, word process, word state, word *said,
                       word count)
{
    word *entries = x->buffer + LARGEST_SET;
    for (word i = 0; i < count; i++) {
        entries[i] = write_entry(t, x, process, state, 0, said + i * (3 + t->processes));
        if (entries[i] == MISS)
            return false;
    }
    t->local_row[state] = add_row(t, x, state, 0, entries, count);
    return t->local_row[state] != MISS;
}

/* Write what is kept of a message in a state, or MISS for nothing, under all names. */
API bool write_kept(struct tables *t, struct worker *x, word state, word message, word kept)
{
    for (word r = 0, g = t->renamings; r < g; r++) {
        if (!has_room(t, t->kept))
            return false;
        map_put(t->kept, join(t->rename_state[state * g + r], t->rename_token[message * g + r]),
                kept == MISS ? 0 : t->rename_token[kept * g + r] + 1);
    }
    return true;
}

/* --- Forgetting rows -------------------------------------------------------------------------- */

/* Copy words to the end of a new arena; returns their place there. */
static word move_to(word *arena, word *top, const void *from, word size)
{
    word place = *top;
    copy_words(from, arena + place, size / (word)sizeof(word));
    *top += size / (word)sizeof(word);
    return place;
}

/* Copy to a new arena what cannot be worked out again without the model; returns where it ends.

   These are sets, steps, and the rows of what processes do by themselves in the first `states`. */
API word keep_answers(struct tables *t, word states, word *arena)
{
    word top = 1, entry = sizeof(struct entry) + t->processes * sizeof(word);
    for (word i = 1; i < t->set_count; i++) {
        struct set *set = set_of(t, i);
        t->sets[i] = move_to(arena, &top, set, sizeof(struct set) + set->count * sizeof(word));
    }
    for (word i = 0; i <= t->steps->mask; i++) {
        struct place *place = &t->steps->places[i];
        word from = place->key ? place->value : 0;
        place->value = from ? top : 0;
        for (; from; from = entry_of(t, from)->other) {
            struct entry *to = (struct entry *)&arena[move_to(arena, &top, entry_of(t, from), entry)];
            to->other = to->other ? (uint32_t)top : 0;
        }
    }
    for (word state = 0; state < states; state++) {
        if (t->local_row[state] == MISS)
            continue;
        struct row *row = row_at(t, t->local_row[state]);
        struct bundle *bundle = bundle_of(t, t->local_row[state]);
        word count = row->moves + row->adding;
        for (word i = 0; i < count; i++)
            row->entries[i] = move_to(arena, &top, entry_of(t, row->entries[i]), entry);
        row->bundle = move_to(arena, &top, bundle,
                              sizeof(struct bundle) + bundle->count * sizeof(struct sent));
        t->local_row[state] =
            move_to(arena, &top, row, sizeof(struct row) + count * sizeof(word));
    }
    return top;
}
