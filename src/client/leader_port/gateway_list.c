#include "kv/client/gateway_list.h"

#include "carrier_internal.h"
#include "route_internal.h"

#include "kv/client/clients.h"
#include "kv/client/shard_map.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

#include <inttypes.h>
#include <stdlib.h>

/* Further versions count as "other". */
#define LISTED_VERSIONS_MAX 8u

/* A gateway that changes its way or its leader has a second carrier for a moment. */
static bool is_listed(const struct carrier *c)
{
    return c->has_secret && !c->has_yielded;
}

/* Returns NULL if the gateway is connected directly. */
static const struct member *listed_relay(const struct carrier *c)
{
    const struct session *s = c->job.session;
    const struct link *relay = s->is_guest ? tunnel_link(s->route->tunnel) : nullptr;
    return relay != nullptr ? relay->member : nullptr;
}

uint32_t gateway_list_count(const struct clients *clients)
{
    uint32_t count = 0;
    list_for_each (item, &clients->carriers)
        count += is_listed(carrier_of_item(item));
    return count;
}

uint32_t gateway_list_count_trusting(const struct clients *clients, uint64_t ca_mark, char *ip)
{
    uint32_t count = 0;
    list_for_each (item, &clients->carriers) {
        const struct carrier *c = carrier_of_item(item);
        if (is_listed(c) && c->ca_mark == ca_mark && count++ == 0)
            gateway_ip_of(c->theirs, ip);
    }
    return count;
}

/* Gateways also leave a former leader and a removed shard, and an operator can revoke their login. */
bool gateway_list_expects(const struct carrier *c)
{
    const struct session *s = c->job.session;
    const struct shard_map *map = s->clients->shards;
    return c->owes_goodbye && election_has_led_since(&s->clients->mesh->election, c->began) &&
           (map == nullptr || map->shards[map->own].slot_count > 0) && s->user != nullptr;
}

void gateway_list_replace_lost(struct clients *clients)
{
    const uint64_t since_ms = lost_gateways_open_since(&clients->lost_gateways);
    if (since_ms == MOMENT_NEVER || !election_is_leader(&clients->mesh->election))
        return;
    const uint32_t connected = gateway_list_count(clients);
    list_for_each (item, &clients->carriers) {
        const struct carrier *c = carrier_of_item(item);
        if (is_listed(c) && c->owes_goodbye && c->started_wall_ms >= since_ms)
            lost_gateways_offer(
                &clients->lost_gateways,
                (struct gateway_heir){c->theirs, carrier_run(c), c->started_wall_ms}, connected);
    }
}

struct gateway_totals gateway_list_totals(const struct clients *clients, struct moment now)
{
    const struct refused_gateway *refused[REFUSED_GATEWAYS_MAX];
    const struct election *e = &clients->mesh->election;
    struct gateway_totals totals = {};
    if (e->leader != &e->self)
        return totals;
    list_for_each (item, &clients->carriers) {
        const struct carrier *c = carrier_of_item(item);
        if (!is_listed(c))
            continue;
        totals.connected++;
        totals.relayed += listed_relay(c) != nullptr;
        totals.connections += HASH_COUNT(c->tunnels.all);
    }
    totals.refused = refused_gateways_shown(&clients->refused_gateways, now, refused);
    return totals;
}

/* --- versions -------------------------------------------------------------------------------- */

static void list_version(const uint16_t version[3], struct buffer *out)
{
    buffer_printf(out, "%u.%u.%u", (unsigned)version[0], (unsigned)version[1],
                  (unsigned)version[2]);
}

static void list_versions(const struct clients *clients, struct buffer *out)
{
    const uint16_t *versions[LISTED_VERSIONS_MAX];
    uint32_t counts[LISTED_VERSIONS_MAX + 1] = {}, known = 0;
    list_for_each (item, &clients->carriers) {
        const struct carrier *c = carrier_of_item(item);
        if (!is_listed(c))
            continue;
        uint32_t i = 0;
        while (i < known && memcmp(versions[i], c->version, sizeof c->version) != 0)
            i++;
        if (i == known && known < LISTED_VERSIONS_MAX)
            versions[known++] = c->version;
        counts[i]++;
    }
    buffer_append_text(out, "gateway_versions:");
    for (uint32_t i = 0; i < known; i++) {
        buffer_append_text(out, i > 0 ? "," : "");
        list_version(versions[i], out);
        buffer_printf(out, "=%" PRIu32, counts[i]);
    }
    if (counts[LISTED_VERSIONS_MAX] > 0)
        buffer_printf(out, ",other=%" PRIu32, counts[LISTED_VERSIONS_MAX]);
    buffer_append_text(out, "\n");
}

