/*
 * Breadth-first search of every state, for models to which the reductions do not apply.
 *
 * A *leaf* is the state of a process with the messages in flight from it, and a *line* is the
 * contents of one channel. A state has a leaf for each process, and a set of facts. A step reads
 * the leaf of its process and at most one incoming line; it changes that leaf, that line and the
 * facts. So the steps of a leaf for one line can be cached as a *row*, computed by Python.
 *
 * Threads have no lines. The last leaf is their memory, which a step uses instead of a line.
 */

struct step {
    uint32_t leaf, line; /* after the step */
    uint32_t facts;      /* the facts that it records */
    uint32_t cause;
};

static const uint32_t *leaves_of(struct graph *g, word state)
{
    return g->states->words.at + state * g->states->width;
}

static word part_of(struct graph *g, word leaf, word part)
{
    return g->parts[leaf * (LINES + g->processes) + part];
}

static word ask_for(struct graph *g, word what, word left, word right)
{
    g->question = (struct question){what, left, right};
    return MISS;
}

/* Store the row that was requested from Python. Return false if there is no room. */
API bool write_row(struct graph *g, const uint32_t *row, word count)
{
    if (g->written_count + count >= g->written_room || 2 * g->steps->count > g->steps->mask)
        return false;
    word key = join(g->question.state, g->question.message), size = sizeof(struct step) / sizeof *row;
    map_put(g->steps, key, join(g->written_count / size, count / size));
    for (word i = 0; i < count; i++)
        g->written[g->written_count++] = row[i];
    return true;
}

/* --- The successors of one state -------------------------------------------------------------- */

/* Write the successor and cause of a step of `p` that reads from `q`; MISS if Python is needed. */
static word step_to(struct graph *g, const uint32_t *from, word p, word q, word line,
                    const struct step *step, uint32_t *to)
{
    word n = g->processes, leaf = g->has_memory ? step->line : from[q], facts = from[n];
    if (!g->has_memory && step->line != line &&
        (leaf = map_find(g->leaves, join(from[q], step->line))) == MISS)
        return ask_for(g, ASK_LEAF, from[q], step->line);
    if (step->facts && (facts = map_find(g->unions, join(from[n], step->facts))) == MISS)
        return ask_for(g, ASK_FACTS, from[n], step->facts);
    memcpy(to, from, (size_t)n * sizeof *from);
    to[q] = (uint32_t)leaf;
    to[p] = step->leaf;
    to[n] = (uint32_t)facts;
    to[n + 1] = step->cause | (step->cause & MUST && facts != from[n] ? GOES_ON : 0);
    __builtin_prefetch(home_slot(g->states, to, g->states->width));
    return 0;
}

/* Set `next` to all successors of a state. Return their number, or MISS if Python is needed. */
static word successors(struct graph *g, const uint32_t *from)
{
    word n = g->processes, count = 0;
    for (word p = 0; p < n - g->has_memory; p++)
        for (word q = g->has_memory ? n - 1 : 0; q < n; q++) {
            word leaf = g->has_memory ? from[p] * n + p : from[p];
            word line = g->has_memory ? from[q] : part_of(g, from[q], LINES + p);
            if (p != q && !line && !g->has_memory)
                continue;
            word row = map_find(g->steps, join(leaf, line));
            if (row == MISS)
                return ask_for(g, ASK_ROW, leaf, line);
            if (count + low(row) > g->most)
                return ask_for(g, ASK_ROOM, count + low(row), 0);
            const struct step *step = (struct step *)g->written + high(row);
            for (word i = 0; i < low(row); i++)
                if (step_to(g, from, p, q, line, step + i, g->next + count++ * (n + 2)) == MISS)
                    return MISS;
        }
    return count;
}

/* --- Breadth first ---------------------------------------------------------------------------- */

