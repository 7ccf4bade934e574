/* Hash tables: maps of words, and the numbers of pairs and rows. Python makes them larger. */

/* The lowest 63 bits of a product. */
static word times(word a, word b)
{
    return (word)((uint64_t)a * (uint64_t)b & INT64_MAX);
}

/* A hash. It can be undone, so different words have different ones. */
static word mix(word key)
{
    word h = times(key, 7046029254386353131);
    h ^= h >> 32;
    h = times(h, 4417276706812531889);
    return h ^ h >> 29;
}

/* The word that has this hash. */
static word unmix(word h)
{
    h = times(h ^ h >> 29 ^ h >> 58, 8383573335878054993);
    return times(h ^ h >> 32, 1018231460777725123);
}

/* Two halves of a word. With MISS above it is no key of any table. */
static word join(word high, word low)
{
    return (word)((uint64_t)high << 32 | (uint64_t)low);
}

static word high(word pair)
{
    return pair >> 32;
}

static word low(word pair)
{
    return pair & LOW;
}

static void copy_words(const word *from, word *to, word count)
{
    for (word i = 0; i < count; i++)
        to[i] = from[i];
}

/* --- Maps ------------------------------------------------------------------------------------- */

/* The place of a key, or the empty one where it belongs. */
static struct place *place_in(struct map *map, word key)
{
    word i = mix(key) & map->mask;
    while (map->places[i].key && map->places[i].key != key + 1)
        i = (i + 1) & map->mask;
    return &map->places[i];
}

/* The value of a key, or MISS. */
API word map_find(struct map *map, word key)
{
    struct place *place = place_in(map, key);
    return place->key ? place->value : MISS;
}

/* Set a value; there must be room. Is more than half of the map full now? */
API bool map_put(struct map *map, word key, word value)
{
    struct place *place = place_in(map, key);
    map->count += !place->key;
    place->key = key + 1;
    place->value = value;
    return map->count * 2 > map->mask;
}

/* Put everything of one map into another, larger one. */
API void map_copy(struct map *from, struct map *to)
{
    for (word i = 0; i <= from->mask; i++)
        if (from->places[i].key)
            map_put(to, from->places[i].key - 1, from->places[i].value);
}

/* Is there room for one more value in a map, and for telling those who hold copies? */
static bool has_room(struct tables *t, struct map *map)
{
    return map->count < (map->mask + 1) / 4 * 3 && (!t->told || t->told_count < t->told_capacity);
}

/* Put a value into a map of `t` and return it, or MISS if there is none, or no room for it. */
static word remember(struct tables *t, struct map **map, word key, word value)
{
    if (value == MISS || !has_room(t, *map))
        return MISS;
    map_put(*map, key, value);
    if (t->told)
        t->told[t->told_count++] = (struct told){map - &t->steps, key, value};
    return value;
}

/* Put into the maps of a copy what those of the original were told. */
API void put_told(struct tables *t, struct told *told, word count)
{
    for (word i = 0; i < count; i++)
        map_put((&t->steps)[told[i].map], told[i].key, told[i].value);
}

/* --- Pairs ------------------------------------------------------------------------------------ */

/* The place in the index where a pair is, or where it belongs; and its `tag`.

   A place has a node, and in the bits that no node needs some of the hash of its pair. So hardly
   any other pair is read. */
static inline uint32_t *place_of_pair(struct pairs *pairs, word key, uint32_t *tag)
{
    word hash = mix(key), i = (hash >> 31) * pairs->size >> 32;
    *tag = (uint32_t)hash & ~pairs->mask;
    for (uint32_t there; (there = pairs->index[i]); i = i + 1 == pairs->size ? 0 : i + 1)
        if ((there & ~pairs->mask) == *tag && pairs->keys[(there & pairs->mask) - 1] == key)
            break;
    return &pairs->index[i];
}

/* The node of two numbers, or MISS. */
static word pair(struct pairs *pairs, word left, word right, bool fill)
{
    uint32_t tag, *place = place_of_pair(pairs, join(left, right), &tag);
    if (!*place && fill && pairs->count < pairs->capacity) {
        pairs->keys[pairs->count++] = join(left, right);
        *place = tag | (uint32_t)pairs->count;
    }
    return (word)(*place & pairs->mask) - 1;
}

/* Put the pairs from `first` on into the index, which has all before them. */
API void index_pairs(struct pairs *pairs, word first)
{
    for (word node = first; node < pairs->count; node++) {
        uint32_t tag, *place = place_of_pair(pairs, pairs->keys[node], &tag);
        *place = tag | (uint32_t)(node + 1);
    }
}

/* --- Numbered rows ---------------------------------------------------------------------------- */

/* Where the search for a row begins in the index. */
static uint32_t *first_place_of(struct numbered *all, const uint32_t *row)
{
    uint64_t h = 0;
    for (word i = 0; i < all->width; i++)
        h = h * 4417276706812531889 + row[i];
    return &all->index[mix((word)h) & all->mask];
}

/* The place in the index where a row is, or where it belongs. */
static uint32_t *place_of_row(struct numbered *all, const uint32_t *row)
{
    uint32_t *place = first_place_of(all, row);
    size_t size = (size_t)all->width * sizeof *row;
    while (*place && memcmp(all->rows + (*place - 1) * all->width, row, size))
        place = place == all->index + all->mask ? all->index : place + 1;
    return place;
}

/* The number of a row; a new one is given the next, for which there must be room. */
static uint32_t number_row(struct numbered *all, const uint32_t *row)
{
    uint32_t *place = place_of_row(all, row);
    if (!*place) {
        memcpy(all->rows + all->count * all->width, row, (size_t)all->width * sizeof *row);
        *place = (uint32_t)++all->count;
    }
    return *place - 1;
}

/* Put all rows into an index that is empty. */
API void index_rows(struct numbered *all)
{
    for (word i = 0; i < all->count; i++)
        *place_of_row(all, all->rows + i * all->width) = (uint32_t)i + 1;
}

/* Number the `rows[first:end]`; returns where it stopped for want of room. */
API word number_rows(struct numbered *all, const uint32_t *rows, word first, word end,
                     word *numbers)
{
    word i = first;
    for (; i < end && all->count < all->room; i++)
        numbers[i] = number_row(all, rows + i * all->width);
    return i;
}
