/* Rebuild a search from its nodes, for checkpoints and shards. */

#include "../../core/kernel/kernel.c"
#include "kernel.h"

/* Ask these (process state, token, value) questions in order. */
API int ask_all(void *search, const id *questions, size_t count)
{
    CATCH_FAILURE();
    for (size_t i = 0; i < count; i++)
        look_up(search, questions[3 * i], questions[3 * i + 1]);
    return 0;
}

/* Rebuild the antichains. */
API int relink(void *search)
{
    CATCH_FAILURE();
    struct search *s = search;
    s->antichains.count = 0;
    clear_members(s);
    for (size_t number = 1; number < node_count(s); number++)
        if (!node_at(s, number)->is_covered)
            link_node(s, number);
    return 0;
}

/* Fill the batch with the uncovered nodes from `*next` on, each as its own parent. Return how many. */
API int export_nodes(void *search, size_t *next)
{
    CATCH_FAILURE();
    struct search *s = search;
    for (clear_batch(s); *next < node_count(s) && s->batch.count < BATCH_WORDS; ++*next) {
        const struct node *node = node_at(s, *next);
        struct candidate header = {node->tuple, node->depth, *next, node->kind, 0, node->count, 1};
        if (!node->is_covered)
            memcpy(new_candidate(s, header)->tokens, s->pool.at + node->first, node->count * sizeof(id));
    }
    return s->starts.count;
}

/* Store the chosen candidates of the batch without comparing them, and drop the others. */
API int accept_batch(void *search, const id *chosen, size_t count)
{
    CATCH_FAILURE();
    for (size_t i = 0; i < count; i++)
        store(search, candidate_at(search, chosen[i]));
    clear_batch(search);
    return 0;
}

/* Mark nodes as covered. */
API int evict(void *search, const id *nodes, size_t count)
{
    for (size_t i = 0; i < count; i++)
        cover(search, nodes[i]);
    skip_empty_levels(search);
    return 0;
}
