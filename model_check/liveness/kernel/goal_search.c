/* The search of the core, started from one tuple after another, until a goal is reached. */

/* Forget all nodes, in time that is proportional to their number. */
static void forget_nodes(struct search *s)
{
    for (size_t number = 1; number < node_count(s); number++)
        *antichain_of(s, node_at(s, number)->tuple, NULL, 0) = (struct antichain){0};
    clear_members(s);
    clear_batch(s);
    s->nodes.count = WORDS(struct node);
    s->pool.count = s->heads.count = s->counters.level = s->counters.states = 0;
}

/* A node without tokens is the start of another search. Give those on the path to `found` its
   value, if that is what they lack, so that a long path is not searched again from each. */
static void share_path(struct search *s, const struct goal *goal, const struct candidate *found)
{
    for (id number = found->parent; number; number = node_at(s, number)->parent) {
        const struct node *node = node_at(s, number);
        id tuple = node->tuple;
        if (node->count || tuple >= goal->tuples || goal->best[tuple] >= goal->asked[tuple])
            continue;
        if (goal->best[found->tuple] >= goal->asked[tuple]) {
            goal->best[tuple] = goal->best[found->tuple];
            goal->lengths[tuple] = found->depth - node->depth + goal->lengths[found->tuple];
        }
    }
}

/* Search breadth first from a tuple for one whose `best` value is enough. If there is one, give
   its value to the start, with the length of the whole path, and return true. */
static bool search_from(struct search *s, const struct goal *goal, id start, poll_function poll)
{
    forget_nodes(s);
    emit_initial(s, tuple_at(s, start), NULL, 0);
    for (;;) {
        tick(poll);
        for (size_t i = 0; i < s->starts.count; i++) {
            const struct candidate *found = candidate_at(s, i);
            if (found->tuple < goal->tuples && goal->best[found->tuple] >= goal->asked[start]) {
                goal->best[start] = goal->best[found->tuple];
                goal->lengths[start] = found->depth + goal->lengths[found->tuple];
                share_path(s, goal, found);
                return true;
            }
        }
        admit_batch(s);
        skip_empty_levels(s);
        id number = dequeue(s);
        if (!number)
            return false;
        emit_successors(s, number);
    }
}

/* Search from each of these tuples. Return how many precede the first dead end. */
API int search_from_each(void *search, const struct goal *goal, const id *starts, int count,
                         poll_function poll)
{
    CATCH_FAILURE();
    int done = 0;
    while (done < count && search_from(search, goal, starts[done], poll))
        done++;
    return done;
}
