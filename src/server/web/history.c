/* Takes samples from what the node's totals have gained. */
#include "kv/server/history.h"

/* CONFIG RESETSTAT sets the totals to 0. */
static uint64_t per_second(uint64_t before, uint64_t total, uint64_t took_ms)
{
    return (total < before ? total : total - before) * 1000 / took_ms;
}

static struct history_sample sample_of(const struct history *h, uint64_t took_ms,
                                       struct history_totals totals,
                                       const struct histogram *requests)
{
    struct histogram since = *requests;
    const bool has_forwarded = totals.forwarded > h->totals.forwarded;
    histogram_subtract(&since, &h->requests);
    return (struct history_sample){
        .commands_per_s = per_second(h->totals.commands, totals.commands, took_ms),
        .forwarded_per_s = per_second(h->totals.forwarded, totals.forwarded, took_ms),
        .received_bytes_per_s =
            per_second(h->totals.received_bytes, totals.received_bytes, took_ms),
        .sent_bytes_per_s = per_second(h->totals.sent_bytes, totals.sent_bytes, took_ms),
        .p50_us = histogram_percentile_us(&since, 50),
        .p99_us = histogram_percentile_us(&since, 99),
        .leader_p50_us = has_forwarded ? totals.leader_p50_us : 0,
        .leader_p99_us = has_forwarded ? totals.leader_p99_us : 0};
}

void history_tick(struct history *h, uint64_t mono_ms, struct history_totals totals,
                  const struct histogram *requests)
{
    uint64_t took_ms = mono_ms - h->mono_ms;
    bool begun = h->mono_ms != 0;
    if (begun && took_ms < HISTORY_STEP_MS)
        return;
    if (begun) {
        h->samples[h->next] = sample_of(h, took_ms, totals, requests);
        h->next = (h->next + 1) % HISTORY_SAMPLES;
        h->count += h->count < HISTORY_SAMPLES;
    }
    h->mono_ms = mono_ms;
    h->totals = totals;
    h->requests = *requests;
}

struct history_sample history_at(const struct history *h, uint32_t age)
{
    return age < h->count ? h->samples[(h->next + HISTORY_SAMPLES - 1 - age) % HISTORY_SAMPLES]
                          : (struct history_sample){};
}
