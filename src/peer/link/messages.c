/* Sends the messages of this node's clients to the peers, and takes theirs. */
#include "kv/peer/messages.h"

#include "kv/peer/roles.h"
#include "kv/peer/wire.h"

/* SUBSCRIBERS: kind (2), clients (4), name (text)
 * MESSAGE:     kind (2), channel (text), then the message up to the end of the frame */

#define MESSAGE_OF_LOG 0x100u /* in the kind */

/* --- sending --------------------------------------------------------------------------------- */

/* Returns the link on which this node sends to the member. NULL if there is none. */
static struct link *messages_link(const struct member *m)
{
    struct link *l = m->sender;
    bool open = l != nullptr && (l->state == LINK_HOLD || l->state == LINK_LIVE);
    return open ? l : nullptr;
}

static void put_clients(struct link *l, const struct topic *topic)
{
    uint64_t most = MESSAGES_WAITING_BYTES + 2 * l->mesh->topics.bytes;
    size_t begun = frame_begin(&l->messages);
    frame_put_u16(&l->messages, (uint16_t)topic->kind);
    frame_put_u32(&l->messages, topic->clients);
    frame_put_text(&l->messages, topic_name(topic));
    frame_end(&l->messages, begun, FRAME_SUBSCRIBERS);
    /* These frames must not be left out. A new link begins with all topics. */
    if (buffer_failed(&l->messages) || buffer_size(&l->messages) > most)
        link_fail(l, buffer_failed(&l->messages) ? "out of memory" : "it does not take messages");
}

void messages_tell_clients(struct mesh *mesh, const struct topic *topic)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        struct link *l = messages_link(mesh->members.list[i]);
        if (l != nullptr)
            put_clients(l, topic);
    }
}

void messages_begin(struct link *l)
{
    for (uint32_t kind = 0; kind < TOPIC_KINDS; kind++) {
        const struct topic *topic = l->mesh->topics.all[kind];
        for (; topic != nullptr && l->state != LINK_CLOSED; topic = topic->hh.next)
            put_clients(l, topic);
    }
}

bool messages_send_to(const struct member *member, struct moment now, const struct message *m)
{
    struct link *l = messages_link(member);
    if (l == nullptr)
        return false;
    size_t waiting = buffer_size(&l->messages);
    if (waiting > 0 && waiting + m->text.size > MESSAGES_WAITING_BYTES) {
        notice_warn_once(
            &l->replica->notices, now.mono_ms, nullptr,
            "%s misses messages of PUBLISH: the link to it is too slow, and %u MiB are queued; "
            "check that node, or publish in smaller bursts",
            l->member->name, MESSAGES_WAITING_BYTES >> 20);
        return false;
    }
    size_t begun = frame_begin(&l->messages);
    frame_put_u16(&l->messages, (uint16_t)(m->kind | (m->of_log ? MESSAGE_OF_LOG : 0)));
    frame_put_text(&l->messages, m->channel);
    buffer_append(&l->messages, m->text);
    frame_end(&l->messages, begun, FRAME_MESSAGE);
    if (buffer_failed(&l->messages))
        link_fail(l, "out of memory");
    return l->state != LINK_CLOSED;
}

uint64_t messages_send(struct mesh *mesh, struct moment now, const struct message *m)
{
    uint64_t clients = 0;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *member = mesh->members.list[i];
        const size_t before =
            member->sender != nullptr ? buffer_size(&member->sender->messages) : 0;
        if (!messages_send_to(member, now, m) || member->receiver == nullptr)
            continue;
        const uint64_t audience = topics_audience(&member->receiver->topics, m->kind, m->channel);
        /* The peer still gets it, because the news of a subscriber may be on its way. */
        if (audience == 0 && m->of_log)
            member->sender->messages_unheard += buffer_size(&member->sender->messages) - before;
        clients += audience;
    }
    return clients;
}

/* True if the peer has got the writes that this node has made before the due messages. */
static bool messages_may_follow(const struct link *l)
{
    if (l->state == LINK_LIVE)
        return l->reader.after >= l->messages_after && !l->in_request;
    return vector_get(&l->vector, l->replica->origin) >= l->messages_after;
}

bool messages_can_step(const struct link *l)
{
    if (l->messages_due > 0)
        return messages_may_follow(l);
    return buffer_size(&l->messages) > 0 && !replica_is_paused(l->replica);
}

bool messages_step(struct link *l)
{
    if (l->messages_due == 0 && messages_can_step(l)) {
        l->messages_due = buffer_size(&l->messages);
        l->messages_after = l->replica->last_write;
        l->messages_unheard = 0;
    }
    if (!messages_can_step(l))
        return false;
    struct bytes from = bytes_of(buffer_bytes(&l->messages).data, l->messages_due);
    struct frame frame;
    size_t size = 0;
    while (size < LINK_FRAME_BYTES && frame_header(bytes_after(from, size), &frame) > 0)
        size += FRAME_HEADER_BYTES + frame.payload_bytes;
    buffer_append(&l->out, bytes_of(from.data, size));
    buffer_consume(&l->messages, size);
    l->messages_due -= size;
    if (buffer_size(&l->messages) == 0)
        buffer_close(&l->messages);
    return true;
}

/* --- receiving ------------------------------------------------------------------------------- */

