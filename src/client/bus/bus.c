/* The sending side of the bus: the backlog, and how far each target has got in it. */
#include "kv/client/bus.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/shard_map.h"
#include "kv/data/replica.h"
#include "kv/peer/frame.h"
#include "kv/peer/messages.h"

#include <errno.h>

/* A confirmed message may still be on its way to a node that the map lacks: see bus_in.c. If that node becomes a target,
 * later messages must not overtake it. So confirmed messages stay for this time. */
#define BUS_KEPT_MS 1000u

/* size (4), sender (8), number (8), digest of the map (8), age in ms (4) */
#define BUS_HEAD_BYTES 32u

struct bus_entry {
    struct bus_entry *next;
    uint64_t number, mono_ms;
    size_t body_bytes;
    uint8_t body[]; /* size of the channel (2), channel, text */
};

static struct bus_target *target_at(struct list *item)
{
    return container_of(item, struct bus_target, all);
}

/* --- the targets ----------------------------------------------------------------------------- */

/* Returns false if out of memory. */
static bool keep_target(struct clients *clients, const struct shard_node *n)
{
    struct bus *bus = &clients->bus;
    list_for_each (item, &bus->targets) {
        struct bus_target *t = target_at(item);
        if (t->port == n->port && strcmp(t->host, n->host) == 0) {
            t->is_removed = false;
            return true;
        }
    }
    struct bus_target *t = allocator_zalloc(clients->replica->allocator, sizeof *t);
    if (t == nullptr)
        return false;
    memcpy(t->host, n->host, sizeof t->host);
    t->port = n->port;
    t->next = bus->first;
    t->confirmed = bus->first == nullptr ? bus->number : bus->first->number - 1;
    list_push_back(&bus->targets, &t->all);
    return true;
}

static void update_targets(struct clients *clients)
{
    const struct shard_map *map = clients->shards;
    struct bus *bus = &clients->bus;
    if (bus->map_mark == map->digest + map->node_count)
        return;
    bus->map_mark = map->digest + map->node_count;
    list_for_each (item, &bus->targets)
        target_at(item)->is_removed = true;
    for (uint32_t i = 0; i < map->node_count; i++) {
        if (map->nodes[i].shard != map->own && !keep_target(clients, &map->nodes[i]))
            bus->map_mark = 0; /* try again */
    }
}

void bus_forget(struct clients *clients, struct bus_target *t)
{
    list_remove(&t->all);
    allocator_free(clients->replica->allocator, t);
}

/* --- the backlog ----------------------------------------------------------------------------- */

static void count_dropped(struct clients *clients, struct moment now, const struct bus_target *t,
                          const char *reason)
{
    clients->bus.dropped++;
    notice_warn_once(&clients->replica->notices, now.mono_ms, reason,
                     "%s:%u of another shard misses messages of PUBLISH: %s", t->host,
                     (unsigned)t->port, reason);
}

static void drop_oldest(struct clients *clients, struct moment now)
{
    struct bus *bus = &clients->bus;
    struct bus_entry *e = bus->first;
    list_for_each (item, &bus->targets) {
        struct bus_target *t = target_at(item);
        if (t->confirmed < e->number) {
            count_dropped(clients, now, t, t->failure != nullptr ? t->failure : "it is too slow");
            t->confirmed = e->number;
        }
        if (t->next == e) {
            t->is_cut = t->is_cut || t->next_sent_bytes > 0;
            t->next = e->next;
        }
    }
    bus->first = e->next;
    bus->last = bus->last == e ? nullptr : bus->last;
    bus->largest = bus->largest == e ? nullptr : bus->largest;
    bus->bytes -= sizeof *e + e->body_bytes;
    allocator_free(clients->replica->allocator, e);
}

/* Returns NULL if out of memory. */
static struct bus_entry *append_entry(struct clients *clients, struct moment now,
                                      const struct message *m)
{
    struct bus *bus = &clients->bus;
    size_t size = sizeof(uint16_t) + m->channel.size + m->text.size;
    struct bus_entry *e = allocator_alloc(clients->replica->allocator, sizeof *e + size);
    if (e == nullptr)
        return nullptr;
    *e = (struct bus_entry){.number = ++bus->number, .mono_ms = now.mono_ms, .body_bytes = size};
    put_u16(e->body, (uint16_t)m->channel.size);
    if (m->channel.size > 0)
        memcpy(e->body + sizeof(uint16_t), m->channel.data, m->channel.size);
    if (m->text.size > 0)
        memcpy(e->body + size - m->text.size, m->text.data, m->text.size);
    *(bus->last == nullptr ? &bus->first : &bus->last->next) = e;
    bus->last = e;
    bus->bytes += sizeof *e + size;
    if (bus->largest == nullptr || size >= bus->largest->body_bytes)
        bus->largest = e;
    return e;
}

