/*
 * The visited set and the queue.
 *
 * A state *covers* another one if it has the same tuple and all of the other's tokens, and, in a
 * breadth-first search, no greater depth. For each tuple the visited set keeps only the states that
 * no other covers: an antichain. One subset test thus detects duplicates, applies subsumption, and
 * compares the renamings that yield the same tuple. States are compared exactly, never by a hash.
 */

enum { WORTH_COMPACTING = 1 << 12 }; /* words */

/* --- The queue: one FIFO list for each level -------------------------------------------------- */

static void enqueue(struct search *s, id number, id level)
{
    id *head = entry(s, &s->heads, level), *tail = entry(s, &s->tails, level);
    node_at(s, number)->later = NONE;
    if (*head)
        node_at(s, *tail)->later = number;
    else
        *head = number;
    *tail = number;
    if (level < s->level)
        s->level = level;
}

/* Remove and return the first node of the current level that is not covered, or NONE. */
static id dequeue(struct search *s)
{
    for (id number; s->level < s->heads.count && (number = s->heads.at[s->level]);) {
        struct node *node = node_at(s, number);
        s->heads.at[s->level] = node->later;
        if (!node->is_covered) {
            node->is_expanded = true;
            s->counters.queued--;
            s->counters.expanded++;
            return number;
        }
    }
    return NONE;
}

/* Advance to the lowest level that has a node to expand, if there is one. */
static void skip_empty_levels(struct search *s)
{
    for (; s->level < s->heads.count; s->level++)
        for (id *head = &s->heads.at[s->level]; *head; *head = node_at(s, *head)->later)
            if (!node_at(s, *head)->is_covered)
                return;
}

/* --- Nodes ------------------------------------------------------------------------------------ */

static inline void sign(uint64_t *signature, const id *tokens, id count)
{
    uint64_t low = 0, high = 0;
    for (id i = 0; i < count; i++) {
        low |= (uint64_t)1 << tokens[i] % 64;
        high |= (uint64_t)1 << (tokens[i] * 0x9E3779B1u >> 26);
    }
    signature[0] = low;
    signature[1] = high;
}

/* Store a candidate as a node and queue it. Return its number. */
static id store(struct search *s, const struct candidate *new)
{
    size_t number = node_count(s);
    if (number == UINT32_MAX)
        fail(s);
    struct node *node = (struct node *)append(s, &s->nodes, WORDS(*node));
    *node = (struct node){.first = s->pool.count, .count = new->count, .tuple = new->tuple,
                          .depth = new->depth, .parent = new->parent, .kind = new->kind};
    sign(node->signature, new->tokens, new->count);
    memcpy(append(s, &s->pool, new->count), new->tokens, new->count * sizeof(id));
    s->counters.states++;
    s->counters.queued++;
    s->counters.fresh[new->kind]++;
    enqueue(s, number, new->level);
    return number;
}

/* Mark a node as covered. It leaves its antichain and the queue when they are next traversed. */
static void cover(struct search *s, id number)
{
    struct node *node = node_at(s, number);
    if (node->is_covered)
        return;
    node->is_covered = true;
    s->garbage += node->count;
    s->counters.states--;
    s->counters.queued -= !node->is_expanded;
    s->counters.fresh[node->kind]--;
}

/* Drop the tokens of covered nodes, once they fill an eighth of the pool. */
static void compact_pool(struct search *s)
{
    if (s->garbage < s->pool.count / 8 + WORTH_COMPACTING)
        return;
    s->pool.count = s->garbage = 0;
    for (size_t number = 1; number < node_count(s); number++) {
        struct node *node = node_at(s, number);
        if (node->is_covered)
            continue;
        memmove(s->pool.at + s->pool.count, s->pool.at + node->first, node->count * sizeof(id));
        node->first = s->pool.count;
        s->pool.count += node->count;
    }
}

/* --- Antichains ------------------------------------------------------------------------------- */

