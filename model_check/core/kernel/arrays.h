/* The containers of all kernels, which hold 32-bit numbers. Python reads these declarations too. */

enum { FAILED = -2 }; /* returned if a callback raised an exception or memory ran out */

/* A growable array. `resize` replaces `realloc` if it is set. */
struct array {
    uint32_t *at;
    size_t count, capacity;
    void *(*resize)(void *old, size_t bytes);
};

/* Rows of equal width, each numbered when it is first seen. */
struct rows {
    size_t width, count, capacity;
    struct array words; /* [number][column] */
    struct array index; /* a hash table of tagged row numbers; its size is a power of two */
};

/* A memoised Python function of two numbers. It returns its answer as words: their count, a
   `value`, and any further data; or NULL if it has raised an exception. */
struct memo {
    const uint32_t *(*function)(uint32_t, uint32_t);
    struct array questions; /* (left, right, value), in the order of asking */
    struct array answers;   /* the number of each question, followed by the rest of its answer */
    struct array slots;     /* a hash table of `struct slot`; its size is a power of two */
};

_Bool reserve_array(struct array *array, size_t count);
_Bool reserve_rows(struct rows *rows, size_t count);
int number_rows(struct rows *rows, const uint32_t *given, size_t count, int64_t *numbers);
void free_array(struct array *array);
