/* Sends the frequencies of keys to the peers, and takes theirs. */
#include "kv/peer/frequencies.h"

#include "kv/peer/wire.h"

/* A peer gets no frequencies while so many bytes of messages wait for it. */
#define FREQUENCIES_WAITING_BYTES (1u << 20)

/* As a message, the frame follows the writes that have created its keys. */
static void send_to(struct link *l, struct bytes risen)
{
    if (l == nullptr || l->state != LINK_LIVE ||
        buffer_size(&l->messages) >= FREQUENCIES_WAITING_BYTES)
        return;
    size_t begun = frame_begin(&l->messages);
    buffer_append(&l->messages, risen);
    frame_end(&l->messages, begun, FRAME_FREQUENCIES);
    if (buffer_failed(&l->messages))
        link_fail(l, "out of memory");
}

/* A peer that has restarted or was cut off would take the popular keys for old ones, and evict them first. */
static void notice_catching_up(struct link *l)
{
    if (l == nullptr || l->state != LINK_LIVE)
        return;
    bool has_keys = !l->delta_out.active || l->delta_out.scrub;
    if (has_keys && !l->has_frequencies)
        store_recall_frequencies(l->replica->store);
    l->has_frequencies = has_keys;
}

bool frequencies_send(struct mesh *mesh, struct moment now)
{
    struct replica *r = mesh->replica;
    if (!eviction_is_by_frequency(&r->config) || replica_is_paused(r))
        return false;
    for (uint32_t i = 0; i < mesh->members.count; i++)
        notice_catching_up(mesh->members.list[i]->sender);
    bool more = store_recall_some(r->store, now.wall_ms, LINK_TURN_ENTRIES);
    struct buffer *risen = store_risen(r->store);
    for (uint32_t i = 0; i < mesh->members.count && buffer_size(risen) > 0; i++)
        send_to(mesh->members.list[i]->sender, buffer_bytes(risen));
    buffer_truncate(risen, 0);
    return more;
}

/* A paused script may be in the middle of reading the store. */
void link_on_frequencies(struct link *l, struct moment now, struct frame_reader *payload)
{
    if (!replica_is_paused(l->replica))
        payload->failed = !store_adopt_risen(l->replica->store, payload->rest, now.wall_ms);
}
