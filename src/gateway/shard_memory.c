/* What a gateway keeps of its shards for its next start: the first core's memory (memory.c), and then a HELLO frame for each
 * shard, beginning with the first:
 *
 *     its name (text), its port (2), 1 if it has slots (2), and but for the first, the memory of its core
 * */
#include "gateway_internal.h"

static void shard_put_memory(struct buffer *out, const struct gateway_shard *shard, bool is_first)
{
    const size_t begun = frame_begin(out);
    frame_put_text(out, bytes_text(shard->name));
    frame_put_u16(out, shard->port);
    frame_put_u16(out, shard->has_slots);
    if (!is_first)
        buffer_append(out, buffer_bytes(&shard->core->memory));
    frame_end(out, begun, FRAME_HELLO);
}

struct bytes gateway_shards_memory(struct gateway_shards *s)
{
    const struct bytes first = buffer_bytes(&s->list->core->memory);
    if (s->count == 1 || first.size == 0)
        return first;
    buffer_close(&s->memory);
    buffer_append(&s->memory, first);
    for (struct gateway_shard *shard = s->list; shard != nullptr;
         shard = gateway_shards_next(s, shard)) {
        if (shard == s->list || shard->is_listed)
            shard_put_memory(&s->memory, shard, shard == s->list);
    }
    if (buffer_failed(&s->memory))
        buffer_close(&s->memory);
    return buffer_bytes(&s->memory);
}

/* Removes the memory of one core from the file. */
static bool core_memory_lists(struct frame_reader *file, const char *host, uint16_t port)
{
    struct frame_reader payload;
    struct greeting old;
    enum frame_type type;
    const bool has_magic = frame_read_u64(file) == GATEWAY_MEMORY_MAGIC;
    (void)frame_read_u64(file);
    if (!has_magic || greeting_take_frame(&file->rest, &type, &payload) <= 0 ||
        type != FRAME_MEMBERS || !greeting_read(&payload, &old))
        return false;
    for (const struct greeting_place *p = old.places; p < old.places + old.place_count; p++) {
        if (bytes_equal(p->host, bytes_text(host)) && (port == 0 || port == p->port))
            return true;
    }
    return false;
}

bool gateway_shards_memory_lists(struct bytes memory, const char *host, uint16_t port)
{
    struct frame_reader file = {.rest = memory}, payload;
    enum frame_type type;
    bool is_listed = core_memory_lists(&file, host, port);
    while (!is_listed && greeting_take_frame(&file.rest, &type, &payload) > 0) {
        (void)frame_read_text(&payload);
        (void)frame_read_u16(&payload);
        (void)frame_read_u16(&payload);
        is_listed = core_memory_lists(&payload, host, port);
    }
    return is_listed;
}

/* The given addresses are those of a removed shard. So the others take their place, or a recovery would lock the gateway out. */
static void shard_trust_recalled(struct gateway *g)
{
    for (struct gateway_carrier *c = g->carriers; c < g->carriers + g->carrier_count; c++) {
        if (c->is_named)
            c->is_given = c->vouches = true;
    }
}

static void shard_recall(struct gateway_shards *s, struct moment now, struct frame_reader *payload,
                         bool is_first)
{
    const struct bytes name = frame_read_text(payload);
    const uint16_t port = frame_read_u16(payload);
    const bool has_slots = frame_read_u16(payload) != 0;
    if (payload->failed || !(roster_name_is_valid(name) || (is_first && name.size == 0)))
        return;
    if (is_first) {
        snprintf(s->list->name, sizeof s->list->name, "%.*s", (int)name.size,
                 (const char *)name.data);
        shard_list(s->list, now, has_slots);
        return;
    }
    struct gateway_shard *shard = shards_add(s, now, name);
    if (shard == nullptr || shard->is_listed)
        return;
    shard_list(shard, now, has_slots);
    shard->is_recalled = gateway_recall(shard->core, now, payload->rest);
    if (s->list->name[0] == 0 && !s->list->has_slots)
        shard_trust_recalled(shard->core);
    shard->port = port != 0 ? s->open_port(s, shard, port) : 0;
}

/* The addresses are those of another --gateway, but running clients still know these ports. One opens if a map has its shard. */
static void shards_recall_ports(struct gateway_shards *s, struct bytes memory)
{
    struct frame_reader file = {.rest = memory}, payload;
    enum frame_type type;
    if (frame_read_u64(&file) != GATEWAY_MEMORY_MAGIC)
        return;
    (void)frame_read_u64(&file);
    for (size_t frames = 0; greeting_take_frame(&file.rest, &type, &payload) > 0; frames++) {
        const struct bytes name = frame_read_text(&payload);
        const uint16_t port = frame_read_u16(&payload);
        /* The first two are about the first shard. */
        if (frames < 2 || type != FRAME_HELLO || payload.failed || !roster_name_is_valid(name))
            continue;
        struct gateway_shard *shard = shards_enter_further(s, name);
        if (shard != nullptr)
            shard->former_port = port;
    }
}

bool gateway_shards_recall(struct gateway_shards *s, struct moment now, struct bytes memory)
{
    struct gateway *first = s->list->core;
    struct frame_reader payload;
    enum frame_type type;
    if (!gateway_recall(first, now, memory)) {
        shards_recall_ports(s, memory);
        return false;
    }
    if (first->cluster[0] != 0) /* a node has answered sooner than the disk */
        return true;
    struct bytes rest = bytes_after(memory, buffer_size(&first->memory));
    for (bool is_first = true;
         greeting_take_frame(&rest, &type, &payload) > 0 && type == FRAME_HELLO; is_first = false)
        shard_recall(s, now, &payload, is_first);
    return true;
}
