/* A histogram of durations, in buckets whose bounds are powers of two. */
#ifndef KV_BASE_HISTOGRAM_H
#define KV_BASE_HISTOGRAM_H

#include <stdint.h>

/* Bucket i counts durations up to 2^i µs that do not fit bucket i - 1. The last one, after 4 s, has no
 * bound. */
#define HISTOGRAM_BUCKETS 24u

struct histogram {
    uint64_t sum_us;
    uint64_t counts[HISTOGRAM_BUCKETS];
};

/* Counts a duration `weight` times. */
void histogram_add(struct histogram *h, uint64_t us, uint64_t weight);

/* Returns how many durations were counted. */
uint64_t histogram_count(const struct histogram *h);

/* Estimates the time in µs that `percent` percent of the durations do not exceed, as if those of a
 * bucket were spread evenly over it. 0 if nothing was counted. */
uint64_t histogram_percentile_us(const struct histogram *h, double percent);

/* Subtracts what `earlier`, an old copy of the same histogram, had counted. After a reset of the
 * histogram, the copy is ignored. */
void histogram_subtract(struct histogram *h, const struct histogram *earlier);

#endif
