/* The search for goals, distances in a graph, and its fair strongly connected components. */

#include "../../core/kernel/kernel.c"
#include "kernel.h"

enum { MISS = -1 };

static word min(word a, word b)
{
    return a < b ? a : b;
}

#include "fair_scc.c"
#include "goal_search.c"

/* Set the `distances` that are MISS: the fewest allowed edges from the `count` states in `queue`.

   The edges from a state are a list: its `last` one, plus one, and the `earlier` one of each. */
API void find_distances(word edges, const uint32_t *source, const uint32_t *target,
                        const bool *allowed, uint32_t *last, uint32_t *earlier, word *distances,
                        uint32_t *queue, word count)
{
    for (word edge = 0; edge < edges; edge++)
        if (allowed[edge]) {
            earlier[edge] = last[source[edge]];
            last[source[edge]] = (uint32_t)edge + 1;
        }
    for (word i = 0; i < count; i++)
        for (word edge = last[queue[i]]; edge; edge = earlier[edge - 1])
            if (distances[target[edge - 1]] == MISS) {
                distances[target[edge - 1]] = distances[queue[i]] + 1;
                queue[count++] = target[edge - 1];
            }
}
