/* The connections of dialogues: the simulator is their sockets, at a node or at a gateway. */
#include "dialogues.h"

#include "kv/base/check.h"
#include "kv/client/route.h"

#include <stdlib.h>

#define READ_BYTES   (64u << 10)
#define RECONNECT_MS 300u
#define SPARE        200u /* dialogues, for the end of a run */

void dialogues_open(struct sim *s)
{
    if (s->plan.parts != PARTS_FAILOVER)
        return;
    struct dialogues *all = s->leader->dialogues = calloc(1, sizeof *all);
    CHECK(all != nullptr);
    all->asks = leader_draw(s, 2) == 0 ? ALL_ASKS : leader_draw(s, ALL_ASKS) | ASK_BIT(WRITE);
    if (!plan_has(&s->plan, FAULT_BIG_VALUES))
        all->asks &= ~(ASK_BIT(LONG_ECHO) | ASK_BIT(LONG_VALUE));
    all->asks = operator_story_of(&s->plan) != nullptr ? 0 : all->asks;
    all->think_ms = 200u << leader_draw(s, 3);
    all->pipeline = 1u << leader_draw(s, 4);
    gateways_open(s);
}

void dialogues_close(struct sim *s)
{
    struct dialogues *all = dialogues_of(s);
    if (all == nullptr)
        return;
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        if (all->seats[seat] != nullptr)
            dialogue_close(s, all->seats[seat]);
    }
    gateways_close(s);
}

void dialogues_free(struct sim *s)
{
    struct dialogues *all = dialogues_of(s);
    for (uint32_t i = 1; all != nullptr && i <= all->count; i++) {
        for (uint32_t k = 0; k < DIARIES; k++)
            buffer_close(&all->all[i]->diaries[k].text);
        free(all->all[i]);
    }
    free(all);
}

/* --- the beginning and the end --------------------------------------------------------------- */

static bool seat_is_served(struct sim *s, uint32_t seat)
{
    if (seat >= GATEWAY_SEAT)
        return gateways_awake(s, seat_gateway(seat)) != nullptr;
    const struct sim_node *n = &s->nodes[seat / SEATS];
    return n->index < s->size && leader_is_awake(s, n) && n->config.leader_port != 0 &&
           !s->leader->nodes[n->index].stops;
}

static struct dialogue *dialogue_of(const struct sim *s, const struct session *session)
{
    const struct dialogues *all = dialogues_of(s);
    for (uint32_t seat = 0; all != nullptr && seat < GATEWAY_SEAT; seat++) {
        if (all->seats[seat] != nullptr && &all->seats[seat]->session == session)
            return all->seats[seat];
    }
    return nullptr;
}

static bool has_ended(void *owner, const struct session *session)
{
    const struct dialogue *d =
        dialogue_of(container_of(owner, struct leader_run, clock_us)->sim, session);
    return d != nullptr && d->left_ms != 0;
}

static const struct resume_counts *counts_of(const struct dialogue *d)
{
    return d->seat < GATEWAY_SEAT ? &d->session.clients->resumes
                                  : &d->client.gateway->counts.resumes;
}

