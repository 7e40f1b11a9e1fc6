/* The stories of docs/internals/failover.md, and invariant 54: a connection without an obstacle outlives its leader, and no open
 * connection waits for ever. */
#include "failover_steps.h"

#define ROUNDS    4u /* of a story in one run */
#define FINISH_MS 60000u

/* Requests that are no obstacle, and those that give a connection a state. */
#define PLAIN_ASKS (ASK_BIT(SELECT) - 1)
#define STATE_ASKS (ASK_BIT(SKIP) - ASK_BIT(SELECT))
#define LONG_ASKS  (ASK_BIT(LONG_ECHO) | ASK_BIT(LONG_VALUE))

/* --- waiting --------------------------------------------------------------------------------- */

static const struct dialogue *first_waiting(const struct sim *s)
{
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        const struct dialogue *d = dialogues_of(s)->seats[seat];
        if (d != nullptr && (dialogue_awaits(d) > 0 || d->left_ms != 0))
            return d;
    }
    return nullptr;
}

static bool none_waits(struct sim *s)
{
    return first_waiting(s) == nullptr;
}

void await_replies(struct sim *s)
{
    if (!callers_await(s, none_waits, FINISH_MS) && !none_waits(s))
        sim_fail(s, 54, "dialogue %u waits for ever", first_waiting(s)->number);
}

static void ask(struct sim *s, struct dialogue *d, enum ask what)
{
    if (d == nullptr || !d->is_open || d->left_ms != 0)
        return;
    dialogue_ask(s, d, what);
    dialogue_send(s, d, buffer_size(&d->unsent));
}

static void ask_all(struct sim *s, enum ask what)
{
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++)
        ask(s, dialogues_of(s)->seats[seat], what);
}

static const struct dialogue *first_deaf(const struct sim *s)
{
    const struct dialogues *all = dialogues_of(s);
    uint32_t last = all->message_count - 1;
    for (uint32_t seat = 0; seat < ALL_SEATS && all->message_count > 0; seat++) {
        const struct dialogue *d = all->seats[seat];
        if (d != nullptr && d->subscribed_beat != 0 && all->messages[last].known_beat != 0 &&
            d->subscribed_beat < all->messages[last].sent_beat &&
            (d->heard[last / 8] >> last % 8 & 1) == 0)
            return d;
    }
    return nullptr;
}

static bool all_have_heard(struct sim *s)
{
    return first_deaf(s) == nullptr;
}

/* The trackers keep what they have read before. */
static void raise_price(struct sim *s)
{
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        struct dialogue *d = dialogues_of(s)->seats[seat];
        if (d != nullptr && !d->tracks)
            ask(s, d, ASK_WRITE);
    }
    await_replies(s);
    caches_await_fresh(s);
}

void finish(struct sim *s)
{
    struct dialogues *all = dialogues_of(s);
    all->asks = 0;
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        if (all->seats[seat] != nullptr && all->seats[seat]->is_silent)
            ask(s, all->seats[seat], ASK_SILENCE);
    }
    ask_all(s, ASK_STATE);
    ask_all(s, ASK_USER);
    ask_all(s, ASK_SCRIPT);
    await_replies(s);
    if (plan_uses(&s->plan, FEATURE_TRACKING))
        raise_price(s);
    ask_all(s, ASK_PUBLISH);
    await_replies(s);
    if (!callers_await(s, all_have_heard, FINISH_MS) && !all_have_heard(s))
        sim_fail(s, 52, "dialogue %u has missed the last message", first_deaf(s)->number);
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        if (all->seats[seat] != nullptr)
            all->seats[seat]->must_stay = false;
    }
}

static bool is_served_anew(struct sim *s, uint32_t seat)
{
    struct dialogue *d = dialogue_begin(s, seat);
    ask(s, d, ASK_WRITE);
    await_replies(s);
    return d != nullptr && d->diaries[0].confirmed > 0;
}

static void expect_gateways(struct sim *s)
{
    for (uint32_t seat = GATEWAY_SEAT; seat < ALL_SEATS; seat += SEATS) {
        uint32_t tries = 0;
        while (!is_served_anew(s, seat) && s->failed_invariant == 0 && !s->leader->excused) {
            if (++tries == 20)
                sim_fail(s, 54, "gateway%u finds no leader", seat_gateway(seat) + 1);
            callers_pass(s, 1000);
        }
    }
}

