/*
 * Breadth-first search of every state. Read kernel.h first.
 *
 * A batch of states passes through four stages: their inputs are listed, the steps for those are
 * looked up, their successors are packed, and these are visited. What a stage reads at random is
 * prefetched by a loop that does nothing else, since only then do many cache misses overlap.
 */

#include "../../core/kernel/arrays.c"
#include "../../core/kernel/memo.c"
#include "../../core/kernel/kernel.h"
#include "packed.h"
#include "packed.c"
#include "kernel.h"

enum { AT_ONCE = 256 };          /* the states of a batch; all that they need fits into the cache */
enum { CACHED_WORDS = 1 << 16 }; /* a smaller table is not worth prefetching */

/* A state of the batch. */
struct origin {
    id state;
    id inputs, successors; /* how many there are, up to its own */
    id flags;              /* the union of the causes of its steps */
    id row[];              /* components and facts */
};

/* Process `p` reads a buffer of `q`, or nothing, or the memory. */
struct input {
    id key, buffer; /* in `steps`; threads may have equal states, so their keys include `p` */
    id p, q;
    id transitions, offset; /* of the answer; the offset is 0 until that is known */
};

/* Python gives numbers. `add_answer` replaces those of the component and of the memory by their
   codes, so that a successor is packed without a lookup. */
struct step {
    id component, buffer; /* after the step */
    id facts;             /* the facts that it records */
    id cause;
};

struct successor {
    uint64_t hash;
    id cause;
    id guess;   /* the number that it probably has */
    id words[]; /* packed, and padded so that the next successor is aligned */
};

static inline size_t origin_words(const struct graph *g)
{
    return WORDS(struct origin) + g->states.width;
}

static inline struct origin *origin_at(const struct graph *g, size_t i)
{
    return (struct origin *)(g->origins.at + i * origin_words(g));
}

static inline size_t successor_words(size_t width)
{
    return WORDS(struct successor) + width + width % 2;
}

static inline struct successor *successor_at(const id *successors, size_t i, size_t width)
{
    return (struct successor *)(successors + i * successor_words(width));
}

static inline struct visit *visit_of(const struct graph *g, id state)
{
    return (struct visit *)g->visits.at + state;
}

static inline id part_of(const struct graph *g, id component, size_t part)
{
    return g->parts[component * (BUFFERS + g->processes) + part];
}

/* --- The successors of a batch ---------------------------------------------------------------- */

/* Write the inputs of a state from `input` on, and return their end. */
static inline struct input *inputs_of(const struct graph *g, const struct origin *origin,
                                      struct input *restrict input)
{
    const id *row = origin->row;
    for (const id *link = g->links.at; link < g->links.at + g->links.count; link += 2) {
        id p = link[0], q = link[1];
        id key = g->has_memory ? row[p] * g->processes + p : row[p];
        id buffer = g->has_memory ? row[q] : part_of(g, row[q], BUFFERS + p);
        *input = (struct input){key, buffer, p, q, 0, 0};
        input += (buffer != 0) | (p == q) | g->has_memory; /* a branch could not be predicted */
    }
    return input;
}

/* Make the next `count` states of the queue the batch, and list their inputs. */
static void list_inputs(struct graph *g, size_t count)
{
    g->origins.count = g->inputs.count = 0;
    append(&g->origins, count * origin_words(g));
    size_t most = count * g->links.count / 2 * WORDS(struct input);
    struct input *first = (struct input *)append(&g->inputs, most), *end = first;
    for (size_t i = 0; i < count; i++) { /* in a loop of its own, the cache misses overlap */
        struct origin *origin = origin_at(g, i);
        origin->state = g->queue.at[g->counters.expanded + i];
        unpack(&g->states, origin->state, origin->row);
    }
    for (size_t i = 0, position = g->counters.expanded; i < count; i++, position++) {
        struct origin *origin = origin_at(g, i);
        bool is_outside = position < g->outside.count && g->outside.at[position];
        end = is_outside ? end : inputs_of(g, origin, end);
        origin->inputs = end - first;
        origin->flags = is_outside * CONTINUES;
    }
    g->inputs.count = (id *)end - (id *)first;
}

