/*
 * The inner loop of the search without reductions.
 *
 * Read `kernel.h` first, then the parts in the order of their inclusion. They are compiled as one
 * unit, so that small functions are inlined.
 */

#include "../../core/kernel/arrays.c"
#include "kernel.h"

#define LOW (((word)1 << 32) - 1)

static word min(word a, word b)
{
    return a < b ? a : b;
}

static word max(word a, word b)
{
    return a > b ? a : b;
}

#include "maps.c"
#include "graph.c"