/* Return the number of a successor. A step that changes no process stays on the same level. */
static uint32_t meet(struct graph *g, uint32_t from, const uint32_t *to, uint32_t cause)
{
    uint32_t state = number_row(g->states, to, g->states->width), depth = g->depths[from] + (cause & MOVES_ONE);
    if (g->depths[state] <= depth || (g->lost != MISS && g->depths[state] != NEVER))
        return state;
    g->depths[state] = depth;
    g->before[state] = from;
    g->by[state] = cause >> FLAGS;
    if (cause & MOVES_ONE && g->lost == MISS)
        g->later[g->put_off++] = state;
    else
        g->queue[g->placed++] = state;
    return state;
}

/* Add an initial state with these leaves. */
API void begin(struct graph *g, const uint32_t *leaves)
{
    uint32_t state = number_row(g->states, leaves, g->states->width);
    if (g->depths[state]) {
        g->depths[state] = 0;
        g->before[state] = g->queue[g->placed++] = state;
    }
}

/* Advance to the next level of the search. */
static void next_level(struct graph *g)
{
    g->level++;
    for (word i = 0; i < g->put_off; i++)
        if (g->depths[g->later[i]] == g->level)
            g->queue[g->placed++] = g->later[i];
    g->put_off = 0;
}

/* Visit the successors in `next`, and add a stuttering edge from the state to itself. */
static void meet_all(struct graph *g, uint32_t state, word count)
{
    word width = g->processes + 2, edge = g->first ? g->first[g->expanded] : 0, goes_on = 0;
    for (word i = 0; i < count; i++) { /* prefetch, so that the cache misses overlap */
        word known = max(*home_slot(g->states, g->next + i * width, g->states->width), 1) - 1;
        __builtin_prefetch(leaves_of(g, known));
        __builtin_prefetch(&g->depths[known]);
    }
    for (word i = 0; i <= count; i++) {
        const uint32_t *to = g->next + i * width;
        uint32_t cause = i < count ? to[width - 1] : 0;
        uint32_t after = i < count ? meet(g, state, to, cause) : state;
        goes_on |= cause & GOES_ON;
        if (i < count && g->lost == MISS) {
            g->counts[2 * (cause >> FLAGS)]++;
            g->counts[2 * (cause >> FLAGS) + 1] += after != state;
        }
        if (g->first) {
            g->after[edge + i] = after;
            g->cause[edge + i] = cause >> FLAGS;
            g->first[g->expanded + 1] = (uint32_t)(edge + i + 1);
        }
    }
    if (!goes_on && !g->outside[state])
        g->ends[g->ended++] = state;
}

/* Redirect the last edge of one more state to the state after every possible loss. */
static void lose_all(struct graph *g)
{
    uint32_t state = g->queue[g->lost];
    for (word p = 0; p < g->processes; p++)
        g->next[p] = (uint32_t)part_of(g, leaves_of(g, state)[p], WITHOUT);
    g->next[g->processes] = leaves_of(g, state)[g->processes];
    uint32_t after = meet(g, state, g->next, 0);
    g->after[g->first[++g->lost] - 1] = after;
}

/* Expand the states in the queue up to `end`; false if Python must answer `question` first. */
API bool expand_states(struct graph *g, word end)
{
    for (;;) {
        bool loses = g->lost != MISS && g->lost < g->expanded;
        if (!loses && g->expanded >= min(g->placed, end))
            return true;
        bool has_none = loses || g->outside[g->queue[g->expanded]];
        word count = has_none ? 0 : successors(g, leaves_of(g, g->queue[g->expanded]));
        if (count == MISS)
            return false;
        if ((word)g->states->count + count + 1 >= (word)g->states->capacity ||
            (g->first && g->first[g->expanded] + count >= g->edge_room))
            return ask_for(g, ASK_ROOM, count, 0) != MISS;
        if (loses) {
            lose_all(g);
            continue;
        }
        meet_all(g, g->queue[g->expanded], count);
        if (++g->expanded == g->placed)
            next_level(g);
    }
}
