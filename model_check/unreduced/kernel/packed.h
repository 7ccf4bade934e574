/*
 * Rows of numbers, stored in about as few bits as they need. Python reads these declarations too.
 *
 * A column sees few of all numbers. It gives each a *code*, counting from 0, and has a field of
 * bits for that. When the codes outgrow a field, all rows are repacked.
 */

struct packed {
    size_t width;
    struct rows rows;     /* in packed form */
    struct rows prefixes; /* the same, with zeros after the first columns: see `with_new_prefixes` */
    struct array fields;  /* [column] -> `struct field` */
    struct array codes;   /* [number][column] -> its code plus one, if it has a code */
    struct array numbers; /* [code][column] */
    _Bool is_outgrown;    /* is there a code that does not fit into its field? */
    size_t repacked;      /* how often a row has been repacked */
};
