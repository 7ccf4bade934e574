/*
 * Every state one by one, without a reduction: where the reductions do not hold.
 *
 * A process with all that is under way from it is its *leaf*. A state has a leaf for each process,
 * and a set of facts. A step reads the leaf of its process and at most one line to it; it changes
 * that leaf, what is left on the line, and the facts. So all steps of a leaf for one line are a row,
 * which Python writes when it is asked for it.
 */

struct step {
    uint32_t leaf, line; /* after it */
    uint32_t facts;      /* that it records */
    uint32_t cause;
};

/* A step leads from one state to that in `row`. One that moves nothing leads to the same level. */
static uint32_t meet(struct graph *g, uint32_t from, uint32_t cause)
{
    uint32_t state = number_row(&g->states, g->row), depth = g->depths[from] + (cause & MOVES_ONE);
    if (g->first) {
        g->after[g->edges] = state;
        g->cause[g->edges++] = cause >> FLAGS;
    }
    if (g->depths[state] <= depth || (g->again && g->depths[state] != NEVER))
        return state;
    g->depths[state] = depth;
    g->before[state] = from;
    g->by[state] = cause >> FLAGS;
    if (cause & MOVES_ONE && !g->again)
        g->later[g->put_off++] = state;
    else
        g->queue[g->placed++] = state;
    return state;
}

/* A run can begin with these leaves. */
API void begin(struct graph *g, const uint32_t *leaves)
{
    uint32_t state = number_row(&g->states, leaves);
    if (g->depths[state]) {
        g->depths[state] = 0;
        g->before[state] = g->queue[g->placed++] = state;
    }
}

/* Go on to the states that steps of the last level lead to. */
static void next_level(struct graph *g)
{
    g->level++;
    for (word i = 0; i < g->put_off; i++)
        if (g->depths[g->later[i]] == g->level)
            g->queue[g->placed++] = g->later[i];
    g->put_off = 0;
}

static bool ask_for(struct graph *g, word what, word left, word right)
{
    g->question = (struct question){what, left, right};
    return false;
}

/* Set `row` to the leaves and facts after a step; false if Python must be asked. */
static bool step_to(struct graph *g, const uint32_t *from, word line, const struct step *step)
{
    word n = g->processes, p = g->process, q = g->source, leaf = from[q], facts = from[n];
    if (step->line != line && (leaf = map_find(g->leaves, join(from[q], step->line))) == MISS)
        return ask_for(g, ASK_LEAF, from[q], step->line);
    if (step->facts && (facts = map_find(g->unions, join(from[n], step->facts))) == MISS)
        return ask_for(g, ASK_FACTS, from[n], step->facts);
    memcpy(g->row, from, (size_t)(n + 1) * sizeof *from);
    g->row[q] = (uint32_t)leaf;
    g->row[p] = step->leaf;
    g->row[n] = (uint32_t)facts;
    return true;
}

/* Take the steps of one process for one line to it; false if Python must be asked first. */
static bool expand_line(struct graph *g, uint32_t state)
{
    word n = g->processes, p = g->process, q = g->source;
    const uint32_t *from = g->states.rows + state * g->states.width;
    word line = p == q ? 0 : g->lines[from[q] * n + p];
    if (p != q && !line)
        return true;
    word row = map_find(g->steps, join(from[p], line));
    if (row == MISS)
        return ask_for(g, ASK_ROW, from[p], line);
    if (g->states.count + low(row) >= g->states.room)
        return ask_for(g, ASK_ROOM, STATES, 0);
    if (g->first && g->edges + low(row) >= g->edge_room)
        return ask_for(g, ASK_ROOM, EDGES, 0);
    for (; g->taken < low(row); g->taken++) {
        const struct step *step = (struct step *)g->written + high(row) + g->taken;
        if (!step_to(g, from, line, step))
            return false;
        bool records = g->row[n] != from[n];
        uint32_t after = meet(g, state, step->cause);
        g->goes_on |= step->cause & GOES_ON || (step->cause & MUST && records);
        word *counts = &g->counts[2 * (step->cause >> FLAGS)];
        counts[0] += !g->again;
        counts[1] += !g->again && after != state;
    }
    g->taken = 0;
    return true;
}

/* One more edge leads to where all is lost that `without` leaves out. There is room for it. */
static void lose_all(struct graph *g, uint32_t state)
{
    const uint32_t *from = g->states.rows + state * g->states.width;
    for (word p = 0; p < g->processes; p++)
        g->row[p] = g->without[from[p]];
    g->row[g->processes] = from[g->processes];
    meet(g, state, 0);
}

/* Expand the states in the queue up to `end`; false if Python must answer `question` first. */
API bool expand_states(struct graph *g, word end)
{
    word n = g->processes;
    while (g->expanded < min(g->placed, end)) {
        uint32_t state = g->queue[g->expanded];
        if (g->first && !g->process && !g->source && !g->taken)
            g->first[g->expanded] = (uint32_t)g->edges;
        for (; g->process < n; g->process++) {
            for (; g->source < n; g->source++)
                if (!expand_line(g, state))
                    return false;
            g->source = 0;
        }
        if (!g->goes_on)
            g->ends[g->ended++] = state;
        if (g->again)
            lose_all(g, state);
        g->process = g->goes_on = 0;
        if (++g->expanded == g->placed)
            next_level(g);
    }
    return true;
}
