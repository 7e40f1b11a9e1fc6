/* The sender's side: streams this node's own writes, and serves deltas (delta_out.c) in between. */
#include "sync.h"

#include "kv/base/check.h"
#include "kv/data/headroom.h"

static void send_gap(struct link *l)
{
    CHECK(l->role == LINK_SENDER && l->state == LINK_LIVE);
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, backlog_floor(&l->replica->backlog));
    frame_end(&l->out, begun, FRAME_GAP);
    l->state = LINK_HOLD;
    l->in_request = false;
}

void link_on_stream(struct link *l, struct moment, struct frame_reader *payload)
{
    uint64_t after = frame_read_u64(payload);
    l->state = LINK_LIVE;
    if (!backlog_seek(&l->replica->backlog, after, &l->reader))
        send_gap(l);
}

bool link_stream_has_more(const struct link *l)
{
    return l->state == LINK_LIVE &&
           l->reader.after < vector_get(&l->replica->vector, l->replica->origin);
}

/* Sends one frame with the next writes of this node's clients. */
static void send_records(struct link *l)
{
    const struct replica *r = l->replica;
    uint64_t until = vector_get(&r->vector, r->origin);
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, l->reader.after);
    l->streamed_mono_ms = l->now.mono_ms;
    size_t through_at = buffer_size(&l->out);
    frame_put_u64(&l->out, 0);
    enum backlog_stop stop =
        backlog_read(&r->backlog, &l->reader, until, LINK_STREAM_FRAME_BYTES, &l->out);
    /* This node's own entry in its vector is later than the last record, and says that there are no
     * other writes up to now. */
    if (stop == BACKLOG_ALL_READ)
        l->reader.after = until;
    if (buffer_failed(&l->out))
        return;
    put_u64(l->out.data + l->out.start + through_at, l->reader.after);
    l->in_request = stop == BACKLOG_IN_REQUEST;
    frame_end(&l->out, begun, l->in_request ? FRAME_RECORDS_UNFINISHED : FRAME_RECORDS);
}

static bool is_streaming(const struct link *l)
{
    return l->role == LINK_SENDER && l->state == LINK_LIVE;
}

/* Returns the stamp up to which all streams have sent this node's writes. */
static uint64_t sent_by_all(const struct mesh *mesh)
{
    uint64_t least = STAMP_MAX;
    list_for_each (item, &mesh->links) {
        const struct link *l = container_of(item, struct link, all);
        if (is_streaming(l) && l->reader.after < least)
            least = l->reader.after;
    }
    return least;
}

/* Returns the stamp up to which no member will ask for this node's writes again, even after a crash. */
static uint64_t kept_by_all(const struct mesh *mesh)
{
    uint64_t least = STAMP_MAX;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        uint64_t stamp = vector_get(member_kept(m), mesh->replica->origin);
        if (member_is_active(m) && stamp < least)
            least = stamp;
    }
    return least;
}

void link_tidy_backlog(struct mesh *mesh)
{
    struct backlog *backlog = &mesh->replica->backlog;
    uint64_t sent = sent_by_all(mesh), kept = kept_by_all(mesh);
    uint64_t capacity = headroom_backlog_bytes(&mesh->replica->config);
    if (sent >= backlog->overflow.last)
        backlog_end_overflow(backlog);
    if (mesh->members.count > 0)
        backlog_trim(backlog, sent < kept ? sent : kept);
    if (capacity != backlog->capacity && sent >= backlog->last)
        (void)backlog_resize(backlog, capacity); /* if out of memory, the next tick tries again */
}

uint64_t link_streams_unsent_bytes(const struct mesh *mesh, uint64_t patience_ms)
{
    const struct backlog *j = &mesh->replica->backlog;
    uint64_t most = 0;
    list_for_each (item, &mesh->links) {
        const struct link *l = container_of(item, struct link, all);
        bool stuck = l->unsent > 0 && l->now.mono_ms - l->streamed_mono_ms >= patience_ms;
        if (!is_streaming(l) || stuck || backlog_overtaken(j, &l->reader))
            continue;
        uint64_t bytes = backlog_unread_bytes(j, &l->reader);
        most = bytes > most ? bytes : most;
    }
    return most;
}

/* Asks for a confirmation if a client waits for it. Asks for the other writes, too, because the lag
 * is the age of the oldest unconfirmed one, but not each time. Returns false if it asks nothing. */
static bool ask_for_ack(struct link *l)
{
    const struct replica *r = l->replica;
    bool due = l->now.mono_ms - l->asked_mono_ms >= LINK_ASK_MS;
    uint64_t wanted = due ? stamp_greater(r->last_write, r->acks_wanted) : r->acks_wanted;
    if (l->acks_asked >= wanted)
        return false;
    l->acks_asked = wanted;
    l->asked_mono_ms = l->now.mono_ms;
    frame_end(&l->out, frame_begin(&l->out), FRAME_ACK_WANTED);
    return true;
}

/* Sends one frame of the stream. Returns false if there was nothing to send. */
static bool stream_step(struct link *l)
{
    if (l->state != LINK_LIVE)
        return false;
    if (backlog_overtaken(&l->replica->backlog, &l->reader)) {
        send_gap(l);
        return true;
    }
    if (link_stream_has_more(l)) {
        send_records(l);
        return true;
    }
    return ask_for_ack(l);
}

static void send_digest(struct link *l, struct moment now)
{
    size_t begun = frame_begin(&l->out);
    for (uint32_t g = 0; g < STORE_GROUPS; g++)
        frame_put_u64(&l->out, store_group_digest(l->replica->store, g));
    frame_end(&l->out, begun, FRAME_DIGEST);
    l->digest_mono_ms = now.mono_ms;
}

void link_sender_tick(struct link *l, struct moment now)
{
    bool due = l->digest_mono_ms == 0 || now.mono_ms - l->digest_mono_ms >= LINK_DIGEST_MS;
    /* During a delta the digests would differ anyway; send_end() makes them due. */
    if (due && l->state == LINK_LIVE && !l->delta_out.active &&
        replica_borrow_store(l->replica, now.mono_ms, &l->digest_refused_mono_ms) &&
        !store_is_removing(l->replica->store))
        send_digest(l, now);
}

void link_sender_fill(struct link *l, bool gathers)
{
    uint32_t deltas_out = l->mesh->deltas_out, entries = 0;
    CHECK(l->role == LINK_SENDER);
    bool more = true;
    if (deltas_out > 1) /* deltas share the entries of a turn */
        entries = LINK_TURN_ENTRIES - LINK_TURN_ENTRIES / deltas_out;
    /* Alternate, so that neither stream, messages, tunnels nor delta starve on a full link. */
    while (more && link_has_room(l) && l->state != LINK_CLOSED) {
        more = stream_step(l);
        if (!gathers || buffer_size(&l->out) > 0)
            more = messages_step(l) || more;
        if (tunnels_can_step(l)) {
            tunnels_step(&l->tunnels, l->now.wall_ms);
            more = true;
        }
        if (l->delta_out.active && entries < LINK_TURN_ENTRIES && link_has_room(l) &&
            replica_take_store(l->replica)) {
            delta_out_step(l, &entries);
            more = true;
        }
    }
}