void failover_end(struct sim *s)
{
    if (dialogues_of(s) == nullptr)
        return;
    gateways_heal(s);
    finish(s);
    expect_gateways(s);
}

/* --- the steps ------------------------------------------------------------------------------- */

struct sim_node *gather(struct sim *s, uint32_t asks)
{
    struct dialogues *all = dialogues_of(s);
    s->leader->kinds = 0;
    all->asks = 0;
    all->is_tame = true;
    all->think_ms = 60;
    if (!operator_calm(s))
        sim_fail(s, 54, "the cluster does not calm down");
    callers_pass(s, 2 * (uint64_t)s->leader->timeout_ms);
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        struct dialogue *d = dialogue_begin(s, seat);
        if (d == nullptr)
            continue;
        d->must_stay = true;
        ask(s, d, ASK_STATE);
        ask(s, d, ASK_SCRIPT);
        for (enum ask what = 0; what < ASK_KINDS; what++) {
            if ((asks >> what & 1) != 0 && leader_draw(s, what == ASK_SILENCE ? 8 : 3) == 0)
                ask(s, d, what);
        }
    }
    await_replies(s);
    callers_pass(s, REPLY_MS);
    return limits_leader(s) != nullptr ? limits_leader(s) : &s->nodes[0];
}

void let_close(struct sim *s, const struct sim_node *n)
{
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        struct dialogue *d = dialogues_of(s)->seats[seat];
        if (d != nullptr && (n == nullptr || dialogue_node(s, d) == n))
            d->must_stay = false;
    }
}

static void work(struct sim *s, uint32_t asks)
{
    dialogues_of(s)->asks = asks;
    callers_pass(s, 100 + leader_draw(s, 300));
}

static bool watched_is_replaced(struct sim *s)
{
    return limits_leader(s) != nullptr && limits_leader(s) != s->leader->watched;
}

void await_successor(struct sim *s, const struct sim_node *leader)
{
    s->leader->watched = leader;
    if (!callers_await(s, watched_is_replaced, ELECTION_MS))
        sim_fail(s, 54, "%s has no successor", leader->name);
}

void mute(struct sim *s, const struct sim_node *leader, const struct sim_node *follower)
{
    s->blocked[leader->index][follower->index] = true;
    for (uint32_t i = 0; i < GATEWAYS; i++)
        gateways_deafen(s, i, leader, LONG_MS);
}

void kill_leader(struct sim *s, struct sim_node *leader, uint32_t down_ms)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->blocked[leader->index][i])
            network_reset(s, leader->index, i);
    }
    for (uint32_t i = 0; i < GATEWAYS; i++)
        gateways_break(s, i, leader);
    operator_restart(s, leader, MEMORY_KILL, down_ms);
    network_heal(s);
}

void crash(struct sim *s, struct sim_node *leader)
{
    if (leader_draw(s, 3) != 0) {
        mute(s, leader, after(s, leader, 1 + leader_draw(s, s->size - 1)));
        callers_pass(s, leader_draw(s, 50));
    }
    kill_leader(s, leader, 3000);
    await_successor(s, leader);
}

static void stop(struct sim *s, struct sim_node *leader)
{
    operator_stop(s, leader, false);
    await_successor(s, leader);
}

static void hand_over(struct sim *s, struct sim_node *leader)
{
    operator_send(s, leader, "FAILOVER", "");
    await_successor(s, leader);
}

/* The leader runs on for a while. Its own clients have no receipts. */
static void cut_off(struct sim *s, struct sim_node *leader)
{
    let_close(s, leader);
    if (leader_draw(s, 2) == 0)
        faults_pause(s, leader, 3 * s->leader->timeout_ms);
    else
        leader_cut_off(s, leader, nullptr);
    if (leader->index == s->size - 1) /* the first gateway is cut off with it */
        let_close(s, nullptr);
    await_successor(s, leader);
    callers_pass(s, s->leader->timeout_ms);
    const struct sim_node *next = limits_leader(s);
    if (next != nullptr && gateways_awake(s, GATEWAYS - 1)->term != next->node->mesh.election.term)
        sim_fail(s, 54, "a gateway has not left %s for the next leader", leader->name);
    let_close(s, next); /* the old leader can depose it when it returns */
    network_heal(s);
}

