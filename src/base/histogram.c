/* Counts durations in buckets. */
#include "kv/base/histogram.h"

#include "kv/base/check.h"

#include <stddef.h>

void histogram_add(struct histogram *h, uint64_t us, uint64_t weight)
{
    size_t bucket = us <= 1 ? 0 : 64 - (size_t)__builtin_clzll(us - 1);
    h->counts[bucket < HISTOGRAM_BUCKETS ? bucket : HISTOGRAM_BUCKETS - 1] += weight;
    h->sum_us += us * weight;
}

uint64_t histogram_count(const struct histogram *h)
{
    uint64_t count = 0;
    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++)
        count += h->counts[i];
    return count;
}

uint64_t histogram_percentile_us(const struct histogram *h, double percent)
{
    CHECK(percent <= 100);
    uint64_t seen = 0;
    double wanted = (double)histogram_count(h) * percent / 100;
    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        uint64_t most_us = UINT64_C(1) << i, least_us = i == 0 ? 0 : most_us / 2, in = h->counts[i];
        if (in > 0 && (double)(seen + in) >= wanted)
            return most_us - (uint64_t)((double)(most_us - least_us) *
                                        ((double)(seen + in) - wanted) / (double)in);
        seen += in;
    }
    return 0;
}

void histogram_subtract(struct histogram *h, const struct histogram *earlier)
{
    if (histogram_count(h) < histogram_count(earlier) || h->sum_us < earlier->sum_us)
        return;
    h->sum_us -= earlier->sum_us;
    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++)
        h->counts[i] -= earlier->counts[i];
}
