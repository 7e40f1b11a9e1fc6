/* Puts the counts of resumed and closed connections into words. */
#include "kv/peer/resume_report.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

uint64_t resume_report_reasons(const struct resume_counts *counts, char text[RESUME_REASONS_BYTES])
{
    uint64_t closed = 0;
    snprintf(text, RESUME_REASONS_BYTES, "-");
    for (enum obstacle o = OBSTACLE_NONE; o < OBSTACLES; o++) {
        if (counts->closed[o] == 0)
            continue;
        size_t size = closed == 0 ? 0 : strlen(text);
        snprintf(text + size, RESUME_REASONS_BYTES - size, "%s%s=%" PRIu64, size == 0 ? "" : ",",
                 obstacle_name(o), counts->closed[o]);
        closed += counts->closed[o];
    }
    return closed;
}

static bool counts_were_reset(const struct resume_counts *before, const struct resume_counts *now)
{
    bool is_less = now->resumed < before->resumed;
    for (size_t i = 0; i < OBSTACLES; i++)
        is_less = is_less || now->closed[i] < before->closed[i];
    return is_less;
}

void resume_report_tick(struct resume_report *report, const struct resume_counts *counts,
                        struct notices *notices, uint64_t mono_ms)
{
    if (counts_were_reset(&report->told, counts))
        report->told = (struct resume_counts){};
    if (memcmp(&report->told, counts, sizeof *counts) == 0)
        report->due_mono_ms = 0;
    else if (report->due_mono_ms == 0)
        report->due_mono_ms = mono_ms + RESUME_REPORT_MS;
    if (report->due_mono_ms == 0 || mono_ms < report->due_mono_ms)
        return;
    char reasons[RESUME_REASONS_BYTES];
    struct resume_counts news = {.resumed = counts->resumed - report->told.resumed};
    for (size_t i = 0; i < OBSTACLES; i++)
        news.closed[i] = counts->closed[i] - report->told.closed[i];
    uint64_t closed = resume_report_reasons(&news, reasons);
    notice_add(notices, NOTICE_INFO,
               "client connections that had lost their leader: %" PRIu64 " resumed, %" PRIu64
               " closed%s%s",
               news.resumed, closed, closed > 0 ? "; reasons: " : "", closed > 0 ? reasons : "");
    *report = (struct resume_report){.told = *counts};
}