void crash_twice(struct sim *s, struct sim_node *leader)
{
    crash(s, leader);
    callers_pass(s, leader_draw(s, 40));
    if (limits_leader(s) != nullptr)
        crash(s, limits_leader(s));
}

void fail_somehow(struct sim *s, struct sim_node *leader)
{
    static void (*const ways[])(struct sim *, struct sim_node *) = {crash, crash, stop, hand_over,
                                                                    cut_off};
    ways[leader_draw(s, sizeof ways / sizeof ways[0])](s, leader);
}

/* The leader runs and commits a request of each dialogue, and dies before the gateways and one node have their replies. That node
 * lags, so it does not lead next. */
static void lose_replies(struct sim *s, struct sim_node *leader, enum ask what)
{
    mute(s, leader, after(s, leader, 1));
    ask_all(s, what);
    callers_pass(s, REPLY_MS);
    kill_leader(s, leader, 3000);
}

struct dialogue *first_at(struct sim *s, const struct sim_node *n)
{
    return dialogues_of(s)->seats[n->index * SEATS];
}

/* --- connections without an obstacle --------------------------------------------------------- */

static void outlive(struct sim *s, void (*fault)(struct sim *, struct sim_node *))
{
    for (uint32_t round = 0; round < ROUNDS && s->failed_invariant == 0; round++) {
        struct sim_node *leader = gather(s, STATE_ASKS);
        work(s, PLAIN_ASKS);
        fault(s, leader);
        work(s, PLAIN_ASKS);
        finish(s);
    }
}

static void tell_crash(struct sim *s, struct sim_node *)
{
    outlive(s, crash);
}

static void tell_stop(struct sim *s, struct sim_node *)
{
    outlive(s, stop);
}

static void tell_handover(struct sim *s, struct sim_node *)
{
    outlive(s, hand_over);
}

static void tell_cut_off(struct sim *s, struct sim_node *)
{
    outlive(s, cut_off);
}

static void tell_chain(struct sim *s, struct sim_node *)
{
    outlive(s, crash_twice);
}

/* Rule 7: idle and busy connections outlive a broken link in the same term. */
static void tell_broken_link(struct sim *s, struct sim_node *leader)
{
    for (uint32_t round = 0; round < ROUNDS; round++) {
        leader = gather(s, STATE_ASKS);
        struct sim_node *follower = after(s, leader, 1);
        work(s, round < 2 ? 0 : PLAIN_ASKS);
        mute(s, leader, follower);
        if (round == 1)
            ask_all(s, ASK_WRITE);
        ask(s, first_at(s, leader), ASK_PUBLISH);
        callers_pass(s, 50);
        network_reset(s, leader->index, follower->index);
        network_heal(s);
        for (uint32_t i = 0; i < GATEWAYS; i++)
            gateways_break(s, i, leader);
        callers_pass(s, 1500);
        finish(s);
    }
}

/* Rule 12. */
static void tell_timeout(struct sim *s, struct sim_node *leader)
{
    const uint32_t timeout_ms = 8000;
    for (uint32_t round = 0; round < 2; round++) {
        leader = gather(s, 0);
        uint64_t due_ms = s->now_ms + timeout_ms + REPLY_MS;
        dialogues_of(s)->pop_ms = timeout_ms;
        ask_all(s, ASK_POP);
        callers_pass(s, timeout_ms / 2);
        (round == 0 ? crash : hand_over)(s, leader);
        await_replies(s);
        if (s->now_ms > due_ms)
            sim_fail(s, 54, "the timeout of a BRPOP has begun again");
        finish(s);
    }
}