/* Note in an input where its answer is. Return false if there is none yet. */
static inline bool look_up(const struct memo *steps, struct input *input)
{
    const struct slot *slot = slot_of(steps, input->key, input->buffer);
    input->transitions = slot->value;
    input->offset = slot->offset;
    return slot->offset;
}

static void add_question(struct graph *g, const struct origin *origin, const struct input *input)
{
    size_t known = g->asked.count;
    if (intern(&g->asked, &input->key, g->asked.width) == known)
        *(struct question *)append(&g->questions, WORDS(struct question)) =
            (struct question){origin->row[input->p], input->buffer, input->p, origin->state};
}

/* Look up the steps for each input, and list the `questions` for those that are unknown. */
static void look_up_steps(struct graph *g, size_t count)
{
    struct input *first = (void *)g->inputs.at, *input = first;
    const struct memo steps = g->steps; /* a copy stays in registers */
    if (steps.slots.count > CACHED_WORDS)
        for (size_t i = 0; i < g->inputs.count / WORDS(struct input); i++)
            __builtin_prefetch(first_slot(&steps, first[i].key, first[i].buffer));
    for (size_t i = 0; i < count; i++) {
        const struct origin *origin = origin_at(g, i);
        for (; input < first + origin->inputs; input++)
            if (!look_up(&steps, input))
                add_question(g, origin, input);
    }
}

/* Write what a step does besides changing its own component. Return the flags that this adds. */
static id put_rest(struct graph *g, const id *from, const struct input *input,
                   const struct step *step, id *words)
{
    struct packed *states = &g->states;
    if (step->buffer != SAME_BUFFER) {
        id sender = recall(&g->components, from[input->q], step->buffer).value;
        put(words, field_of(states, input->q), code_of(states, input->q, sender));
    }
    size_t n = g->processes;
    id facts = step->facts ? recall(&g->unions, from[n], step->facts).value : from[n];
    if (facts == from[n])
        return 0;
    put(words, field_of(states, n), code_of(states, n, facts));
    return step->cause & CONTINUES_IF_NEW_FACT ? CONTINUES : 0;
}

/* List the successors of each state of the batch. Return how many steps change a process. */
static ALWAYS_INLINE size_t list_successors(struct graph *g, size_t count, size_t width)
{
    const struct input *first = (void *)g->inputs.at, *input = first;
    const id *answers = g->steps.answers.at;
    size_t total = 0, listed = 0, moves = 0;
    for (size_t i = 0; i < g->inputs.count / WORDS(struct input); i++)
        total += answers[first[i].offset];
    g->successors.count = 0;
    id *successors = append(&g->successors, total * successor_words(width));
    const struct field *fields = field_of(&g->states, 0);
    bool has_memory = g->has_memory;
    for (size_t i = 0; i < count; i++) {
        struct origin *origin = origin_at(g, i);
        const id *words = packed_row(&g->states, origin->state);
        id flags = 0;
        for (; input < first + origin->inputs; input++) {
            const struct step *step = (const void *)(answers + input->offset + 1);
            for (const struct step *end = step + answers[input->offset]; step < end; step++) {
                struct successor *next = successor_at(successors, listed++, width);
                memcpy(next->words, words, width * sizeof(id));
                put(next->words, fields + input->p, step->component);
                if (has_memory)
                    put(next->words, fields + input->q, step->buffer);
                else if (step->buffer != SAME_BUFFER || step->facts)
                    flags |= put_rest(g, origin->row, input, step, next->words);
                flags |= next->cause = step->cause;
                moves += step->cause & CHANGES_PROCESS;
            }
        }
        origin->successors = listed;
        origin->flags |= flags;
    }
    return moves;
}

/* --- Breadth first ---------------------------------------------------------------------------- */

