/*
 * The graph of all states, for models to which the reductions do not apply. Python reads these
 * declarations too.
 *
 * A *component* is the state of a process with the messages in flight from it, and a *buffer* is
 * the contents of one channel. A state has a component for each process, and a set of facts. A step
 * reads the component of its process and at most one incoming buffer; it changes these two and the
 * facts. So the steps of a component for one buffer can be memoised.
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

/* The parts of a component: its process state, itself after all losses, and its buffers. */
enum { STATE, WITHOUT, BUFFERS };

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
    struct memo steps;     /* (component, buffer to it) -> its transitions; then how many are listed,
                              and a `struct step` for each. Those without effect need not be. */
    struct memo components; /* (component, buffer) -> the component with this buffer */
    struct memo unions;    /* (facts, more facts) -> all of them */

    struct rows states;   /* components, and facts */
    struct array visits;  /* [state] -> `struct visit` */
    struct array queue;   /* all states up to the present level; those before `expanded` are done */
    struct array later;   /* the states of the next level */
    struct array ends;    /* the states in which a run may end */
    struct array outside; /* [position in the queue] -> does it violate the state constraint? */
    uint32_t expanding;   /* the state whose steps are being looked up */
    struct array batch;   /* of `struct successor`, for a few states */

    struct array first;        /* [position in the queue] -> its first edge */
    struct array after, cause; /* [edge] */
    size_t lost;               /* the number of states whose last edge has been redirected */
};

int add_initial_components(struct graph *g, const uint32_t *components);
int expand_states(struct graph *g, size_t end);
