/* The hash is Austin Appleby's MurmurHash64A. The estimator is algorithm 6 of Otmar Ertl, "New cardinality estimation
 * algorithms for HyperLogLog sketches" (2017). The order of its operations decides how it rounds. */
#include "kv/db/hyperloglog_math.h"

#include <math.h>

#define MURMUR_SEED   UINT64_C(0xadc83b19) /* that of Redis */
#define MURMUR_FACTOR UINT64_C(0xc6a4a7935bd1e995)
#define MURMUR_SHIFT  47

/* The bits of a hash that do not choose the register: q in the paper. */
#define VALUE_BITS (64 - HLL_INDEX_BITS)

#define ALPHA 0.721347520444481703680 /* 1 / (2 ln 2) */

static uint64_t murmur_fold(uint64_t x)
{
    return x ^ x >> MURMUR_SHIFT;
}

static uint64_t murmur_hash(struct bytes text)
{
    uint64_t hash = MURMUR_SEED ^ text.size * MURMUR_FACTOR;
    for (; text.size >= 8; text = bytes_after(text, 8))
        hash = (hash ^ murmur_fold(get_u64(text.data) * MURMUR_FACTOR) * MURMUR_FACTOR) *
               MURMUR_FACTOR;
    for (size_t i = 0; i < text.size; i++)
        hash ^= (uint64_t)text.data[i] << (8 * i);
    if (text.size > 0)
        hash *= MURMUR_FACTOR;
    return murmur_fold(murmur_fold(hash) * MURMUR_FACTOR);
}

struct hll_mark hll_mark_of(struct bytes element)
{
    uint64_t hash = murmur_hash(element);
    int zeros = __builtin_ctzll(hash >> HLL_INDEX_BITS | UINT64_C(1) << VALUE_BITS);
    return (struct hll_mark){(unsigned)(hash % HLL_REGISTERS), (uint8_t)(zeros + 1)};
}

/* Corrects for registers that are still 0. x: their fraction, below 1. */
static double sigma(double x)
{
    double sum = x, before = -1, weight = 1;
    while (sum != before) {
        before = sum;
        x *= x;
        sum += x * weight;
        weight *= 2;
    }
    return sum;
}

/* Corrects for registers that cannot rise any more. x: the fraction of the others. */
static double tau(double x)
{
    double sum = 1 - x, before = -1, weight = 1;
    while (x != 0 && sum != before) {
        before = sum;
        x = sqrt(x);
        weight /= 2;
        sum -= (1 - x) * (1 - x) * weight;
    }
    return x == 0 ? 0 : sum / 3;
}

/* Counts how many registers have each value. */
static void count_values(const uint8_t *registers, unsigned counts[HLL_REGISTER_MAX + 1])
{
    /* Neighbours often have the same value. With one table, each increment would wait for the one before. */
    unsigned lanes[8][HLL_REGISTER_MAX + 1] = {};
    for (const uint8_t *at = registers; at < registers + HLL_REGISTERS; at += 8) {
        if (get_u64(at) == 0) {
            counts[0] += 8;
            continue;
        }
#pragma GCC unroll 8
        for (unsigned lane = 0; lane < 8; lane++)
            lanes[lane][at[lane]]++;
    }
    for (unsigned lane = 0; lane < 8; lane++)
        for (unsigned value = 0; value <= HLL_REGISTER_MAX; value++)
            counts[value] += lanes[lane][value];
}

int64_t hll_estimate(const uint8_t registers[HLL_REGISTERS])
{
    const double m = HLL_REGISTERS;
    unsigned counts[HLL_REGISTER_MAX + 1] = {};
    count_values(registers, counts);
    if (counts[0] == HLL_REGISTERS)
        return 0;
    double z = m * tau((m - counts[VALUE_BITS + 1]) / m);
    for (unsigned value = VALUE_BITS; value >= 1; value--)
        z = (z + counts[value]) / 2;
    z += m * sigma(counts[0] / m);
    /* Only registers that a client has made up can give more. */
    if (z == 0 || ALPHA * m * m / z >= 0x1p63)
        return INT64_MAX;
    return llround(ALPHA * m * m / z);
}
