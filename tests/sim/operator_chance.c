/* An operator who takes steps in any order, whatever else goes wrong at the time. */
#include "leader_internal.h"

#include "checker.h"

/* Broken links time out and are dialled again, nodes join, and a leader waits for the clock of the last one. */
#define RELINK_MS (LINK_SILENCE_MS + 10000u)

static struct sim_node *draw_node(struct sim *s, uint32_t among)
{
    uint32_t index;
    do
        index = leader_draw(s, s->size);
    while ((among & 1u << index) == 0);
    return &s->nodes[index];
}

static uint32_t draw_down_ms(struct sim *s)
{
    return leader_draw(s, leader_draw(s, 4) == 0 ? 8000 : 500);
}

/* The loss of the last copy ends the check of the history, so it is rare. */
static bool may_lose(struct sim *s, const struct sim_node *n)
{
    uint32_t copies = limits_copies(s) & ~(1u << n->index);
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node == nullptr && limits_may_lose_data(s, &s->nodes[i]))
            copies &= ~(1u << i);
    }
    return copies != 0 || leader_draw(s, 32) == 0;
}

static void do_add(struct sim *s, struct sim_node *n)
{
    uint32_t spare = ((1u << s->size) - 1) & ~s->leader->members;
    if (spare == 0)
        return;
    struct sim_node *added = draw_node(s, spare);
    if (leader_draw(s, 2) == 0)
        operator_rename(s, added, 0);
    if (leader_draw(s, 3) == 0 && n->keeps_disk && added->keeps_disk)
        operator_copy(s, added, n);
    else
        operator_add(s, added);
}

static void do_forget(struct sim *s, struct sim_node *n)
{
    struct sim_node *leader = limits_leader(s);
    n = leader != nullptr && leader_draw(s, 3) == 0 ? leader : n;
    operator_send(s, draw_node(s, s->leader->members), "FORGET ", n->name);
}

static void do_remove(struct sim *s, struct sim_node *n)
{
    bool forgets_first = leader_draw(s, 2) == 0;
    if (leader_member_count(s) == 1)
        return;
    if (forgets_first) {
        operator_send(s, draw_node(s, s->leader->members), "FORGET ", n->name);
        operator_gets_ok(s);
    }
    if (!may_lose(s, n))
        return;
    operator_destroy(s, n);
    if (!forgets_first)
        operator_send(s, draw_node(s, s->leader->members), "FORGET ", n->name);
}

static void do_rename(struct sim *s, struct sim_node *n)
{
    if (n->keeps_disk || may_lose(s, n))
        operator_rename(s, n, draw_down_ms(s));
}

static void do_wipe(struct sim *s, struct sim_node *n)
{
    if (may_lose(s, n))
        operator_wipe(s, n, draw_down_ms(s));
}

static void do_restart(struct sim *s, struct sim_node *n)
{
    if (limits_may_lose_data(s, n) && !may_lose(s, n))
        return;
    n->config.leader_priority = (uint16_t)leader_draw(s, 3);
    if (leader_draw(s, 2) == 0)
        operator_stop(s, n, false);
    else
        operator_restart(s, n, disk_crash_drawn(s), draw_down_ms(s));
}

static void do_cut_all_power(struct sim *s, struct sim_node *n)
{
    bool has_safe_copy = !limits_may_lose_data(s, n) && (limits_copies(s) & 1u << n->index) != 0;
    if (!plan_has(&s->plan, FAULT_POWER) || (!has_safe_copy && leader_draw(s, 16) != 0))
        return;
    for (uint32_t i = 0; i < s->size; i++)
        operator_restart(s, &s->nodes[i], MEMORY_POWER_CUT, draw_down_ms(s));
}

static void do_hang(struct sim *s, struct sim_node *n)
{
    disk_hang(s, n, leader_draw(s, leader_draw(s, 2) == 0 ? 60000 : 3000));
}

static void do_failover(struct sim *s, struct sim_node *n)
{
    operator_send(s, n, "FAILOVER", "");
}

static void do_mend(struct sim *s, struct sim_node *)
{
    operator_mend(s);
    operator_tidy(s);
}

/* Only the network is mended, perhaps without one node. Other nodes stay down, and their disks still hang. */
static void do_probe(struct sim *s, struct sim_node *n)
{
    sim_tell(s, "network: mended");
    network_heal(s);
    checker_upset_all(s);
    if (leader_draw(s, 3) == 0)
        leader_cut_off(s, n, nullptr);
    voters_note_minorities(s);
    if (!voters_are_healthy(s))
        return;
    bool serves = voters_serve_within(s, RELINK_MS + 4 * s->leader->timeout_ms);
    if (!excused(s, CHECK_SERVES,
                 serves || voters_are_healthy(s) ? 0 : EXCUSE_BIT(MAJORITY_GONE)) &&
        !serves)
        sim_fail(s, 39, "most voters are healthy and connected, and take no write");
}

void operator_act(struct sim *s)
{
    static void (*const steps[])(struct sim *, struct sim_node *) = {
        do_add,  do_add,      do_forget, do_remove, do_rename, do_wipe,         do_restart,
        do_hang, do_failover, do_mend,   do_probe,  do_probe,  do_cut_all_power};
    do { /* often the next step comes in the middle of the change that this one causes */
        struct sim_node *n = draw_node(s, s->leader->members);
        steps[leader_draw(s, sizeof steps / sizeof steps[0])](s, n);
        callers_pass(s, leader_draw(s, 10u << leader_draw(s, 8)));
    } while (leader_draw(s, 2) == 0);
}
