/* Faults that aim at the leader. Chance rarely finds these situations, and some rules exist only for them. */
#include "leader_internal.h"

#include "checker.h"

#define ELECTION_MS 12000u

/* --- the steps ------------------------------------------------------------------------------- */

static void block(struct sim *s, const struct sim_node *a, const struct sim_node *b, bool blocked)
{
    s->blocked[a->index][b->index] = s->blocked[b->index][a->index] = blocked;
    checker_upset_all(s);
    limits_note_minorities(s);
}

/* but: may be NULL. */
static void cut_off(struct sim *s, const struct sim_node *n, const struct sim_node *but)
{
    sim_tell(s, "network: %s is cut off from all but %s", n->name,
             but != NULL ? but->name : "none");
    for (uint32_t i = 0; i < s->size; i++) {
        if (i != n->index)
            block(s, n, &s->nodes[i], &s->nodes[i] != but);
    }
}

/* The others see their links end at once, but the node notices nothing. Neither do those that were cut from it. */
static void depose(struct sim *s, const struct sim_node *n)
{
    bool was_cut[SIM_NODES_MAX];
    memcpy(was_cut, s->blocked[n->index], sizeof was_cut);
    cut_off(s, n, NULL);
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *other = &s->nodes[i];
        if (other->node == NULL || other == n || was_cut[i] || other->paused_until_ms > s->now_ms)
            continue;
        struct member *m = members_find(&other->node->mesh.members, bytes_text(n->name));
        if (m != NULL && m->sender != NULL)
            link_fail(m->sender, "connection reset");
        if (m != NULL && m->receiver != NULL)
            link_fail(m->receiver, "connection reset");
        sim_turn(s, other);
    }
}

/* Returns a node that leads, and was not cut off from all others. */
static struct sim_node *successor(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        if (n->node != NULL && n->node->mesh.election.began != 0 &&
            s->leader->nodes[i].alone_ms == 0)
            return n;
    }
    return NULL;
}

static bool has_successor(struct sim *s)
{
    return successor(s) != NULL;
}

/* Returns the next leader after it has led for up to ms, or NULL. */
static struct sim_node *await_successor(struct sim *s, uint32_t ms)
{
    callers_await(s, has_successor, ELECTION_MS);
    callers_pass(s, leader_draw(s, ms));
    return successor(s);
}

static struct sim_node *another(struct sim *s, const struct sim_node *n)
{
    return &s->nodes[(n->index + 1 + leader_draw(s, s->size - 1)) % s->size];
}

static void crash(struct sim *s, struct sim_node *n, uint32_t down_ms)
{
    if (n->node == NULL || (limits_may_lose_data(s, n) && !limits_allow_crash(s)))
        return;
    sim_stop_node(s, n, plan_has(&s->plan, FAULT_POWER) ? MEMORY_POWER_CUT_LOSES : MEMORY_KILL);
    n->restart_ms = s->now_ms + 1 + down_ms;
    n->paused_until_ms = 0;
}

/* Floors matter most if the old leader's clock is ahead. */
static void put_ahead(struct sim *s, const struct sim_node *n, int64_t ms)
{
    if (leader_story_of(s->plan.seed) == NULL || s->plan.faults & FAULT_BIT(CLOCK) ||
        !plan_has(&s->plan, FAULT_SKEW))
        return;
    sim_tell(s, "%s: its clock is ahead of the others", n->name);
    for (uint32_t i = 0; i < s->size; i++)
        s->nodes[i].clock = (struct sim_clock){.offset_ms = i == n->index ? ms / 2 : -ms / 2};
    callers_pass(s, 300);
}

static bool append_is_answered(struct sim *s)
{
    return s->leader->history.fixed_ms == s->now_ms;
}

static bool delta_is_asked_for(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node != NULL && s->nodes[i].node->mesh.delta_source != NULL)
            return true;
    }
    return false;
}

/* --- the stories ----------------------------------------------------------------------------- */

/* Rule 4: the leader goes on writing while the next one begins. */
static void tell_deposed(struct sim *s, struct sim_node *leader)
{
    depose(s, leader);
    await_successor(s, 300);
    callers_close(s, leader); /* its clients give up, and try again */
    callers_pass(s, leader_draw(s, s->leader->timeout_ms));
}

/* Rule 4: the leader hears the others, but they do not hear it. Promise 3: or it is alone for long. */
static void tell_unheard(struct sim *s, struct sim_node *leader)
{
    bool hears = leader_draw(s, 2) == 0;
    cut_off(s, leader, NULL);
    for (uint32_t i = 0; i < s->size && hears; i++)
        s->blocked[i][leader->index] = false;
    callers_pass(s, 2 * s->leader->timeout_ms + leader_draw(s, 8000));
}

