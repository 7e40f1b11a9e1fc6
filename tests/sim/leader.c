/* A run with a leader port, from its plan to its last request. */
#include "dialogues.h"

#include "checker.h"
#include "parts.h"
#include "refusals.h"
#include "time_faults.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/event_classes.h"

#include <stdlib.h>

#define LEADER_EVENTS   20000u
#define FAILOVER_EVENTS 25000u
#define FORGET_AFTER_MS 5500u /* more than --max-clock-drift */
#define RECOVER_MS      (45000u + CLOCK_SETTLED_UNSURE_MS)

#define DAMAGES                                                                                    \
    (FAULT_BIT(ROLLBACK) | FAULT_BIT(FAILED_SYNC) | FAULT_BIT(BIT_FLIP) | FAULT_BIT(LOST_FILE))
/* The operator does these, one node at a time. */
#define MEMBERSHIP (FAULT_BIT(JOIN) | FAULT_BIT(FORGET))

/* --- the plan -------------------------------------------------------------------------------- */

static void plan_operator(struct sim_plan *plan, uint64_t drawn)
{
    const struct operator_story *story = operator_story_of(plan);
    plan->min_acks = 0;
    plan->faults &= ~(DAMAGES | MEMBERSHIP | FAULT_BIT(STRANGER) | FAULT_BIT(CLOCK));
    plan->faults |=
        FAULT_BIT(PARTITION) | (drawn % 8 != 0 ? FAULT_BIT(DISK) | FAULT_BIT(POWER) : 0);
    plan->nodes += drawn / 8 % 8 == 0;
    if (story == nullptr)
        return;
    plan->nodes = story->nodes;
    plan->faults = FAULT_BIT(DISK) | FAULT_BIT(POWER);
    plan->events = 1;
}

void leader_plan(struct sim_plan *plan)
{
    uint64_t drawn = hash_mix(plan->seed, 12);
    if (!parts_have_leader(plan))
        return;
    plan->events = LEADER_EVENTS;
    plan->nodes = 3 + (uint32_t)(drawn % 3);
    plan->clients = 1;
    plan->keys = 1 + plan->keys % 4;
    plan->min_acks = plan->min_acks == 1;
    plan->faults &= ~(FAULT_BIT(SAME_NAME) | FAULT_BIT(TOMBSTONES) | FAULT_BIT(MEMORY));
    plan->faults |= drawn / 3 % 2 == 0 ? FAULT_BIT(DISK) : 0;
    plan->faults |= drawn / 6 % 2 == 0 ? FAULT_BIT(SKEW) : 0;
    if (drawn / 12 % 2 == 0)
        plan->faults &= ~DAMAGES;
    if (plan_has(plan, FAULT_JOIN) || plan_has(plan, FAULT_FORGET))
        plan->faults &= ~FAULT_BIT(AWAY); /* it would change the members at the same time */
    if (plan->parts == PARTS_FAILOVER) { /* a lone node has no log, and so no receipts */
        plan->events = FAILOVER_EVENTS;
        plan->faults &= ~(MEMBERSHIP | FAULT_BIT(AWAY));
    }
    if (plan->parts == PARTS_OPERATOR || operator_story_of(plan) != nullptr)
        plan_operator(plan, drawn / 24);
    const struct leader_story *story = leader_story_of(plan);
    if (story == nullptr)
        return;
    plan->events = LEADER_EVENTS * 2 / 3;
    plan->nodes = story->nodes != 0 ? story->nodes : plan->nodes;
    plan->faults = story->faults;
    plan->min_acks = 0;
}

/* In most runs with disks, few crashes lose data. Then many nodes may crash at once. */
static void set_up_disk(struct sim *s, struct sim_node *n, bool safe)
{
    uint64_t *latency_ms = &n->disk.memory.dials.latency_ms;
    *latency_ms = *latency_ms > 40 ? 20 : *latency_ms;
    if (!safe)
        return;
    n->keeps_disk = n->config.keeps_disk = true;
    n->disk.config.sync = (enum storage_sync)leader_draw(s, 3);
    uint32_t lazy_one_in = s->plan.parts == PARTS_OPERATOR ? 1 : 4;
    if (operator_story_of(&s->plan) != nullptr ||
        (limits_may_lose_data(s, n) && leader_draw(s, lazy_one_in) != 0))
        n->disk.config.sync = STORAGE_SYNC_ALWAYS;
}

