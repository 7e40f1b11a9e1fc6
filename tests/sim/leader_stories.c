/* Faults that aim at the leader. Chance rarely finds these situations, and some rules exist only for them. */
#include "leader_internal.h"

#include "checker.h"

#include "kv/peer/roles.h"

#define ELECTION_MS 12000u

/* --- the steps ------------------------------------------------------------------------------- */

void leader_block(struct sim *s, const struct sim_node *a, const struct sim_node *b, bool blocked)
{
    s->blocked[a->index][b->index] = s->blocked[b->index][a->index] = blocked;
    checker_upset_all(s);
    voters_note_minorities(s);
}

void leader_cut_off(struct sim *s, const struct sim_node *n, const struct sim_node *but)
{
    sim_tell(s, "network: %s is cut off from all but %s", n->name,
             but != nullptr ? but->name : "none");
    for (uint32_t i = 0; i < s->size; i++) {
        if (i != n->index)
            leader_block(s, n, &s->nodes[i], &s->nodes[i] != but);
    }
}

/* The others see their links end at once, but the node notices nothing. Neither do those that were cut from it. */
static void depose(struct sim *s, const struct sim_node *n)
{
    bool was_cut[SIM_NODES_MAX];
    memcpy(was_cut, s->blocked[n->index], sizeof was_cut);
    leader_cut_off(s, n, nullptr);
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *other = &s->nodes[i];
        if (other->node == nullptr || other == n || was_cut[i] ||
            other->paused_until_ms > s->now_ms)
            continue;
        struct member *m = members_find(&other->node->mesh.members, bytes_text(n->name));
        if (m != nullptr && m->sender != nullptr)
            link_fail(m->sender, "connection reset");
        if (m != nullptr && m->receiver != nullptr)
            link_fail(m->receiver, "connection reset");
        sim_turn(s, other);
    }
}

/* Returns a node that leads, and was not cut off from all others. */
static struct sim_node *successor(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        if (n->node != nullptr && election_is_leader(&n->node->mesh.election) &&
            s->leader->nodes[i].alone_ms == 0)
            return n;
    }
    return nullptr;
}

static bool has_successor(struct sim *s)
{
    return successor(s) != nullptr;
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
    if (n->node == nullptr || (limits_may_lose_data(s, n) && !limits_allow_crash(s)))
        return;
    sim_stop_node(s, n, plan_has(&s->plan, FAULT_POWER) ? MEMORY_POWER_CUT_LOSES : MEMORY_KILL);
    n->restart_ms = s->now_ms + 1 + down_ms;
    n->paused_until_ms = 0;
}

/* The next leader's writes must win even if the old leader's clock is ahead. */
static void put_ahead(struct sim *s, const struct sim_node *n, int64_t ms)
{
    if (leader_story_of(&s->plan) == nullptr || s->plan.faults & FAULT_BIT(CLOCK) ||
        !plan_has(&s->plan, FAULT_SKEW))
        return;
    sim_tell(s, "%s: its clock is ahead of the others", n->name);
    s->leader->history.clocks_since = s->leader->history.count;
    for (uint32_t i = 0; i < s->size; i++)
        s->nodes[i].clock = (struct sim_clock){.offset_ms = i == n->index ? ms / 2 : -ms / 2};
    callers_pass(s, 300);
}

static bool write_is_answered(struct sim *s)
{
    return s->leader->history.written_ms == s->now_ms;
}

/* Ends the connections, so that nothing arrives of what is on its way, and lets no new ones be made. */
static void sever(struct sim *s, struct sim_node *a, struct sim_node *b)
{
    leader_block(s, a, b, true);
    network_reset(s, a->index, b->index);
}

void leader_isolate(struct sim *s, struct sim_node *n)
{
    sim_tell(s, "network: %s loses all connections", n->name);
    for (uint32_t i = 0; i < s->size; i++) {
        if (i != n->index)
            sever(s, n, &s->nodes[i]);
    }
}

/* The node that all others choose if the leader is gone. */
static struct sim_node *first_other(struct sim *s, const struct sim_node *leader)
{
    return &s->nodes[leader->index == 0];
}

/* The clients of the leader ports send nothing more, until the story ends. */
void leader_hush(struct sim *s)
{
    s->leader->kinds = 0;
    callers_pass(s, 400);
}

