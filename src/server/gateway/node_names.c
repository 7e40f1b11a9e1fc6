/* Looks up the hosts of the nodes, and keeps the last answers, so that a failover needs no name server. */
#include "shell.h"

#include <stdio.h>

/* If a look-up takes longer, the last answer is dialled. */
#define NAME_PATIENCE_MS 200u

/* A new member's name may not exist yet. */
#define NAME_RETRY_MS 5000u

static bool node_name_on_resolved(struct connector *c, bool is_known)
{
    struct node_name *n = container_of(c, struct node_name, lookup);
    const bool has_tls = container_of(c->uv, struct loop, uv)->tls.nodes != nullptr;
    connector_keep_answer(c, is_known, has_tls, n->addresses, &n->address_count);
    if (c->found == nullptr)
        return true; /* `failed` brings the reason */
    connector_close(c);
    return false;
}

static void node_name_on_failed(struct connector *c, const char *reason)
{
    struct node_name *n = container_of(c, struct node_name, lookup);
    snprintf(n->problem, sizeof n->problem, "%s", reason);
    connector_close(c);
}

static bool node_name_is_vacant(const struct gateway_shard *shard, const struct node_name *n)
{
    for (uint32_t i = 0; i < shard->core->carrier_count; i++) {
        if (strcmp(shard->core->carriers[i].host, n->host) == 0)
            return false;
    }
    return !n->lookup.resolving;
}

static struct node_name *node_names_find(struct shard_state *s, const char *host)
{
    for (struct node_name *n = s->names; n < s->names + NODE_NAMES_MAX; n++) {
        if (strcmp(n->host, host) == 0)
            return n;
    }
    return nullptr;
}

static struct node_name *node_names_add(struct shard_state *s, const struct gateway_shard *shard,
                                        const char *host)
{
    for (struct node_name *n = s->names; n < s->names + NODE_NAMES_MAX; n++) {
        if (node_name_is_vacant(shard, n)) {
            snprintf(n->host, sizeof n->host, "%s", host);
            n->address_count = 0;
            return n;
        }
    }
    return nullptr;
}

const struct node_name *node_names_look_up(struct shell *s, const struct gateway_shard *shard,
                                           const char *host, struct moment now)
{
    static const struct connector_events events = {.resolved = node_name_on_resolved,
                                                   .failed = node_name_on_failed};
    struct node_name *n = node_names_find(shell_state(s, shard), host);
    n = n != nullptr ? n : node_names_add(shell_state(s, shard), shard, host);
    if (n == nullptr || n->lookup.resolving)
        return n;
    n->asked_mono_ms = now.mono_ms;
    n->lookup = (struct connector){.uv = &s->loop.uv, .events = &events, .host = n->host};
    connector_start(&n->lookup);
    return n;
}

bool node_name_is_ready(const struct node_name *n, struct moment now)
{
    return !n->lookup.resolving ||
           (n->address_count > 0 && now.mono_ms >= n->asked_mono_ms + NAME_PATIENCE_MS);
}

void node_name_address(const struct node_name *n, uint32_t index, uint16_t port,
                       struct sockaddr_storage *address)
{
    connector_kept_address(n->addresses[index % n->address_count], port, address);
}

void node_names_tick(struct shell *s, const struct gateway_shard *shard, struct moment now)
{
    for (uint32_t i = 0; i < shard->core->carrier_count; i++) {
        const struct gateway_carrier *c = &shard->core->carriers[i];
        const struct node_name *n = node_names_find(shell_state(s, shard), c->host);
        if (c->is_named && (n == nullptr || (n->address_count == 0 &&
                                             now.mono_ms >= n->asked_mono_ms + NAME_RETRY_MS)))
            (void)node_names_look_up(s, shard, c->host, now);
    }
}

bool node_names_are_busy(const struct shell *s)
{
    for (const struct shard_state *state = s->states; state < s->states + s->shards.count;
         state++) {
        for (const struct node_name *n = state->names; n < state->names + NODE_NAMES_MAX; n++) {
            if (n->lookup.resolving)
                return true;
        }
    }
    return false;
}