void leader_set_up(struct sim *s)
{
    if (s->leader == nullptr)
        return;
    bool repeats = leader_story_of(&s->plan) != nullptr || operator_story_of(&s->plan) != nullptr;
    bool safe = plan_has(&s->plan, FAULT_DISK) && (repeats || leader_draw(s, 4) != 0);
    bool mixed = !repeats && leader_draw(s, 2) == 0;
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        n->config.leader_port = mixed && i > 0 && leader_draw(s, 2) == 0 ? 0 : SIM_LEADER_PORT;
        n->config.leader_timeout_ms = s->leader->timeout_ms;
        n->config.max_clients = 100;
        n->config.large_request_records = (uint32_t)(s->plan.seed % 3); /* its requests are small */
        if (s->plan.parts == PARTS_FAILOVER) /* its long replies must not hold up the local port */
            n->config.max_output_total_bytes = 64u << 20;
        n->config.events = s->leader->has_readers ? EVENT_GENERIC | EVENT_KEYEVENT : 0;
        n->config.forget_after_ms = plan_has(&s->plan, FAULT_AWAY) ? FORGET_AFTER_MS : 0;
        set_up_disk(s, n, safe);
        n->restart_ms = leader_is_member(s, n) ? 0 : MOMENT_NEVER;
    }
    operator_configure(s);
}

/* Wrong clocks meet expiries only with --with time, so that older seeds keep their stories. */
static uint32_t draw_kinds(struct sim *s)
{
    uint32_t kinds = leader_draw(s, 3) == 0 ? ~0u : leader_draw(s, 1u << REQUEST_KINDS);
    kinds = (kinds & ((1u << REQUEST_KINDS) - 1)) | KIND_BIT(WRITE) | KIND_BIT(AUDIT);
    kinds |= plan_has(&s->plan, FAULT_BIG_VALUES) ? KIND_BIT(LARGE) : 0;
    if (s->plan.parts == PARTS_LEADER_FIELDS)
        kinds |= KIND_BIT(FIELD) | KIND_BIT(DEADLINE) | KIND_BIT(FUNCTION);
    return plan_has(&s->plan, FAULT_CLOCK) && !plan_uses(&s->plan, FEATURE_TIME)
               ? kinds & ~(KIND_BIT(EXPIRY) | KIND_BIT(DEADLINE))
               : kinds;
}

static void draw_members(struct sim *s)
{
    struct leader_run *l = s->leader;
    const struct operator_story *story = operator_story_of(&s->plan);
    l->members = (1u << s->size) - 1;
    l->sets_expect = leader_story_of(&s->plan) == nullptr && leader_draw(s, 2) == 0;
    if (story != nullptr) {
        l->members &= (1u << story->members) - 1;
        l->timeout_ms = 1000;
    } else if (s->plan.parts == PARTS_OPERATOR) {
        l->members >>= leader_draw(s, s->size);
    } else if (s->plan.parts != PARTS_FAILOVER && plan_has(&s->plan, FAULT_JOIN)) {
        l->members &= ~(2u << leader_draw(s, s->size - 1));
    }
}

static void open_run(struct sim *s)
{
    struct leader_run *l = s->leader = calloc(1, sizeof *l);
    CHECK(l != nullptr);
    l->sim = s;
    random_init(&l->random, hash_mix(s->plan.seed, 13));
    l->timeout_ms = 500u << leader_draw(s, 4);
    l->kinds = l->kinds_drawn = draw_kinds(s);
    l->has_readers = leader_draw(s, 4) != 0 || leader_story_of(&s->plan) != nullptr;
    /* A busy node takes its time between two turns. */
    l->scripts_pause = plan_has(&s->plan, FAULT_BUSY) && !plan_has(&s->plan, FAULT_ALLOCATION) &&
                       (leader_draw(s, 2) == 0 || leader_story_of(&s->plan) != nullptr);
    l->think_ms = 150u << leader_draw(s, 3);
    l->pipeline = 1 + leader_draw(s, PIPELINE_MAX);
    const struct leader_story *story = leader_story_of(&s->plan);
    if (story != nullptr) {
        l->timeout_ms = story->timeout_ms != 0 ? story->timeout_ms : l->timeout_ms;
        l->think_ms = 150;
    }
    history_open(s);
    draw_members(s);
    dialogues_open(s);
}

void leader_free(struct sim *s)
{
    if (s->leader == nullptr)
        return;
    history_close(&s->leader->history);
    dialogues_free(s);
    free(s->leader);
    s->leader = nullptr;
}

/* --- the faults ------------------------------------------------------------------------------ */

static void do_without(struct sim *s, uint32_t faults, void (*action)(struct sim *))
{
    uint32_t all = s->plan.faults;
    s->plan.faults &= ~faults;
    action(s);
    s->plan.faults = all;
}

