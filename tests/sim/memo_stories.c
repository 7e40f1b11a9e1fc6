/* Stories in which the log of the next leader lacks receipts or messages: the journal has none, and a leader with full disks
 * publishes beside its log. A change of users must not lack its receipt. */
#include "failover_steps.h"

static void ask_seat(struct sim *s, uint32_t seat, enum ask what)
{
    struct dialogue *d = dialogues_of(s)->seats[seat];
    if (d == nullptr)
        return;
    dialogue_ask(s, d, what);
    dialogue_send(s, d, buffer_size(&d->unsent));
}

static void make_user(struct sim *s, uint32_t seat)
{
    struct dialogue *d = dialogues_of(s)->seats[seat];
    char command[48];
    if (d == nullptr)
        return;
    snprintf(command, sizeof command, "ACL SETUSER made%u on >secret", d->number);
    dialogue_say(s, d, command, "+OK\r\n");
    dialogue_send(s, d, buffer_size(&d->unsent));
}

static void deafen_gateways(struct sim *s, const struct sim_node *leader)
{
    for (uint32_t i = 0; i < GATEWAYS; i++)
        gateways_deafen(s, i, leader, LONG_MS);
}

/* One client of the leader and one of a gateway listen. Those of the gateways use no script, which a restart would lose. */
static struct sim_node *gather_listeners(struct sim *s)
{
    struct sim_node *leader = gather(s, 0);
    for (uint32_t seat = GATEWAY_SEAT; seat < ALL_SEATS; seat++) {
        dialogue_begin(s, seat);
        ask_seat(s, seat, ASK_STATE);
    }
    ask_seat(s, leader->index * SEATS + 1, ASK_SUBSCRIBE);
    ask_seat(s, ALL_SEATS - 1, ASK_SUBSCRIBE);
    await_replies(s);
    callers_pass(s, REPLY_MS);
    return leader;
}

static struct sim_node *heir_of(struct sim *s, const struct sim_node *leader)
{
    return &s->nodes[leader->index == 0];
}

static void restart_followers(struct sim *s, const struct sim_node *leader)
{
    for (uint32_t i = 1; i < s->size; i++)
        operator_restart(s, after(s, leader, i), MEMORY_KILL, 0);
}

/* Rule 6: the gateways lack replies, messages and the news of a kill. The next leader has read these entries from its journal. */
static void tell_reloaded(struct sim *s, struct sim_node *leader)
{
    struct dialogues *all = dialogues_of(s);
    for (uint32_t round = 0; round < 2; round++) {
        leader = gather_listeners(s);
        let_close(s, nullptr);
        deafen_gateways(s, leader);
        all->victim = all->seats[GATEWAY_SEAT];
        ask_seat(s, leader->index * SEATS, ASK_KILL);
        all->victim = nullptr;
        callers_pass(s, 50);
        ask_seat(s, GATEWAY_SEAT + 1, ASK_WRITE);
        ask_seat(s, GATEWAY_SEAT + 2, ASK_PUBLISH);
        callers_pass(s, 50);
        if (round == 0)
            operator_restart(s, heir_of(s, leader), MEMORY_KILL, 0);
        else
            restart_followers(s, leader);
        callers_pass(s, round == 0 ? REPLY_MS : 0);
        kill_leader(s, leader, round == 0 ? 3000 : 0);
        callers_pass(s, 3000);
        finish(s);
    }
}

static bool watched_is_stalled(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (!s->nodes[i].node->replica.outbox.blocked && &s->nodes[i] != s->leader->watched)
            return false;
    }
    return s->leader->watched->node->mesh.election.hides_tail;
}

static bool no_disk_is_blocked(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node->replica.outbox.blocked)
            return false;
    }
    return true;
}

/* ms: for how long. */
static void fill_disks_of_followers(struct sim *s, struct sim_node *leader, uint32_t ms)
{
    s->leader->watched = leader;
    for (uint32_t i = 1; i < s->size; i++)
        disk_refuse_writes(s, after(s, leader, i), ms);
    leader_ask(s, leader, "SET value #");
    if (!callers_await(s, watched_is_stalled, REPLY_MS))
        sim_fail(s, 54, "%s does not notice the full disks", leader->name);
    callers_pass(s, 800);
}

/* The followers get room only while they are down, so no leader tells them of the bypass again. */
static void restart_all_with_room(struct sim *s, struct sim_node *leader)
{
    for (uint32_t i = 1; i < s->size; i++)
        operator_restart(s, after(s, leader, i), MEMORY_KILL, 300);
    kill_leader(s, leader, 3000);
}

