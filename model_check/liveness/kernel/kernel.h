/* The graph algorithms for goals and liveness. Python reads these declarations too. */

typedef int64_t word;

/* Each function below calls Python from time to time, and returns FAILED if that returns false. */
typedef _Bool (*poll_function)(void);

/* Progress values by their rank, for each tuple from which a goal is checked. */
struct goal {
    size_t tuples;
    const int32_t *asked;
    int32_t *best;    /* the highest that is known to be reachable, */
    int64_t *lengths; /* and in how many steps */
};

/* `search` is a `struct search` of the core. */
int search_from_each(void *search, const struct goal *goal, const uint32_t *starts, int count,
                     poll_function poll);

int find_distances(word edges, const uint32_t *source, const uint32_t *target, const _Bool *allowed,
                   uint32_t *last, uint32_t *earlier, word *distances, uint32_t *queue, word count,
                   poll_function poll);

/* --- Fair cycles ------------------------------------------------------------------------------ */

/* The role of an edge in a fairness condition. A fair run takes edges that FULFIL the condition
   infinitely often if: from some point on, each of its states has a WEAK edge; or infinitely many
   of its states have a STRONG edge; or it takes edges that TRIGGER it infinitely often. */
enum { WEAK, STRONG, TRIGGERS, FULFILS, ROLES };

/* What is known of a condition in the component of some round. */
struct condition {
    word fulfilled_in, enabled_in;
    word states, last_state; /* in how many states it is enabled, and the last of them */
};

/* A state on the path of the depth-first search. */
struct frame {
    uint32_t state, edge, preorder;
};

struct cycles {
    word states;
    uint32_t *first;         /* [state] -> its first edge; one more at the end */
    uint32_t *after, *label; /* [edge] */
    uint32_t *first_note;    /* [label] -> its first note; one more at the end */
    uint32_t *notes;         /* condition * ROLES + role */
    _Bool *region, *wanted;  /* [state] A run stays in the region, and its cycle has a wanted state */
    _Bool *banned;           /* [edge] */
    _Bool marks_all;

    _Bool *leads, *on_cycle; /* [state] The result */
    uint32_t *component;     /* [state] */

    uint32_t *order, *scratch;
    struct frame *path;
    struct condition *conditions;
    word round; /* how many components were examined */
    poll_function poll;
};

int find_fair_cycles(struct cycles *g, poll_function poll);
