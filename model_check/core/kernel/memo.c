/* Memoised answers of Python: the only way in which a kernel learns anything about a model. */

struct slot {
    id left, right; /* the question */
    id value;
    id offset; /* of the rest of the answer in `answers`; 0 in an empty slot */
};

static inline struct slot *first_slot(const struct memo *memo, id left, id right)
{
    size_t hash = mix(mix((uint64_t)left << 32 | right));
    return (struct slot *)memo->slots.at + (hash & (memo->slots.count / WORDS(struct slot) - 1));
}

/* Return the slot of a question, or the empty one where it belongs. */
static inline struct slot *slot_of(const struct memo *memo, id left, id right)
{
    struct slot *slot = first_slot(memo, left, right);
    while (((slot->left ^ left) | (slot->right ^ right)) && slot->offset)
        if ((id *)++slot == memo->slots.at + memo->slots.count)
            slot = (struct slot *)memo->slots.at;
    return slot;
}

/* Double the hash table. */
static void rehash(struct memo *memo)
{
    struct array old = memo->slots, new = {0};
    entry(&new, 2 * old.count - 1);
    memo->slots = new;
    for (struct slot *slot = (void *)old.at; (id *)slot < old.at + old.count; slot++)
        if (slot->offset)
            *slot_of(memo, slot->left, slot->right) = *slot;
    free_array(&old);
}

/* Store an answer: a value, and `size` more words. This invalidates pointers to earlier answers. */
static struct slot remember(struct memo *memo, id left, id right, id value, const id *rest,
                            size_t size)
{
    if (memo->answers.count + size + 2 > UINT32_MAX)
        fail();
    size_t number = memo->questions.count / 3;
    if (4 * number >= memo->slots.count / WORDS(struct slot)) /* sparse, as probing is slow */
        rehash(memo);
    push(&memo->answers, number);
    struct slot slot = {left, right, value, memo->answers.count};
    memcpy(append(&memo->answers, size), rest, size * sizeof(id));
    memcpy(append(&memo->questions, 3), &slot, 3 * sizeof(id));
    return *slot_of(memo, left, right) = slot;
}

/* Call Python, and store its answer. */
static struct slot ask(struct memo *memo, id left, id right)
{
    jmp_buf *caller = on_failure; /* the callback may enter a kernel, too */
    const id *answer = memo->function(left, right);
    on_failure = caller;
    if (!answer)
        fail();
    return remember(memo, left, right, answer[1], answer + 2, answer[0] - 2);
}

/* Return the answer to a question; ask Python if it is new. */
static inline struct slot recall(struct memo *memo, id left, id right)
{
    const struct slot *slot = slot_of(memo, left, right);
    return slot->offset ? *slot : ask(memo, left, right);
}
