/* MOVED and CROSSSLOT, and what a new map does to sessions. */
#include "kv/client/shards.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/keys.h"
#include "kv/client/pubsub.h"
#include "kv/client/shard_map.h"
#include "kv/client/transaction.h"
#include "kv/data/replica.h"

/* Besides a slot, the keys of a request can have these. */
#define NO_SLOT    SHARD_SLOTS
#define MANY_SLOTS (SHARD_SLOTS + 1)

bool shards_have(const struct clients *clients, struct bytes key)
{
    return clients->shards->owners[shard_slot_of(key)] == clients->shards->own;
}

void shards_replace(struct clients *clients, struct shard_map *map, struct moment now)
{
    if (clients->shards != NULL)
        shard_map_inherit(map, clients->shards);
    allocator_free(clients->replica->allocator, clients->shards);
    clients->shards = map;
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (s->is_sharded)
            pubsub_keep_shard_channels(s, now, shards_have);
    }
}

/* As in Redis, an IPv6 address has no brackets. */
void shards_redirect(const struct clients *clients, struct reply *reply, uint16_t slot)
{
    const struct shard_node *n = shard_map_best(clients->shards, clients->shards->owners[slot]);
    char known[ADDRESS_TEXT_BYTES + 16];
    snprintf(known, sizeof known, "MOVED %u %s:%u", (unsigned)slot, n->host, (unsigned)n->port);
    reply_known_error(reply, known, "the key is in slot %u of another shard; send it to %s:%u",
                      (unsigned)slot, n->host, (unsigned)n->port);
}

/* Returns the slot of the call's keys together with earlier ones. slot: of the earlier keys. */
static uint32_t add_slots(const struct command_call *call, uint32_t slot)
{
    struct keys keys = keys_of_call(call);
    for (size_t at; slot != MANY_SLOTS && (at = keys_next(&keys)) != 0;) {
        uint32_t one = shard_slot_of(call->words[at]);
        slot = slot == NO_SLOT || slot == one ? one : MANY_SLOTS;
    }
    return slot;
}

/* A script may have written already, so its client must not run it again somewhere else. */
static bool allow_slot(struct command_call *call, uint32_t slot)
{
    const struct shard_map *map = call->clients->shards;
    if (slot == NO_SLOT || (slot != MANY_SLOTS && map->owners[slot] == map->own))
        return true;
    if (call->in_script)
        reply_error(call->reply, "Script attempted to access %s",
                    slot == MANY_SLOTS ? "keys that do not hash to the same slot"
                                       : "a non local key in a cluster node");
    else if (slot == MANY_SLOTS)
        reply_coded_error(call->reply, "CROSSSLOT", "Keys in request don't hash to the same slot");
    else
        shards_redirect(call->clients, call->reply, (uint16_t)slot);
    return false;
}

bool shards_allow(struct command_call *call)
{
    return allow_slot(call, add_slots(call, NO_SLOT));
}

bool shards_allow_all(struct command_call *exec, const struct transaction *t)
{
    struct bytes queue = buffer_bytes(&t->queue);
    struct resp_reader words = {0};
    struct command_call call;
    uint32_t slot = NO_SLOT;
    bool complete = true;
    buffer_init(&words.words, exec->replica->allocator);
    while (queue.size > 0 && (complete = transaction_take(exec, &queue, &words, &call)))
        slot = add_slots(&call, slot);
    buffer_close(&words.words);
    if (!complete)
        reply_error(exec->reply, "out of memory");
    return complete && allow_slot(exec, slot);
}

bool shards_forbid(struct command_call *call, const char *what)
{
    if (call->session->is_sharded)
        reply_error(call->reply, "%s is not allowed in cluster mode", what);
    return call->session->is_sharded;
}

bool shards_is_at_replica(const struct session *s)
{
    return s->is_sharded && s->is_guest;
}