/* Rule 12: a node is frozen before the write, and must not count after the failover. */
static void tell_wait(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    struct sim_node *frozen = &s->nodes[leader->index == s->size - 2 ? 1 : s->size - 2];
    let_close(s, frozen);
    for (uint32_t seat = frozen->index * SEATS; seat < (frozen->index + 1) * SEATS; seat++)
        dialogue_begin(s, seat);
    faults_pause(s, frozen, 4 * s->leader->timeout_ms);
    ask_all(s, ASK_WRITE);
    callers_pass(s, REPLY_MS);
    kill_leader(s, leader, ELECTION_MS);
    dialogues_of(s)->acks_most = s->size - 3;
    for (uint32_t seat = GATEWAY_SEAT; seat < ALL_SEATS; seat++)
        ask(s, dialogues_of(s)->seats[seat], ASK_WAIT);
    await_successor(s, leader);
    dialogues_of(s)->acks_most = 0;
    finish(s);
}

/* PROGRESS: idle connections outlive a leader that has written more than the logs keep. */
static void tell_idle(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, ASK_BIT(SUBSCRIBE));
    dialogues_of(s)->pop_ms = FINISH_MS / 2;
    ask_all(s, ASK_POP);
    for (uint32_t i = 0; i < 200; i++) {
        leader_ask(s, leader, "PAD");
        callers_pass(s, 100);
    }
    crash(s, leader);
    finish(s);
}

/* Rule 3: XREAD waits with $, and only the old leader has woken it. */
static void tell_newest_entry(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    for (uint32_t seat = 1; seat < ALL_SEATS; seat += SEATS)
        ask(s, dialogues_of(s)->seats[seat], ASK_FOLLOW);
    callers_pass(s, REPLY_MS);
    mute(s, leader, after(s, leader, 1));
    ask(s, first_at(s, leader), ASK_FEED);
    callers_pass(s, REPLY_MS);
    kill_leader(s, leader, 3000);
    finish(s);
}

/* Each dialogue has sent a transaction up to any byte when the leader fails. */
static void tell_halfway(struct sim *s, struct sim_node *leader)
{
    struct dialogues *all = dialogues_of(s);
    for (uint32_t round = 0; round < 2; round++) {
        leader = gather(s, ASK_BIT(SELECT));
        all->holds_back = true;
        for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
            struct dialogue *d = all->seats[seat];
            if (d == nullptr)
                continue;
            dialogue_ask(s, d, ASK_TRANSACTION);
            dialogue_send(s, d, leader_draw(s, (uint32_t)buffer_size(&d->unsent)));
        }
        callers_pass(s, REPLY_MS);
        (round == 0 ? crash : hand_over)(s, leader);
        all->holds_back = false;
        finish(s);
    }
}

/* --- trouble between an entrance and the leader ---------------------------------------------- */

/* Each dialogue waits for a job. The logs have room for more than OPLOG_KEPT_BYTES, and no election holds them. */
static struct sim_node *gather_workers(struct sim *s)
{
    struct sim_node *leader = gather(s, ASK_BIT(SUBSCRIBE));
    callers_pass(s, 2 * (uint64_t)s->leader->timeout_ms);
    for (uint32_t i = 0; i < s->size; i++)
        s->nodes[i].node->replica.config.backlog_bytes = 16u << 20;
    dialogues_of(s)->pop_ms = FINISH_MS / 2;
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        if (dialogues_of(s)->seats[seat] != first_at(s, leader))
            ask(s, dialogues_of(s)->seats[seat], ASK_POP);
    }
    callers_pass(s, REPLY_MS);
    return leader;
}

static void give_jobs(struct sim *s, struct sim_node *leader)
{
    struct dialogues *all = dialogues_of(s);
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        all->victim = all->seats[seat];
        if (all->victim != nullptr)
            ask(s, first_at(s, leader), ASK_PUSH);
    }
    all->victim = nullptr;
}

/* More than OPLOG_KEPT_BYTES in this time. */
static void write_much(struct sim *s, struct sim_node *leader, uint32_t ms)
{
    const uint32_t count = OPLOG_KEPT_BYTES / LINK_FRAME_BYTES + 4;
    for (uint32_t i = 0; i < count; i++) {
        leader_ask(s, leader, "PAD");
        callers_pass(s, ms / count);
    }
}

/* Rules 6 to 8: the leader gives jobs to guests whose entrances hear nothing, and later gives these guests up. The second time,
 * the follower knows at once that the others still have the leader. */