void bus_send(struct clients *clients, struct moment now, const struct message *m)
{
    struct bus *bus = &clients->bus;
    if (clients->shards == nullptr || clients->shards->shard_count < 2)
        return;
    if (bus->sender == 0)
        bus->sender = clients->replica->origin; /* which can change during a run */
    update_targets(clients);
    struct bus_entry *e = append_entry(clients, now, m);
    list_for_each (item, &bus->targets) {
        struct bus_target *t = target_at(item);
        if (e == nullptr)
            count_dropped(clients, now, t, "this node is out of memory");
        else if (t->next == nullptr)
            t->next = e;
    }
    while (bus->first != nullptr &&
           bus->bytes >
               BUS_BACKLOG_BYTES + (bus->largest == nullptr ? 0 : bus->largest->body_bytes))
        drop_oldest(clients, now);
}

void bus_tick(struct clients *clients, struct moment now)
{
    struct bus *bus = &clients->bus;
    uint64_t confirmed = bus->number;
    if (bus->map_mark == 0 && bus->sender == 0 && bus->announcements.own == nullptr)
        return;
    update_targets(clients);
    list_for_each (item, &bus->targets) {
        if (target_at(item)->confirmed < confirmed)
            confirmed = target_at(item)->confirmed;
    }
    while (bus->first != nullptr) {
        uint64_t kept_ms = bus->first->number <= confirmed ? BUS_KEPT_MS : BUS_BACKLOG_MS;
        if (now.mono_ms < bus->first->mono_ms + kept_ms)
            break;
        drop_oldest(clients, now);
    }
}

void bus_init(struct bus *bus, struct allocator *allocator)
{
    *bus = (struct bus){};
    list_init(&bus->targets);
    buffer_init(&bus->senders, allocator);
}

void bus_close(struct clients *clients)
{
    list_for_each (item, &clients->bus.targets)
        bus_forget(clients, target_at(item));
    while (clients->bus.first != nullptr)
        drop_oldest(clients, (struct moment){});
    buffer_close(&clients->bus.senders);
}

/* --- a connection ---------------------------------------------------------------------------- */

void bus_greet(const struct clients *clients, struct bus_target *t, const char *shard,
               struct buffer *out)
{
    const char *realm = clients->replica->config.realm;
    realm = realm == nullptr ? "" : realm;
    const struct shard_map *map = clients->shards;
    const char *texts[] = {shard, realm, map->shards[map->own].name,
                           clients->bus.announcements.own};
    const size_t count = clients->bus.announcements.own != nullptr ? 4 : 2;
    size_t size = count == 4 ? sizeof(uint64_t) : 0;
    for (size_t i = 0; i < count; i++)
        size += sizeof(uint16_t) + strlen(texts[i]);
    frame_put_u32(out, (uint32_t)size);
    for (size_t i = 0; i < count; i++)
        frame_put_text(out, bytes_text(texts[i]));
    if (count == 4)
        frame_put_u64(out, clients->bus.announcements.own_id);
    t->is_cut = false;
    t->next_sent_bytes = 0;
    t->next = clients->bus.first;
    while (t->next != nullptr && t->next->number <= t->confirmed)
        t->next = t->next->next;
}

void bus_write(const struct clients *clients, struct bus_target *t, struct moment now,
               struct buffer *out, size_t most_bytes)
{
    while (t->next != nullptr && !t->is_cut && buffer_size(out) + BUS_HEAD_BYTES < most_bytes) {
        struct bus_entry *e = t->next;
        if (t->next_sent_bytes == 0) {
            frame_put_u32(out, (uint32_t)(BUS_HEAD_BYTES - sizeof(uint32_t) + e->body_bytes));
            frame_put_u64(out, clients->bus.sender);
            frame_put_u64(out, e->number);
            frame_put_u64(out, clients->shards->digest);
            frame_put_u32(out, now.mono_ms > e->mono_ms ? (uint32_t)(now.mono_ms - e->mono_ms) : 0);
        }
        size_t rest = e->body_bytes - t->next_sent_bytes, room = most_bytes - buffer_size(out);
        buffer_append(out, bytes_of(e->body + t->next_sent_bytes, rest < room ? rest : room));
        t->next_sent_bytes = rest <= room ? 0 : t->next_sent_bytes + room;
        t->next = rest <= room ? e->next : e;
    }
}

int64_t bus_confirm(const struct bus *bus, struct bus_target *t, struct bytes input)
{
    size_t used = input.size - input.size % sizeof(uint64_t);
    uint64_t number = used == 0 ? 0 : get_u64(input.data + used - sizeof(uint64_t));
    if (number > bus->number)
        return -EBADMSG;
    t->confirmed = number > t->confirmed ? number : t->confirmed;
    return (int64_t)used;
}
