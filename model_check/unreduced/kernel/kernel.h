/*
 * The graph of all states, for models to which the reductions do not apply. Python reads these
 * declarations too.
 *
 * A *leaf* is the state of a process with the messages in flight from it, and a *line* is the
 * contents of one channel. A state has a leaf for each process, and a set of facts. A step reads
 * the leaf of its process and at most one incoming line; it changes that leaf, that line and the
 * facts. So the steps of a leaf for one line can be memoised.
 *
 * Threads have no lines. The last leaf is their memory, which a step uses instead of a line.
 */

/* The flags of a step, in the lowest bits of its cause. */
enum {
    CHANGES_PROCESS = 1,
    CONTINUES = 2,             /* it keeps a run from ending, even after every possible loss */
    CONTINUES_IF_NEW_FACT = 4, /* the same, if it records a new fact */
    FLAGS = 3                  /* the number of these bits */
};

enum { SAME_LINE = 0xFFFFFFFF }; /* the line after a step that leaves its line unchanged */

/* The parts of a leaf: its process state, the leaf after all losses, and a line to each process. */
enum { STATE, WITHOUT, LINES };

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

    const uint32_t *parts; /* [leaf] -> what it consists of */
    const uint32_t *kinds; /* [cause] -> its kind */
    struct memo steps;     /* (leaf, line to it) -> its transitions; then how many are listed, and a
                              `struct step` for each. Those without any effect need not be. */
    struct memo leaves;    /* (leaf, line) -> the leaf with this line */
    struct memo unions;    /* (facts, more facts) -> all of them */

    struct rows states;   /* leaves, and facts */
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

int add_initial_leaves(struct graph *g, const uint32_t *leaves);
int expand_states(struct graph *g, size_t end);