struct dialogue *dialogue_begin(struct sim *s, uint32_t seat)
{
    struct dialogues *all = dialogues_of(s);
    if (all->seats[seat] != nullptr)
        dialogue_close(s, all->seats[seat]);
    if (!seat_is_served(s, seat))
        return nullptr;
    CHECK(all->count + 1 < DIALOGUES_MAX);
    struct dialogue *d = all->all[++all->count] = all->seats[seat] = calloc(1, sizeof *d);
    CHECK(d != nullptr);
    d->number = all->count;
    d->seat = seat;
    d->is_open = true;
    buffer_init(&d->unsent, &s->plain);
    buffer_init(&d->unread, &s->plain);
    buffer_init(&d->arrived, &s->plain);
    buffer_init(&d->awaited, &s->plain);
    for (uint32_t i = 0; i < DIARIES; i++) {
        buffer_init(&d->diaries[i].text, &s->plain);
        d->diaries[i].most = SIZE_MAX;
    }
    struct sim_node *n = dialogue_node(s, d);
    if (n == nullptr) {
        sim_tell(s, "dialogue %u: begins at gateway%u", d->number, seat_gateway(seat) + 1);
        gateway_client_open(&d->client, gateways_awake(s, seat_gateway(seat)), "10.1.0.1:1",
                            "10.1.0.2:6379");
        d->client.owner = d;
        d->counted = *counts_of(d);
        return d;
    }
    sim_tell(s, "dialogue %u: begins at %s", d->number, n->name);
    n->node->clients.host.owner = &s->leader->clock_us;
    n->node->clients.host.has_ended = has_ended;
    session_init(&d->session, &n->node->clients);
    d->counted = *counts_of(d);
    if (!route_begin(&d->session))
        dialogue_close(s, d);
    return all->seats[seat];
}

/* A connection without a reply may still wait for its first leader, like that of `echo … | nc`. */
static void note_end(struct sim *s, struct dialogue *d)
{
    if (d->ended == 0 && (d->answers > 0 || !d->is_open))
        d->ended = s->leader->elections;
}

void dialogue_close(struct sim *s, struct dialogue *d)
{
    struct dialogues *all = dialogues_of(s);
    sim_tell(s, "dialogue %u: ends without %zu replies", d->number, dialogue_awaits(d));
    if (d->seat < GATEWAY_SEAT)
        session_close(&d->session);
    else
        gateway_client_close(&d->client);
    d->is_open = false;
    dialogue_note_unanswered(all, d);
    note_end(s, d);
    buffer_close(&d->unsent);
    buffer_close(&d->unread);
    buffer_close(&d->arrived);
    buffer_close(&d->awaited);
    all->seats[d->seat] = nullptr;
    all->vacant_ms[d->seat] = s->now_ms + 1 + leader_draw(s, RECONNECT_MS);
}

void dialogue_leave(struct sim *s, struct dialogue *d, uint32_t ms)
{
    sim_tell(s, "dialogue %u: closes its side", d->number);
    buffer_truncate(&d->unsent, 0);
    d->next_ms = d->left_ms = s->now_ms + 1 + ms;
    d->must_stay = false;
    note_end(s, d);
}

void dialogues_begin_stop(struct sim *s, const struct sim_node *n)
{
    struct dialogues *all = dialogues_of(s);
    if (all == nullptr)
        return;
    for (uint32_t seat = n->index * SEATS; seat < (n->index + 1) * SEATS; seat++) {
        if (all->seats[seat] == nullptr)
            continue;
        all->seats[seat]->must_stay = false;
        session_stop_waiting(&all->seats[seat]->session);
    }
    gateways_begin_stop(s, n);
}

void dialogues_stopped(struct sim *s, const struct sim_node *n)
{
    struct dialogues *all = dialogues_of(s);
    if (all == nullptr)
        return;
    for (uint32_t seat = n->index * SEATS; seat < (n->index + 1) * SEATS; seat++) {
        if (all->seats[seat] != nullptr)
            dialogue_close(s, all->seats[seat]);
    }
    all->has_dead_leader |= all->refusers[n->index].leads;
    gateways_stopped(s, n);
}

/* --- output ---------------------------------------------------------------------------------- */

static size_t *unsent_count(struct dialogue *d)
{
    return d->seat < GATEWAY_SEAT ? &d->session.unsent : &d->client.unsent;
}

static void take_output(struct sim *s, struct dialogue *d, struct buffer *out)
{
    bool stalls = d->reads_ms > s->now_ms;
    buffer_append(stalls ? &d->unread : &d->arrived, buffer_bytes(out));
    *unsent_count(d) += stalls ? buffer_size(out) : 0;
    buffer_consume(out, buffer_size(out));
}