static void strike(struct sim *s)
{
    struct sim_node *n = &s->nodes[leader_draw(s, s->size)];
    uint32_t way = leader_draw(s, 40);
    bool may_crash = limits_allow_crash(s);
    if (plan_uses(&s->plan, FEATURE_TIME) &&
        way % (leader_story_of(&s->plan) != nullptr ? 2 : 8) == 1)
        time_faults_tell(s);
    else if (plan_uses(&s->plan, FEATURE_SLOWNESS) && way % 4 == 2)
        late_strike(s, n);
    else if (s->plan.parts == PARTS_OPERATOR && way < 16)
        operator_act(s);
    else if (way < 6 || leader_story_of(&s->plan) != nullptr)
        leader_tell_story(s);
    else if (way < 8 && (s->plan.faults & MEMBERSHIP) != 0)
        operator_change_members(s);
    else if (s->plan.parts == PARTS_FAILOVER && way >= 32)
        failover_strike(s);
    else if (s->plan.parts == PARTS_USERS && way >= 32 && plan_has(&s->plan, FAULT_SLOW))
        users_slow_down(s, n);
    else if (way == 8 && may_crash)
        operator_stop(s, n, false);
    else
        do_without(s, MEMBERSHIP | (may_crash ? 0 : FAULT_BIT(CRASH) | DAMAGES), faults_inject);
}

/* --- their end ------------------------------------------------------------------------------- */

static bool all_are_served(struct sim *s)
{
    for (uint32_t i = 0; i < s->size * CALLERS_MAX; i++) {
        const struct caller *c = &s->leader->nodes[i / CALLERS_MAX].callers[i % CALLERS_MAX];
        if (s->nodes[i / CALLERS_MAX].config.leader_port != 0 && c->answered_ms == 0)
            return false;
    }
    return true;
}

static bool none_waits(struct sim *s)
{
    for (uint32_t i = 0; i < s->size * CALLERS_MAX; i++) {
        if (s->leader->nodes[i / CALLERS_MAX].callers[i % CALLERS_MAX].waiting_count > 0)
            return false;
    }
    return true;
}

static void ask_last(struct sim *s)
{
    const struct history *h = &s->leader->history;
    for (uint32_t i = 0; i < 20 && s->failed_invariant == 0; i++) {
        caller_send(s, &s->nodes[0], &s->leader->nodes[0].callers[0], KIND_BIT(AUDIT));
        if (!callers_await(s, none_waits, RECOVER_MS))
            break;
        if (h->requests[h->count].state == REQUEST_ANSWERED)
            return;
        callers_pass(s, 1000);
    }
    sim_fail(s, 31, "the last request gets no answer");
}

static void end_run(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        if (!leader_is_member(s, n))
            operator_add(s, n);
    }
    if (plan_has(&s->plan, FAULT_SKEW)) /* faults_end() sets the clocks right */
        s->leader->history.clocks_since = s->leader->history.count;
    faults_end(s);
    operator_tidy_patiently(s);
    for (uint32_t i = 0; i < s->size * CALLERS_MAX; i++)
        s->leader->nodes[i / CALLERS_MAX].callers[i % CALLERS_MAX].answered_ms = 0;
    if (!callers_await(s, all_are_served, RECOVER_MS))
        sim_fail(s, 31, "the faults are over, and a client of a leader port gets no answer");
    s->leader->kinds = 0;
    failover_end(s);
    if (!callers_await(s, none_waits, RECOVER_MS))
        sim_fail(s, 31, "the faults are over, and a request waits for ever");
    ask_last(s);
    if (s->leader->excused != 0 && !callers_await(s, voters_are_right, RECOVER_MS)) {
        refusals_mend(s);
        operator_tidy_patiently(s);
    }
    voters_expect_right(s, RECOVER_MS);
    sim_tell(s, "%u of %u requests were answered", s->leader->history.answers,
             s->leader->history.count);
}

void leader_check(struct sim *s)
{
    for (uint32_t i = 0; s->leader != nullptr && !s->leader->excused && i < s->size; i++) {
        local_audit(s, &s->nodes[i]);
        users_check_end(s, &s->nodes[i]);
    }
    if (s->leader != nullptr && !s->leader->excused)
        dialogues_audit(s, &s->nodes[0]);
}

void leader_run(struct sim *s)
{
    open_run(s);
    do_without(s, MEMBERSHIP, faults_begin);
    if (operator_story_of(&s->plan) != nullptr)
        operator_tell_story(s, operator_story_of(&s->plan));
    while (s->events < s->plan.events && s->failed_invariant == 0) {
        callers_pass(s, 1 + leader_draw(s, 2 * s->plan.fault_one_in));
        if (!limits_want_calm(s))
            strike(s);
    }
    if (s->failed_invariant == 0)
        end_run(s);
    voters_tell(s);
    excused(s, CHECK_HISTORY, s->leader->excused);
    dialogues_close(s);
    for (uint32_t i = 0; i < s->size; i++)
        callers_close(s, &s->nodes[i]);
}
