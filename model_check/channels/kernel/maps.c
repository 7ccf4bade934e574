/* Hash maps from words to words. Python grows them. */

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

/* --- Maps ------------------------------------------------------------------------------------- */

/* Return the slot of a key, or the empty slot where it belongs. */
static struct place *place_in(struct map *map, word key)
{
    word i = mix(mix(key)) & map->mask;
    while (map->places[i].key && map->places[i].key != key + 1)
        i = (i + 1) & map->mask;
    return &map->places[i];
}

/* Return the value of a key, or MISS. */
API word map_find(struct map *map, word key)
{
    struct place *place = place_in(map, key);
    return place->key ? place->value : MISS;
}

/* Set a value; there must be room. Return whether the map is now more than half full. */
API bool map_put(struct map *map, word key, word value)
{
    struct place *place = place_in(map, key);
    map->count += !place->key;
    place->key = key + 1;
    place->value = value;
    return map->count * 2 > map->mask;
}

/* Copy all entries of a map into a larger one. */
API void map_copy(struct map *from, struct map *to)
{
    for (word i = 0; i <= from->mask; i++)
        if (from->places[i].key)
            map_put(to, from->places[i].key - 1, from->places[i].value);
}