bool dialogues_reply(struct sim *s, struct sim_node *n, struct session *session)
{
    struct dialogue *d = dialogue_of(s, session);
    if (d == nullptr)
        return dialogues_of(s) != nullptr && gateways_reply(s, n, session);
    d->woken = true;
    if (buffer_size(&d->unread) > 0)
        return true;
    struct buffer *out = node_reply(n->node, session, sim_now(s, n));
    if (buffer_size(out) == 0 || session->failed)
        return true;
    take_output(s, d, out);
    if (buffer_size(&d->unread) == 0)
        session_ask_turn(session);
    return true;
}

static void fail_closed(struct sim *s, const struct dialogue *d)
{
    struct buffer reasons;
    buffer_init(&reasons, &s->plain);
    for (enum obstacle o = 0; o < OBSTACLES; o++) {
        if (counts_of(d)->closed[o] != d->counted.closed[o])
            buffer_printf(&reasons, " %s", obstacle_name(o));
    }
    buffer_append(&reasons, bytes_of("", 1));
    sim_fail(s, 54, "dialogue %u has no obstacle, and is closed; its entrance has counted:%s",
             d->number, (const char *)buffer_bytes(&reasons).data);
    buffer_close(&reasons);
}

static void read_output(struct sim *s, struct dialogue *d)
{
    bool goes_on = dialogue_check_replies(s, d);
    if (goes_on && !(d->seat < GATEWAY_SEAT ? session_finished(&d->session)
                                            : gateway_client_is_finished(&d->client))) {
        caches_check_cut(s, d);
        return;
    }
    if (d->must_stay && !dialogue_has_lost_two_leaders(dialogues_of(s), d) &&
        !dialogue_has_push_in_silence(d))
        fail_closed(s, d);
    dialogue_close(s, d);
}

void dialogue_serve(struct sim *s, struct dialogue *d)
{
    struct buffer *out;
    while (buffer_size(&d->unread) == 0 &&
           buffer_size(out = gateway_client_output(&d->client, gateways_now(s))) > 0)
        take_output(s, d, out);
    read_output(s, d);
}

void dialogues_turn(struct sim *s, struct sim_node *n)
{
    struct dialogues *all = dialogues_of(s);
    if (all == nullptr)
        return;
    dialogues_note_trouble(s, n);
    for (uint32_t seat = n->index * SEATS; seat < (n->index + 1) * SEATS; seat++) {
        struct dialogue *d = all->seats[seat];
        if (d == nullptr || !d->woken)
            continue;
        d->woken = false;
        read_output(s, d);
    }
}

/* --- input ----------------------------------------------------------------------------------- */

/* Afterwards the dialogue may be closed. */
static void give_turn(struct sim *s, struct dialogue *d)
{
    struct sim_node *n = dialogue_node(s, d);
    if (n != nullptr)
        sim_turn(s, n);
    else
        gateways_turn(s, seat_gateway(d->seat));
}

static bool is_read(const struct dialogue *d)
{
    return d->is_open && (d->seat < GATEWAY_SEAT ? session_wants_input(&d->session)
                                                 : gateway_client_wants_input(&d->client));
}

void dialogue_send(struct sim *s, struct dialogue *d, size_t size)
{
    struct sim_node *n = dialogue_node(s, d);
    while (size > 0 && is_read(d) && seat_is_served(s, d->seat)) {
        struct bytes piece = buffer_bytes(&d->unsent);
        piece.size = size < READ_BYTES ? size : READ_BYTES;
        if (n != nullptr)
            session_read(&d->session, sim_now(s, n), piece);
        else
            gateway_client_read(&d->client, gateways_now(s), piece);
        buffer_consume(&d->unsent, piece.size);
        size -= piece.size;
        give_turn(s, d);
    }
}

/* --- time ------------------------------------------------------------------------------------ */