static void enqueue(struct graph *g, id state)
{
    push(&g->queue, state);
    g->counters.states++;
    g->counters.queued++;
    g->counters.fresh[g->kinds[visit_of(g, state)->cause]]++;
    g->counters.depth = visit_of(g, state)->depth;
}

/* Note a step to a state, which may be new. One that changes no process stays on the same level. */
static inline void reach(struct graph *g, id from, id state, id cause)
{
    id moves = cause & CHANGES_PROCESS;
    if (state * WORDS(struct visit) == g->visits.count)
        append(&g->visits, WORDS(struct visit));
    else if (moves || g->is_losing || visit_of(g, state)->depth <= g->counters.level)
        return;
    id depth = state == from ? 0 : visit_of(g, from)->depth + moves;
    *visit_of(g, state) = (struct visit){depth, from, cause >> FLAGS};
    if (moves && !g->is_losing)
        push(&g->later, state);
    else
        enqueue(g, state);
}

static inline void add_edge(struct graph *g, id after, id cause)
{
    if (g->has_edges) {
        push(&g->after, after);
        push(&g->cause, cause >> FLAGS);
    }
}

/* Add a stuttering edge to a state whose successors have been visited, and leave it. */
static inline void finish(struct graph *g, const struct origin *origin)
{
    add_edge(g, origin->state, 0);
    if (g->after.count >= UINT32_MAX)
        fail();
    if (g->has_edges)
        push(&g->first, g->after.count);
    if (!(origin->flags & CONTINUES))
        push(&g->ends, origin->state);
    g->counters.expanded++;
    g->counters.queued--;
}

/* Visit the successors in their order, so that the search is the same with batches of any size. */
static ALWAYS_INLINE void visit_successors(struct graph *g, size_t count, size_t width)
{
    struct rows *rows = &g->states.rows;
    const id *successors = g->successors.at;
    size_t listed = origin_at(g, count - 1)->successors;
    for (size_t i = 0; i < listed; i++) {
        struct successor *next = successor_at(successors, i, width);
        prefetch_slot(rows, next->hash = hash_of(next->words, width));
    }
    for (size_t i = 0; i < listed; i++) {
        struct successor *next = successor_at(successors, i, width);
        __builtin_prefetch(rows->words.at + (next->guess = guess(rows, next->hash)) * width);
    }
    for (size_t i = 0, done = 0; i < count; i++) {
        const struct origin *origin = origin_at(g, i);
        for (id state = origin->state; done < origin->successors; done++) {
            const struct successor *next = successor_at(successors, done, width);
            id after = next->guess; /* most successors are known, and need no more than this */
            if (!are_equal(rows->words.at + after * width, next->words, width))
                after = intern_hashed(rows, next->hash, next->words, width);
            reach(g, state, after, next->cause);
            g->counters.fired[g->kinds[next->cause >> FLAGS]] += after != state;
            add_edge(g, after, next->cause);
        }
        finish(g, origin);
    }
}

/* Queue the states of the next level, except those that were reached on this one after all. */
static void next_level(struct graph *g)
{
    g->counters.level++;
    for (size_t i = 0; i < g->later.count; i++)
        if (visit_of(g, g->later.at[i])->depth == g->counters.level)
            enqueue(g, g->later.at[i]);
    g->later.count = 0;
}

/* Expand the batch, unless a code has outgrown its field. Then nothing has been counted or stored,
   so it can be tried again. `width` is the number of words of a packed state. */
static ALWAYS_INLINE bool expand_in(struct graph *g, size_t width)
{
    size_t count = g->origins.count / origin_words(g), moves = list_successors(g, count, width);
    if (g->states.is_outgrown)
        return false;
    g->counters.moves += moves;
    visit_successors(g, count, width);
    return true;
}

