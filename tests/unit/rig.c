#include "rig.h"

#include "unit.h"

#include <stdio.h>

void rig_start_nodes(struct pair *p)
{
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].config.advertise_host = p->nodes[i].host;
    pair_start_with_leader(p);
}

static bool app_has_gone(const struct gateway_client *c)
{
    return ((const struct rig_app *)c->owner)->has_gone;
}

void rig_open(struct rig *r, struct pair *p, uint32_t nodes)
{
    struct gateway_config config = {.has_ended = app_has_gone, .is_abandoned = app_has_gone};
    put_u64(config.secret, random_next(&p->random));
    *r = (struct rig){.pair = p, .gateway = gateway_new(&config, &p->allocator.allocator, p->now)};
    assert_non_null(r->gateway);
    for (uint32_t i = 0; i < p->size; i++) {
        if ((nodes >> i & 1) != 0)
            assert_true(gateway_add_address(r->gateway, p->nodes[i].host, RIG_PORT));
    }
    for (uint32_t i = 0; i < RIG_APPS; i++)
        buffer_init(&r->apps[i].got, &p->allocator.allocator);
}

static void end_session(struct rig_wire *w)
{
    if (w->has_session)
        session_close(&w->session);
    w->has_session = false;
}

void rig_close(struct rig *r)
{
    for (uint32_t i = 0; i < RIG_APPS; i++) {
        if (r->apps[i].is_open)
            gateway_client_close(&r->apps[i].client);
        buffer_close(&r->apps[i].got);
    }
    for (uint32_t i = 0; i < GATEWAY_CARRIERS_MAX; i++)
        end_session(&r->wires[i]);
    gateway_free(r->gateway);
}

void rig_stop(struct rig *r, uint32_t node)
{
    for (uint32_t i = 0; i < GATEWAY_CARRIERS_MAX; i++) {
        if (r->wires[i].node == node)
            end_session(&r->wires[i]);
    }
    pair_stop(r->pair, node);
}

struct rig_wire *rig_leader_wire(struct rig *r)
{
    assert_non_null(r->gateway->leader);
    return r->gateway->leader->owner;
}

/* --- carriers -------------------------------------------------------------------------------- */

static void write_addresses(void *owner, const struct session *, char *theirs, char *ours,
                            size_t size)
{
    snprintf(theirs, size, RIG_IP ":4000");
    snprintf(ours, size, "%s:%u", ((const struct pair_node *)owner)->host, RIG_PORT);
}

static void dial(struct rig *r, struct gateway_carrier *l)
{
    struct pair *p = r->pair;
    struct rig_wire *w = &r->wires[l - r->gateway->carriers];
    uint32_t i = 0;
    while (i < p->size && strcmp(p->nodes[i].host, l->host) != 0)
        i++;
    r->dials++;
    if (i == p->size || p->nodes[i].node == nullptr) {
        gateway_carrier_close(l, p->now, "connection refused");
        return;
    }
    struct clients *clients = &p->nodes[i].node->clients;
    clients->host.owner = &p->nodes[i];
    clients->host.addresses = write_addresses;
    end_session(w);
    *w = (struct rig_wire){.is_open = true, .has_session = true, .node = i};
    session_init(&w->session, clients);
    if (l->port == RIG_PORT && !route_begin(&w->session))
        end_session(w);
    l->owner = w;
    gateway_carrier_open(l, p->now);
}

static bool is_moving(const struct rig *r, const struct rig_wire *w)
{
    return w->is_open && !w->is_lost && !r->stalled[w->node];
}

static bool send_to_node(struct rig *r, struct gateway_carrier *l, struct rig_wire *w)
{
    if (w->is_open && gateway_carrier_is_finished(l)) {
        gateway_carrier_close(l, r->pair->now, "");
        w->is_open = false;
        if (!w->is_lost)
            end_session(w);
        return true;
    }
    if (!is_moving(r, w) || !w->has_session || !session_wants_input(&w->session))
        return false;
    struct buffer *out = gateway_carrier_output(l);
    if (buffer_size(out) == 0)
        return gateway_carrier_is_finished(l);
    if (r->to_leader != nullptr && l->state == GATEWAY_CARRIER_SERVES)
        buffer_append(r->to_leader, buffer_bytes(out));
    session_read(&w->session, pair_now(r->pair, w->node), buffer_bytes(out));
    buffer_close(out);
    return true;
}

