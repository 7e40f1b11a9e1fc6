/* The last 15 minutes of a node: commands and bytes per second, and how long requests took. */
#ifndef KV_SERVER_HISTORY_H
#define KV_SERVER_HISTORY_H

#include "kv/base/histogram.h"

#define HISTORY_STEP_MS 5000u
#define HISTORY_SAMPLES 180u

/* Describes the HISTORY_STEP_MS before it was taken. */
struct history_sample {
    uint64_t commands_per_s, forwarded_per_s; /* run here; passed on to the leader */
    uint64_t received_bytes_per_s, sent_bytes_per_s; /* from and to clients */
    uint64_t p50_us, p99_us; /* 50 and 99 % of the requests took no longer; 0 = there were none */
    uint64_t leader_p50_us, leader_p99_us; /* the same of the leader; 0 = nothing was forwarded */
};

struct history_totals {
    uint64_t commands, forwarded, received_bytes, sent_bytes;
    uint64_t leader_p50_us, leader_p99_us; /* no totals: as the leader has last reported them */
};

struct history {
    struct history_sample samples[HISTORY_SAMPLES]; /* a ring */
    uint32_t next, count;
    /* When the last sample was taken, and the node's totals at that time. */
    uint64_t mono_ms;
    struct history_totals totals;
    struct histogram requests;
};

/* Takes a sample if it is due. requests: all since the start. h: begins zeroed. */
void history_tick(struct history *h, uint64_t mono_ms, struct history_totals totals,
                  const struct histogram *requests);

/* Returns a sample; age: 0 = the newest. Zeros if there is none. */
struct history_sample history_at(const struct history *h, uint32_t age);

#endif
