/* Breadth-first search of every state. Read kernel.h first. */

#include "../../core/kernel/arrays.c"
#include "../../core/kernel/memo.c"
#include "../../core/kernel/kernel.h"
#include "kernel.h"

enum { AT_ONCE = 32 }; /* this many states are expanded together, so that cache misses overlap */

struct step {
    id component, buffer; /* after the step */
    id facts;      /* the facts that it records */
    id cause;
};

/* A state in the batch. */
struct successor {
    uint64_t hash;
    id cause;
    id row[]; /* components and facts, padded so that the next successor is aligned */
};

static inline size_t successor_words(const struct graph *g)
{
    return WORDS(struct successor) + g->states.width / 2 * 2;
}

static inline const id *leaves_of(const struct graph *g, id state)
{
    return g->states.words.at + state * g->states.width;
}

static inline struct visit *visit_of(const struct graph *g, id state)
{
    return (struct visit *)g->visits.at + state;
}

static inline id part_of(const struct graph *g, id component, size_t part)
{
    return g->parts[component * (BUFFERS + g->processes) + part];
}

/* --- The successors of one state -------------------------------------------------------------- */

/* Append to the batch the successors by steps of `p` that read `buffer` from `q`. Return the union of
   their causes. */
static inline id emit_steps(struct graph *g, const id *from, size_t p, size_t q, id buffer)
{
    size_t n = g->processes;
    struct slot row = recall(&g->steps, g->has_memory ? from[p] * n + p : from[p], buffer);
    const struct step *step = (const void *)(g->steps.answers.at + row.offset + 1);
    id flags = 0, listed = g->steps.answers.at[row.offset];
    g->counters.transitions += row.value;
    for (id i = 0; i < listed; i++, step++) {
        id rest = step->buffer == SAME_BUFFER ? buffer : step->buffer;
        id facts = step->facts ? recall(&g->unions, from[n], step->facts).value : from[n];
        bool continues = step->cause & CONTINUES_IF_NEW_FACT && facts != from[n];
        flags |= step->cause | continues * CONTINUES;
        g->counters.moves += step->cause & CHANGES_PROCESS;
        if (step->component == from[p] && rest == buffer && facts == from[n] && !g->has_edges)
            continue;
        id other = g->has_memory  ? rest
                   : rest == buffer ? from[q]
                                  : recall(&g->components, from[q], rest).value;
        struct successor *next = (struct successor *)append(&g->batch, successor_words(g));
        id *to = next->row;
        for (size_t position = 0; position < n; position++)
            to[position] = from[position];
        to[q] = other;
        to[p] = step->component;
        to[n] = facts;
        next->cause = step->cause;
    }
    return flags;
}

