/* Invariant 60: each command runs exactly once. The ledger has what all clients have sent to the counters and queues, and what
 * they have seen. A command whose reply was lost with the gateway may have run, but only once. */
#include "sharded_internal.h"

#include <inttypes.h>
#include <stdlib.h>

#define LEDGER_MAX 200000u /* values of a counter, and elements */

struct ledger_range {
    uint64_t offered, answered, highest; /* increments */
    bool is_taken[LEDGER_MAX]; /* an increment has returned this value */
    uint32_t lost_pops;
};

struct ledger_element {
    uint8_t range;
    bool is_pushed, is_refused, is_popped;
};

struct ledger {
    struct ledger_range ranges[RANGES];
    struct ledger_element elements[LEDGER_MAX];
    uint32_t element_count;
};

static struct ledger_range *range_at(const struct sim *s, uint32_t range)
{
    return &s->sharded->ledger->ranges[range];
}

void ledger_open(struct sim *s)
{
    s->sharded->ledger = calloc(1, sizeof(struct ledger));
    CHECK(s->sharded->ledger != nullptr);
}

void ledger_close(struct sim *s)
{
    free(s->sharded->ledger);
}

/* --- counters -------------------------------------------------------------------------------- */

uint64_t ledger_highest(const struct sim *s, uint32_t range)
{
    return range_at(s, range)->highest;
}

void ledger_offer_increments(struct sim *s, uint32_t range, int32_t count)
{
    range_at(s, range)->offered += (uint64_t)(int64_t)count;
    CHECK(range_at(s, range)->offered < LEDGER_MAX);
}

void ledger_check_read(struct sim *s, uint32_t range, uint64_t floor, uint64_t value)
{
    struct ledger_range *r = range_at(s, range);
    if (value < floor || value > r->offered)
        sim_fail(s, 60, "counter %u is %" PRIu64 ", and not from %" PRIu64 " to %" PRIu64, range,
                 value, floor, r->offered);
    else if (value > r->highest)
        r->highest = value;
}

void ledger_check_increment(struct sim *s, uint32_t range, uint64_t floor, uint64_t value)
{
    struct ledger_range *r = range_at(s, range);
    ledger_check_read(s, range, floor + 1, value);
    if (s->failed_invariant != 0)
        return;
    if (r->is_taken[value])
        sim_fail(s, 60, "two increments of counter %u return %" PRIu64, range, value);
    r->is_taken[value] = true;
    r->answered++;
}

/* --- queues ---------------------------------------------------------------------------------- */

uint32_t ledger_offer_element(struct sim *s, uint32_t range)
{
    struct ledger *l = s->sharded->ledger;
    CHECK(l->element_count < LEDGER_MAX);
    l->elements[l->element_count].range = (uint8_t)range;
    return l->element_count++;
}

void ledger_note_push(struct sim *s, uint32_t element, bool has_run)
{
    struct ledger_element *e = &s->sharded->ledger->elements[element];
    e->is_pushed = has_run;
    e->is_refused = !has_run;
    if (e->is_refused && e->is_popped)
        sim_fail(s, 60, "element %u was popped, and its push is refused", element);
}

void ledger_check_pop(struct sim *s, uint32_t range, uint64_t element)
{
    struct ledger *l = s->sharded->ledger;
    struct ledger_element *e = element < l->element_count ? &l->elements[element] : nullptr;
    if (e == nullptr || e->range != range || e->is_refused)
        sim_fail(s, 60, "queue %u has element %" PRIu64 ", which was not pushed", range, element);
    else if (e->is_popped)
        sim_fail(s, 60, "element %" PRIu64 " of queue %u is popped twice", element, range);
    else
        e->is_popped = true;
}

void ledger_lose_pop(struct sim *s, uint32_t range)
{
    range_at(s, range)->lost_pops++;
}

/* The last read has shown that the counter is at most `offered`. */
void ledger_check_end(struct sim *s, uint32_t range)
{
    const struct ledger *l = s->sharded->ledger;
    const struct ledger_range *r = range_at(s, range);
    uint32_t missing = 0;
    for (const struct ledger_element *e = l->elements; e < l->elements + l->element_count; e++)
        missing += e->range == range && e->is_pushed && !e->is_popped;
    if (missing > r->lost_pops)
        sim_fail(s, 60, "%u elements of queue %u are lost, with %u replies to pops", missing, range,
                 r->lost_pops);
    if (r->highest < r->answered)
        sim_fail(s, 60, "counter %u is %" PRIu64 " after %" PRIu64 " increments", range, r->highest,
                 r->answered);
}
