/*
 * Find the fair cycles of a graph, and the states that lead to one (Emerson and Lei, 1987).
 *
 * The edges that a run takes infinitely often lie in one strongly connected component. A run that
 * takes all edges of a component fulfils every condition that the component can fulfil. If that is
 * not enough, either no run in the component is fair, or some edges are banned because no fair run
 * takes them infinitely often. Then the component may fall apart, and its parts are examined.
 */

#define OUTSIDE UINT32_MAX /* the component of a state that is not in the region */

/* --- Strongly connected components ------------------------------------------------------------ */

/* Return the number of the component that starts at this position of `order`. */
static uint32_t component_at(word position)
{
    return OUTSIDE - 1 - (uint32_t)position; /* greater than any preorder number */
}

/* Return the position after the component that starts at `begin`. */
static word end_of(const struct cycles *g, word begin, word end)
{
    word position = begin + 1;
    while (position < end && g->component[g->order[position]] == component_at(begin))
        position++;
    return position;
}

/* Sort a range of `order` into its components, successors first, by Tarjan's algorithm (1972).

   Until the component of a state is known, `component` holds its low-link. `scratch` collects the
   sorted states from the front, and those that wait for their component from the back. */
static void split(struct cycles *g, word begin, word end)
{
    uint32_t *low = g->component, visited = 0;
    word sorted = begin, waiting = end;
    for (word i = begin; i < end; i++)
        low[g->order[i]] = 0;
    for (word i = end - 1; i >= begin; i--) { /* deep states first, which keeps the paths short */
        word depth = 0;
        uint32_t next = g->order[i];
        while (depth || !low[next]) {
            if (!low[next]) {
                tick(g->poll);
                low[next] = ++visited;
                g->path[depth++] = (struct frame){next, g->first[next], visited};
            }
            struct frame *top = &g->path[depth - 1];
            uint32_t state = top->state;
            for (; top->edge < g->first[state + 1]; top->edge++) {
                next = g->banned[top->edge] ? state : g->after[top->edge];
                if (!low[next]) /* this edge is examined again when that state is done */
                    break;
                low[state] = (uint32_t)min(low[state], low[next]);
            }
            if (!low[next])
                continue;
            depth--;
            g->scratch[--waiting] = state;
            if (low[state] < top->preorder)
                continue;
            uint32_t component = component_at(sorted);
            while (waiting < end && low[g->scratch[waiting]] >= top->preorder) {
                uint32_t member = g->scratch[waiting++];
                low[member] = component;
                g->scratch[sorted++] = member;
            }
        }
    }
    for (word i = begin; i < end; i++)
        g->order[i] = g->scratch[i];
}

/* --- Fairness of one component ---------------------------------------------------------------- */

static const uint32_t *notes_of(const struct cycles *g, word edge, word is_end)
{
    return g->notes + g->first_note[g->label[edge] + is_end];
}

static bool is_inner(const struct cycles *g, uint32_t state, word edge)
{
    return !g->banned[edge] && g->component[g->after[edge]] == g->component[state];
}

/* Record which conditions the edges of a state fulfil or enable. Return whether one is inner. */
static bool record(struct cycles *g, uint32_t state)
{
    bool has_edge = false;
    tick(g->poll);
    for (word edge = g->first[state]; edge < g->first[state + 1]; edge++) {
        bool inner = is_inner(g, state, edge);
        has_edge |= inner;
        for (const uint32_t *note = notes_of(g, edge, 0); note < notes_of(g, edge, 1); note++) {
            struct condition *c = &g->conditions[*note / ROLES];
            if (*note % ROLES == FULFILS && inner)
                c->fulfilled_in = g->round;
            if (*note % ROLES == WEAK && (c->enabled_in != g->round || c->last_state != state)) {
                c->states = c->enabled_in == g->round ? c->states + 1 : 1;
                c->enabled_in = g->round;
                c->last_state = state;
            }
        }
    }
    return has_edge;
}

/* Return whether an edge has this role in a condition that the component does not fulfil. A weak
   condition counts only if it is enabled in all `states`. */
static bool violates(const struct cycles *g, word edge, word role, word states)
{
    for (const uint32_t *note = notes_of(g, edge, 0); note < notes_of(g, edge, 1); note++) {
        const struct condition *c = &g->conditions[*note / ROLES];
        if (*note % ROLES == role && c->fulfilled_in != g->round &&
            (role != WEAK || c->states == states))
            return true;
    }
    return false;
}

static bool state_violates(const struct cycles *g, uint32_t state, word role, word states)
{
    for (word edge = g->first[state]; edge < g->first[state + 1]; edge++)
        if (violates(g, edge, role, states))
            return true;
    return false;
}

/* Ban the inner edges of a state that no fair run takes infinitely often. Return whether any. */
static bool ban(struct cycles *g, uint32_t state)
{
    bool is_excluded = state_violates(g, state, STRONG, 0), has_banned = false;
    for (word edge = g->first[state]; edge < g->first[state + 1]; edge++)
        if (is_inner(g, state, edge) && (is_excluded || violates(g, edge, TRIGGERS, 0)))
            g->banned[edge] = has_banned = true;
    return has_banned;
}

/* Mark the fair cycles within one component. Return whether there is one.

   Each level of the recursion has removed all that triggers one more condition. */
static bool mark_fair_cycles(struct cycles *g, word begin, word end)
{
    bool is_wanted = false, has_edge = false, has_banned = false, found = false;
    g->round++;
    for (word i = begin; i < end; i++) {
        is_wanted |= g->wanted[g->order[i]];
        has_edge |= record(g, g->order[i]);
    }
    /* What is enabled in all states is enabled in the first. */
    if (!is_wanted || !has_edge || state_violates(g, g->order[begin], WEAK, end - begin))
        return false;
    for (word i = begin; i < end; i++)
        has_banned |= ban(g, g->order[i]);
    if (!has_banned) {
        for (word i = begin; i < end; i++)
            g->on_cycle[g->order[i]] = true;
        return true;
    }
    split(g, begin, end);
    for (word part = begin, next; part < end; part = next) {
        next = end_of(g, part, end);
        found |= mark_fair_cycles(g, part, next);
    }
    return found;
}

/* --- The whole region ------------------------------------------------------------------------- */

/* Return whether an edge leads from a component to a state that leads to a fair cycle. */
static bool reaches_fair_cycle(const struct cycles *g, word begin, word end)
{
    for (word i = begin; i < end; i++)
        for (word edge = g->first[g->order[i]]; edge < g->first[g->order[i] + 1]; edge++)
            if (!g->banned[edge] && g->leads[g->after[edge]])
                return true;
    return false;
}

/* Set `leads` for the states of the region, and `on_cycle` for some or, with `marks_all`, for all
   states on fair cycles. */
API int find_fair_cycles(struct cycles *g, poll_function poll)
{
    CATCH_FAILURE();
    g->poll = poll;
    word count = 0;
    for (word state = 0; state < g->states; state++) {
        g->component[state] = OUTSIDE;
        if (g->region[state])
            g->order[count++] = (uint32_t)state;
    }
    split(g, 0, count);
    bool found = false;
    for (word begin = 0, end; begin < count; begin = end) {
        end = end_of(g, begin, count);
        bool leads = found && reaches_fair_cycle(g, begin, end);
        if (!leads || g->marks_all)
            leads |= mark_fair_cycles(g, begin, end);
        for (word i = begin; i < end; i++)
            g->leads[g->order[i]] = leads;
        found |= leads;
    }
    return 0;
}
