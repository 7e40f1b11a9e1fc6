/* Fills the rows of kv/client/lost_gateways.h from the leader's report. */
#include "gateway_copies.h"

#include "kv/peer/link.h"
#include "kv/server/description.h"

#include <stdio.h>

/* The next leader usually begins within so many times --leader-timeout. */
#define FAILOVER_TIMEOUTS 2u

static struct lost_gateway copy_gateway_row(struct bytes pairs, enum lost_gateway_state state,
                                            uint64_t wall_ms)
{
    const struct bytes ip = description_pair(pairs, "ip");
    struct lost_gateway row = {.state = state,
                               .connected = (uint32_t)description_pair_number(pairs, "connected"),
                               .ended.wall_ms = wall_ms,
                               .run = description_pair_number(pairs, "run"),
                               .successor = description_pair_number(pairs, "successor")};
    row.has_stopped_neighbour = description_pair_number(pairs, "stopped") != 0;
    snprintf(row.ip, sizeof row.ip, "%.*s", (int)ip.size, (const char *)ip.data);
    return row;
}

static void copy_gateway_rows(struct lost_gateways *all, struct bytes report, struct moment now)
{
    struct lost_gateway *row = all->rows, *end = all->rows + LOST_GATEWAYS_MAX;
    *all = (struct lost_gateways){};
    for (unsigned i = 0; row < end; i++) {
        const struct bytes pairs = description_item(report, "lost_gateway", i);
        if (pairs.size == 0)
            break;
        const bool is_replaced = description_pair_number(pairs, "replaced") != 0;
        *row++ = copy_gateway_row(pairs, is_replaced ? LOST_GATEWAY_REPLACED : LOST_GATEWAY_MISSING,
                                  description_pair_number(pairs, "lost_ms"));
    }
    for (unsigned i = 0; row < end; i++) {
        const struct bytes pairs = description_item(report, "expected_gateway", i);
        if (pairs.size == 0)
            break;
        *row++ = copy_gateway_row(pairs, LOST_GATEWAY_AWAITED, now.wall_ms);
    }
}

/* During a long time without a leader, gateways stop without a goodbye. */
static void await_copied_gateways(struct node *n, bool follows_promptly, struct moment now)
{
    struct lost_gateway *rows = n->clients.lost_gateways.rows;
    for (struct lost_gateway *row = rows; row < rows + LOST_GATEWAYS_MAX; row++) {
        if (row->state != LOST_GATEWAY_AWAITED || row->ended.wall_ms == 0 ||
            row->ended.mono_ms != 0)
            continue;
        row->state = follows_promptly ? LOST_GATEWAY_AWAITED : LOST_GATEWAY_UNUSED;
        row->ended = now;
        row->doubt_ms = FAILOVER_TIMEOUTS * n->replica.config.leader_timeout_ms;
    }
}

/* This cannot wait for a tick: a leader that stops sends its last report, hands over, and closes its links. */
void gateway_copies_turn(struct node *n, const struct recorded_leader *leader, struct moment now)
{
    const struct member *m = leader->member;
    if (m == nullptr || m == &n->mesh.election.self || m->receiver == nullptr ||
        !m->receiver->report.is_unread)
        return;
    m->receiver->report.is_unread = false;
    if (!fields_is(report_of(m), "gateways", ""))
        copy_gateway_rows(&n->clients.lost_gateways, report_of(m), now);
}

void gateway_copies_tick(struct node *n, const struct recorded_leader *leader,
                         struct report_pace *pace, struct moment now)
{
    if (leader->leads && leader->member == &n->mesh.election.self)
        await_copied_gateways(n, leader->follows_promptly, now);
    if (n->clients.lost_gateways.has_goodbye)
        pace->look_mono_ms = 0;
    n->clients.lost_gateways.has_goodbye = false;
}