static void keep_only_listener_of_gateway(struct sim *s)
{
    let_close(s, nullptr);
    if (dialogues_of(s)->seats[ALL_SEATS - 1] != nullptr)
        dialogues_of(s)->seats[ALL_SEATS - 1]->must_stay = true;
}

/* No disk was full, and the voters still know that after a start. */
static void restart_beside_listener(struct sim *s, bool also_leader)
{
    struct sim_node *leader = gather_listeners(s);
    keep_only_listener_of_gateway(s);
    restart_followers(s, leader);
    if (also_leader)
        kill_leader(s, leader, 0);
    callers_pass(s, 3000);
    finish(s);
}

/* The listener has got the message when the leader makes way for the first nodes with room. */
static void make_way_after_bypass(struct sim *s)
{
    struct sim_node *leader = gather_listeners(s);
    keep_only_listener_of_gateway(s);
    fill_disks_of_followers(s, leader, 1500);
    disk_refuse_writes(s, leader, 4000);
    ask_seat(s, GATEWAY_SEAT, ASK_PUBLISH);
    await_successor(s, leader);
    callers_pass(s, 4000);
    finish(s);
}

/* The followers can neither note the bypass nor forget that there was none, so the message must not leave. */
static void publish_on_broken_disks(struct sim *s)
{
    struct sim_node *leader = gather_listeners(s);
    let_close(s, nullptr);
    fill_disks_of_followers(s, leader, 1000);
    for (uint32_t i = 1; i < s->size; i++)
        after(s, leader, i)->disk.memory.dials.is_read_only = true;
    deafen_gateways(s, leader);
    ask_seat(s, leader->index * SEATS, ASK_PUBLISH);
    callers_pass(s, 100);
    restart_all_with_room(s, leader);
    callers_pass(s, 3000);
    finish(s);
}

static bool last_message_is_heard(struct sim *s)
{
    return dialogues_of(s)->messages[dialogues_of(s)->message_count - 1].known_beat != 0;
}

/* Rule 14: the disks of the followers take no writes, and the gateways miss what is published meanwhile. The next leader learns
 * that from the last one; from a voter; or from no node, because the voters have started again. */
static void tell_bypass(struct sim *s, struct sim_node *leader)
{
    for (uint32_t round = 0; round < 3; round++) {
        leader = gather_listeners(s);
        fill_disks_of_followers(s, leader, 1000);
        let_close(s, nullptr);
        deafen_gateways(s, leader);
        s->blocked[leader->index][heir_of(s, leader)->index] = round == 1;
        ask_seat(s, GATEWAY_SEAT, ASK_PUBLISH);
        /* The leader may first ask only the voter that cannot hear it, and the others at its next tick. */
        callers_pass(s, SIM_TICK_MS);
        if (!s->leader->excused && !callers_await(s, last_message_is_heard, SIM_TICK_MS / 2))
            sim_fail(s, 54, "%s delivers no message while the disks are full", leader->name);
        if (round == 2) {
            restart_all_with_room(s, leader);
        } else {
            (void)callers_await(s, no_disk_is_blocked, 2000);
            kill_leader(s, leader, 3000);
        }
        callers_pass(s, 3000);
        finish(s);
    }
    restart_beside_listener(s, false);
    restart_beside_listener(s, true);
    make_way_after_bypass(s);
    publish_on_broken_disks(s);
}

/* Rules 5 and 11: the reply to ACL SETUSER is lost; or the command itself is. */
static void tell_new_user(struct sim *s, struct sim_node *leader)
{
    for (uint32_t round = 0; round < 2; round++) {
        leader = gather(s, 0);
        struct sim_node *follower = after(s, leader, 2);
        mute(s, leader, follower);
        if (round == 1)
            leader_cut_off(s, leader, nullptr);
        make_user(s, GATEWAY_SEAT + SEATS);
        make_user(s, follower->index * SEATS);
        let_close(s, leader);
        callers_pass(s, REPLY_MS);
        kill_leader(s, leader, 3000);
        finish(s);
    }
}

static const struct operator_story STORIES[] = {{"reloaded", tell_reloaded, 3, 3},
                                                {"bypass", tell_bypass, 3, 3},
                                                {"new user", tell_new_user, 3, 3}};

const struct operator_story *memo_story_at(uint64_t place)
{
    return place < sizeof STORIES / sizeof STORIES[0] ? &STORIES[place] : nullptr;
}
