/* The tunnels of a link: hands their frames to tunnel.c, and holds delegated replies until their condition is met. */
#include "tunnel_internal.h"

#include "kv/peer/wire.h"

#include <errno.h>

/* A window of the smallest frames fits. */
#define HELD_BYTES_MAX (128 * TUNNEL_WINDOW_BYTES)

/* Returns true if the tunnel and its link go on. */
static bool goes_on(struct link *l, int outcome)
{
    if (outcome == -EOVERFLOW)
        link_fail(l, "it sent more of a client than this node has room for");
    else if (outcome == -ENOMEM)
        link_fail(l, "out of memory");
    else if (outcome < 0)
        link_fail(l, "it sent a malformed frame of a tunnel");
    return outcome == 0;
}

void link_on_tunnel_open(struct link *l, struct moment, struct frame_reader *payload)
{
    struct tunnel *t;
    int error = tunnels_read_open(&l->tunnels, payload, &t);
    payload->failed = error == -EBADMSG;
    if (!payload->failed)
        goes_on(l, error);
}

void link_on_progress(struct link *l, struct moment, struct frame_reader *payload)
{
    payload->failed = tunnels_read_progress(&l->tunnels, payload) != 0;
}

/* A stalled leader reads without its tail. Then only that leader can say what is committed. */
static bool leader_goes_on(const struct link *l, uint64_t term)
{
    const struct vote_request *q = &l->candidacy.request;
    return q->term == term && (q->flags & (CANDIDATE_LEADS | CANDIDATE_STALLED)) == CANDIDATE_LEADS;
}

static bool condition_is_met(const struct link *l, struct oplog_position condition)
{
    struct oplog_position told = l->candidacy.request.merged;
    return condition.term == 0 || (told.term == condition.term && told.stamp >= condition.stamp) ||
           (leader_goes_on(l, condition.term) && oplog_is_covered(&l->replica->vector, condition));
}

static void tunnel_release_held(struct link *l, struct tunnel *t)
{
    while (buffer_size(&t->held) > 0) {
        const uint8_t *at = buffer_bytes(&t->held).data;
        struct tunnel_frame f =
            tunnel_read_frame(&(struct frame_reader){.rest = bytes_of(at + 4, get_u32(at))});
        if (!condition_is_met(l, f.condition)) {
            if (!leader_goes_on(l, f.condition.term))
                tunnel_abort(t);
            return;
        }
        if (!goes_on(l, tunnel_deliver(t, &f)))
            return;
        buffer_consume(&t->held, 4 + get_u32(at));
    }
    buffer_close(&t->held);
    list_remove(&t->holding);
}

void tunnels_release_held(struct link *l)
{
    list_for_each (item, &l->tunnels.holding) {
        if (l->state != LINK_CLOSED)
            tunnel_release_held(l, container_of(item, struct tunnel, holding));
    }
}

static void tunnel_hold(struct link *l, struct tunnel *t, struct bytes frame)
{
    frame_put_u32(&t->held, (uint32_t)frame.size);
    buffer_append(&t->held, frame);
    if (list_is_empty(&t->holding))
        list_push_back(&l->tunnels.holding, &t->holding);
    if (buffer_failed(&t->held) || buffer_size(&t->held) > HELD_BYTES_MAX)
        tunnel_abort(t);
    l->mesh->election.due = true;
}

/* A delegated reply takes the place of a round: this node confirms the leader, and notes its clock. */
void link_on_tunnel(struct link *l, struct moment, struct frame_reader *payload)
{
    struct election *e = &l->mesh->election;
    struct tunnel *t = tunnel_find(&l->tunnels, frame_read_u64(payload));
    struct bytes rest = payload->rest;
    struct tunnel_frame f = tunnel_read_frame(payload);
    if (t == nullptr || payload->failed)
        return; /* this end has closed it meanwhile */
    if (f.condition.term != 0 && f.condition.term != l->replica->log.now.promised) {
        tunnel_abort(t);
        return;
    }
    e->led_ms = stamp_greater(e->led_ms, f.wall_ms);
    if (buffer_size(&t->held) == 0 && condition_is_met(l, f.condition))
        goes_on(l, tunnel_deliver(t, &f));
    else
        tunnel_hold(l, t, rest);
}
