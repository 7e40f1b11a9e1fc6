#include "kv/client/plain_clients.h"

#include "carrier_internal.h"

#include "kv/client/clients.h"
#include "kv/client/route.h"
#include "kv/client/shard_map.h"

/* So long after its last use of a key, a client counts as busy. An operator's single command should not block a move for long. */
#define PLAIN_CLOSED_MS 10000u
#define PLAIN_OPEN_MS   60000u

/* Returns NULL unless the session's client is behind a gateway that is still connected. */
static struct carrier *plain_carrier_of(const struct session *s)
{
    struct tunnels *tunnels = s->gateway != nullptr ? s->route->tunnel->carrier : nullptr;
    return tunnels != nullptr ? container_of(tunnels, struct carrier, tunnels) : nullptr;
}

void plain_clients_note_question(const struct session *s)
{
    struct carrier *c = plain_carrier_of(s);
    if (c != nullptr &&
        !bytes_equal(session_label(s, SESSION_NAME), bytes_text(PLAIN_CLIENTS_TOOL)))
        c->has_cluster_client = true;
}

void plain_clients_note_key(const struct session *s, struct moment now)
{
    struct carrier *c = plain_carrier_of(s);
    if (c != nullptr)
        c->keyed_mono_ms = now.mono_ms;
}

bool plain_clients_have_asked(const struct session *s)
{
    return session_is_carrier(s) && container_of(s->job, struct carrier, job)->has_cluster_client;
}

/* A worker may wait for a job for hours. */
static bool plain_session_is_busy(const struct session *s, struct moment now)
{
    return s->last_command != nullptr && s->last_command->keys[0].first != 0 &&
           (s->job != nullptr || now.mono_ms < s->active_mono_ms + PLAIN_OPEN_MS);
}

static bool plain_carrier_is_busy(const struct clients *clients, const struct carrier *c,
                                  struct moment now)
{
    if (c->keyed_mono_ms != 0 && now.mono_ms < c->keyed_mono_ms + PLAIN_CLOSED_MS)
        return true;
    list_for_each (item, &clients->sessions) {
        const struct session *s = container_of(item, struct session, all);
        if (plain_carrier_of(s) == c && plain_session_is_busy(s, now))
            return true;
    }
    return false;
}

void plain_clients_list(const struct clients *clients, struct moment now, struct buffer *out)
{
    const char *shard = clients->shards->shards[clients->shards->own].name;
    char ip[TUNNEL_ADDRESS_BYTES];
    list_for_each (item, &clients->carriers) {
        const struct carrier *c = carrier_of_item(item);
        if (c->has_yielded || c->has_cluster_client ||
            !greeting_find_port(c->tunnels.ports, shard).lacks_cluster_client ||
            !plain_carrier_is_busy(clients, c, now))
            continue;
        gateway_ip_of(c->theirs, ip);
        buffer_printf(out, "%s ", ip);
    }
}
