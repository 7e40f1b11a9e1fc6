/* Counts the exceptions of checks, and recognizes the situations that cause them. */
#include "excuses.h"

#include "sim.h"

#include <inttypes.h>

/* With the fault "skew", a clock differs from the right time by a little less than this. */
#define SKEW_MS 2100u

#define TEXT(name, text) text,
static const char *const CHECK_TEXTS[] = {EXCUSED_CHECKS(TEXT)};
static const char *const EXCUSE_TEXTS[] = {EXCUSE_REASONS(TEXT)};

bool excused(struct sim *s, enum check check, unsigned reasons)
{
    s->excuses.due[check]++;
    if (reasons != 0)
        s->excuses.excused[check][__builtin_ctz(reasons)]++;
    return reasons != 0;
}

const char *excuses_text(enum excuse reason)
{
    return EXCUSE_TEXTS[reason];
}

void excuses_add(struct excuse_counts *to, const struct excuse_counts *counts)
{
    for (unsigned check = 0; check < CHECK_COUNT; check++) {
        to->due[check] += counts->due[check];
        for (unsigned reason = 0; reason < EXCUSE_COUNT; reason++)
            to->excused[check][reason] += counts->excused[check][reason];
    }
}

void excuses_print(const struct excuse_counts *counts)
{
    for (unsigned check = 0; check < CHECK_COUNT; check++) {
        const char *before = "; excused for ";
        if (counts->due[check] == 0)
            continue;
        printf("  %s: %" PRIu64 " checks", CHECK_TEXTS[check], counts->due[check]);
        for (unsigned reason = 0; reason < EXCUSE_COUNT; reason++) {
            uint64_t count = counts->excused[check][reason];
            if (count == 0)
                continue;
            printf("%s%s %" PRIu64 " (%.1f %%)", before, EXCUSE_TEXTS[reason], count,
                   100 * (double)count / (double)counts->due[check]);
            before = ", ";
        }
        printf("\n");
    }
}

bool excuses_is_unawaited(const struct sim *s, const struct sim_node *n)
{
    const struct members *members = &n->node->mesh.members;
    const struct sim_node *stranger = &s->nodes[SIM_NODES_MAX - 1];
    if (stranger->exists && stranger->stranger == STRANGER_NAME)
        return true;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *other = &s->nodes[i];
        const struct member *m = members_find(members, bytes_text(other->name));
        bool is_awaited = m != nullptr ? member_is_active(m) : (n->peers & (1u << i)) != 0;
        if (other != n && other->exists && !is_awaited)
            return true;
    }
    for (uint32_t i = 0; i < members->address_count; i++) {
        if (address_is_forgotten(members->addresses[i]))
            return true;
    }
    return false;
}

bool excuses_clock_is_wrong(const struct sim *s, const struct sim_node *n)
{
    const struct clock *clock = &n->node->replica.clock;
    uint64_t right_ms = SIM_START_WALL_MS + s->now_ms, own_ms = sim_now(s, n).wall_ms;
    uint64_t most_ms =
        n->config.max_clock_drift_ms < SKEW_MS ? n->config.max_clock_drift_ms : SKEW_MS;
    return own_ms > right_ms + most_ms || own_ms + most_ms < right_ms || clock->skew_ms != 0 ||
           stamp_wall_ms(clock->stamps.last) > right_ms + most_ms;
}