static void read_again(struct sim *s, struct dialogue *d)
{
    *unsent_count(d) -= buffer_size(&d->unread);
    buffer_append(&d->arrived, buffer_bytes(&d->unread));
    buffer_truncate(&d->unread, 0);
    if (d->seat < GATEWAY_SEAT)
        session_wake(&d->session);
    else
        dialogue_serve(s, d);
    give_turn(s, d);
}

static void read_end(struct sim *s, struct dialogue *d)
{
    d->left_ms = MOMENT_NEVER;
    if (d->seat < GATEWAY_SEAT)
        session_read_end(&d->session, sim_now(s, dialogue_node(s, d)));
    else
        gateway_client_read_end(&d->client);
    give_turn(s, d);
}

static void talk(struct sim *s, struct dialogue *d)
{
    const struct dialogues *all = dialogues_of(s);
    bool is_wild = !all->is_tame && all->asks != 0, may_split = all->asks != 0;
    if (is_wild && leader_draw(s, 100) == 0) {
        dialogue_leave(s, d, leader_draw(s, 2) == 0 ? 0 : leader_draw(s, 3000));
        return;
    }
    if (is_wild && leader_draw(s, 60) == 0)
        d->reads_ms = s->now_ms + leader_draw(s, 4000);
    uint32_t count = all->asks == 0 || buffer_size(&d->unsent) > 0 ? 0 : 1 + leader_draw(s, 4);
    while (count-- > 0 && dialogue_awaits(d) < all->pipeline) {
        enum ask ask = dialogue_draw(s, all->asks);
        may_split = may_split && (is_wild || ask != ASK_TRANSACTION);
        dialogue_ask(s, d, ask);
    }
    size_t size = all->holds_back ? 0 : buffer_size(&d->unsent);
    dialogue_send(s, d,
                  size > 0 && may_split && leader_draw(s, 6) == 0 ? leader_draw(s, (uint32_t)size)
                                                                  : size);
}

static void dialogue_step(struct sim *s, struct dialogue *d)
{
    const struct sim_node *n = dialogue_node(s, d);
    d->next_ms = s->now_ms + 1 + leader_draw(s, dialogues_of(s)->think_ms);
    s->allocator.fail_one_in = n != nullptr && n->failing_until_ms > s->now_ms ? 50 : 0;
    if (buffer_size(&d->unread) > 0 && d->reads_ms <= s->now_ms)
        read_again(s, d);
    else if (d->left_ms == 0)
        talk(s, d);
    else if (d->left_ms <= s->now_ms)
        read_end(s, d);
    s->allocator.fail_one_in = 0;
}

/* Returns when the seat is due next. */
static uint64_t seat_step(struct sim *s, uint32_t seat)
{
    struct dialogues *all = dialogues_of(s);
    bool begins = !all->is_tame && all->asks != 0 && all->count + SPARE < DIALOGUES_MAX;
    if (!seat_is_served(s, seat))
        return MOMENT_NEVER;
    if (all->seats[seat] == nullptr && begins && all->vacant_ms[seat] <= s->now_ms)
        dialogue_begin(s, seat);
    if (all->seats[seat] != nullptr && all->seats[seat]->next_ms <= s->now_ms)
        dialogue_step(s, all->seats[seat]);
    return all->seats[seat] != nullptr ? all->seats[seat]->next_ms
           : begins                    ? all->vacant_ms[seat]
                                       : MOMENT_NEVER;
}

uint64_t dialogues_step(struct sim *s)
{
    uint64_t next_ms = MOMENT_NEVER;
    if (dialogues_of(s) == nullptr)
        return next_ms;
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        uint64_t due_ms = seat_step(s, seat);
        next_ms = due_ms < next_ms ? due_ms : next_ms;
    }
    uint64_t due_ms = gateways_step(s);
    return due_ms < next_ms ? due_ms : next_ms;
}