static void tell_cut(struct sim *s, struct sim_node *leader)
{
    const uint32_t cut_ms = 2 * s->leader->timeout_ms;
    for (uint32_t round = 0; round < 2; round++) {
        leader = gather_workers(s);
        struct sim_node *follower = after(s, leader, 1);
        leader_block(s, leader, follower, true);
        for (uint32_t i = 0; i < GATEWAYS; i++)
            gateways_cut(s, i, leader, cut_ms);
        give_jobs(s, leader);
        if (round == 1)
            network_reset(s, leader->index, follower->index);
        write_much(s, leader, cut_ms);
        network_heal(s);
        finish(s);
    }
}

/* Rule 6: the leader dies just before the gateways would notice its silence. */
static void tell_late_gateway(struct sim *s, struct sim_node *leader)
{
    leader = gather_workers(s);
    for (uint32_t i = 0; i < GATEWAYS; i++)
        gateways_deafen(s, i, leader, LONG_MS);
    give_jobs(s, leader);
    write_much(s, leader, s->leader->timeout_ms * 9 / 10);
    kill_leader(s, leader, 3000);
    finish(s);
}

/* Rule 8: the nodes that the gateways reach say that no leader can be elected. */
static void tell_outage(struct sim *s, struct sim_node *leader)
{
    leader = gather_workers(s);
    struct sim_node *a = after(s, leader, 1), *b = after(s, leader, 2);
    give_jobs(s, leader);
    let_close(s, a);
    let_close(s, b);
    kill_leader(s, leader, 2 * ELECTION_MS);
    leader_block(s, a, b, true);
    network_reset(s, a->index, b->index);
    callers_pass(s, s->leader->timeout_ms + a->config.max_clock_drift_ms / 2);
    network_heal(s);
    finish(s);
}

/* Rule 7: input on a carrier that the gateway has given up arrives after the ticket. Every other time, so does its HELLO. */
static void tell_overtaken(struct sim *s, struct sim_node *leader)
{
    for (uint32_t round = 0; round < ROUNDS; round++) {
        leader = gather(s, STATE_ASKS);
        for (uint32_t i = 0; i < GATEWAYS && round % 2 == 1; i++)
            gateways_break(s, i, leader);
        callers_pass(s, 1);
        for (uint32_t i = 0; i < GATEWAYS; i++) {
            /* A new connection has no client id, by which the leader would know its two guests. */
            dialogue_begin(s, GATEWAY_SEAT + i * SEATS)->must_stay = true;
            gateways_strand(s, i, REPLY_MS);
        }
        ask_all(s, ASK_WRITE);
        callers_pass(s, 3 * (uint64_t)REPLY_MS);
        finish(s);
    }
}

/* --- connections with an obstacle ------------------------------------------------------------ */

static void risk(struct sim *s, uint32_t asks, bool is_tame)
{
    for (uint32_t round = 0; round < 2 * ROUNDS && s->failed_invariant == 0; round++) {
        struct sim_node *leader = gather(s, STATE_ASKS);
        let_close(s, nullptr);
        dialogues_of(s)->is_tame = is_tame;
        work(s, asks);
        fail_somehow(s, leader);
        work(s, asks & ~LONG_ASKS);
        finish(s);
    }
}

static void tell_everything(struct sim *s, struct sim_node *)
{
    risk(s, ALL_ASKS & ~LONG_ASKS, false);
}

/* Rule 3. */
static void tell_transactions(struct sim *s, struct sim_node *)
{
    risk(s, ASK_BIT(TRANSACTION) | ASK_BIT(WATCH) | ASK_BIT(READ) | ASK_BIT(SKIP), false);
}

/* Rule 8: the leader dies in the middle of long commands and replies. */
static void tell_long(struct sim *s, struct sim_node *leader)
{
    for (uint32_t round = 0; round < ROUNDS; round++) {
        leader = gather(s, 0);
        let_close(s, nullptr);
        for (uint32_t seat = 0; seat < ALL_SEATS; seat += SEATS)
            ask(s, dialogues_of(s)->seats[seat], round % 2 == 0 ? ASK_LONG_ECHO : ASK_LONG_VALUE);
        callers_pass(s, leader_draw(s, 20));
        crash(s, leader);
        finish(s);
    }
}

