/* Packed rows. Read packed.h first. */

enum { FEWEST_WORDS = 2 }; /* of a packed row; the kernel has code for just this width */

/* The bits of one column. It lies within one word, so that one shift reads it. */
struct field {
    id word, shift, mask; /* where it is in a packed row */
    id codes;             /* the number of codes so far */
};

static inline const id *packed_row(const struct packed *packed, id number)
{
    return packed->rows.words.at + number * packed->rows.width;
}

static inline struct field *field_of(const struct packed *packed, size_t column)
{
    return (struct field *)packed->fields.at + column;
}

static inline id code_in(const id *words, const struct field *field)
{
    return words[field->word] >> field->shift & field->mask;
}

/* Give a number the next code of a column. The caller looks at `is_outgrown` when it is safe. */
static id new_code(struct packed *packed, size_t column, id number)
{
    struct field *field = field_of(packed, column);
    entry(&packed->numbers, (field->codes + 1) * packed->width - 1);
    packed->numbers.at[field->codes * packed->width + column] = number;
    packed->is_outgrown |= field->codes > field->mask;
    *entry(&packed->codes, number * packed->width + column) = field->codes + 1;
    return field->codes++;
}

static inline id code_of(struct packed *packed, size_t column, id number)
{
    size_t at = number * packed->width + column;
    id known = at < packed->codes.count ? packed->codes.at[at] : 0;
    return known ? known - 1 : new_code(packed, column, number);
}

/* Write a code into a packed row. One that is too large spoils the row: see `is_outgrown`. */
static inline void put(id *words, const struct field *field, id code)
{
    words[field->word] ^= (code_in(words, field) ^ code) << field->shift;
}

static inline void unpack(const struct packed *packed, id number, id *restrict row)
{
    const id *words = packed_row(packed, number);
    for (size_t column = 0, width = packed->width; column < width; column++)
        row[column] = packed->numbers.at[code_in(words, field_of(packed, column)) * width + column];
}

/* Place fields that fit all codes with some bits to spare. Return the words of a row. */
static size_t place(const struct packed *packed, struct field *fields, size_t spare)
{
    id word = 0, shift = 0;
    for (size_t column = 0; column < packed->width; column++) {
        id codes = field_of(packed, column)->codes;
        size_t bits = spare + (codes > 1 ? 32 - __builtin_clz(codes - 1) : 0);
        bits = bits < 32 ? bits : 32;
        if (shift + bits > 32) {
            word++;
            shift = 0;
        }
        fields[column] = (struct field){word, shift, UINT32_MAX >> (32 - bits), codes};
        shift += bits;
    }
    return word < FEWEST_WORDS ? FEWEST_WORDS : word + 1;
}

/* Spare one bit in each field, and as many more as cost nothing. Spare more if repacking has
   cost much, as when many columns grow one after the other. */
static size_t place_well(const struct packed *packed, struct field *fields)
{
    size_t spare = 1 + packed->repacked / (4 * packed->rows.count + 4096);
    size_t words = place(packed, fields, spare);
    while (spare < 32 && place(packed, fields, spare + 1) == words)
        spare++;
    return place(packed, fields, spare);
}

/* Move the codes of some rows to other fields, in rows of this width. They keep their numbers. */
static void move_codes(const struct packed *packed, struct rows *rows, const struct field *fields,
                       size_t width)
{
    struct array words = {0};
    if (!reserve_array(&words, rows->capacity * width))
        fail();
    for (size_t number = 0; number < rows->count; number++) {
        const id *old = rows->words.at + number * rows->width;
        id *new = memset(words.at + number * width, 0, width * sizeof(id));
        for (size_t column = 0; column < packed->width; column++)
            put(new, fields + column, code_in(old, field_of(packed, column)));
    }
    words.count = rows->count * width;
    free_array(&rows->words);
    rows->words = words;
    rows->width = width;
    index_rows(rows);
}

/* Widen the fields, and repack all rows. */
static void repack(struct packed *packed)
{
    struct field fields[packed->width];
    size_t width = place_well(packed, fields);
    move_codes(packed, &packed->rows, fields, width);
    move_codes(packed, &packed->prefixes, fields, width);
    memcpy(packed->fields.at, fields, sizeof fields);
    packed->repacked += packed->rows.count;
    packed->is_outgrown = false;
}

/* Return the number of a row that is not packed. A new row gets the next number. */
static id intern_unpacked(struct packed *packed, const id *row)
{
    id codes[packed->width];
    entry(&packed->fields, packed->width * WORDS(struct field));
    for (size_t column = 0; column < packed->width; column++)
        codes[column] = code_of(packed, column, row[column]);
    if (packed->is_outgrown || !packed->rows.count) /* the first row finds no fields */
        repack(packed);
    id words[packed->rows.width];
    memset(words, 0, sizeof words);
    for (size_t column = 0; column < packed->width; column++)
        put(words, field_of(packed, column), codes[column]);
    return intern(&packed->rows, words, packed->rows.width);
}

/* Keep the numbers of those rows whose first `columns` are new among the `prefixes`. Count them. */
static size_t with_new_prefixes(struct packed *packed, size_t columns, id *numbers, size_t count)
{
    size_t width = packed->rows.width, kept = 0;
    id mask[width];
    memset(mask, 0, sizeof mask);
    for (size_t column = 0; column < columns; column++)
        put(mask, field_of(packed, column), field_of(packed, column)->mask);

    for (size_t done = 0; done < count; done += TOGETHER) {
        size_t size = count - done < TOGETHER ? count - done : TOGETHER;
        id prefixes[size][width];
        for (size_t i = 0; i < size; i++)
            for (size_t word = 0; word < width; word++)
                prefixes[i][word] = packed_row(packed, numbers[done + i])[word] & mask[word];
        int64_t found[TOGETHER], next = packed->prefixes.count;
        intern_all(&packed->prefixes, *prefixes, size, found);
        for (size_t i = 0; i < size; i++) {
            bool is_new = found[i] == next; /* a branch could not be predicted */
            numbers[kept] = numbers[done + i];
            kept += is_new;
            next += is_new;
        }
    }
    return kept;
}
