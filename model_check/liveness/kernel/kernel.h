/* The graph algorithms for goals and liveness. Python reads these declarations too. */

typedef int64_t word;

void find_distances(word edges, const uint32_t *source, const uint32_t *target, const _Bool *allowed,
                    uint32_t *last, uint32_t *earlier, word *distances, uint32_t *queue, word count);

/* --- Runs that never end ---------------------------------------------------------------------- */

enum { IMPOSSIBLE, POSSIBLE, TAKEN }; /* what a run can do with an edge */
enum { DUE, OWES, PAYS, NOTES };      /* what a step has to do with a promise */

/* Something that must happen again and again, and the component that was last looked at for it. */
struct promise {
    uint32_t paid_by;
    uint32_t component, states; /* where it is due in so many states */
    uint32_t state;             /* the last of them */
};

struct loops {
    word states;
    uint32_t *first;         /* [state] -> its first edge; one more at the end */
    uint32_t *after, *cause; /* [edge] */
    uint8_t *part;           /* [edge] */
    uint32_t *first_note;    /* [cause] -> its first note; one more at the end */
    uint32_t *notes;         /* promise * NOTES + what the cause has to do with it */
    struct promise *promises;
    _Bool *wanted;                      /* [state] */
    uint32_t *met, *low, *next, *stack; /* [state] */
    uint32_t components;                /* that were looked at */
};

void find_loops(struct loops *g);