/* Rule 1: more input than an entrance keeps waits behind a BRPOP. */
static void tell_flood(struct sim *s, struct sim_node *leader)
{
    struct dialogues *all = dialogues_of(s);
    leader = gather(s, 0);
    struct dialogue *floods[] = {first_at(s, after(s, leader, 1)), all->seats[GATEWAY_SEAT]};
    all->pop_ms = 4000;
    all->floods = true;
    for (uint32_t i = 0; i < 2 && floods[i] != nullptr; i++) {
        floods[i]->must_stay = false;
        ask(s, floods[i], ASK_POP);
        ask(s, floods[i], ASK_LONG_ECHO);
    }
    callers_pass(s, 2000);
    crash(s, leader);
    finish(s);
}

/* A client takes a long reply late, and then all at once. The rest of it has waited in the tunnel. */
static void tell_slow_reader(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    struct dialogue *readers[] = {first_at(s, after(s, leader, 1)),
                                  dialogues_of(s)->seats[GATEWAY_SEAT]};
    for (uint32_t i = 0; i < 2 && readers[i] != nullptr; i++) {
        readers[i]->reads_ms = s->now_ms + 2000;
        ask(s, readers[i], ASK_READ);
        callers_pass(s, REPLY_MS);
        ask(s, readers[i], ASK_LONG_VALUE);
    }
    await_replies(s);
    finish(s);
}

/* Rule 6: a receipt lacks the reply before a write. */
static void tell_hole(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    let_close(s, nullptr);
    ask_all(s, ASK_USER);
    lose_replies(s, leader, ASK_WRITE);
    finish(s);
}

/* Rule 5: the only effect of a guest is a message, whose reply is lost. */
static void tell_publish(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    ask(s, first_at(s, after(s, leader, 2)), ASK_SUBSCRIBE);
    await_replies(s);
    lose_replies(s, leader, ASK_PUBLISH);
    finish(s);
}

/* Rule 4: a client of the leader has just written after CLIENT REPLY OFF. */
static void tell_silent(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    ask(s, first_at(s, leader), ASK_SILENCE);
    callers_pass(s, REPLY_MS);
    for (uint32_t i = 0; i < s->size; i++)
        disk_hang(s, &s->nodes[i], REPLY_MS);
    ask(s, first_at(s, leader), ASK_WRITE);
    hand_over(s, leader);
    finish(s);
}

static bool watched_follows(struct sim *s)
{
    const struct sim_node *n = s->leader->watched;
    return election_way_to_leader(&n->node->mesh, sim_now(s, n)) != nullptr;
}

/* Rule 4: a checkpoint is final for one leader only. The next one dies before it has sent another. */
static void tell_final(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    operator_send(s, leader, "FAILOVER", "");
    s->leader->watched = leader;
    if (!callers_await(s, watched_follows, ELECTION_MS))
        return;
    struct sim_node *next = limits_leader(s);
    s->blocked[next->index][leader->index] = true;
    ask(s, first_at(s, leader), ASK_WRITE);
    callers_pass(s, REPLY_MS);
    let_close(s, nullptr);
    kill_leader(s, next, 3000);
    finish(s);
}

/* Rule 11. */
static void tell_outside(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    let_close(s, nullptr);
    lose_replies(s, leader, ASK_OUTSIDE);
    finish(s);
}

/* Rule 8: the clients leave during the election, and their entrances have not read that yet. */
static void tell_gone(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    kill_leader(s, leader, 3000);
    ask_all(s, ASK_WRITE);
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        if (dialogues_of(s)->seats[seat] != nullptr)
            dialogue_leave(s, dialogues_of(s)->seats[seat], 3000);
    }
    await_successor(s, leader);
    finish(s);
}

/* Rule 9: an entrance learns nothing of the delete of a user, or of a new password, before the leader dies. */
static void tell_login(struct sim *s, struct sim_node *leader)
{
    struct dialogues *all = dialogues_of(s);
    leader = gather(s, 0);
    struct sim_node *follower = after(s, leader, 1);
    const uint32_t seats[] = {follower->index * SEATS, follower->index * SEATS + 1, GATEWAY_SEAT,
                              GATEWAY_SEAT + 1};
    ask_all(s, ASK_LOGIN);
    await_replies(s);
    mute(s, leader, follower);
    for (uint32_t i = 0; i < sizeof seats / sizeof seats[0]; i++) {
        all->victim = all->seats[seats[i]];
        ask(s, first_at(s, leader), i % 2 == 0 ? ASK_DELETE_USER : ASK_CHANGE_PASSWORD);
    }
    all->victim = nullptr;
    callers_pass(s, REPLY_MS);
    kill_leader(s, leader, 3000);
    finish(s);
}