/* Rules 1, 5 and 6: votes return to a leader that has missed the time of another one. */
static void tell_there_and_back(struct sim *s, struct sim_node *leader)
{
    put_ahead(s, &s->nodes[leader->index == 0], 1100 + leader_draw(s, 2) * 2700);
    /* With a short timeout, the links outlast the votes. With a long one, the leader outlasts the links. */
    if (s->leader->timeout_ms > 1000)
        depose(s, leader);
    else
        cut_off(s, leader, NULL);
    struct sim_node *next = await_successor(s, 400);
    if (next == NULL)
        return;
    depose(s, next);
    for (uint32_t i = 0; i < s->size; i++) {
        if (&s->nodes[i] != next)
            block(s, leader, &s->nodes[i], false);
    }
    callers_pass(s, s->leader->timeout_ms);
}

/* Rules 3 and 7: the last writes reach one node. It leads for a moment, and may only be read. */
static void tell_heir(struct sim *s, struct sim_node *leader)
{
    cut_off(s, leader, leader_draw(s, 4) != 0 ? &s->nodes[leader->index == 0] : another(s, leader));
    callers_pass(s, leader_draw(s, 300));
    if (leader_draw(s, 2) == 0)
        s->leader->kinds = 1u << REQUEST_READ;
    for (uint32_t i = 0; i < s->size; i++)
        s->blocked[leader->index][i] = false; /* all shall see their links end */
    depose(s, leader);
    struct sim_node *next = await_successor(s, 400);
    if (next != NULL)
        depose(s, next);
    s->leader->kinds = s->leader->kinds_drawn;
    await_successor(s, 1000);
}

/* but: may be NULL. */
static void crash_all(struct sim *s, struct sim_node *leader, const struct sim_node *but)
{
    crash(s, leader, ELECTION_MS);
    network_heal(s);
    for (uint32_t i = 0; i < s->size; i++) {
        if (&s->nodes[i] != but)
            crash(s, &s->nodes[i], leader_draw(s, 50));
    }
    await_successor(s, 1000);
}

/* Rules 2 and 5: some voters lag. The others crash with what they have confirmed and granted, and return before the
 * leader does. */
static void tell_blackout(struct sim *s, struct sim_node *leader)
{
    put_ahead(s, leader, 3800);
    for (uint32_t i = 0; i < (s->size - 1) / 2; i++)
        block(s, leader, i == 0 ? &s->nodes[leader->index == 0] : another(s, leader), true);
    callers_pass(s, 1 + leader_draw(s, 100));
    callers_await(s, append_is_answered, 1000);
    if (!plan_has(&s->plan, FAULT_POWER) && leader_draw(s, 2) == 0) {
        cut_off(s, leader, NULL);
        callers_pass(s, leader_draw(s, s->leader->timeout_ms / 4));
    }
    crash_all(s, leader, NULL);
}

/* Rule 2: a delta brings the last write, so the voter's vector covers it only after it is in the journal. */
static void tell_unmarked(struct sim *s, struct sim_node *leader)
{
    struct caller *c = &s->leader->nodes[leader->index].callers[0];
    s->leader->kinds = 0;
    callers_pass(s, 1200);
    if (leader->node != NULL && leader->paused_until_ms <= s->now_ms && c->waiting_count == 0) {
        struct backlog *backlog = &leader->node->replica.backlog;
        block(s, leader, &s->nodes[leader->index == 0], true);
        caller_write(s, leader, c, REQUEST_APPEND);
        backlog_skip(backlog, backlog->last);
        sim_turn(s, leader);
        callers_await(s, delta_is_asked_for, 1000);
        for (uint32_t i = 0; i < s->size; i++)
            s->bytes_per_s[leader->index][i] =
                300 + leader_draw(s, 1200); /* its records come before its end */
        callers_pass(s, 10);
        memset(s->bytes_per_s, 0, sizeof s->bytes_per_s);
        callers_await(s, append_is_answered, 3000);
        s->leader->kinds = s->leader->kinds_drawn;
        crash_all(s, leader, &s->nodes[leader->index == 0]);
    }
    s->leader->kinds = s->leader->kinds_drawn;
}

static void tell_killed(struct sim *s, struct sim_node *leader)
{
    crash(s, leader, leader_draw(s, 3000));
    await_successor(s, 1000);
}