static bool send_to_gateway(struct rig *r, struct gateway_carrier *l, struct rig_wire *w)
{
    struct pair *p = r->pair;
    if (!is_moving(r, w))
        return false;
    if (!w->has_session) {
        gateway_carrier_close(l, p->now, "it closed the connection");
        w->is_open = false;
        return true;
    }
    struct buffer *out = node_reply(p->nodes[w->node].node, &w->session, pair_now(p, w->node));
    bool has_output = buffer_size(out) > 0;
    if (has_output) {
        if (r->to_gateway != nullptr)
            buffer_append(r->to_gateway, buffer_bytes(out));
        gateway_carrier_read(l, p->now, buffer_bytes(out));
        buffer_close(out);
    }
    if (session_finished(&w->session))
        end_session(w);
    return has_output || !w->has_session;
}

/* --- applications ---------------------------------------------------------------------------- */

static bool serve_app(struct rig *r, struct rig_app *a)
{
    if (!a->is_open || !a->reads)
        return false;
    struct buffer *out = gateway_client_output(&a->client, r->pair->now);
    bool has_output = buffer_size(out) > 0;
    buffer_append(&a->got, buffer_bytes(out));
    buffer_consume(out, buffer_size(out));
    if (gateway_client_is_finished(&a->client)) {
        gateway_client_close(&a->client);
        a->is_open = false;
    }
    return has_output || !a->is_open;
}

void rig_send(struct rig *r, uint32_t app, const char *text)
{
    struct rig_app *a = &r->apps[app];
    char address[32];
    if (!a->is_open) {
        snprintf(address, sizeof address, "127.0.0.1:%u", 5000 + app);
        gateway_client_open(&a->client, r->gateway, address, "127.0.0.1:6379");
        a->client.owner = a;
        a->is_open = a->reads = true;
        a->has_gone = false;
    }
    gateway_client_read(&a->client, r->pair->now, bytes_text(text));
}

const char *rig_wait(struct rig *r, uint32_t app)
{
    struct buffer *got = &r->apps[app].got;
    rig_settle(r);
    buffer_append(got, bytes_of("", 1));
    const char *text = buffer_failed(got) ? "" : (const char *)buffer_bytes(got).data;
    buffer_truncate(got, 0);
    return text;
}

const char *rig_ask(struct rig *r, uint32_t app, const char *text)
{
    rig_send(r, app, text);
    return rig_wait(r, app);
}

/* --- turns ----------------------------------------------------------------------------------- */

bool rig_turn(struct rig *r)
{
    struct gateway *g = r->gateway;
    struct gateway_carrier *l;
    bool moved = false;
    gateway_tick(g, r->pair->now);
    gateway_turn(g, r->pair->now);
    while (gateway_next_client(g) != nullptr)
        ;
    for (uint32_t i = 0; i < RIG_APPS; i++)
        moved |= serve_app(r, &r->apps[i]);
    while ((l = gateway_next_dial(g, r->pair->now)) != nullptr)
        dial(r, l);
    for (uint32_t i = 0; i < g->carrier_count; i++)
        moved |= send_to_node(r, &g->carriers[i], &r->wires[i]);
    moved |= pair_turn(r->pair);
    for (uint32_t i = 0; i < g->carrier_count; i++)
        moved |= send_to_gateway(r, &g->carriers[i], &r->wires[i]);
    return moved;
}

void rig_settle(struct rig *r)
{
    for (int quiet = 0; quiet < 3; quiet++)
        quiet = rig_turn(r) ? -1 : quiet;
}

void rig_run(struct rig *r, uint64_t ms)
{
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += PAIR_STEP_MS) {
        if (r->is_frozen) {
            r->pair->now.wall_ms += PAIR_STEP_MS;
            r->pair->now.mono_ms += PAIR_STEP_MS;
        } else {
            pair_tick(r->pair);
        }
        rig_settle(r);
    }
}