/* --- members that gateways depend on --------------------------------------------------------- */

/* Returns this node for 0, and then its peers; NULL for one that is not linked, or has no leader port. */
static const struct member *running_way(const struct mesh *mesh, uint32_t index)
{
    if (index == 0)
        return &mesh->election.self;
    const struct member *m = mesh->members.list[index - 1];
    return m->leader_port != 0 && mesh_is_linked(m) ? m : nullptr;
}

static bool reaches_only(const struct carrier *c, const struct member *only, struct moment now)
{
    const struct mesh *mesh = c->job.session->clients->mesh;
    bool has_others = false;
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct member *m = running_way(mesh, i);
        if (m == nullptr || m == only)
            continue;
        if (!unreached_has(c, m, now))
            return false;
        has_others = true;
    }
    return has_others;
}

static void list_only_ways(const struct clients *clients, struct moment now, struct buffer *out)
{
    char ip[TUNNEL_ADDRESS_BYTES];
    for (uint32_t i = 0, lines = 0; i <= clients->mesh->members.count; i++) {
        const struct member *m = running_way(clients->mesh, i);
        uint32_t count = 0;
        list_for_each (item, &clients->carriers) {
            const struct carrier *c = carrier_of_item(item);
            if (m != nullptr && is_listed(c) && reaches_only(c, m, now) && count++ == 0)
                gateway_ip_of(c->theirs, ip);
        }
        if (count > 0)
            buffer_printf(out, "only_way%" PRIu32 ":node=%s,ip=%s,gateways=%" PRIu32 "\n", lines++,
                          m->name, ip, count);
    }
}

/* --- rows ------------------------------------------------------------------------------------ */

static void list_refused(const struct clients *clients, struct moment now, struct buffer *out)
{
    const struct refused_gateway *rows[REFUSED_GATEWAYS_MAX];
    const uint32_t count = refused_gateways_shown(&clients->refused_gateways, now, rows);
    for (uint32_t i = 0; i < count; i++)
        buffer_printf(out,
                      "refused_gateway%" PRIu32 ":ip=%s,first_ms=%" PRIu64 ",last_ms=%" PRIu64 "\n",
                      i, rows[i]->ip, now.wall_ms - (now.mono_ms - rows[i]->first_mono_ms),
                      now.wall_ms - (now.mono_ms - rows[i]->last_mono_ms));
}

static void list_lost(const struct lost_gateways *all, struct buffer *out)
{
    uint32_t count = 0;
    for (const struct lost_gateway *row = all->rows; row < all->rows + LOST_GATEWAYS_MAX; row++) {
        if (lost_gateway_is_certain(row))
            buffer_printf(out,
                          "lost_gateway%" PRIu32 ":ip=%s,lost_ms=%" PRIu64 ",connected=%" PRIu32
                          ",replaced=%d,run=%" PRIu64 ",successor=%" PRIu64 ",stopped=%d\n",
                          count++, row->ip, row->ended.wall_ms, row->connected,
                          row->state == LOST_GATEWAY_REPLACED, row->run, row->successor,
                          row->has_stopped_neighbour);
    }
}

static bool is_troubled(const struct carrier *c, struct moment now)
{
    for (size_t i = 0; i < c->unreached.count; i++) {
        if (unreached_has(c, c->unreached.members[i], now))
            return true;
    }
    return listed_relay(c) != nullptr;
}

static void list_ports(const struct carrier *c, const struct shard_map *map, struct buffer *out)
{
    buffer_append_text(out, ",ports=");
    for (uint32_t i = 0, named = 0; i < map->shard_count; i++) {
        const uint16_t port = greeting_find_port(c->tunnels.ports, map->shards[i].name).port;
        if (port != 0)
            buffer_printf(out, "%s%s:%u", named++ > 0 ? " " : "", map->shards[i].name,
                          (unsigned)port);
    }
}

