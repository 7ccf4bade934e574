/*
 * Which edges of a graph can a fair run take for ever?
 *
 * What a run takes again and again lies in one strongly connected component. Such a run is fair if
 * whatever its steps *owe* is *paid* by others, and if no step is left out that is *due* in all of
 * its states. Edges that are in no such run are left out, which may part a component; so this goes
 * on until nothing more is left out.
 */

static const uint32_t *notes_of(struct loops *g, word edge, word end)
{
    return g->notes + g->first_note[g->cause[edge] + end];
}

/* A step that is due is possible in this state of a component. */
static void note_due(struct promise *due, uint32_t component, uint32_t state)
{
    if (due->component == component && due->state == state)
        return;
    due->states = due->component == component ? due->states + 1 : 1;
    due->component = component;
    due->state = state;
}

/* Note what the steps in a component pay, and what is due in it; leave out those that lead on. */
static void note_promises(struct loops *g, uint32_t state, uint32_t component)
{
    for (word edge = g->first[state]; edge < g->first[state + 1]; edge++) {
        if (g->part[edge] == TAKEN && g->low[g->after[edge]] != component)
            g->part[edge] = POSSIBLE;
        for (const uint32_t *note = notes_of(g, edge, 0); note < notes_of(g, edge, 1); note++) {
            struct promise *promise = &g->promises[*note / NOTES];
            if (*note % NOTES == PAYS && g->part[edge] == TAKEN)
                promise->paid_by = component;
            if (*note % NOTES == DUE && g->part[edge] != IMPOSSIBLE)
                note_due(promise, component, state);
        }
    }
}

/* Does a step break a promise if it is taken for ever, or if it is not taken? */
static bool breaks_promise(struct loops *g, word edge, uint32_t component, word states, word kind)
{
    for (const uint32_t *note = notes_of(g, edge, 0); note < notes_of(g, edge, 1); note++) {
        struct promise *promise = &g->promises[*note / NOTES];
        bool counts = kind == OWES || (promise->component == component && promise->states == states);
        if (*note % NOTES == kind && counts && promise->paid_by != component)
            return true;
    }
    return false;
}

/* Leave out what no fair run takes for ever in this component; was there anything? */
static bool leave_out(struct loops *g, const uint32_t *states, word count)
{
    uint32_t component = g->low[states[0]];
    bool is_wanted = false, is_fair = true, found = false;
    for (word i = 0; i < count; i++) {
        note_promises(g, states[i], component);
        is_wanted |= g->wanted[states[i]];
    }
    /* What is due in all states is due in the first. */
    for (word edge = g->first[states[0]]; edge < g->first[states[0] + 1]; edge++)
        is_fair &= g->part[edge] == IMPOSSIBLE || !breaks_promise(g, edge, component, count, DUE);
    for (word i = 0; i < count; i++)
        for (word edge = g->first[states[i]]; edge < g->first[states[i] + 1]; edge++)
            if (g->part[edge] == TAKEN && (!is_wanted || !is_fair ||
                                           breaks_promise(g, edge, component, count, OWES))) {
                g->part[edge] = POSSIBLE;
                found = true;
            }
    return found;
}

/* Look at each component once, as Tarjan's search (1972) finds them; was anything left out?

   `stack` begins with the way to the present state, and ends with states that are done and belong
   to no component yet. */
static bool go_through(struct loops *g)
{
    word depth = 0, waiting = g->states;
    uint32_t met = 0;
    bool found = false;
    for (word state = 0; state < g->states; state++)
        g->low[state] = 0;
    for (word root = 0; root < g->states; root++) {
        uint32_t next = (uint32_t)root;
        while (!g->low[root] || depth) {
            if (!g->low[next]) {
                g->met[next] = g->low[next] = ++met;
                g->next[next] = g->first[next];
                g->stack[depth++] = next;
            }
            uint32_t state = g->stack[depth - 1], edge = g->next[state];
            if (edge < g->first[state + 1]) {
                next = g->part[edge] == TAKEN ? g->after[edge] : state;
                if (g->low[next]) { /* else this edge is looked at again when that state is done */
                    g->low[state] = (uint32_t)min(g->low[state], g->low[next]);
                    g->next[state]++;
                }
                continue;
            }
            g->stack[--waiting] = g->stack[--depth];
            if (g->low[state] < g->met[state])
                continue;
            word first = waiting;
            while (waiting < g->states && g->met[g->stack[waiting]] >= g->met[state])
                g->low[g->stack[waiting++]] = UINT32_MAX - g->components; /* more than any `met` */
            g->components++;
            found |= leave_out(g, g->stack + first, waiting - first);
        }
    }
    return found;
}

/* Leave those edges `TAKEN` that a fair run through a `wanted` state can take for ever. */
API void find_loops(struct loops *g)
{
    while (go_through(g))
        ;
}