/* Rule 3: the same with CLIENT KILL. */
static void tell_kill(struct sim *s, struct sim_node *leader)
{
    struct dialogues *all = dialogues_of(s);
    leader = gather(s, 0);
    struct dialogue *victims[] = {first_at(s, after(s, leader, 1)), all->seats[GATEWAY_SEAT]};
    mute(s, leader, after(s, leader, 1));
    for (uint32_t i = 0; i < 2; i++) {
        all->victim = victims[i];
        ask(s, first_at(s, after(s, leader, 2 * i)), ASK_KILL);
    }
    all->victim = nullptr;
    callers_pass(s, REPLY_MS);
    kill_leader(s, leader, 3000);
    await_successor(s, leader);
    callers_pass(s, REPLY_MS);
    finish(s);
}

/* Rule 10: only the leader has got the scripts. */
static void tell_script(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, 0);
    let_close(s, nullptr);
    struct sim_node *heir = &s->nodes[leader->index == 0];
    s->blocked[leader->index][heir->index] = true;
    ask_all(s, ASK_LOAD);
    callers_pass(s, 50);
    kill_leader(s, leader, 3000);
    finish(s);
}

/* Rule 7: the logs no longer have the receipts that the gateways need. In every other run, all nodes also start again. */
static void tell_short_log(struct sim *s, struct sim_node *leader)
{
    leader = gather(s, ASK_BIT(SUBSCRIBE));
    let_close(s, nullptr);
    for (uint32_t i = 0; i < GATEWAYS; i++)
        gateways_deafen(s, i, leader, LONG_MS);
    ask_all(s, ASK_WRITE);
    for (uint32_t i = 0; i < 2 * OPLOG_KEPT_BYTES / LINK_FRAME_BYTES; i++) {
        callers_pass(s, 60);
        leader_ask(s, leader, "PAD");
    }
    for (uint32_t i = 1; i < s->size && s->plan.seed / FAILOVER_SEEDS % 2 == 1; i++)
        operator_restart(s, after(s, leader, i), MEMORY_KILL, 0);
    kill_leader(s, leader, 0);
    finish(s);
}

/* The last entries of a leader lack their receipts, as when memory runs out. Their commands must not run again. */
static void tell_no_receipts(struct sim *s, struct sim_node *leader)
{
    for (uint32_t i = 0; i < s->size; i++) {
        leader = gather(s, 0);
        let_close(s, nullptr);
        dialogues_of(s)->loses_memos = true;
        lose_replies(s, leader, ASK_WRITE);
        dialogues_of(s)->loses_memos = false;
        work(s, PLAIN_ASKS);
        finish(s);
    }
}

/* --- relays ---------------------------------------------------------------------------------- */

#define RELAY_SEED 38u /* of FAILOVER_SEEDS: the first of the two that tell it */

static bool all_are_relayed(struct sim *s)
{
    return gateways_relay(s, 0) != nullptr && gateways_relay(s, GATEWAYS - 1) != nullptr;
}

static void crash_relay(struct sim *s, struct sim_node *)
{
    operator_restart(s, gateways_relay(s, 0), MEMORY_KILL, 3000);
}

static void stop_relay(struct sim *s, struct sim_node *)
{
    let_close(s, gateways_relay(s, 0));
    operator_stop(s, gateways_relay(s, 0), false);
}

static void reset_link_of_relay(struct sim *s, struct sim_node *leader)
{
    network_reset(s, leader->index, gateways_relay(s, 0)->index);
}

/* Rule 7: the direct way overtakes the last requests of the relay. */
static void overtake_relay(struct sim *s, struct sim_node *)
{
    gateways_heal(s);
    for (uint32_t i = 0; i < GATEWAYS; i++)
        gateways_strand(s, i, REPLY_MS);
    callers_pass(s, 3 * (uint64_t)REPLY_MS);
}