/* Append all successors of a state to the batch, and note whether a run may end there. */
static void emit_successors(struct graph *g, id state)
{
    const id *from = leaves_of(g, g->expanding = state);
    size_t n = g->processes;
    id flags = 0;
    for (size_t p = 0; g->has_memory && p < n - 1; p++)
        flags |= emit_steps(g, from, p, n - 1, from[n - 1]);
    for (size_t p = 0; !g->has_memory && p < n; p++) {
        id sources[n], count = 0;
        for (size_t q = 0; q < n; q++) { /* without a branch, which could not be predicted */
            sources[count] = q;
            count += (part_of(g, from[q], BUFFERS + p) != 0) | (p == q);
        }
        for (id i = 0; i < count; i++)
            flags |= emit_steps(g, from, p, sources[i], part_of(g, from[sources[i]], BUFFERS + p));
    }
    if (!(flags & CONTINUES))
        push(&g->ends, state);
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

/* Return the number of a successor. A step that changes no process stays on the same level. */
static inline id reach(struct graph *g, id from, uint64_t hash, const id *to, id cause)
{
    size_t known = g->states.count;
    id state = intern_hashed(&g->states, hash, to, g->states.width), moves = cause & CHANGES_PROCESS;
    if (state == known)
        append(&g->visits, WORDS(struct visit));
    else if (moves || g->is_losing || visit_of(g, state)->depth <= g->counters.level)
        return state;
    id depth = state == from ? 0 : visit_of(g, from)->depth + moves;
    *visit_of(g, state) = (struct visit){depth, from, cause >> FLAGS};
    if (moves && !g->is_losing)
        push(&g->later, state);
    else
        enqueue(g, state);
    return state;
}

static inline void add_edge(struct graph *g, id after, id cause)
{
    if (g->has_edges) {
        push(&g->after, after);
        push(&g->cause, cause >> FLAGS);
    }
}

/* Visit the successors of the next state of the queue, and add a stuttering edge to itself. */
static void reach_all(struct graph *g, const id *at, const id *end)
{
    id state = g->queue.at[g->counters.expanded];
    for (size_t size = successor_words(g); at < end; at += size) {
        const struct successor *next = (const void *)at;
        id after = reach(g, state, next->hash, next->row, next->cause);
        g->counters.fired[g->kinds[next->cause >> FLAGS]] += after != state;
        add_edge(g, after, next->cause);
    }
    add_edge(g, state, 0);
    if (g->after.count >= UINT32_MAX)
        fail();
    if (g->has_edges)
        push(&g->first, g->after.count);
    g->counters.expanded++;
    g->counters.queued--;
}

/* Fetch the steps of threads into the cache: with many memories, nearly every lookup would miss. */
static void prefetch_steps(const struct graph *g, const id *states, size_t count)
{
    size_t n = g->processes;
    const struct slot *slots[AT_ONCE * n], **next = slots;
    for (size_t i = 0; i < count; i++)
        __builtin_prefetch(leaves_of(g, states[i]));
    for (size_t i = 0; i < count; i++) {
        const id *from = leaves_of(g, states[i]);
        for (size_t p = 0; p < n - 1; p++)
            __builtin_prefetch(*next++ = first_slot(&g->steps, from[p] * n + p, from[n - 1]));
    }
    for (const struct slot **slot = slots; slot < next; slot++)
        __builtin_prefetch(g->steps.answers.at + (*slot)->offset);
}

/* Expand the next `count` states of the queue. */
static void expand_together(struct graph *g, size_t count)
{
    size_t starts[AT_ONCE + 1] = {0}, size = successor_words(g);
    g->batch.count = 0;
    append(&g->batch, 0);
    if (g->has_memory && g->steps.answers.count)
        prefetch_steps(g, g->queue.at + g->counters.expanded, count);
    for (size_t i = 0, position = g->counters.expanded; i < count; i++, position++) {
        if (position >= g->outside.count || !g->outside.at[position])
            emit_successors(g, g->queue.at[position]);
        starts[i + 1] = g->batch.count;
    }
    id *batch = g->batch.at, *end = batch + g->batch.count;
    for (id *at = batch; at < end; at += size) {
        struct successor *next = (void *)at;
        prefetch_slot(&g->states, next->hash = hash_of(next->row, g->states.width));
    }
    for (const id *at = batch; at < end; at += size) {
        const struct successor *next = (const void *)at;
        id known = probe(&g->states, next->hash, NULL, 0);
        known -= known > 0;
        __builtin_prefetch(leaves_of(g, known));
        if (!(next->cause & CHANGES_PROCESS))
            __builtin_prefetch(visit_of(g, known));
    }
    for (size_t i = 0; i < count; i++)
        reach_all(g, batch + starts[i], batch + starts[i + 1]);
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

/* Redirect the last edge of one more state to the state after every possible loss. */
static void lose_all(struct graph *g)
{
    id state = g->queue.at[g->lost], lossless[g->processes + 1];
    for (size_t p = 0; p < g->processes; p++)
        lossless[p] = part_of(g, leaves_of(g, state)[p], WITHOUT);
    lossless[g->processes] = leaves_of(g, state)[g->processes];
    id after = reach(g, state, hash_of(lossless, g->states.width), lossless, 0);
    g->after.at[g->first.at[++g->lost] - 1] = after;
}

/* Add an initial state, which is its own parent. */
API int add_initial_components(struct graph *g, const id *components)
{
    CATCH_FAILURE();
    reach(g, g->states.count, hash_of(components, g->states.width), components, 0);
    return 0;
}

/* Expand the states in the queue up to the position `end`. */
API int expand_states(struct graph *g, size_t end)
{
    CATCH_FAILURE();
    for (;;) {
        while (g->is_losing && g->lost < g->counters.expanded)
            lose_all(g);
        size_t count = (end < g->queue.count ? end : g->queue.count) - g->counters.expanded;
        if (!count)
            return 0;
        expand_together(g, count < AT_ONCE ? count : AT_ONCE);
        if (!g->counters.queued)
            next_level(g);
    }
}