/* Return the head of the antichain to which a state belongs. */
static id *antichain_of(struct search *s, id tuple, const id *tokens, id count)
{
    if (s->subsumes)
        return entry(s, &s->antichains, tuple);
    id bucket[] = {tuple, 0};
    for (id i = 0; i < count; i++)
        bucket[1] += mix(mix(tokens[i]));
    return entry(s, &s->antichains, intern(s, &s->buckets, bucket, 2));
}

static void link_node(struct search *s, id number)
{
    struct node *node = node_at(s, number);
    id *head = antichain_of(s, node->tuple, s->pool.at + node->first, node->count);
    node->sibling = *head;
    *head = number;
}

static inline bool may_contain(const uint64_t *signature, const uint64_t *other)
{
    return !((other[0] & ~signature[0]) | (other[1] & ~signature[1]));
}

/* Return whether a node covers this variant of a candidate. List those that the variant covers. */
static bool is_covered(struct search *s, const struct candidate *new, const id *tokens)
{
    id *head = antichain_of(s, new->tuple, tokens, new->count);
    uint64_t signature[2];
    sign(signature, tokens, new->count);
    mark_only(s, tokens, new->count);

    for (id *link = head, number; (number = *link);) {
        struct node *old = node_at(s, number);
        if (old->is_covered) {
            *link = old->sibling;
            continue;
        }
        bool any_depth = s->counters.by_rank, comparable = s->subsumes || old->count == new->count;
        bool may_cover = may_contain(old->signature, signature) && (any_depth || old->depth <= new->depth);
        bool may_yield = may_contain(signature, old->signature) && (any_depth || new->depth <= old->depth);
        if (comparable && (may_cover || may_yield)) {
            id common = 0;
            for (id i = 0; i < old->count; i++)
                common += is_marked(s, s->pool.at[old->first + i]);
            if (may_cover && common == new->count) {
                *link = old->sibling; /* move it to the front: it is likely to cover the next one */
                old->sibling = *head;
                *head = number;
                return true;
            }
            if (may_yield && common == old->count)
                push(s, &s->evicted, number);
        }
        link = &old->sibling;
    }
    return false;
}

/* Store a candidate unless a variant of it is covered; it then replaces the nodes that it covers. */
static void admit_candidate(struct search *s, const struct candidate *new)
{
    size_t before = s->evicted.count;
    for (size_t v = 0; v < new->variants; v++)
        if (is_covered(s, new, new->tokens + v * new->count)) {
            s->evicted.count = before;
            return;
        }
    for (size_t i = before; i < s->evicted.count; i++)
        cover(s, s->evicted.at[i]);
    link_node(s, store(s, new));
}

static void clear_batch(struct search *s)
{
    s->batch.count = s->starts.count = 0;
}

static inline const struct candidate *candidate_at(const struct search *s, size_t i)
{
    return (const void *)(s->batch.at + s->starts.at[i]);
}

/* Start loading what later candidates will read, one link of the chain of pointers at a time. */
static inline void prefetch(const struct search *s, size_t i)
{
    if (i + 12 >= s->starts.count || !s->subsumes)
        return;
    const id *heads = s->antichains.at;
    id far = candidate_at(s, i + 12)->tuple, middle = candidate_at(s, i + 8)->tuple;
    id near = candidate_at(s, i + 4)->tuple;
    if (far < s->antichains.count)
        __builtin_prefetch(heads + far);
    if (middle < s->antichains.count)
        __builtin_prefetch(node_at(s, heads[middle]));
    if (near < s->antichains.count) {
        __builtin_prefetch(s->pool.at + node_at(s, heads[near])->first);
        __builtin_prefetch(node_at(s, node_at(s, heads[near])->sibling));
    }
}

/* Admit the candidates of the batch, in order. */
static void admit_batch(struct search *s)
{
    s->evicted.count = 0;
    for (size_t i = 0; i < s->starts.count; i++) {
        prefetch(s, i);
        admit_candidate(s, candidate_at(s, i));
    }
    clear_batch(s);
}
