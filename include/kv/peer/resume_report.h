/* Tells the operator what has become of the connections that have lost their leader. */
#ifndef KV_PEER_RESUME_REPORT_H
#define KV_PEER_RESUME_REPORT_H

#include "kv/base/notice.h"
#include "kv/peer/checkpoint.h"

/* A notice waits so long for the rest of a failover. */
#define RESUME_REPORT_MS 2000u

#define RESUME_REASONS_BYTES (OBSTACLES * 36u)

/* Begins as zeros. */
struct resume_report {
    struct resume_counts told;
    uint64_t due_mono_ms; /* 0 = there is no news */
};

/* Returns the number of closed connections, and writes their reasons: "transaction=1,doubt=2", or "-". */
uint64_t resume_report_reasons(const struct resume_counts *counts, char text[RESUME_REASONS_BYTES]);

/* Adds a notice if the counts have grown. They may also have been set to 0. */
void resume_report_tick(struct resume_report *report, const struct resume_counts *counts,
                        struct notices *notices, uint64_t mono_ms);

#endif