static void ask_as(struct sim *s, struct sim_node *n, uint32_t caller, const char *form)
{
    struct caller *c = &s->leader->nodes[n->index].callers[caller];
    s->leader->form = form;
    if (leader_is_awake(s, n) && n->config.leader_port != 0 && c->waiting_count < PIPELINE_MAX)
        caller_send(s, n, c, 0);
    s->leader->form = nullptr;
}

/* A client of the node sends this request, in a turn of its own. */
void leader_ask(struct sim *s, struct sim_node *n, const char *form)
{
    ask_as(s, n, 0, form);
}

static bool snapshot_is_written(struct sim *s)
{
    const struct sim_node *leader = limits_leader(s);
    return leader == nullptr || leader->disk.storage == nullptr ||
           leader->disk.storage->snapshot.dump.stage == DUMP_FILE_WRITING;
}

/* --- the stories. docs/internals/leader.md has the rules ------------------------------------------------ */

/* Rules 2, 4 and 5: the leader goes on reading and writing while the next one begins. */
static void tell_deposed(struct sim *s, struct sim_node *leader)
{
    depose(s, leader);
    await_successor(s, 300);
    callers_close(s, leader); /* its clients give up, and try again */
    callers_pass(s, leader_draw(s, s->leader->timeout_ms));
}

/* The leader hears the others, but they do not hear it. Or it is alone for long, and must refuse. */
static void tell_unheard(struct sim *s, struct sim_node *leader)
{
    bool hears = leader_draw(s, 2) == 0;
    leader_cut_off(s, leader, nullptr);
    for (uint32_t i = 0; i < s->size && hears; i++)
        s->blocked[i][leader->index] = false;
    callers_pass(s, 2 * s->leader->timeout_ms + leader_draw(s, 8000));
}

/* Rules 1 and 2: votes return to a leader that has missed the time of another one. */
static void tell_there_and_back(struct sim *s, struct sim_node *leader)
{
    put_ahead(s, first_other(s, leader), 1100 + leader_draw(s, 2) * 2700);
    /* With a short timeout, the links outlast the votes. With a long one, the leader outlasts the links. */
    if (s->leader->timeout_ms > 1000)
        depose(s, leader);
    else
        leader_cut_off(s, leader, nullptr);
    struct sim_node *next = await_successor(s, 400);
    if (next == nullptr)
        return;
    depose(s, next);
    for (uint32_t i = 0; i < s->size; i++) {
        if (&s->nodes[i] != next)
            leader_block(s, leader, &s->nodes[i], false);
    }
    callers_pass(s, s->leader->timeout_ms);
}

/* Rule 3: only the leader knows that its last write is committed, and the next leader does not have it. */
static void tell_replacement(struct sim *s, struct sim_node *leader)
{
    leader_block(s, leader, first_other(s, leader), true);
    callers_pass(s, 1 + leader_draw(s, 300));
    if (leader_draw(s, 3) ==
        0) { /* the followers answer the round long before they have the entry */
        leader_hush(s);
        for (uint32_t i = 0; i < s->size; i++)
            s->bytes_per_s[leader->index][i] = LINK_FRAME_BYTES * 5 / 4;
        leader_ask(s, leader, "PAD");
    }
    callers_await(s, write_is_answered, 1000);
    leader_isolate(s, leader);
    s->leader->kinds = s->leader->kinds_drawn;
    struct sim_node *next = await_successor(s, leader_draw(s, 2) == 0 ? 10 : 400);
    if (next != nullptr && leader_draw(s, 2) == 0)
        leader_isolate(s, next);
    await_successor(s, 1000);
}

/* Rule 3: the next candidate has some entries, but does not know that they are committed. So each report begins with
 * entries that the candidate skips, and goes on with an answered write that it lacks. */
static void tell_shared_tail(struct sim *s, struct sim_node *leader)
{
    struct sim_node *heir = first_other(s, leader);
    leader_hush(s);
    for (uint32_t i = 0; i < s->size; i++)
        s->clogged[i][leader->index] = true;
    leader_ask(s, leader, "TRANSFER a0 a1 #");
    leader_ask(s, leader, "XADD events MAXLEN 4 * n #");
    callers_pass(s, 1 + leader_draw(s, 50));
    leader_block(s, leader, heir, true);
    for (uint32_t i = 0; i < s->size; i++)
        s->clogged[i][leader->index] = false;
    callers_pass(s, 50);
    leader_ask(s, leader, "SET value #");
    callers_await(s, write_is_answered, 1000);
    leader_isolate(s, leader);
    s->leader->kinds = s->leader->kinds_drawn;
    await_successor(s, 400);
}

