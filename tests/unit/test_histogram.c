/* Histograms of durations. */
#include "unit.h"

#include "kv/base/histogram.h"

TEST(histogram_add_chooses_the_first_bucket_that_fits)
{
    struct histogram h = {};
    for (uint64_t us = 0; us <= 5; us++)
        histogram_add(&h, us, 1);
    assert_int_equal(h.counts[0], 2); /* 0 and 1 */
    assert_int_equal(h.counts[1], 1);
    assert_int_equal(h.counts[2], 2); /* 3 and 4 */
    assert_int_equal(h.counts[3], 1);
    histogram_add(&h, UINT64_MAX, 1);
    assert_int_equal(h.counts[HISTOGRAM_BUCKETS - 1], 1);
}

TEST(histogram_add_counts_a_sample_by_its_weight)
{
    struct histogram h = {};
    histogram_add(&h, 10, 127);
    assert_int_equal(histogram_count(&h), 127);
    assert_int_equal(h.sum_us, 1270);
}

TEST(histogram_percentile_spreads_a_bucket_evenly)
{
    struct histogram h = {};
    assert_int_equal(histogram_percentile_us(&h, 50), 0);
    histogram_add(&h, 100, 1);
    assert_int_equal(histogram_percentile_us(&h, 100), 128);
    assert_int_equal(histogram_percentile_us(&h, 50), 96);
    histogram_add(&h, 1, 99);
    assert_int_equal(histogram_percentile_us(&h, 99), 1);
    assert_int_equal(histogram_percentile_us(&h, 100), 128);
}

TEST(histogram_subtract_leaves_what_came_later)
{
    struct histogram h = {}, earlier;
    histogram_add(&h, 10, 3);
    earlier = h;
    histogram_add(&h, 1000, 2);
    histogram_subtract(&h, &earlier);
    assert_int_equal(histogram_count(&h), 2);
    assert_int_equal(h.sum_us, 2000);
}

TEST(histogram_subtract_ignores_a_copy_from_before_a_reset)
{
    struct histogram h = {}, earlier = {};
    histogram_add(&earlier, 10, 3);
    histogram_add(&h, 10, 2);
    histogram_subtract(&h, &earlier);
    assert_int_equal(histogram_count(&h), 2);
}
