/* One story for each condition of "One round trip" in docs/internals/leader.md. They are told like those of the operator,
 * whose "lonely change" is the story for a running change. */
#include "leader_internal.h"

#include "kv/peer/tunnel.h"

#define REPLY_MS    200u /* for a request and its syncs: far less than --leader-timeout */
#define ELECTION_MS 12000u
#define LONG_MS     100000u /* longer than a story */

/* --- the steps ------------------------------------------------------------------------------- */

static struct sim_node *third(struct sim *s, const struct sim_node *a, const struct sim_node *b)
{
    return &s->nodes[3 - a->index - b->index];
}

static bool has_run(struct sim *s)
{
    const struct history *h = &s->leader->history;
    return h->requests[h->count].place != 0;
}

static bool has_ended(struct sim *s)
{
    const struct history *h = &s->leader->history;
    return h->requests[h->count].state != REQUEST_SENT;
}

static void ask_and_wait(struct sim *s, struct sim_node *n, const char *form)
{
    leader_ask(s, n, form);
    callers_await(s, has_ended, REPLY_MS);
}

/* Silences all clients: one of a local port would make the leader wait for its commit. Each node keeps one connection. */
static void begin(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        callers_close(s, &s->nodes[i]);
        s->nodes[i].clients[0].next_ms = MOMENT_NEVER;
    }
    leader_hush(s);
    for (uint32_t i = 0; i < s->size; i++) {
        s->nodes[i].clients[0].next_ms = MOMENT_NEVER; /* again, if it has got a reply */
        ask_and_wait(s, &s->nodes[i], "GET value");
    }
    callers_pass(s, REPLY_MS);
}

static void expect_next_leader(struct sim *s)
{
    s->leader->kinds = s->leader->kinds_drawn;
    voters_expect_service(s, ELECTION_MS);
}

static void set_apart(struct sim *s, const struct sim_node *a, const struct sim_node *b)
{
    leader_cut_off(s, a, b);
    leader_cut_off(s, b, a);
    callers_pass(s, 1);
}

static void stall(struct sim *s, struct sim_node *leader)
{
    disk_refuse_writes(s, leader, LONG_MS);
    local_write(s, leader);
    sim_turn(s, leader);
    callers_pass(s, REPLY_MS / 2);
}

/* --- the stories ----------------------------------------------------------------------------- */

static void tell_two_of_five(struct sim *s, struct sim_node *leader)
{
    begin(s);
    set_apart(s, leader, after(s, leader, 1));
    ask_and_wait(s, after(s, leader, 1), "GET value");
}

/* One of the two nodes loses a write before its sync, and elects the next leader with the third node. */
static void lose_write(struct sim *s, struct sim_node *follower, struct sim_node *loser,
                       struct sim_node *keeper)
{
    begin(s);
    set_apart(s, loser, keeper);
    disk_hang(s, loser, LONG_MS);
    ask_and_wait(s, follower, "SET value #");
    leader_isolate(s, keeper);
    leader_isolate(s, loser);
    operator_restart(s, loser, MEMORY_POWER_CUT_LOSES, 0);
    disk_end_faults(loser);
    leader_cut_off(s, loser, third(s, loser, keeper));
    expect_next_leader(s);
}

static void tell_follower_loses(struct sim *s, struct sim_node *leader)
{
    lose_write(s, after(s, leader, 1), after(s, leader, 1), leader);
}

static void tell_leader_loses(struct sim *s, struct sim_node *leader)
{
    lose_write(s, after(s, leader, 1), leader, after(s, leader, 1));
}

static bool watched_is_replaced(struct sim *s)
{
    return limits_leader(s) != s->leader->watched;
}

/* A read waits at a frozen leader, which answers it after a write of the next one. */
static void tell_late_reply(struct sim *s, struct sim_node *leader)
{
    struct sim_node *follower = after(s, leader, 1), *other = after(s, leader, 2);
    begin(s);
    faults_pause(s, leader, LONG_MS);
    leader_cut_off(s, leader, follower);
    leader_ask(s, follower, "GET value");
    s->leader->watched = leader;
    callers_await(s, watched_is_replaced, ELECTION_MS);
    callers_close(s, other);
    ask_and_wait(s, other, "SET value #");
    leader->paused_until_ms = s->now_ms;
    callers_pass(s, REPLY_MS);
}