/* Narrow reads: during a slow sync, the leader fills an entry that no other node has. Another client reads, and the entry
 * is lost. */
static void tell_lost_group(struct sim *s, struct sim_node *leader)
{
    static const char *const writes[] = {
        "SET value #",      "DEL ?",
        "PEXPIRE ? 1%0%",   "FLUSHDB",
        "TRANSFER a% a% #", "MULTI;INCRBY a% -3;INCRBY a% 3;GET value;SET value #;EXEC"};
    static const char *const reads[] = {"GET value", "MGET value lock ids a0 a1 a2", "PTTL ?"};
    leader_hush(s);
    disk_hang(s, leader, GROUP_COMMIT_FILL_MS);
    leader_ask(s, leader, "HSET cart % #");
    callers_pass(s, 2);
    leader_ask(s, leader, writes[leader_draw(s, sizeof writes / sizeof writes[0])]);
    ask_as(s, leader, 1, reads[leader_draw(s, sizeof reads / sizeof reads[0])]);
    callers_pass(s, 1 + leader_draw(s, GROUP_COMMIT_FILL_MS));
    crash(s, leader, 1000);
    s->leader->kinds = s->leader->kinds_drawn;
    await_successor(s, 400);
}

/* Rule 5: the leader's last entries reach only a minority, which may need a delta just then. */
static void tell_minority(struct sim *s, struct sim_node *leader)
{
    struct sim_node *follower = another(s, leader);
    leader_hush(s);
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        leader_block(s, leader, n, n != leader && n != follower);
        leader_block(s, follower, n, n != leader && n != follower);
    }
    sim_tell(s, "network: %s and %s are cut off", leader->name, follower->name);
    if (leader_draw(s, 4) != 0 && leader_is_awake(s, leader)) {
        struct backlog *backlog = &leader->node->replica.backlog;
        local_write(s, leader);
        backlog_skip(backlog, backlog->last);
    }
    leader_ask(s, leader, "TRANSFER a0 a1 #");
    leader_ask(s, leader, "XADD events MAXLEN 4 * n #");
    if (leader_draw(s, 4) == 0 && leader_is_awake(s, leader))
        local_read(s, leader);
    callers_pass(s, 20);
    if (leader_is_awake(s, follower))
        local_read(s, follower);
    leader_isolate(s, leader);
    s->leader->kinds = s->leader->kinds_drawn;
    await_successor(s, 300);
}

/* Rule 5: a rollback shows the sweep an expired lock that the tail has replaced, and that a client watches. */
static void expire_under_tail(struct sim *s, struct sim_node *leader)
{
    leader_ask(s, leader, "DEL lock");
    leader_ask(s, leader, "SET lock # NX PX 10");
    callers_pass(s, 20);
    leader_cut_off(s, leader, nullptr);
    leader_ask(s, leader, "SET lock # NX PX 3000");
    leader_ask(s, leader, "WATCH lock");
    callers_pass(s, 300);
    for (uint32_t i = 0; i < s->size; i++)
        leader_block(s, leader, &s->nodes[i], false);
    callers_pass(s, 500);
    leader_ask(s, leader, "MULTI;SET value #;EXEC");
}

/* Rule 5: the local port rolls back a write that a WATCH has seen. The commit then merges it again. */
static void tell_watch(struct sim *s, struct sim_node *leader)
{
    leader_hush(s);
    if (leader_story_of(&s->plan) != nullptr && s->plan.seed % 64 >= 32) /* every other such seed */
        expire_under_tail(s, leader);
    leader_ask(s, leader, "SET value #");
    leader_ask(s, leader, "WATCH value");
    if (leader_is_awake(s, leader))
        local_read(s, leader);
    callers_pass(s, 100);
    leader_ask(s, leader, "MULTI;SET value #;EXEC");
}

/* Rule 5: the leader writes a snapshot while it has a tail that never counts, and crashes. */
static void tell_snapshot(struct sim *s, struct sim_node *leader)
{
    leader_hush(s);
    leader_cut_off(s, leader, nullptr);
    if (leader_draw(s, 2) == 0)
        leader_ask(s, leader, "SET value #");
    if (leader->disk.storage != nullptr)
        leader->disk.storage->snapshot.wanted = true;
    callers_await(s, snapshot_is_written, 500);
    leader_ask(s, leader, "SET value #");
    callers_pass(s, 600);
    leader_isolate(s, leader);
    crash(s, leader, 0);
    s->leader->kinds = s->leader->kinds_drawn;
    await_successor(s, 500);
    operator_calm(s);
}

