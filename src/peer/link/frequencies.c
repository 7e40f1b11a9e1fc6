/* Sends the frequencies of keys to the peers, and takes theirs. */
#include "kv/peer/frequencies.h"

#include "kv/peer/wire.h"

/* Nodes of an older format do not know the frame. */
#define FREQUENCIES_FORMAT 5u

/* A peer gets no frequencies while so many bytes of messages wait for it. */
#define FREQUENCIES_WAITING_BYTES (1u << 20)

/* As a message, the frame follows the writes that have created its keys. */
static void send_to(struct link *l, struct bytes risen)
{
    if (l == NULL || l->state != LINK_LIVE || l->member->format < FREQUENCIES_FORMAT ||
        buffer_size(&l->messages) >= FREQUENCIES_WAITING_BYTES)
        return;
    size_t begun = frame_begin(&l->messages);
    buffer_append(&l->messages, risen);
    frame_end(&l->messages, begun, FRAME_FREQUENCIES);
    if (buffer_failed(&l->messages))
        link_fail(l, "out of memory");
}

void frequencies_send(struct mesh *mesh)
{
    struct buffer *risen = store_risen(mesh->replica->store);
    if (buffer_size(risen) == 0)
        return;
    for (uint32_t i = 0; i < mesh->members.count; i++)
        send_to(mesh->members.list[i]->sender, buffer_bytes(risen));
    buffer_truncate(risen, 0);
}

/* A paused script may be in the middle of reading the store. */
void link_on_frequencies(struct link *l, struct moment now, struct frame_reader *payload)
{
    if (!replica_is_paused(l->replica))
        payload->failed = !store_adopt_risen(l->replica->store, payload->rest, now.wall_ms);
}