static void tell_frozen(struct sim *s, struct sim_node *leader)
{
    faults_pause(s, leader, leader_draw(s, 3 * s->leader->timeout_ms));
    callers_pass(s, 3 * (uint64_t)s->leader->timeout_ms);
}

/* Its clock is ahead for a while, so that it has to move its stamps back. */
static void tell_ahead(struct sim *s, struct sim_node *leader)
{
    if (!plan_has(&s->plan, FAULT_CLOCK))
        return;
    sim_tell(s, "%s: its clock jumps ahead", leader->name);
    checker_upset(s, leader);
    leader->clock.offset_ms += leader_draw(s, 2) == 0 ? 3600000 : leader_draw(s, 10000);
    callers_pass(s, leader_draw(s, 3000));
    operator_calm(s);
}

static void tell_failure(struct sim *s, struct sim_node *leader)
{
    static void (*const ways[])(struct sim *, struct sim_node *) = {tell_killed, tell_frozen,
                                                                    tell_unheard, tell_ahead};
    ways[leader_draw(s, sizeof ways / sizeof ways[0])](s, leader);
}

static void tell_handover(struct sim *s, struct sim_node *leader)
{
    if (limits_allow_crash(s))
        operator_stop(s, leader, true);
}

/* --forget-after: a minority is away for long, and then one more node changes to its side. */
static void tell_away(struct sim *s, struct sim_node *leader)
{
    uint32_t first = leader_draw(s, s->size), count = (s->size - 1) / 2;
    (void)leader;
    for (uint32_t away = count; away <= count + 1; away++) {
        sim_tell(s, "network: %u nodes from %s on are cut off", away, s->nodes[first].name);
        for (uint32_t i = 0; i < s->size; i++) {
            for (uint32_t k = 0; k < i; k++)
                block(s, &s->nodes[(first + i) % s->size], &s->nodes[(first + k) % s->size],
                      (i < away) != (k < away));
        }
        callers_pass(s, ELECTION_MS);
    }
}

/* Rule 8: the last entries of a leader arrive after those of the next one. Nothing else fails meanwhile. */
static void tell_late_entries(struct sim *s, struct sim_node *leader)
{
    depose(s, leader);
    callers_pass(s, leader_draw(s, 300));
    if (leader_draw(s, 2) == 0)
        crash(s, leader, ELECTION_MS);
    await_successor(s, 1000);
    operator_calm(s);
    callers_pass(s, 2000);
}

#define SKEW  FAULT_BIT(SKEW)
#define DISKS (FAULT_BIT(DISK) | SKEW)

static const struct leader_story STORIES[] = {
    {"deposed", tell_deposed, 0, 0, SKEW, 0},
    {"unmarked", tell_unmarked, 3, 4000, FAULT_BIT(DISK), 0},
    {"there and back", tell_there_and_back, 3, 4000, SKEW, 0},
    {"there and back in silence", tell_there_and_back, 3, 1000, SKEW, 0},
    {"heir", tell_heir, 5, 1000, 0, 0},
    {"blackout", tell_blackout, 3, 2000, DISKS, 0},
    {"power cut", tell_blackout, 3, 2000, FAULT_BIT(DISK) | FAULT_BIT(POWER), 0},
    {"failure", tell_failure, 0, 0, DISKS | FAULT_BIT(CLOCK), 0},
    {"handover", tell_handover, 0, 2000, DISKS, 0},
    {"away", tell_away, 3, 1000, FAULT_BIT(AWAY), 0}};

/* Not among the others: it needs clients of its own, and no other fault. */
static const struct leader_story LATE_ENTRIES = {"late entries", tell_late_entries, 0, 0,
                                                 DISKS,          STREAM_KINDS};

#define STORIES_COUNT ((uint32_t)(sizeof STORIES / sizeof STORIES[0]))

const struct leader_story *leader_story_of(uint64_t seed)
{
    if (seed / STORIES_COUNT % 2 == 0)
        return &STORIES[seed % STORIES_COUNT];
    return seed % STORIES_COUNT == 0 ? &LATE_ENTRIES : NULL;
}

void leader_tell_story(struct sim *s)
{
    const struct leader_story *story = leader_story_of(s->plan.seed);
    bool calm = story != NULL || leader_draw(s, 4) != 0;
    story = story != NULL ? story : &STORIES[leader_draw(s, STORIES_COUNT)];
    if ((calm || story->tell == tell_handover) && !operator_calm(s))
        return;
    callers_pass(s, leader_draw(s, 500));
    struct sim_node *leader = limits_leader(s);
    if (leader == NULL)
        return;
    sim_tell(s, "story '%s', with %s as the leader", story->name, leader->name);
    story->tell(s, leader);
}
