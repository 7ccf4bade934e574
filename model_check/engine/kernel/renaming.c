/* Symmetry: of all renamings of a state, the least one stands for it. */

/* The state of a process after renaming. DOWN stays as it is, and is the greatest. */
static uint32_t rename_one(struct tables *t, word state, word renaming)
{
    return (uint32_t)(state == DOWN ? DOWN : t->rename_state[state * t->renamings + renaming]);
}

/* Is a renaming of these process states less than `least` (-1), which it replaces then, or more? */
static word compare_renamed(struct tables *t, const word *states, word r, word *least)
{
    word n = t->processes, p = 0, state = 0;
    const word *former = t->former_process + n * r;
    while (p < n && (state = rename_one(t, states[former[p]], r)) == least[p])
        p++;
    if (p == n || state > least[p])
        return p < n;
    for (; p < n; p++)
        least[p] = rename_one(t, states[former[p]], r);
    return -1;
}

/* The renamings that make these process states least: a list in `buffer`, and its length.

   Only those are tried that put a process first which can have the least state there. */
static word least_states(struct tables *t, struct worker *x, const word *states)
{
    word n = t->processes, *ties = x->buffer, *least = ties + t->renamings, count = 0;
    word first = INT64_MAX;
    for (word p = 0; p < n; p++)
        first = min(first, states[p] == DOWN ? INT64_MAX : t->least_state[states[p]]);
    least[0] = INT64_MAX;
    for (word p = 0; p < n; p++) {
        if (states[p] == DOWN ? first < INT64_MAX : first < t->least_state[states[p]])
            continue;
        for (word i = t->first_starts[p], end = t->first_starts[p + 1]; i < end; i++) {
            word order = compare_renamed(t, states, t->by_first[i], least);
            count = order < 0 ? 0 : count;
            if (order <= 0)
                ties[count++] = t->by_first[i];
        }
    }
    return count;
}

/* The links and facts of a renamed state; false on a miss. */
static bool rename_links(struct tables *t, struct worker *x, word renaming, const word *links,
                         word *to, bool fill)
{
    const word *names = t->rename_process + t->processes * renaming;
    const uint32_t *halves = t->rename_half + renaming;
    for (word place = 0; place < t->links; place++) {
        word p = names[end_of(t, place, LOWER)], q = names[end_of(t, place, HIGHER)];
        word mine = halves[high(links[place]) * t->renamings];
        word theirs = halves[low(links[place]) * t->renamings];
        to[link_of(t, p, q)] = p > q ? join(theirs, mine) : join(mine, theirs);
    }
    to[t->links] = rename_set(t, x, renaming, links[t->links], fill);
    return to[t->links] != MISS;
}

/* Is `a` before `b` in the order of their words? */
static bool is_less(const word *a, const word *b, word count)
{
    word i = 0;
    while (i < count && a[i] == b[i])
        i++;
    return i < count && a[i] < b[i];
}

/* Replace `to` by its least renaming: states first, ties by links; false on a miss. */
static bool make_least(struct tables *t, struct worker *x, bool fill)
{
    word count = least_states(t, x, x->to_states);
    if (count == 1 && x->buffer[0] == 0)
        return true;
    word size = t->links + 1;
    word *best = x->best, *trial = best + size;
    word *ties = x->buffer + 3 * LARGEST_SET; /* renaming a set uses the buffer */
    copy_words(x->buffer, ties, count);
    for (word i = 0; i < count; i++) {
        if (!rename_links(t, x, ties[i], x->to, trial, fill))
            return false;
        if (i == 0 || is_less(trial, best, size))
            copy_words(trial, best, size);
    }
    copy_words(best, x->to, size);
    return true;
}