static void list_gateway(const struct carrier *c, uint32_t index, struct moment now,
                         struct buffer *out)
{
    const struct mesh *mesh = c->job.session->clients->mesh;
    const struct member *relay = listed_relay(c);
    char ip[TUNNEL_ADDRESS_BYTES];
    gateway_ip_of(c->theirs, ip);
    buffer_printf(out, "gateway%" PRIu32 ":ip=%s,version=", index, ip);
    list_version(c->version, out);
    buffer_printf(out, ",connections=%u,relay=%s,unreached=", HASH_COUNT(c->tunnels.all),
                  relay != nullptr ? relay->name : "");
    for (uint32_t i = 0, named = 0; i <= mesh->members.count; i++) {
        const struct member *m = running_way(mesh, i);
        if (m != nullptr && unreached_has(c, m, now))
            buffer_printf(out, "%s%s", named++ > 0 ? " " : "", m->name);
    }
    if (c->ca_mark != 0)
        buffer_printf(out, ",ca=%" PRIu32, c->ca_mark);
    if (c->job.session->clients->shards != nullptr)
        list_ports(c, c->job.session->clients->shards, out);
    buffer_append_text(out, "\n");
}

struct ranked_gateway {
    const struct carrier *carrier;
    bool is_troubled;
    uint32_t connections, place; /* place: in the list of carriers */
};

static int compare_ranked_gateways(const void *one, const void *other)
{
    const struct ranked_gateway *a = one, *b = other;
    if (a->is_troubled != b->is_troubled)
        return a->is_troubled ? -1 : 1;
    if (a->connections != b->connections)
        return a->connections > b->connections ? -1 : 1;
    return (a->place > b->place) - (a->place < b->place);
}

/* Lists none if the memory is full. */
static void list_connected(const struct clients *clients, struct moment now, uint32_t rows_max,
                           struct buffer *out)
{
    const uint32_t room = gateway_list_totals(clients, now).connected;
    struct ranked_gateway *all =
        room == 0 ? nullptr : allocator_alloc(clients->replica->allocator, room * sizeof *all);
    uint32_t count = 0;
    if (all == nullptr)
        return;
    list_for_each (item, &clients->carriers) {
        const struct carrier *c = carrier_of_item(item);
        if (!is_listed(c))
            continue;
        all[count] =
            (struct ranked_gateway){c, is_troubled(c, now), HASH_COUNT(c->tunnels.all), count};
        count++;
    }
    qsort(all, count, sizeof *all, compare_ranked_gateways);
    /* Even if troubled gateways could fill all rows, the last row is left to the busiest. */
    uint32_t busiest = 0;
    for (uint32_t i = 1; i < count; i++)
        busiest = all[i].connections > all[busiest].connections ? i : busiest;
    for (uint32_t i = 0; i < count && i < rows_max; i++)
        list_gateway(all[i + 1 == rows_max && busiest > i ? busiest : i].carrier, i, now, out);
    allocator_free(clients->replica->allocator, all);
}

void gateway_list_print(const struct clients *clients, struct moment now, uint32_t rows_max,
                        struct buffer *out)
{
    const struct election *e = &clients->mesh->election;
    const struct gateway_totals totals = gateway_list_totals(clients, now);
    if (e->leader != &e->self)
        return;
    buffer_printf(out,
                  "gateways:%" PRIu32 "\ngateway_connections:%" PRIu64 "\ngateways_relayed:%" PRIu32
                  "\ngateways_refused:%" PRIu32 "\n",
                  totals.connected, totals.connections, totals.relayed, totals.refused);
    if (totals.connected > 0)
        list_versions(clients, out);
    list_only_ways(clients, now, out);
    list_refused(clients, now, out);
    list_lost(&clients->lost_gateways, out);
    list_connected(clients, now, rows_max, out);
}

static void list_expected(const struct lost_gateway *row, uint32_t index, struct buffer *out)
{
    buffer_printf(out,
                  "expected_gateway%" PRIu32 ":ip=%s,run=%" PRIu64 ",connected=%" PRIu32
                  ",successor=%" PRIu64 ",stopped=%d\n",
                  index, row->ip, row->run, row->connected, row->successor,
                  row->has_stopped_neighbour);
}

void gateway_list_print_expected(const struct clients *clients, struct buffer *out)
{
    const struct lost_gateway *rows = clients->lost_gateways.rows;
    struct lost_gateway present = {.connected = gateway_list_count(clients)};
    uint32_t count = 0;
    if (!election_is_leader(&clients->mesh->election))
        return;
    for (const struct lost_gateway *row = rows; row < rows + LOST_GATEWAYS_MAX; row++) {
        if (row->state == LOST_GATEWAY_AWAITED)
            list_expected(row, count++, out);
    }
    list_for_each (item, &clients->carriers) {
        const struct carrier *c = carrier_of_item(item);
        if (count == LOST_GATEWAYS_MAX || !is_listed(c) || !gateway_list_expects(c))
            continue;
        gateway_ip_of(c->theirs, present.ip);
        present.run = carrier_run(c);
        list_expected(&present, count++, out);
    }
}
