/* Keeps the tunnels of a link, and sends and receives their frames. */

/* If out of memory, uthash must refuse a tunnel and change nothing. The macros below need a `struct link *l` and a
 * `bool oom` in scope. */
#define HASH_NONFATAL_OOM           1
#define uthash_nonfatal_oom(tunnel) (oom = true)
#define uthash_malloc(size)         allocator_alloc(l->replica->allocator, size)
#define uthash_free(pointer, size)  allocator_free(l->replica->allocator, pointer)
#include "kv/peer/tunnel.h"

#include "kv/peer/wire.h"

#include "kv/base/check.h"

#include <stdio.h>

/* TUNNEL_OPEN: number (8), the client's address (text), the address to which it has connected (text)
 * TUNNEL:      number (8), bytes taken (4), flags (2), with TUNNEL_DELEGATES: the condition (16) and the
 *              leader's wall clock (8); then the client's or the leader's bytes */

/* Flags of TUNNEL. */
#define TUNNEL_ENDS       1u /* no more bytes follow, but the sender still takes some */
#define TUNNEL_CLOSES     2u /* the sender has forgotten the tunnel */
#define TUNNEL_DELEGATES  4u
#define TUNNEL_MARK_SHIFT 8u /* the upper byte is tunnel.mark */

/* The other end is told when the owner has taken this much. */
#define TAKEN_TOLD_BYTES (TUNNEL_WINDOW_BYTES / 4)

/* A window of the smallest frames fits. */
#define HELD_BYTES_MAX (64 * TUNNEL_WINDOW_BYTES)

/* --- the table ------------------------------------------------------------------------------- */

static struct tunnel *tunnel_find(const struct link *l, uint64_t number)
{
    struct tunnel *t;
    HASH_FIND(hh, l->tunnels.all, &number, sizeof number, t);
    return t;
}

static struct tunnel *tunnel_add(struct link *l, uint64_t number)
{
    struct tunnel *t = allocator_zalloc(l->replica->allocator, sizeof *t);
    bool oom = false;
    if (t == NULL)
        return NULL;
    t->number = l->tunnels.last_number = number;
    HASH_ADD(hh, l->tunnels.all, number, sizeof t->number, t);
    if (oom) {
        allocator_free(l->replica->allocator, t);
        return NULL;
    }
    t->mesh = l->mesh;
    t->link = l;
    t->room = TUNNEL_WINDOW_BYTES;
    list_init(&t->sending);
    list_init(&t->changed);
    list_init(&t->holding);
    buffer_init(&t->held, l->replica->allocator);
    buffer_init(&t->in, l->replica->allocator);
    buffer_init(&t->out, l->replica->allocator);
    return t;
}

static void tunnel_free(struct tunnel *t)
{
    list_remove(&t->changed);
    buffer_close(&t->in);
    buffer_close(&t->out);
    allocator_free(t->mesh->replica->allocator, t);
}

void tunnel_note_change(struct tunnel *t)
{
    if (!t->released && list_is_empty(&t->changed))
        list_push_back(&t->mesh->tunnels_changed, &t->changed);
}

/* Parts the tunnel from its link. Frees it if no owner needs it. */
static void tunnel_cut(struct link *l, struct tunnel *t)
{
    HASH_DEL(l->tunnels.all, t);
    list_remove(&t->sending);
    buffer_close(&t->out);
    list_remove(&t->holding);
    buffer_close(&t->held);
    t->link = NULL;
    if (t->released || t->owner == NULL)
        tunnel_free(t);
    else
        tunnel_note_change(t);
}

void tunnels_cut_all(struct link *l)
{
    while (l->tunnels.all != NULL)
        tunnel_cut(l, l->tunnels.all);
}

/* --- the owner ------------------------------------------------------------------------------- */

struct tunnel *tunnel_open(struct link *l)
{
    return tunnel_add(l, l->tunnels.last_number + 1);
}