void link_on_subscribers(struct link *l, struct moment, struct frame_reader *payload)
{
    uint16_t kind = frame_read_u16(payload);
    uint32_t clients = frame_read_u32(payload);
    struct bytes name = frame_read_text(payload);
    payload->failed = payload->failed || kind >= TOPIC_KINDS || payload->rest.size > 0;
    if (payload->failed)
        return;
    if ((l->candidacy.request.flags & CANDIDATE_LEADS) == 0)
        absent_subscribers_take(l);
    struct topic *topic = clients > 0 ? topics_add(&l->topics, (enum topic_kind)kind, name)
                                      : topics_find(&l->topics, (enum topic_kind)kind, name);
    bool has_more = topic != nullptr && clients > topic->clients;
    if (topic != nullptr && clients == 0)
        topics_remove(&l->topics, topic);
    else if (topic != nullptr)
        topic->clients = clients;
    else if (clients > 0)
        link_fail(l, "out of memory");
    if (has_more)
        absent_subscribers_note_more(l, topic);
    if (l->topics.bytes > TOPICS_BYTES_MAX)
        link_fail(l, "its clients have subscribed to too many channels");
}

/* Keeps the payload of MESSAGE for messages_read(), after its size. */
bool messages_add_arrived(struct mesh *mesh, const struct message *m)
{
    struct buffer *arrived = &mesh->arrived;
    size_t before = buffer_size(arrived);
    frame_put_u32(arrived, (uint32_t)(2 * sizeof(uint16_t) + m->channel.size + m->text.size));
    frame_put_u16(arrived, (uint16_t)(m->kind | (m->of_log ? MESSAGE_OF_LOG : 0)));
    frame_put_text(arrived, m->channel);
    buffer_append(arrived, m->text);
    if (!buffer_failed(arrived))
        return true;
    arrived->failed = false; /* the messages before it are intact */
    buffer_truncate(arrived, before);
    return false;
}

static struct message read_message(struct frame_reader *from)
{
    unsigned kind = frame_read_u16(from);
    struct bytes channel = frame_read_text(from);
    return (struct message){(enum topic_kind)(kind & ~MESSAGE_OF_LOG), channel, from->rest,
                            (kind & MESSAGE_OF_LOG) != 0};
}

void link_on_message(struct link *l, struct moment, struct frame_reader *payload)
{
    struct message m = read_message(payload);
    payload->failed = payload->failed || (m.kind != TOPIC_CHANNEL && m.kind != TOPIC_SHARD);
    if (!payload->failed && !messages_add_arrived(l->mesh, &m))
        link_fail(l, "out of memory");
}

size_t messages_read(struct bytes arrived, struct message *m)
{
    struct frame_reader reader = {.rest = arrived};
    uint32_t size = frame_read_u32(&reader);
    if (reader.failed)
        return 0;
    reader.rest.size = size;
    *m = read_message(&reader);
    return sizeof size + size;
}

/* --- the peers' topics ----------------------------------------------------------------------- */

static bool was_heard_lately(const struct link *l)
{
    return l != nullptr && l->now.mono_ms < l->heard_mono_ms + l->replica->config.leader_timeout_ms;
}

/* index: of a member, or members.count for the absent subscribers, which count at the leader. NULL if none count. The subscribers of
 * a frozen leader have gone to the next one, long before its links end. */
static const struct topics *topics_elsewhere(const struct mesh *mesh, uint32_t index)
{
    bool leads = election_is_leader(&mesh->election);
    if (index == mesh->members.count)
        return leads ? &mesh->absent.topics : nullptr;
    const struct member *m = mesh->members.list[index];
    if (leads && m == mesh->absent.member)
        return nullptr;
    bool is_frozen = mesh->election.self.leader_port != 0 && !was_heard_lately(m->receiver) &&
                     !was_heard_lately(m->sender);
    return m->receiver == nullptr || is_frozen ? nullptr : &m->receiver->topics;
}

uint64_t messages_clients(const struct mesh *mesh, enum topic_kind kind, struct bytes name)
{
    uint64_t clients = 0;
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct topics *theirs = topics_elsewhere(mesh, i);
        const struct topic *topic = theirs == nullptr ? nullptr : topics_find(theirs, kind, name);
        clients += topic == nullptr ? 0 : topic->clients;
    }
    return clients;
}

uint64_t messages_audience(const struct mesh *mesh, const struct message *m)
{
    uint64_t clients = 0;
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct topics *theirs = topics_elsewhere(mesh, i);
        clients += theirs == nullptr ? 0 : topics_audience(theirs, m->kind, m->channel);
    }
    return clients;
}

/* Returns true if the topic is one of this node, or of a member before `end`. */
static bool is_named_before(const struct mesh *mesh, const struct topic *topic, uint32_t end)
{
    bool found = topics_find(&mesh->topics, topic->kind, topic_name(topic)) != nullptr;
    for (uint32_t i = 0; i < end && !found; i++) {
        const struct topics *theirs = topics_elsewhere(mesh, i);
        found = theirs != nullptr && topics_find(theirs, topic->kind, topic_name(topic)) != nullptr;
    }
    return found;
}

static void append_name(struct buffer *names, const struct topic *topic)
{
    struct bytes name = topic_name(topic);
    buffer_append(names, bytes_of(&name, sizeof name));
}

void messages_topics(const struct mesh *mesh, enum topic_kind kind, struct buffer *names)
{
    for (const struct topic *t = mesh->topics.all[kind]; t != nullptr; t = t->hh.next)
        append_name(names, t);
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct topics *theirs = topics_elsewhere(mesh, i);
        for (const struct topic *t = theirs == nullptr ? nullptr : theirs->all[kind]; t != nullptr;
             t = t->hh.next) {
            if (!is_named_before(mesh, t, i))
                append_name(names, t);
        }
    }
}
