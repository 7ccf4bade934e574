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
    id *head = entry(&s->heads, level), *tail = entry(&s->tails, level);
    node_at(s, number)->later = NONE;
    if (*head)
        node_at(s, *tail)->later = number;
    else
        *head = number;
    *tail = number;
    if (level < s->counters.level)
        s->counters.level = level;
}

/* Remove and return the first node of the current level that is not covered, or NONE. */
static id dequeue(struct search *s)
{
    for (id number; s->counters.level < s->heads.count && (number = s->heads.at[s->counters.level]);) {
        struct node *node = node_at(s, number);
        s->heads.at[s->counters.level] = node->later;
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
    for (; s->counters.level < s->heads.count; s->counters.level++)
        for (id *head = &s->heads.at[s->counters.level]; *head; *head = node_at(s, *head)->later)
            if (!node_at(s, *head)->is_covered)
                return;
}

/* --- Nodes ------------------------------------------------------------------------------------ */

/* Store a candidate as a node and queue it. Return its number. */
static id store(struct search *s, const struct candidate *new)
{
    size_t number = node_count(s);
    if (number == UINT32_MAX)
        fail();
    struct node *node = (struct node *)append(&s->nodes, WORDS(*node));
    *node = (struct node){.first = s->pool.count, .count = new->count, .tuple = new->tuple,
                          .depth = new->depth, .parent = new->parent, .kind = new->kind};
    memcpy(append(&s->pool, new->count), new->tokens, new->count * sizeof(id));
    s->counters.states++;
    s->counters.queued++;
    s->counters.fresh[new->kind]++;
    enqueue(s, number, new->level);
    return number;
}

/* Mark a node as covered. It leaves the queue when that is next traversed. */
static void cover(struct search *s, id number)
{
    struct node *node = node_at(s, number);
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

/* A node in its antichain, with two Bloom filters of its tokens, which settle most comparisons. */
struct member {
    uint64_t low;
    id high, node;
};

/* A block of members, whose capacity is a power of two. The most recently useful one is last. */
struct antichain {
    id first, count, capacity;
};

static inline struct member *members_of(const struct search *s, const struct antichain *chain)
{
    return (struct member *)s->members.at + chain->first;
}

/* Return the antichain to which a state belongs. */
static inline struct antichain *antichain_of(struct search *s, id tuple, const id *tokens, id count)
{
    size_t number = tuple, size = WORDS(struct antichain);
    if (!s->subsumes) {
        id bucket[] = {tuple, 0};
        for (id i = 0; i < count; i++)
            bucket[1] += mix(mix(tokens[i]));
        number = intern(&s->buckets, bucket, 2);
    }
    return (struct antichain *)(entry(&s->antichains, (number + 1) * size - 1) + 1 - size);
}

static void clear_members(struct search *s)
{
    s->members.count = 0;
    memset(s->unused, 0, sizeof s->unused);
}

/* Move an antichain to a block of twice the capacity. Unused blocks are linked by `first + 1`. */
static void grow(struct search *s, struct antichain *chain)
{
    struct antichain old = *chain;
    chain->capacity = old.capacity ? 2 * old.capacity : 1;
    id *unused = &s->unused[__builtin_ctz(chain->capacity)];
    if (*unused) {
        chain->first = *unused - 1;
        *unused = members_of(s, chain)->node;
    } else {
        size_t first = s->members.count / WORDS(struct member);
        if (first + chain->capacity >= UINT32_MAX)
            fail();
        chain->first = first;
        append(&s->members, chain->capacity * WORDS(struct member));
    }
    if (old.capacity) {
        memcpy(members_of(s, chain), members_of(s, &old), old.count * sizeof(struct member));
        members_of(s, &old)->node = unused[-1];
        unused[-1] = old.first + 1;
    }
}

/* Mark exactly these tokens, and return their Bloom filters. */
static inline struct member mark_tokens(struct search *s, const id *tokens, id count)
{
    struct member signature = {0};
    unmark_all(s);
    for (id i = 0; i < count; i++) {
        id token = tokens[i];
        signature.low |= (uint64_t)1 << token % 64;
        signature.high |= (id)1 << (token * 0x9E3779B1u >> 27);
        mark(s, token);
    }
    return signature;
}

static void link_node(struct search *s, id number)
{
    const struct node *node = node_at(s, number);
    const id *tokens = s->pool.at + node->first;
    struct antichain *chain = antichain_of(s, node->tuple, tokens, node->count);
    if (chain->count == chain->capacity)
        grow(s, chain);
    struct member *member = members_of(s, chain) + chain->count++;
    *member = mark_tokens(s, tokens, node->count);
    member->node = number;
}

static inline bool may_contain(struct member one, struct member other)
{
    return !((other.low & ~one.low) | (other.high & ~one.high));
}

/* Return whether a node contains the marked tokens of a candidate, or, if `is_inverse`, whether
   they contain the node's; and whether the containing state is shallow enough to cover the other. */
static inline bool covers(struct search *s, id number, const struct candidate *new, bool is_inverse)
{
    const struct node *old = node_at(s, number);
    bool is_deeper = is_inverse ? new->depth > old->depth : old->depth > new->depth;
    if ((is_deeper && !s->counters.by_rank) || (!s->subsumes && old->count != new->count))
        return false;
    id common = 0;
    for (id i = 0; i < old->count; i++)
        common += is_marked(s, s->pool.at[old->first + i]);
    return common == (is_inverse ? old->count : new->count);
}

/* Return whether a node covers this variant of a candidate. */
static bool is_covered(struct search *s, const struct candidate *new, const id *tokens)
{
    const struct antichain *chain = antichain_of(s, new->tuple, tokens, new->count);
    struct member signature = mark_tokens(s, tokens, new->count), *all = members_of(s, chain);
    for (id i = chain->count; i--;)
        if (may_contain(all[i], signature) && covers(s, all[i].node, new, false)) {
            struct member found = all[i]; /* it is likely to cover the next candidate too */
            memmove(all + i, all + i + 1, (chain->count - i - 1) * sizeof *all);
            all[chain->count - 1] = found;
            return true;
        }
    return false;
}

/* Evict the nodes that this variant of a candidate covers. */
static void evict_covered(struct search *s, const struct candidate *new, const id *tokens)
{
    struct antichain *chain = antichain_of(s, new->tuple, tokens, new->count);
    struct member signature = mark_tokens(s, tokens, new->count), *all = members_of(s, chain);
    for (id i = chain->count; i--;)
        if (may_contain(signature, all[i]) && covers(s, all[i].node, new, true)) {
            push(&s->evicted, all[i].node);
            cover(s, all[i].node);
            memmove(all + i, all + i + 1, (--chain->count - i) * sizeof *all);
        }
}

/* Store a candidate unless a variant of it is covered; it then replaces the nodes that it covers. */
static void admit_candidate(struct search *s, const struct candidate *new)
{
    for (size_t v = 0; v < new->variants; v++)
        if (is_covered(s, new, new->tokens + v * new->count))
            return;
    for (size_t v = 0; v < new->variants; v++)
        evict_covered(s, new, new->tokens + v * new->count);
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

/* Start loading what a later candidate will read, following `links` links of the pointer chain. */
static inline void prefetch(const struct search *s, size_t i, int links)
{
    size_t offset = candidate_at(s, i)->tuple * WORDS(struct antichain);
    const struct antichain *chain = (const void *)(s->antichains.at + offset);
    if (offset >= s->antichains.count || (links && !chain->count))
        return;
    const struct member *last = links ? members_of(s, chain) + chain->count - 1 : NULL;
    __builtin_prefetch(links == 0   ? (const void *)chain
                       : links == 1 ? (const void *)last
                       : links == 2 ? (const void *)node_at(s, last->node)
                                    : s->pool.at + node_at(s, last->node)->first);
}

/* Admit the candidates of the batch, in order. */
static void admit_batch(struct search *s)
{
    s->evicted.count = 0;
    for (size_t i = 0; i < s->starts.count; i++) {
        for (int links = 0; links < 4 && i + 12 < s->starts.count && s->subsumes; links++)
            prefetch(s, i + 12 - 3 * links, links);
        admit_candidate(s, candidate_at(s, i));
    }
    clear_batch(s);
}
