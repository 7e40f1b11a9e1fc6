/* The receiving side of the bus.
 *
 * A message waits for its turn with those of the peers, in an envelope: a message on a reserved shard channel. Members
 * that the sender's map may lack get this envelope, too. One of them could be the leader, which has the subscribers. */
#include "kv/client/bus.h"

#include "kv/client/clients.h"
#include "kv/client/shard_map.h"
#include "kv/data/replica.h"
#include "kv/peer/frame.h"
#include "kv/peer/mesh.h"
#include "kv/peer/messages.h"

#include <errno.h>

#define BUS_CHANNEL "__simple-kv__:bus"

#define BUS_GREETING_BYTES_MAX 1024u
#define BUS_MESSAGE_BYTES_MAX  (RECORD_VALUE_BYTES_MAX + 2 * TOPIC_NAME_BYTES_MAX)

/* Each restart makes a new sender. Beyond this number, it replaces the one that has been silent longest. */
#define BUS_SENDERS_MAX (2 * (size_t)SHARD_MAP_NODES_MAX)

struct bus_sender {
    uint64_t id, number, heard_mono_ms;
};

struct envelope {
    uint64_t sender, number, digest;
    uint32_t age_ms;
    struct message message;
};

static bool read_envelope(struct bytes payload, struct envelope *e)
{
    struct frame_reader r = {.rest = payload};
    e->sender = frame_read_u64(&r);
    e->number = frame_read_u64(&r);
    e->digest = frame_read_u64(&r);
    e->age_ms = frame_read_u32(&r);
    e->message.kind = TOPIC_CHANNEL;
    e->message.channel = frame_read_text(&r);
    e->message.text = r.rest;
    return !r.failed;
}

/* --- a connection ---------------------------------------------------------------------------- */

static int take_greeting(const struct clients *clients, struct bytes payload)
{
    const struct shard_map *map = clients->shards;
    const char *own_realm = clients->replica->config.realm;
    struct frame_reader r = {.rest = payload};
    struct bytes shard = frame_read_text(&r);
    struct bytes realm = frame_read_text(&r);
    if (r.failed)
        return -EBADMSG;
    if (own_realm != nullptr && realm.size > 0 && !bytes_equal(realm, bytes_text(own_realm)))
        return -EPERM;
    if (!bytes_equal(shard, bytes_text(map->shards[map->own].name)))
        return -EPERM;
    const struct bus_announcements *a = &clients->bus.announcements;
    struct bus_announcement heard = {.shard = frame_read_text(&r)};
    heard.addresses = frame_read_text(&r);
    heard.id = frame_read_u64(&r);
    if (!r.failed && a->hear != nullptr && !bytes_equal(heard.shard, shard))
        a->hear(a->owner, &heard);
    return 0;
}

static bool map_lists(const struct shard_map *map, const struct member *m)
{
    const struct shard *own = &map->shards[map->own];
    uint64_t run = shard_run_of(m->origin);
    for (uint32_t i = own->first_node; i < own->first_node + own->node_count; i++) {
        if (map->nodes[i].run == run && map->nodes[i].health > SHARD_NODE_UNKNOWN)
            return true;
    }
    return false;
}

static int take_envelope(struct clients *clients, struct bus_reader *reader, struct moment now,
                         struct bytes payload)
{
    const struct shard_map *map = clients->shards;
    struct mesh *mesh = clients->mesh;
    struct message whole = {TOPIC_SHARD, bytes_text(BUS_CHANNEL), payload};
    struct envelope e;
    if (!read_envelope(payload, &e))
        return -EBADMSG;
    if (!messages_add_arrived(mesh, &whole))
        return -ENOMEM;
    reader->number = e.number;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (e.digest != map->digest || !map_lists(map, m))
            messages_send_to(m, now, &whole);
    }
    return 0;
}

bool bus_wants_input(const struct clients *clients)
{
    return buffer_size(&clients->mesh->arrived) < MESSAGES_ARRIVED_BYTES;
}

int64_t bus_read(struct clients *clients, struct bus_reader *reader, struct moment now,
                 struct bytes input)
{
    struct bytes rest = input;
    while (rest.size >= sizeof(uint32_t)) {
        struct bytes payload = bytes_of(rest.data + sizeof(uint32_t), get_u32(rest.data));
        if (payload.size > (reader->is_greeted ? BUS_MESSAGE_BYTES_MAX : BUS_GREETING_BYTES_MAX))
            return -EBADMSG;
        if (sizeof(uint32_t) + payload.size > rest.size)
            break;
        int error = reader->is_greeted ? take_envelope(clients, reader, now, payload)
                                       : take_greeting(clients, payload);
        if (error != 0)
            return error;
        reader->is_greeted = true;
        rest = bytes_after(rest, sizeof(uint32_t) + payload.size);
    }
    return (int64_t)(input.size - rest.size);
}

/* --- each message once ----------------------------------------------------------------------- */

/* Adds the sender if it is new. Returns NULL if out of memory. */
static struct bus_sender *find_sender(struct buffer *senders, uint64_t id)
{
    struct bus_sender *all = (struct bus_sender *)(void *)senders->data, *found = all;
    size_t count = buffer_size(senders) / sizeof *all;
    for (size_t i = 0; i < count; i++) {
        if (all[i].id == id)
            return &all[i];
        found = all[i].heard_mono_ms < found->heard_mono_ms ? &all[i] : found;
    }
    if (count < BUS_SENDERS_MAX) {
        found = (struct bus_sender *)(void *)buffer_reserve(senders, sizeof *found);
        senders->failed = false; /* the other senders are intact */
        if (found == nullptr)
            return nullptr;
        buffer_added(senders, sizeof *found);
    }
    *found = (struct bus_sender){.id = id};
    return found;
}

bool bus_is_envelope(const struct message *m)
{
    return m->kind == TOPIC_SHARD && bytes_equal(m->channel, bytes_text(BUS_CHANNEL));
}

bool bus_unwrap(struct bus *bus, struct moment now, struct message *m, uint32_t *age_ms)
{
    struct envelope e;
    if (!read_envelope(m->text, &e))
        return false;
    struct bus_sender *sender = find_sender(&bus->senders, e.sender);
    bus->dropped += sender == nullptr;
    if (sender == nullptr || e.number <= sender->number)
        return false;
    sender->number = e.number;
    sender->heard_mono_ms = now.mono_ms;
    *m = e.message;
    *age_ms = e.age_ms;
    return true;
}