static bool tunnel_has_news(const struct tunnel *t)
{
    if (!t->opened || t->taken >= TAKEN_TOLD_BYTES)
        return true;
    return buffer_size(&t->out) > 0 ? t->room > 0 : t->released || t->ends != t->end_told;
}

void tunnel_send(struct tunnel *t)
{
    if (t->link == NULL)
        buffer_close(&t->out);
    else if (list_is_empty(&t->sending) && tunnel_has_news(t))
        list_push_back(&t->link->tunnels.sending, &t->sending);
}

void tunnel_take(struct tunnel *t)
{
    t->taken += buffer_size(&t->in);
    buffer_close(&t->in);
    tunnel_send(t);
}

void tunnel_release(struct tunnel *t)
{
    t->released = true;
    list_remove(&t->changed);
    if (t->link == NULL)
        tunnel_free(t);
    else
        tunnel_take(t);
}

struct tunnel *tunnels_next_changed(struct mesh *mesh)
{
    if (list_is_empty(&mesh->tunnels_changed))
        return NULL;
    struct tunnel *t = container_of(mesh->tunnels_changed.next, struct tunnel, changed);
    list_remove(&t->changed);
    return t;
}

bool tunnels_have_proxied_sessions(const struct mesh *mesh)
{
    list_for_each (item, &mesh->links) {
        const struct link *l = container_of(item, struct link, all);
        if (l->role == LINK_SENDER && l->tunnels.all != NULL)
            return true;
    }
    return false;
}

/* --- frames ---------------------------------------------------------------------------------- */

static void put_open(struct link *l, struct tunnel *t)
{
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, t->number);
    frame_put_text(&l->out, bytes_text(t->client));
    frame_put_text(&l->out, bytes_text(t->entrance));
    frame_end(&l->out, begun, FRAME_TUNNEL_OPEN);
    t->opened = true;
}

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

void tunnels_step(struct link *l)
{
    struct tunnel *t = container_of(l->tunnels.sending.next, struct tunnel, sending);
    size_t size = smaller(buffer_size(&t->out), smaller(t->room, TUNNEL_PIECE_BYTES));
    bool all = size == buffer_size(&t->out);
    list_remove(&t->sending);
    if (!t->opened)
        put_open(l, t);
    t->end_told = all && t->ends;
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, t->number);
    frame_put_u32(&l->out, (uint32_t)t->taken);
    frame_put_u16(&l->out, (uint16_t)((t->end_told ? TUNNEL_ENDS : 0) |
                                      (all && t->released ? TUNNEL_CLOSES : 0) |
                                      (t->condition.term != 0 ? TUNNEL_DELEGATES : 0) |
                                      (all ? (unsigned)t->mark << TUNNEL_MARK_SHIFT : 0)));
    if (t->condition.term != 0) {
        frame_put_u64(&l->out, t->condition.term);
        frame_put_u64(&l->out, t->condition.stamp);
        frame_put_u64(&l->out, l->now.wall_ms);
    }
    buffer_append(&l->out, bytes_of(buffer_bytes(&t->out).data, size));
    frame_end(&l->out, begun, FRAME_TUNNEL);
    buffer_consume(&t->out, size);
    t->room -= size;
    t->taken = 0;
    if (all && t->released) {
        tunnel_cut(l, t);
        return;
    }
    if (all && size > 0) {
        t->condition = (struct oplog_position){0, 0};
        buffer_close(&t->out);
        if (t->awaits_room)
            tunnel_note_change(t);
        t->awaits_room = false;
    }
    tunnel_send(t);
}

static bool read_address(struct frame_reader *payload, char *address)
{
    struct bytes text = frame_read_text(payload);
    if (payload->failed || text.size >= TUNNEL_ADDRESS_BYTES || !address_host_is_valid(text))
        return false;
    snprintf(address, TUNNEL_ADDRESS_BYTES, "%.*s", (int)text.size, (const char *)text.data);
    return true;
}

