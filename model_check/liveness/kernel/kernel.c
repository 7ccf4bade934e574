/* The search for goals, distances in a graph, and its fair strongly connected components. */

#include "../../core/kernel/kernel.c"
#include "kernel.h"

enum { MISS = -1 };

static word min(word a, word b)
{
    return a < b ? a : b;
}

enum { POLL_EVERY = 1 << 12 };

/* Count one unit of work, and let Python enforce its limits and see Ctrl-C from time to time. */
static inline void tick(poll_function poll)
{
    static _Thread_local unsigned ticks;
    if (++ticks % POLL_EVERY == 0 && !poll())
        fail();
}

#include "fair_scc.c"
#include "goal_search.c"

/* Set the `distances` that are MISS: the fewest allowed edges from the `count` states in `queue`.

   The edges from a state are a list: its `last` one, plus one, and the `earlier` one of each. */
API int find_distances(word edges, const uint32_t *source, const uint32_t *target,
                       const bool *allowed, uint32_t *last, uint32_t *earlier, word *distances,
                       uint32_t *queue, word count, poll_function poll)
{
    CATCH_FAILURE();
    for (word edge = 0; edge < edges; edge++)
        if (allowed[edge]) {
            earlier[edge] = last[source[edge]];
            last[source[edge]] = (uint32_t)edge + 1;
        }
    for (word i = 0, end = count; i < end; i++) {
        tick(poll);
        for (word edge = last[queue[i]]; edge; edge = earlier[edge - 1])
            if (distances[target[edge - 1]] == MISS) {
                distances[target[edge - 1]] = distances[queue[i]] + 1;
                queue[end++] = target[edge - 1];
            }
    }
    return 0;
}
