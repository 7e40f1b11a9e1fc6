/* Steps all clocks, suspends machines, and boots them with a wrong clock. */
#include "time_faults.h"

#include "checker.h"
#include "leader_internal.h"
#include "stories.h"

#include "kv/data/replica_log.h"

#include <inttypes.h>

#define HOUR_MS 3600000

/* A node ignores a jump of twice --max-clock-drift, and clocks that agree can differ by it once more. */
#define UNNOTICED_MS 15000U

static uint32_t draw(struct sim *s, uint32_t bound)
{
    return (uint32_t)random_below(&s->faults, bound);
}

static int64_t draw_error_ms(struct sim *s)
{
    return draw(s, 2) == 0 ? HOUR_MS : 6000 + draw(s, 20000);
}

void time_faults_plan(struct sim_plan *plan)
{
    if (plan->story != STORY_NONE || operator_story_of(plan) != nullptr)
        plan->features &= ~(1U << FEATURE_TIME);
    else
        plan->faults |= FAULT_BIT(CLOCK);
}

/* --- the faults ------------------------------------------------------------------------------ */

static void set_clock(struct sim *s, struct sim_node *n, int64_t offset_ms)
{
    (void)checker_latest_ms(s); /* notes the time before the step */
    checker_upset(s, n);
    n->clock = (struct sim_clock){.offset_ms = offset_ms};
    s->uses[FEATURE_TIME]++;
    sim_tell(s, "%s: its clock now differs by %" PRId64 " ms", n->name, offset_ms);
}

static void set_all_clocks(struct sim *s, int64_t offset_ms)
{
    for (uint32_t i = 0; i < s->size; i++)
        set_clock(s, &s->nodes[i], offset_ms);
}

/* The monotonic clock stands still, and the wall clock goes on. */
static void suspend(struct sim *s, struct sim_node *n, uint32_t ms)
{
    if (n->node == nullptr || n->paused_until_ms > s->now_ms || n->wakes_ms > s->now_ms)
        return;
    checker_upset(s, n);
    faults_pause(s, n, ms);
    n->wakes_ms = s->now_ms + ms;
    n->suspended_ms += ms;
    sim_tell(s, "%s: its machine is suspended meanwhile", n->name);
}

void time_faults_wake(const struct sim *s, struct sim_node *n)
{
    n->suspended_ms -= n->wakes_ms > s->now_ms ? n->wakes_ms - s->now_ms : 0;
    n->wakes_ms = 0;
}

static void reboot(struct sim *s, struct sim_node *n, uint32_t down_ms)
{
    if (n->node == nullptr || n->disk.dying ||
        (s->leader != nullptr && limits_may_lose_data(s, n) && !limits_allow_crash(s)))
        return;
    sim_stop_node(s, n, MEMORY_KILL);
    n->restart_ms = s->now_ms + 1 + down_ms;
    n->paused_until_ms = 0;
}

void time_faults_strike(struct sim *s)
{
    struct sim_node *n = &s->nodes[draw(s, s->size)];
    int64_t error_ms = draw_error_ms(s);
    error_ms *= draw(s, 4) == 0 ? -1 : 1;
    switch (draw(s, 6)) {
    case 0:
        set_all_clocks(s, error_ms);
        break;
    case 1:
    case 2:
        set_all_clocks(s, 0);
        break;
    case 3:
        suspend(s, n, 1 + draw(s, 20000));
        break;
    case 4:
        reboot(s, n, draw(s, 10000));
        set_clock(s, n, error_ms);
        break;
    default:
        set_clock(s, n, error_ms);
    }
}

/* --- stories with a leader port -------------------------------------------------------------- */

/* After all clocks were set back, one node loses the skew of its stamps while the others write. */
static void tell_lost_skew(struct sim *s, struct sim_node *n)
{
    uint32_t away_ms = 6000 + draw(s, 10000);
    set_all_clocks(s, draw_error_ms(s));
    callers_pass(s, 3000);
    set_all_clocks(s, 0);
    callers_pass(s, draw(s, 8000));
    if (draw(s, 2) == 0) {
        suspend(s, n, away_ms);
    } else {
        leader_isolate(s, n);
        callers_pass(s, 3000);
        if (leader_is_awake(s, n))
            local_write(s, n);
        reboot(s, n, away_ms);
    }
    callers_pass(s, away_ms);
}

/* After an outage, one machine boots first, with a clock that is past the end of a lock. */
static void tell_boot_ahead(struct sim *s, struct sim_node *n)
{
    leader_hush(s);
    leader_ask(s, n, "MULTI;SET lock #;PEXPIRE lock 60000;EXEC");
    callers_pass(s, 1000);
    for (uint32_t i = 0; i < s->size; i++)
        reboot(s, &s->nodes[i], i == n->index ? 0 : 12000);
    set_clock(s, n, HOUR_MS);
    callers_pass(s, 1500);
    if (draw(s, 2) == 0)
        reboot(s, n, 0);
    callers_pass(s, 9000);
    set_clock(s, n, 0);
    s->leader->kinds = KIND_BIT(AUDIT); /* a write could replace the lock */
    callers_pass(s, 12000);
    s->leader->kinds = s->leader->kinds_drawn;
}

void time_faults_tell(struct sim *s)
{
    struct sim_node *n = &s->nodes[draw(s, s->size)];
    uint32_t way = draw(s, 3);
    if (!operator_calm(s))
        return;
    if (way == 0)
        tell_lost_skew(s, n);
    if (way == 1)
        tell_boot_ahead(s, n);
    for (uint32_t left = way == 2 ? 2 + draw(s, 4) : 0; left > 0; left--) {
        time_faults_strike(s);
        callers_pass(s, draw(s, 6000));
    }
    operator_calm(s);
}

/* --- the time of the cluster ----------------------------------------------------------------- */

/* Clients seldom see this fault: a scrub brings the few keys of a run back before the node leads. */
static void check_sweep(struct sim *s, const struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    struct record lock;
    if (replica_has_log(r) && r->has_peers && s->leader->excused == 0 &&
        store_find_in(r->store, 1, bytes_text("lock"), &lock) && lock.tombstone &&
        lock.expires_ms > time_faults_agreed_ms(s))
        sim_fail(s, 29, "%s sweeps committed keys by a clock that no other node has", n->name);
}

void time_faults_look(struct sim *s, const struct sim_node *n)
{
    uint64_t first_ms = 0, second_ms = 0;
    if (s->leader == nullptr || !plan_uses(&s->plan, FEATURE_TIME))
        return;
    for (uint32_t i = 0; i < s->size; i++) {
        uint64_t ms = sim_now(s, &s->nodes[i]).wall_ms;
        second_ms = stamp_greater(second_ms, ms < first_ms ? ms : first_ms);
        first_ms = stamp_greater(first_ms, ms);
    }
    s->agreed_ms = stamp_greater(s->agreed_ms, leader_member_count(s) > 1 ? second_ms : first_ms);
    if (n->node->mesh.election.decides_alone) /* the only voter */
        s->agreed_ms = stamp_greater(s->agreed_ms, sim_now(s, n).wall_ms);
    check_sweep(s, n);
}

uint64_t time_faults_agreed_ms(const struct sim *s)
{
    uint64_t latest_ms = checker_latest_ms(s), agreed_ms = s->agreed_ms + UNNOTICED_MS;
    return plan_uses(&s->plan, FEATURE_TIME) && agreed_ms < latest_ms ? agreed_ms : latest_ms;
}