/* Rule 4, and figure 8 of Raft's paper: an entry of an earlier term is on most nodes, and does not count all the same.
 * Large entries keep the first entry of the third term from arriving with it. */
static void tell_figure_8(struct sim *s, struct sim_node *a)
{
    struct sim_node *b = &s->nodes[2], *c = first_other(s, a);
    if (s->size != 3 || a == b)
        return;
    leader_hush(s);
    leader_cut_off(s, a, nullptr);
    leader_ask(s, a, "SET value #");
    leader_ask(s, a, "PAD");
    leader_ask(s, a, "PAD");
    leader_isolate(s, a);
    callers_await(s, has_successor, ELECTION_MS);
    leader_isolate(s, c); /* the first entry of the second term is only there */
    leader_block(s, a, b, false);
    s->bytes_per_s[a->index][b->index] = LINK_FRAME_BYTES;
    callers_await(s, has_successor, ELECTION_MS);
    callers_pass(s, 1500);
    if (leader_is_awake(s, a))
        local_read(s, a);
    leader_isolate(s, a);
    leader_block(s, b, c, false);
    s->leader->kinds = s->leader->kinds_drawn;
    await_successor(s, 1000);
}

/* Rules 2 and 4: some voters lag. The others crash with what they have promised and confirmed, and return before the
 * leader does. Sometimes that is in the middle of the next election. */
static void tell_blackout(struct sim *s, struct sim_node *leader)
{
    put_ahead(s, leader, 3800);
    for (uint32_t i = 0; i < (s->size - 1) / 2; i++)
        leader_block(s, leader, i == 0 ? first_other(s, leader) : another(s, leader), true);
    callers_pass(s, 1 + leader_draw(s, 100));
    callers_await(s, write_is_answered, 1000);
    if (leader_draw(s, 3) == 0) {
        leader_isolate(s, leader);
        callers_await(s, has_successor, ELECTION_MS);
    }
    crash(s, leader, ELECTION_MS);
    network_heal(s);
    for (uint32_t i = 0; i < s->size; i++)
        crash(s, &s->nodes[i], leader_draw(s, 50));
    await_successor(s, 1000);
}

/* Rule 7: the only follower that has the last write loses it. It must not elect a leader with a node that lags. */
static void tell_blank(struct sim *s, struct sim_node *leader)
{
    struct sim_node *lagging = another(s, leader);
    leader_block(s, leader, lagging, true);
    callers_pass(s, 1 + leader_draw(s, 50));
    callers_await(s, write_is_answered, 1000);
    leader_isolate(s, leader);
    for (uint32_t i = 0; i < s->size; i++) {
        if (&s->nodes[i] != leader && &s->nodes[i] != lagging)
            crash(s, &s->nodes[i], leader_draw(s, 50));
    }
    await_successor(s, 1000);
}

/* Rule 7: a voter of the next leader loses its promise, and then reaches only the old leader, which has noticed nothing. */
static void tell_lost_promise(struct sim *s, struct sim_node *leader)
{
    depose(s, leader);
    struct sim_node *next = await_successor(s, 300);
    if (next == nullptr || s->size != 3)
        return;
    struct sim_node *voter = &s->nodes[3 - leader->index - next->index];
    callers_await(s, write_is_answered, 1000);
    sever(s, voter, next);
    crash(s, voter, 0);
    leader_block(s, voter, leader, false);
    callers_pass(s, s->leader->timeout_ms);
}

/* Rule 6: no follower can keep the renewal of a key, and it waits in the leader's tail for longer than the key had to live.
 * A script may be paused when the leader learns of it. */