/* The gateways are cut off from only the leader. Their connections outlive that, and then a second fault. */
static void tell_relay(struct sim *s, struct sim_node *leader)
{
    static void (*const faults[])(struct sim *, struct sim_node *) = {
        crash, stop, hand_over, crash_relay, stop_relay, reset_link_of_relay, overtake_relay};
    for (size_t round = 0; round < sizeof faults / sizeof faults[0] && s->failed_invariant == 0;
         round++) {
        leader = gather(s, STATE_ASKS);
        ask_all(s, ASK_WRITE); /* other requests could leave a hole, as in tell_hole() */
        callers_pass(s, leader_draw(s, 10));
        for (uint32_t i = 0; i < GATEWAYS; i++)
            gateways_cut(s, i, leader, LONG_MS);
        await_replies(s);
        callers_await(s, all_are_relayed, ELECTION_MS);
        work(s, PLAIN_ASKS);
        if (!all_are_relayed(s)) {
            sim_fail(s, 54, "no follower relays a gateway that is cut off from %s", leader->name);
            return;
        }
        faults[round](s, leader);
        work(s, PLAIN_ASKS);
        finish(s);
        gateways_heal(s);
    }
}

static const struct operator_story RELAY_STORIES[] = {{"relay", tell_relay, 3, 3},
                                                      {"relay", tell_relay, 5, 5}};

static const struct operator_story STORIES[] = {{"crash", tell_crash, 3, 3},
                                                {"crash", tell_crash, 5, 5},
                                                {"stop", tell_stop, 3, 3},
                                                {"handover", tell_handover, 3, 3},
                                                {"cut off", tell_cut_off, 3, 3},
                                                {"chain", tell_chain, 5, 5},
                                                {"broken link", tell_broken_link, 3, 3},
                                                {"timeout", tell_timeout, 3, 3},
                                                {"wait", tell_wait, 5, 5},
                                                {"idle", tell_idle, 3, 3},
                                                {"everything", tell_everything, 3, 3},
                                                {"transactions", tell_transactions, 3, 3},
                                                {"long", tell_long, 3, 3},
                                                {"outside", tell_outside, 3, 3},
                                                {"gone", tell_gone, 3, 3},
                                                {"login", tell_login, 3, 3},
                                                {"script", tell_script, 3, 3},
                                                {"short log", tell_short_log, 3, 3},
                                                {"no receipts", tell_no_receipts, 3, 3},
                                                {"newest entry", tell_newest_entry, 3, 3},
                                                {"halfway", tell_halfway, 3, 3},
                                                {"flood", tell_flood, 3, 3},
                                                {"hole", tell_hole, 3, 3},
                                                {"publish", tell_publish, 3, 3},
                                                {"final", tell_final, 3, 3},
                                                {"slow reader", tell_slow_reader, 3, 3},
                                                {"kill", tell_kill, 3, 3},
                                                {"silent", tell_silent, 3, 3},
                                                {"cut", tell_cut, 3, 3},
                                                {"late gateway", tell_late_gateway, 3, 3},
                                                {"outage", tell_outage, 3, 3},
                                                {"overtaken", tell_overtaken, 3, 3}};

const struct operator_story *failover_story_at(uint64_t place)
{
    if (place == RELAY_SEED || place == RELAY_SEED + 1)
        return &RELAY_STORIES[place - RELAY_SEED];
    return place < sizeof STORIES / sizeof STORIES[0] ? &STORIES[place] : nullptr;
}

/* --- by chance ------------------------------------------------------------------------------- */

void failover_strike(struct sim *s)
{
    struct sim_node *leader = limits_leader(s);
    uint32_t way = leader_draw(s, 8);
    if (way < 4 || leader == nullptr) {
        gateways_strike(s);
    } else if (way == 4) {
        operator_send(s, leader, "FAILOVER", "");
    } else if (way == 5) {
        operator_calm(s);
    } else if (limits_allow_crash(s) && !leader->disk.dying) {
        operator_restart(s, leader, disk_crash_drawn(s), leader_draw(s, 2000));
    }
}
