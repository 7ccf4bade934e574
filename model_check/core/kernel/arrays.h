/* Growable arrays and interned rows of 32-bit numbers. Python reads these declarations too. */

/* A growable array. `resize` takes the place of `realloc` if it is set. */
struct array {
    uint32_t *at;
    size_t count, capacity;
    void *(*resize)(void *old, size_t bytes);
};

/* Rows of equal width, each numbered when it is first seen. */
struct rows {
    size_t width, count, capacity;
    struct array words; /* [number][column] */
    struct array index; /* a hash table of row numbers plus one; its size is a power of two */
};

_Bool reserve_array(struct array *array, size_t count);
_Bool reserve_rows(struct rows *rows, size_t count);
_Bool number_rows(struct rows *rows, const uint32_t *given, size_t count, int64_t *numbers);
void free_array(struct array *array);
