#include "culprits.h"

#include <math.h>
#include <stdlib.h>

#define LEAST_SHARE 0.02

/* A hot key has at least half of LEAST_SHARE, and is so many times as busy as the median key, even if its estimate is too high by
 * so many standard deviations. */
#define HOT_TIMES      3
#define HOT_DEVIATIONS 2.5

/* It needs about so many samples for that. */
#define HOT_SAMPLES       12
#define BLIND_PERCENT_MIN 5

/* A wait matters if one takes so long, or all together 5 % of a minute. */
#define WAIT_LONGEST_US 100000u
#define WAIT_TOTAL_US   3000000u

/* Below these, no key is a problem. */
static const struct call_load HOT_LEAST = {.calls = 100, .us = 100000, .bytes = 1U << 20};

static int compare_amounts(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* Of two keys, it is the lesser one. A single key has none to compare with. */
static uint64_t median_amount(const struct sums *keys, enum amount amount)
{
    uint64_t *all = sums_allocate(sums_count(keys) * sizeof *all);
    size_t count = 0;
    for (const struct sums_row *row = nullptr; (row = sums_next(keys, row)) != nullptr;)
        all[count++] = amount_of(row->load, amount);
    qsort(all, count, sizeof *all, compare_amounts);
    const uint64_t median = count < 2 ? 0 : all[(count - 1) / 2];
    free(all);
    return median;
}

static void rank_hot_keys(struct look *l, enum amount amount)
{
    const double total = (double)amount_of(l->total, amount);
    const double usual = HOT_TIMES * (double)median_amount(&l->keys, amount);
    const double least =
        fmax(fmax(usual, total * LEAST_SHARE / 2), (double)amount_of(HOT_LEAST, amount));
    for (struct sums_row *row = nullptr; (row = sums_next(&l->keys, row)) != nullptr;) {
        const double own = (double)amount_of(row->load, amount);
        if (own - HOT_DEVIATIONS * sqrt(row->variances[amount]) >= least &&
            own >= total * LEAST_SHARE)
            row->rank = fmax(row->rank, own / total);
    }
}

static void rank_by_share(struct sums *t, struct call_load total)
{
    for (struct sums_row *row = nullptr; (row = sums_next(t, row)) != nullptr;) {
        const double share = call_load_share(row->load, total);
        row->rank = share >= LEAST_SHARE ? share : 0;
    }
    sums_sort(t);
}

void culprits_rank(struct look *l)
{
    for (enum amount amount = AMOUNT_CALLS; amount < AMOUNTS; amount++)
        rank_hot_keys(l, amount);
    sums_sort(&l->keys);
    rank_by_share(&l->clients, l->total);
    rank_by_share(&l->commands, l->total);
}

const char *culprits_partner(const struct look *l, const struct sums_row *row)
{
    const double share = call_load_share(row->load, l->total);
    const char *found = nullptr;
    for (const struct sums_row *p = nullptr; (p = sums_next(&row->partners, p)) != nullptr;) {
        if (call_load_share(p->load, l->total) <= 0.6 * share)
            continue;
        if (found != nullptr) /* for example, one has most of the calls, and one most of the time */
            return nullptr;
        found = p->label;
    }
    return found;
}

unsigned culprits_blind_percent(const struct look *l)
{
    if (l->key_calls < (double)HOT_LEAST.calls || l->key_calls_squared <= l->key_calls)
        return 0;
    const double calls_per_sample = l->key_calls_squared / l->key_calls;
    const double percent = 100 * HOT_SAMPLES * calls_per_sample / (double)l->total.calls;
    return percent <= BLIND_PERCENT_MIN ? 0 : (unsigned)fmin(ceil(percent), 100);
}

bool culprits_have_wait(struct wait_sum sum)
{
    return sum.longest_us >= WAIT_LONGEST_US || sum.us >= WAIT_TOTAL_US;
}
