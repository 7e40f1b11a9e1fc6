/* Keeps messages in one buffer, each after a head. */
#include "kv/client/held_messages.h"

#include "kv/client/clients.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"
#include "kv/peer/messages.h"

/* The channel and the text follow it. */
struct head {
    enum topic_kind kind;
    enum reach reach;
    size_t channel_bytes, text_bytes;
    struct election_claim claim;
};

void held_messages_add(struct clients *clients, const struct message *m, enum reach reach)
{
    struct buffer *all = &clients->held.messages;
    struct head h = {m->kind, reach, m->channel.size, m->text.size, {}};
    if (buffer_reserve(all, sizeof h + h.channel_bytes + h.text_bytes) == nullptr) {
        all->failed = false; /* the earlier messages are intact */
        return;
    }
    buffer_append(all, bytes_of(&h, sizeof h));
    buffer_append(all, m->channel);
    buffer_append(all, m->text);
}

/* The end of a paused request in the log is not known yet. */
void held_messages_claim(struct clients *clients)
{
    struct held_messages *held = &clients->held;
    const struct replica_request *q = &clients->replica->request;
    struct election_claim claim = {};
    struct head h;
    if (held->claimed_bytes == buffer_size(&held->messages) || (q->paused && q->logged))
        return;
    election_claim(clients->mesh, &claim, false);
    while (held->claimed_bytes < buffer_size(&held->messages)) {
        uint8_t *at = held->messages.data + held->messages.start + held->claimed_bytes;
        memcpy(&h, at, sizeof h);
        h.claim = claim;
        memcpy(at, &h, sizeof h);
        held->claimed_bytes += sizeof h + h.channel_bytes + h.text_bytes;
    }
}

bool held_messages_next(struct clients *clients, struct message *m, enum reach *reach)
{
    struct held_messages *held = &clients->held;
    struct head h;
    if (buffer_size(&held->messages) == 0)
        buffer_close(&held->messages);
    if (held->claimed_bytes == 0)
        return false;
    const uint8_t *at = buffer_bytes(&held->messages).data;
    memcpy(&h, at, sizeof h);
    if (!election_confirms(clients->mesh, &h.claim))
        return false;
    *m = (struct message){.kind = h.kind,
                          .channel = bytes_of(at + sizeof h, h.channel_bytes),
                          .text = bytes_of(at + sizeof h + h.channel_bytes, h.text_bytes)};
    *reach = h.reach;
    buffer_consume(&held->messages, sizeof h + h.channel_bytes + h.text_bytes);
    held->claimed_bytes -= sizeof h + h.channel_bytes + h.text_bytes;
    return true;
}

void held_messages_discard(struct clients *clients)
{
    buffer_close(&clients->held.messages);
    clients->held.claimed_bytes = 0;
}
