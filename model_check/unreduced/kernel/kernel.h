/*
 * The graph of all states, for models to which the reductions do not apply. Python reads these
 * declarations too.
 *
 * A *component* is the state of a process with the messages in flight from it, and a *buffer* is
 * the contents of one channel. A state has a component for each process, and a set of facts. A step
 * reads the component of its process and at most one incoming buffer; it changes these two and the
 * facts. So the steps of a component for one buffer can be memoised.
 *
 * States are stored in a few bits each (packed.h). Python is asked for the steps of many at once,
 * since its code then stays in the processor's caches.
 *
 * Threads have no buffers. The last component is their memory, which a step reads instead.
 */

/* The flags of a step, in the lowest bits of its cause. */
enum {
    CHANGES_PROCESS = 1,
    CONTINUES = 2,             /* it keeps a run from ending, even after every possible loss */
    CONTINUES_IF_NEW_FACT = 4, /* the same, if it records a new fact */
    FLAGS = 3                  /* the number of these bits */
};

enum { SAME_BUFFER = 0xFFFFFFFF }; /* the buffer after a step that does not change its buffer */

/* What Python is asked: the steps of process `p` with this component, for this buffer or memory.
   It answers with their number, the number of those that it lists, and a `struct step` for each. */
struct question {
    uint32_t component, buffer, p;
    uint32_t state; /* the first in which they are needed */
};

/* The parts of a component: its process state, itself after all losses, a number for all its
   buffers, and each of them. */
enum { ITSELF = 0xFFFFFFFF, STATE = 0, WITHOUT, SENT, BUFFERS };

/* A shortest path to a state, by the steps that change a process. */
struct visit {
    uint32_t depth, parent, cause;
};

struct graph {
    size_t processes;
    _Bool has_memory; /* is the last process the memory of the others? */
    _Bool has_edges;  /* are the edges kept? */
    _Bool is_losing;  /* are states added in which all messages are lost that can be? */
    struct counters counters;

    const uint32_t *parts; /* [component] -> what it consists of */
    const uint32_t *kinds; /* [cause] -> its kind */
    struct array links;    /* (p, q), in order: process p may read a buffer of q, or its memory */
    struct memo steps;     /* (component, buffer to it) -> Python's answer to that question */
    struct array questions; /* of `struct question`: what the batch needs, and `steps` lacks */
    struct rows asked;      /* their keys in `steps`, so that each is asked once */
    struct memo components; /* (component, buffer) -> the component with this buffer */
    struct memo unions;    /* (facts, more facts) -> all of them */

    struct packed states; /* components, and facts */
    struct array visits;  /* [state] -> `struct visit` */
    struct array queue;   /* all states up to the present level; those before `expanded` are done */
    struct array later;   /* the states of the next level */
    struct array ends;    /* the states in which a run may end */
    struct array outside; /* [position in the queue] -> does it violate the state constraint? */

    struct array origins, inputs, successors; /* of the states that are being expanded */

    struct array first;        /* [position in the queue] -> its first edge */
    struct array after, cause; /* [edge] */
    size_t lost;               /* the number of states whose last edge has been redirected */
};

int add_initial_components(struct graph *g, const uint32_t *components);
int expand_states(struct graph *g, size_t end, const void *answers);
int with_new_threads(struct graph *g, uint32_t *states, size_t count);
void unpack_states(const struct graph *g, const uint32_t *states, size_t count, size_t part,
                   uint32_t *rows);
