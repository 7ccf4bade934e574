/*
 * What the compiled search and Python share: the memory that Python owns, and the functions that it
 * calls. Python parses these declarations verbatim.
 *
 * The search never allocates. `MISS` says that something is not in a table.
 */

typedef int64_t word;

enum { MISS = -1 };

/* --- Tables ----------------------------------------------------------------------------------- */

/* A hash map from non-negative words to words. */
struct map {
    word mask; /* the number of slots, a power of two, minus one */
    word count;
    struct place {
        word key; /* plus one: zero marks an empty slot */
        word value;
    } places[];
};

struct question {
    word what, state, message;
};

/* --- What Python calls ------------------------------------------------------------------------ */

word map_find(struct map *map, word key);
_Bool map_put(struct map *map, word key, word value);
void map_copy(struct map *from, struct map *to);

/* --- Every state one by one ------------------------------------------------------------------- */

/* The flags of a step, in the lowest bits of its cause. */
enum {
    MOVES_ONE = 1, /* it changes its process */
    GOES_ON = 2,   /* it keeps a run from ending, even after every possible loss */
    MUST = 4,      /* the same, if it records a new fact */
    FLAGS = 3
};

/* What is asked while states are expanded: a row of steps, a leaf with another line, all facts of
   two sets, or room for so many more states and edges. */
enum { ASK_ROW, ASK_LEAF, ASK_FACTS, ASK_ROOM };

enum { STATE, WITHOUT, LINES }; /* of a leaf: itself without what is lost, and a line to each */
enum { NEVER = 0x7FFFFFFF };    /* the depth of a state that was not visited */

/* The visited states, and the paths to them. */
struct graph {
    word processes;
    word has_memory;                /* 1 if the last of them is the memory of the others */
    struct rows *states;            /* leaves, and facts */
    uint32_t *depths;               /* [state] -> the fewest moves that lead there, or NEVER */
    uint32_t *before, *by;          /* [state] -> the state before it, and the cause */
    uint32_t *queue, *later, *ends; /* states of all levels, of the next, and where runs end */
    _Bool *outside;                 /* [state] It violates the state constraint */
    word placed, put_off, ended, expanded;
    word level;

    uint32_t *parts;    /* [leaf] -> what it consists of */
    uint32_t *written;  /* rows of steps */
    word written_count, written_room;
    struct map *steps;  /* (leaf, line to it) -> (first place in `written`, count) */
    struct map *leaves; /* (leaf, line) -> the leaf with this line */
    struct map *unions; /* (facts, more facts) -> all of them */
    word *counts;       /* [cause, 0 or 1] -> how often it was taken, and led to another state */

    struct question question;
    uint32_t *next; /* the states that the steps of one state lead to, each with its cause */
    word most;      /* room for so many */

    uint32_t *first;         /* [place in the queue] -> its first edge; NULL if none is noted */
    uint32_t *after, *cause; /* [edge] */
    word edge_room;
    word lost; /* the number of states whose last edge was redirected; MISS if not wanted */
};

void begin(struct graph *g, const uint32_t *leaves);
_Bool write_row(struct graph *g, const uint32_t *row, word count);
_Bool expand_states(struct graph *g, word end);