void link_on_tunnel_open(struct link *l, struct moment now, struct frame_reader *payload)
{
    uint64_t number = frame_read_u64(payload);
    (void)now;
    payload->failed = payload->failed || tunnel_find(l, number) != NULL;
    struct tunnel *t = payload->failed ? NULL : tunnel_add(l, number);
    if (t == NULL) {
        if (!payload->failed)
            link_fail(l, "out of memory");
        return;
    }
    t->opened = true;
    payload->failed = !read_address(payload, t->client) || !read_address(payload, t->entrance);
    if (payload->failed)
        tunnel_cut(l, t);
    else
        tunnel_note_change(t);
}

struct tunnel_frame {
    size_t taken;
    unsigned flags;
    struct oplog_position condition;
    uint64_t wall_ms;
    struct bytes bytes;
};

/* Reads what follows the number. */
static struct tunnel_frame read_tunnel_frame(struct frame_reader *payload)
{
    struct tunnel_frame f = {.taken = frame_read_u32(payload)};
    f.flags = frame_read_u16(payload);
    if ((f.flags & TUNNEL_DELEGATES) != 0) {
        f.condition.term = frame_read_u64(payload);
        f.condition.stamp = frame_read_u64(payload);
        f.wall_ms = frame_read_u64(payload);
    }
    f.bytes = payload->rest;
    return f;
}

/* Returns false if the tunnel or its link has ended. */
static bool tunnel_deliver(struct link *l, struct tunnel *t, const struct tunnel_frame *f)
{
    if (f->taken > TUNNEL_WINDOW_BYTES - t->room ||
        buffer_size(&t->in) + t->taken + f->bytes.size > TUNNEL_WINDOW_BYTES) {
        link_fail(l, "it sent more of a client than this node has room for");
        return false;
    }
    t->room += f->taken;
    if (t->released)
        t->taken += f->bytes.size;
    else
        buffer_append(&t->in, f->bytes);
    if (buffer_failed(&t->in)) {
        link_fail(l, "out of memory");
        return false;
    }
    t->marked = (uint8_t)(f->flags >> TUNNEL_MARK_SHIFT);
    t->ended = t->ended || (f->flags & TUNNEL_ENDS) != 0;
    tunnel_note_change(t);
    if ((f->flags & TUNNEL_CLOSES) != 0) {
        tunnel_cut(l, t);
        return false;
    }
    tunnel_send(t);
    return true;
}

/* --- delegated replies ------------------------------------------------------------------------ */

/* The client's connection closes without the replies that are held. */
static void tunnel_abort(struct link *l, struct tunnel *t)
{
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, t->number);
    frame_put_u32(&l->out, 0);
    frame_put_u16(&l->out, TUNNEL_CLOSES);
    frame_end(&l->out, begun, FRAME_TUNNEL);
    tunnel_cut(l, t);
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
            read_tunnel_frame(&(struct frame_reader){.rest = bytes_of(at + 4, get_u32(at))});
        if (!condition_is_met(l, f.condition)) {
            if (!leader_goes_on(l, f.condition.term))
                tunnel_abort(l, t);
            return;
        }
        if (!tunnel_deliver(l, t, &f))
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
        tunnel_abort(l, t);
    l->mesh->election.due = true;
}

/* A delegated reply takes the place of a round: this node confirms the leader, and notes its clock. */
void link_on_tunnel(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct election *e = &l->mesh->election;
    struct tunnel *t = tunnel_find(l, frame_read_u64(payload));
    struct bytes rest = payload->rest;
    struct tunnel_frame f = read_tunnel_frame(payload);
    (void)now;
    if (t == NULL || payload->failed)
        return; /* this end has closed it meanwhile */
    if (f.condition.term != 0 && f.condition.term != l->replica->log.now.promised) {
        tunnel_abort(l, t);
        return;
    }
    e->led_ms = stamp_greater(e->led_ms, f.wall_ms);
    if (buffer_size(&t->held) == 0 && condition_is_met(l, f.condition))
        tunnel_deliver(l, t, &f);
    else
        tunnel_hold(l, t, rest);
}