/* Expand the batch, whose steps are known. The usual width is a constant for the compiler. */
static void expand_batch(struct graph *g)
{
    const struct input *inputs = (void *)g->inputs.at;
    size_t transitions = 0;
    for (size_t i = 0; i < g->inputs.count / WORDS(struct input); i++) {
        __builtin_prefetch(g->steps.answers.at + inputs[i].offset + 2); /* its first step */
        transitions += inputs[i].transitions;
    }
    g->counters.transitions += transitions;

    const size_t *width = &g->states.rows.width;
    while (!(*width == FEWEST_WORDS ? expand_in(g, FEWEST_WORDS) : expand_in(g, *width)))
        repack(&g->states);
    if (!g->counters.queued)
        next_level(g);
}

/* Redirect the last edge of one more state to the state after every possible loss. */
static void lose_all(struct graph *g)
{
    id state = g->queue.at[g->lost], row[g->states.width];
    unpack(&g->states, state, row);
    for (size_t p = 0; p < g->processes; p++)
        row[p] = part_of(g, row[p], WITHOUT);
    id after = intern_unpacked(&g->states, row);
    reach(g, state, after, 0);
    g->after.at[g->first.at[++g->lost] - 1] = after;
}

/* Add an initial state, which is its own parent. */
API int add_initial_components(struct graph *g, const id *components)
{
    CATCH_FAILURE();
    id state = intern_unpacked(&g->states, components);
    reach(g, state, state, 0);
    return 0;
}

/* Store the answer to a question, with codes in the place of numbers. Return the next answer. */
static const id *add_answer(struct graph *g, size_t i, const id *answer)
{
    const struct question *question = (struct question *)g->questions.at + i;
    const id *key = g->asked.words.at + i * g->asked.width;
    size_t listed = answer[1], size = 1 + listed * WORDS(struct step);
    id offset = remember(&g->steps, key[0], key[1], answer[0], answer + 1, size).offset;
    struct step *step = (struct step *)(g->steps.answers.at + offset + 1);
    for (struct step *end = step + listed; step < end; step++) {
        step->component = code_of(&g->states, question->p, step->component);
        if (g->has_memory)
            step->buffer = code_of(&g->states, g->processes - 1, step->buffer);
    }
    return answer + 1 + size;
}

/* Store the answers to all `questions`, which follow each other, and complete the inputs. */
static void add_answers(struct graph *g, const id *answers)
{
    for (size_t i = 0; i < g->asked.count; i++)
        answers = add_answer(g, i, answers);
    struct input *inputs = (void *)g->inputs.at;
    for (size_t i = 0; i < g->inputs.count / WORDS(struct input); i++)
        if (!inputs[i].offset)
            look_up(&g->steps, inputs + i);
}

/* Expand the states in the queue up to the position `end`, and return 0. Or stop at a batch that
   has `questions`, and return the number of their words: the next call brings the `answers`. */
API int expand_states(struct graph *g, size_t end, const void *answers)
{
    CATCH_FAILURE();
    if (answers) {
        add_answers(g, answers);
        expand_batch(g);
    }
    clear_rows(&g->asked);
    g->questions.count = 0;
    for (;;) {
        while (g->is_losing && g->lost < g->counters.expanded)
            lose_all(g);
        size_t count = (end < g->queue.count ? end : g->queue.count) - g->counters.expanded;
        if (!count)
            return 0;
        count = count < AT_ONCE ? count : AT_ONCE;
        list_inputs(g, count);
        look_up_steps(g, count);
        if (g->questions.count)
            return g->questions.count;
        expand_batch(g);
    }
}

/* Keep those of some states whose threads no earlier one had, whatever its memory. Count them. */
API int with_new_threads(struct graph *g, id *states, size_t count)
{
    CATCH_FAILURE();
    return with_new_prefixes(&g->states, g->processes - 1, states, count);
}

/* Write some states as rows, with one `part` in the place of each component, and a spare number. */
API void unpack_states(const struct graph *g, const id *states, size_t count, size_t part, id *rows)
{
    for (id *restrict row = rows; count--; row += g->states.width + 1) {
        unpack(&g->states, *states++, row);
        for (size_t p = 0; part != ITSELF && p < g->processes; p++)
            row[p] = part_of(g, row[p], part);
        row[g->states.width] = 0;
    }
}