static void tell_full_disks(struct sim *s, struct sim_node *leader)
{
    if (!plan_has(&s->plan, FAULT_DISK) || plan_has(&s->plan, FAULT_CLOCK))
        return;
    leader_hush(s);
    leader_ask(s, leader, "DEL a0");
    put_ahead(s, first_other(s, leader), 3800);
    leader_ask(s, leader, "MULTI;HSET cart 0 #;PEXPIRE cart 1500;EXEC");
    callers_pass(s, 1300);
    for (uint32_t i = 0; i < s->size; i++) {
        if (i != leader->index)
            disk_refuse_writes(s, &s->nodes[i], 2 * ELECTION_MS);
    }
    leader_ask(s, leader, "PEXPIRE cart 60000");
    leader_ask(s, leader, "TRANSFER a0 a1 #");
    callers_pass(s, ELECTION_MS + 3000);
    s->leader->kinds = KIND_BIT(READ);
    callers_pass(s, 500);
    s->leader->kinds = KIND_BIT(AUDIT);
    operator_calm(s);
    callers_pass(s, 500);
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

/* Its clock is ahead for a while, which can leave the cluster with a skew. */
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

static void tell_leadership_transfer(struct sim *s, struct sim_node *leader)
{
    if (limits_allow_crash(s))
        operator_stop(s, leader, true);
}

/* --forget-after: a minority is away for long, and then one more node changes to its side. */
static void tell_away(struct sim *s, struct sim_node *)
{
    uint32_t first = leader_draw(s, s->size), count = (s->size - 1) / 2;
    for (uint32_t away = count; away <= count + 1; away++) {
        sim_tell(s, "network: %u nodes from %s on are cut off", away, s->nodes[first].name);
        for (uint32_t i = 0; i < s->size; i++) {
            for (uint32_t k = 0; k < i; k++)
                leader_block(s, &s->nodes[(first + i) % s->size], &s->nodes[(first + k) % s->size],
                             (i < away) != (k < away));
        }
        callers_pass(s, ELECTION_MS);
    }
}

#define SKEW  FAULT_BIT(SKEW)
#define DISKS (FAULT_BIT(DISK) | SKEW)

static const struct leader_story STORIES[] = {
    {"deposed", tell_deposed, 0, 0, SKEW},
    {"minority", tell_minority, 5, 1000, 0},
    {"there and back", tell_there_and_back, 3, 4000, SKEW},
    {"figure 8", tell_figure_8, 3, 2000, 0},
    {"heir", tell_replacement, 5, 1000, 0},
    {"blackout", tell_blackout, 3, 2000, DISKS},
    {"power cut", tell_blackout, 3, 2000, FAULT_BIT(DISK) | FAULT_BIT(POWER)},
    {"failure", tell_failure, 0, 0, DISKS | FAULT_BIT(CLOCK)},
    {"handover", tell_leadership_transfer, 0, 2000, DISKS},
    {"away", tell_away, 3, 1000, FAULT_BIT(AWAY)},
    {"snapshot", tell_snapshot, 3, 2000, FAULT_BIT(DISK)},
    {"blank", tell_blank, 3, 1000, 0},
    {"watch", tell_watch, 0, 0, FAULT_BIT(DISK)},
    {"full disks", tell_full_disks, 3, 2000, DISKS},
    {"lost promise", tell_lost_promise, 3, 8000, 0},
    {"paused script", tell_full_disks, 3, 2000, FAULT_BIT(DISK) | FAULT_BIT(BUSY)}};

#define STORIES_COUNT ((uint32_t)(sizeof STORIES / sizeof STORIES[0]))

/* Only runs with --with splits tell it. */
static const struct leader_story SHARED_TAIL = {"shared tail", tell_shared_tail, 0, 0, 0};

/* Only runs with --with slowness tell it, and only to a leader with --fsync always. */
static const struct leader_story LOST_GROUP = {"lost group", tell_lost_group, 0, 0, 0};

const struct leader_story *leader_story_of(const struct sim_plan *plan)
{
    bool repeats = (plan->parts == PARTS_LEADER || plan->parts == PARTS_LEADER_FIELDS) &&
                   plan->seed / STORIES_COUNT % 2 == 0;
    return repeats ? &STORIES[plan->seed % STORIES_COUNT] : nullptr;
}

void leader_tell_story(struct sim *s)
{
    const struct leader_story *story = leader_story_of(&s->plan);
    bool calm = story != nullptr || leader_draw(s, 4) != 0;
    story = story != nullptr ? story : &STORIES[leader_draw(s, STORIES_COUNT)];
    if (plan_uses(&s->plan, FEATURE_SPLITS) && leader_draw(s, 2) == 0)
        story = &SHARED_TAIL;
    if ((calm || story->tell == tell_leadership_transfer) && !operator_calm(s))
        return;
    callers_pass(s, leader_draw(s, 500));
    struct sim_node *leader = limits_leader(s);
    if (leader == nullptr)
        return;
    if (plan_uses(&s->plan, FEATURE_SLOWNESS) && s->plan.parts == PARTS_LEADER &&
        leader->node->replica.waits_for_sync && leader_draw(s, 2) == 0)
        story = &LOST_GROUP;
    sim_tell(s, "story '%s', with %s as the leader", story->name, leader->name);
    story->tell(s, leader);
    s->leader->kinds = s->leader->kinds_drawn;
}