/* The leader stalls, and does not hear that the follower has stored a write: before the stall, or after it. */
static void tell_hidden_tail(struct sim *s, struct sim_node *leader)
{
    struct sim_node *follower = after(s, leader, 1);
    bool stalls_first = s->plan.seed / OPERATOR_SEEDS % 2 == 1;
    begin(s);
    disk_refuse_writes(s, after(s, leader, 2), LONG_MS);
    disk_hang(s, follower, LONG_MS);
    ask_and_wait(s, follower, "SET value #");
    if (stalls_first)
        stall(s, leader);
    s->blocked[follower->index][leader->index] = true;
    disk_end_faults(follower);
    callers_await(s, has_ended, REPLY_MS);
    if (!stalls_first)
        stall(s, leader);
    leader_ask(s, leader, "GET value");
    callers_pass(s, 2 * (uint64_t)REPLY_MS);
}

/* A read waits at a leader that has just stalled with a write in its tail. A later read must not see less. */
static void tell_read_in_stall(struct sim *s, struct sim_node *leader)
{
    struct sim_node *follower = after(s, leader, 1);
    begin(s);
    disk_refuse_writes(s, after(s, leader, 2), LONG_MS);
    disk_hang(s, follower, LONG_MS);
    ask_and_wait(s, follower, "SET value #");
    disk_refuse_writes(s, leader, LONG_MS);
    local_write(s, leader);
    sim_turn(s, leader);
    ask_and_wait(s, leader, "GET value");
    callers_pass(s, REPLY_MS);
    ask_and_wait(s, leader, "GET value");
}

/* Returns the leader's end of the only tunnel from the follower, or NULL. */
static struct tunnel *tunnel_from(const struct sim_node *leader, const struct sim_node *follower)
{
    const struct member *m = members_find(&leader->node->mesh.members, bytes_text(follower->name));
    return m != nullptr && m->sender != nullptr ? m->sender->tunnels.all : nullptr;
}

/* The reply to a write waits in a full tunnel for as long as the log stalls. The same client has sent a read behind it. */
static void tell_full_tunnel(struct sim *s, struct sim_node *leader)
{
    struct sim_node *follower = after(s, leader, 1);
    begin(s);
    disk_refuse_writes(s, after(s, leader, 2), LONG_MS);
    disk_hang(s, follower, LONG_MS);
    leader_ask(s, follower, "SET value #");
    callers_await(s, has_run, REPLY_MS);
    struct tunnel *t = tunnel_from(leader, follower);
    if (t == nullptr)
        return;
    size_t room = t->room;
    t->room = 0;
    callers_pass(s, REPLY_MS);
    stall(s, leader);
    leader_ask(s, follower, "GET value");
    callers_await(s, has_run, REPLY_MS);
    disk_end_faults(follower);
    callers_pass(s, REPLY_MS);
    if ((t = tunnel_from(leader, follower)) != nullptr) {
        t->room = t->room == 0 ? room : t->room; /* unless it is a new tunnel */

        tunnel_send(t);
    }
    callers_pass(s, REPLY_MS);
}

/* The leader's clock leaps ahead. Only a reply tells of it, because that read needs no round. */
static void tell_last_clock(struct sim *s, struct sim_node *leader)
{
    struct sim_node *follower = after(s, leader, 1);
    begin(s);
    leader_cut_off(s, leader, follower);
    leader->clock.offset_ms += (int64_t)leader->config.max_clock_drift_ms * 3 / 4;
    ask_and_wait(s, follower, "GET value");
    leader_isolate(s, leader);
    expect_next_leader(s);
}

static const struct operator_story STORIES[] = {
    {"two of five", tell_two_of_five, 5, 5},   {"follower loses", tell_follower_loses, 3, 3},
    {"leader loses", tell_leader_loses, 3, 3}, {"late reply", tell_late_reply, 3, 3},
    {"hidden tail", tell_hidden_tail, 3, 3},   {"full tunnel", tell_full_tunnel, 3, 3},
    {"last clock", tell_last_clock, 3, 3},     {"read in stall", tell_read_in_stall, 3, 3}};

const struct operator_story *round_trip_story_at(uint64_t place)
{
    return place < sizeof STORIES / sizeof STORIES[0] ? &STORIES[place] : nullptr;
}
