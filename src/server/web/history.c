/* Takes samples from what the node's totals have gained. */
#include "kv/server/history.h"

static struct history_sample sample_of(const struct history *h, uint64_t took_ms, uint64_t commands,
                                       const struct histogram *requests)
{
    struct histogram since = *requests;
    histogram_subtract(&since, &h->requests);
    /* CONFIG RESETSTAT sets the count to 0. */
    uint64_t gained = commands < h->commands ? commands : commands - h->commands;
    return (struct history_sample){.commands_per_s = gained * 1000 / took_ms,
                                   .p50_us = histogram_percentile_us(&since, 50),
                                   .p99_us = histogram_percentile_us(&since, 99)};
}

void history_tick(struct history *h, uint64_t mono_ms, uint64_t commands,
                  const struct histogram *requests)
{
    uint64_t took_ms = mono_ms - h->mono_ms;
    bool begun = h->mono_ms != 0;
    if (begun && took_ms < HISTORY_STEP_MS)
        return;
    if (begun) {
        h->samples[h->next] = sample_of(h, took_ms, commands, requests);
        h->next = (h->next + 1) % HISTORY_SAMPLES;
        h->count += h->count < HISTORY_SAMPLES;
    }
    h->mono_ms = mono_ms;
    h->commands = commands;
    h->requests = *requests;
}

struct history_sample history_at(const struct history *h, uint32_t age)
{
    return age < h->count ? h->samples[(h->next + HISTORY_SAMPLES - 1 - age) % HISTORY_SAMPLES]
                          : (struct history_sample){0};
}
