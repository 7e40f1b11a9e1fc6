/* Keeps the tunnels of a carrier, and sends and receives their frames: "Tunnels" in docs/internals/wire.md. */

/* If out of memory, uthash must refuse a tunnel and change nothing. The macros below need a `struct tunnels *carrier` and a
 * `bool oom` in scope. */
#define HASH_NONFATAL_OOM           1
#define uthash_nonfatal_oom(tunnel) (oom = true)
#define uthash_malloc(size)         allocator_alloc(carrier->allocator, size)
#define uthash_free(pointer, size)  allocator_free(carrier->allocator, pointer)
#include "tunnel_internal.h"

#include "kv/base/check.h"
#include "kv/peer/members.h"

#include <errno.h>
#include <stdio.h>

/* Flags of TUNNEL. */
#define TUNNEL_ENDS       1u /* no more bytes follow, but the sender still takes some */
#define TUNNEL_CLOSES     2u /* the sender has forgotten the tunnel */
#define TUNNEL_DELEGATES  4u
#define TUNNEL_CHECKPOINT 8u
#define TUNNEL_REPLACES   16u
#define TUNNEL_YIELDS     32u
#define TUNNEL_REFUSES    64u
#define TUNNEL_RELAYS     128u
#define TUNNEL_MARK_SHIFT 8u /* the upper byte is tunnel.mark */

/* The other end is told when the owner has taken this much. */
#define TAKEN_TOLD_BYTES (TUNNEL_WINDOW_BYTES / 4)

/* More pieces usually follow a full one. With room for so many bytes, the buffer need not grow, and copy the first ones. */
#define EXPECTED_BYTES (4 * TUNNEL_PIECE_BYTES)

/* --- the table ------------------------------------------------------------------------------- */

void tunnels_init(struct tunnels *carrier, struct buffer *out, struct list *changed, bool at_leader)
{
    *carrier = (struct tunnels){
        .out = out, .allocator = out->allocator, .changed = changed, .at_leader = at_leader};
    list_init(&carrier->sending);
    list_init(&carrier->holding);
}

struct tunnel *tunnel_find(const struct tunnels *carrier, uint64_t number)
{
    struct tunnel *t;
    HASH_FIND(hh, carrier->all, &number, sizeof number, t);
    return t;
}

static struct tunnel *tunnel_add(struct tunnels *carrier, uint64_t number)
{
    struct allocator *allocator = carrier->allocator;
    struct tunnel *t = allocator_zalloc(allocator, sizeof *t);
    bool oom = false;
    if (t == nullptr)
        return nullptr;
    t->number = carrier->last_number = number;
    HASH_ADD(hh, carrier->all, number, sizeof t->number, t);
    if (oom) {
        allocator_free(allocator, t);
        return nullptr;
    }
    t->carrier = carrier;
    t->room = TUNNEL_WINDOW_BYTES;
    list_init(&t->sending);
    list_init(&t->changed);
    list_init(&t->holding);
    buffer_init(&t->held, allocator);
    buffer_init(&t->in, allocator);
    buffer_init(&t->out, allocator);
    buffer_init(&t->ticket, allocator);
    buffer_init(&t->checkpoint.state, allocator);
    return t;
}

static void tunnel_free(struct tunnel *t)
{
    list_remove(&t->changed);
    buffer_close(&t->in);
    buffer_close(&t->out);
    buffer_close(&t->ticket);
    buffer_close(&t->checkpoint.state);
    allocator_free(t->held.allocator, t);
}

void tunnel_note_change(struct tunnel *t)
{
    if (!t->released && t->carrier != nullptr && list_is_empty(&t->changed))
        list_push_back(t->carrier->changed, &t->changed);
}

/* Parts the tunnel from its carrier. Frees it if no owner needs it. */
static void tunnel_cut(struct tunnels *carrier, struct tunnel *t)
{
    HASH_DEL(carrier->all, t);
    list_remove(&t->sending);
    buffer_close(&t->out);
    list_remove(&t->holding);
    buffer_close(&t->held);
    tunnel_note_change(t);
    t->carrier = nullptr;
    if (t->released || t->owner == nullptr)
        tunnel_free(t);
}

void tunnels_cut_all(struct tunnels *carrier)
{
    while (carrier->all != nullptr) {
        carrier->all->is_lost = true;
        tunnel_cut(carrier, carrier->all);
    }
}

void tunnels_abandon_all(struct tunnels *carrier)
{
    while (carrier->all != nullptr)
        tunnel_cut(carrier, carrier->all);
}

/* --- the owner ------------------------------------------------------------------------------- */

struct tunnel *tunnel_open(struct tunnels *carrier)
{
    return tunnel_add(carrier, carrier->last_number + 1);
}

static bool owes_checkpoint(const struct tunnel *t)
{
    return t->checkpoint.is_set && t->carrier->at_leader;
}

static bool tunnel_has_news(const struct tunnel *t)
{
    if (!t->opened || t->taken >= TAKEN_TOLD_BYTES)
        return true;
    return buffer_size(&t->out) > 0 ? t->room > 0
                                    : t->released || t->ends != t->end_told || owes_checkpoint(t);
}

void tunnel_send(struct tunnel *t)
{
    if (t->carrier == nullptr)
        buffer_close(&t->out);
    else if (list_is_empty(&t->sending) && tunnel_has_news(t))
        list_push_back(&t->carrier->sending, &t->sending);
}

void tunnel_take(struct tunnel *t)
{
    t->taken += buffer_size(&t->in);
    buffer_close(&t->in);
    tunnel_send(t);
}

void tunnel_release(struct tunnel *t)
{
    CHECK(!t->released);
    t->released = true;
    list_remove(&t->changed);
    if (t->opened)
        buffer_close(&t->ticket);
    if (t->carrier == nullptr)
        tunnel_free(t);
    else
        tunnel_take(t);
}

struct tunnel *tunnels_next_changed(struct list *changed)
{
    if (list_is_empty(changed))
        return nullptr;
    struct tunnel *t = container_of(changed->next, struct tunnel, changed);
    list_remove(&t->changed);
    return t;
}

/* --- sending --------------------------------------------------------------------------------- */

static void put_open(struct buffer *out, struct tunnel *t)
{
    size_t begun = frame_begin(out);
    frame_put_u64(out, t->number);
    frame_put_text(out, bytes_text(t->client));
    frame_put_text(out, bytes_text(t->entrance));
    buffer_append(out, buffer_bytes(&t->ticket));
    frame_end(out, begun, FRAME_TUNNEL_OPEN);
    buffer_close(&t->ticket);
    t->opened = true;
}

/* Returns the flags that only come with the last bytes of `out`. */
static unsigned last_flags(const struct tunnel *t)
{
    unsigned flags = (t->ends ? TUNNEL_ENDS : 0) | (unsigned)t->mark << TUNNEL_MARK_SHIFT;
    if (t->is_relay)
        flags |= TUNNEL_RELAYS;
    if (owes_checkpoint(t))
        flags |= TUNNEL_CHECKPOINT | (t->checkpoint.replaces ? TUNNEL_REPLACES : 0);
    if (!t->released)
        return flags;
    if (t->carrier->at_leader)
        flags |= (t->yields ? TUNNEL_YIELDS : 0) | (t->refusal != 0 ? TUNNEL_REFUSES : 0);
    return flags | TUNNEL_CLOSES;
}

static void put_checkpoint(struct buffer *out, struct checkpoint_news *news)
{
    checkpoint_put(out, &news->point);
    frame_put_u32(out, (uint32_t)buffer_size(&news->state));
    if (buffer_size(&news->state) > 0) {
        buffer_append(out, buffer_bytes(&news->state));
        buffer_close(&news->state);
    }
    news->is_set = news->replaces = false;
}

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Growing would copy the earlier pieces. The heads of their frames add less than a 64th. */
static void reserve_pieces(struct buffer *out, const struct tunnel *t)
{
    size_t size = smaller(buffer_size(&t->out), smaller(t->room, TUNNEL_WINDOW_BYTES));
    if (size > TUNNEL_PIECE_BYTES)
        buffer_reserve(out, size + size / 64);
}

void tunnels_step(struct tunnels *carrier, uint64_t wall_ms)
{
    CHECK(tunnels_have_output(carrier));
    struct buffer *out = carrier->out;
    struct tunnel *t = container_of(carrier->sending.next, struct tunnel, sending);
    size_t size = smaller(buffer_size(&t->out), smaller(t->room, TUNNEL_PIECE_BYTES));
    bool all = size == buffer_size(&t->out);
    unsigned flags = (all ? last_flags(t) : 0) | (t->condition.term != 0 ? TUNNEL_DELEGATES : 0);
    list_remove(&t->sending);
    if (!all && buffer_size(out) < TUNNEL_PIECE_BYTES)
        reserve_pieces(out, t);
    if (!t->opened)
        put_open(out, t);
    t->end_told = (flags & TUNNEL_ENDS) != 0;
    size_t begun = frame_begin(out);
    frame_put_u64(out, t->number);
    frame_put_u32(out, (uint32_t)t->taken);
    frame_put_u16(out, (uint16_t)flags);
    if ((flags & TUNNEL_DELEGATES) != 0) {
        frame_put_u64(out, t->condition.term);
        frame_put_u64(out, t->condition.stamp);
        frame_put_u64(out, wall_ms);
    }
    if ((flags & TUNNEL_CHECKPOINT) != 0)
        put_checkpoint(out, &t->checkpoint);
    if ((flags & TUNNEL_REFUSES) != 0)
        frame_put_u16(out, (uint16_t)t->refusal);
    buffer_append(out, bytes_of(buffer_bytes(&t->out).data, size));
    frame_end(out, begun, FRAME_TUNNEL);
    buffer_consume(&t->out, size);
    t->room -= size;
    t->taken = 0;
    if ((flags & TUNNEL_CLOSES) != 0) {
        tunnel_cut(carrier, t);
        return;
    }
    if (all && (size > 0 || (flags & TUNNEL_CHECKPOINT) != 0)) {
        t->condition = (struct oplog_position){0, 0};
        buffer_close(&t->out);
        if (t->awaits_room)
            tunnel_note_change(t);
        t->awaits_room = false;
    }
    tunnel_send(t);
}

void tunnel_abort(struct tunnel *t)
{
    struct buffer *out = t->carrier->out;
    size_t begun = frame_begin(out);
    frame_put_u64(out, t->number);
    frame_put_u32(out, 0);
    frame_put_u16(out, TUNNEL_CLOSES);
    frame_end(out, begun, FRAME_TUNNEL);
    tunnel_cut(t->carrier, t);
}

/* --- receiving ------------------------------------------------------------------------------- */

static bool read_address(struct frame_reader *payload, char *address)
{
    struct bytes text = frame_read_text(payload);
    if (payload->failed || text.size >= TUNNEL_ADDRESS_BYTES || !address_host_is_valid(text))
        return false;
    snprintf(address, TUNNEL_ADDRESS_BYTES, "%.*s", (int)text.size, (const char *)text.data);
    return true;
}

static int read_opening(struct tunnel *t, struct frame_reader *payload)
{
    if (!read_address(payload, t->client) || !read_address(payload, t->entrance))
        return -EBADMSG;
    if (payload->rest.size == 0)
        return 0;
    buffer_append(&t->ticket, payload->rest);
    (void)ticket_read(payload);
    return payload->failed ? -EBADMSG : buffer_failed(&t->ticket) ? -ENOMEM : 0;
}

int tunnels_read_open(struct tunnels *carrier, struct frame_reader *payload, struct tunnel **opened)
{
    uint64_t number = frame_read_u64(payload);
    if (payload->failed || tunnel_find(carrier, number) != nullptr)
        return -EBADMSG;
    struct tunnel *t = *opened = tunnel_add(carrier, number);
    if (t == nullptr)
        return -ENOMEM;
    t->opened = true;
    int error = read_opening(t, payload);
    if (error != 0)
        tunnel_cut(carrier, t);
    else
        tunnel_note_change(t);
    return error;
}

struct tunnel_frame tunnel_read_frame(struct frame_reader *payload)
{
    struct tunnel_frame f = {.taken = frame_read_u32(payload)};
    f.flags = frame_read_u16(payload);
    if ((f.flags & TUNNEL_DELEGATES) != 0) {
        f.condition.term = frame_read_u64(payload);
        f.condition.stamp = frame_read_u64(payload);
        f.wall_ms = frame_read_u64(payload);
    }
    if ((f.flags & TUNNEL_CHECKPOINT) != 0) {
        f.point = checkpoint_read(payload);
        size_t size = frame_read_u32(payload);
        payload->failed = payload->failed || size > payload->rest.size;
        f.state = bytes_of(payload->rest.data, payload->failed ? 0 : size);
        payload->rest = bytes_after(payload->rest, f.state.size);
    }
    if ((f.flags & TUNNEL_REFUSES) != 0)
        f.refusal = frame_read_u16(payload);
    f.bytes = payload->rest;
    return f;
}

static int take_checkpoint(struct tunnel *t, const struct tunnel_frame *f)
{
    struct checkpoint_news *news = &t->checkpoint;
    if ((f->flags & TUNNEL_REPLACES) != 0) {
        buffer_close(&news->state);
        news->replaces = true;
    }
    if (t->carrier->at_leader ||
        buffer_size(&news->state) + f->state.size > CHECKPOINT_STATE_BYTES_MAX)
        return -EBADMSG;
    buffer_append(&news->state, f->state);
    news->point = f->point;
    news->is_set = !buffer_failed(&news->state);
    t->has_checkpoints = true;
    return news->is_set ? 0 : -ENOMEM;
}

/* Only the leader makes a relay. Each end uses the wider window once the other one has sent the flag. */
static void take_relay_flag(struct tunnel *t, unsigned flags)
{
    bool may_relay = t->carrier->at_leader ? t->is_relay : t->carrier->link != nullptr;
    t->is_between_frames = may_relay && (flags & TUNNEL_RELAYS) != 0;
    if (!t->is_between_frames || t->is_wide)
        return;
    t->is_relay = t->is_wide = true;
    t->room += TUNNEL_RELAY_BYTES - TUNNEL_WINDOW_BYTES;
}

static size_t window_bytes(bool is_wide)
{
    return is_wide ? TUNNEL_RELAY_BYTES : TUNNEL_WINDOW_BYTES;
}

int tunnel_deliver(struct tunnel *t, const struct tunnel_frame *f)
{
    take_relay_flag(t, f->flags);
    if (f->taken > window_bytes(t->is_wide) - t->room ||
        buffer_size(&t->in) + t->taken + f->bytes.size > window_bytes(t->is_relay))
        return -EOVERFLOW;
    t->room += f->taken;
    if (!t->released && f->bytes.size == TUNNEL_PIECE_BYTES && buffer_size(&t->in) == 0)
        buffer_reserve(&t->in, EXPECTED_BYTES);
    if (t->released)
        t->taken += f->bytes.size;
    else
        buffer_append(&t->in, f->bytes);
    if (buffer_failed(&t->in))
        return -ENOMEM;
    int error = (f->flags & TUNNEL_CHECKPOINT) != 0 ? take_checkpoint(t, f) : 0;
    if (error != 0)
        return error;
    t->marked = (uint8_t)(f->flags >> TUNNEL_MARK_SHIFT);
    t->ended = t->ended || (f->flags & TUNNEL_ENDS) != 0;
    tunnel_note_change(t);
    if ((f->flags & TUNNEL_CLOSES) == 0) {
        tunnel_send(t);
        return 0;
    }
    t->is_closed = true;
    t->yields = (f->flags & TUNNEL_YIELDS) != 0;
    t->refusal = f->refusal < OBSTACLES ? (enum obstacle)f->refusal : OBSTACLE_STATE;
    tunnel_cut(t->carrier, t);
    return 1;
}

int tunnels_read(struct tunnels *carrier, struct frame_reader *payload)
{
    struct tunnel *t = tunnel_find(carrier, frame_read_u64(payload));
    struct tunnel_frame f = tunnel_read_frame(payload);
    if (payload->failed || (f.flags & TUNNEL_DELEGATES) != 0)
        return -EBADMSG;
    int outcome =
        t == nullptr ? 0 : tunnel_deliver(t, &f); /* this end may have closed it meanwhile */
    return outcome < 0 ? outcome : 0;
}

void tunnels_note_busy(struct tunnels *carrier)
{
    for (struct tunnel *t = carrier->all; t != nullptr; t = t->hh.next) {
        t->owes_heartbeat = t->is_relay;
        if (t->is_relay)
            tunnel_note_change(t);
    }
}

/* --- progress -------------------------------------------------------------------------------- */

void tunnels_tell_progress(struct tunnels *carrier, struct oplog_position position)
{
    struct buffer *out = carrier->out;
    size_t bytes = 16;
    if (!oplog_is_before(carrier->progress, position))
        return;
    size_t begun = frame_begin(out);
    frame_put_u64(out, position.term);
    frame_put_u64(out, position.stamp);
    for (const struct tunnel *t = carrier->all; t != nullptr; t = t->hh.next) {
        if (t->lags || t->released || t->owner == nullptr) {
            frame_put_u64(out, t->number);
            bytes += 8;
        }
    }
    if (bytes > TUNNEL_PROGRESS_BYTES_MAX) {
        frame_cancel(out, begun);
        return;
    }
    frame_end(out, begun, FRAME_PROGRESS);
    carrier->progress = position;
}

/* A tunnel without a checkpoint may be one that the leader has not seen yet. */
int tunnels_read_progress(struct tunnels *carrier, struct frame_reader *payload)
{
    struct oplog_position position = {.term = frame_read_u64(payload)};
    position.stamp = frame_read_u64(payload);
    if (payload->failed || payload->rest.size % 8 != 0)
        return -EBADMSG;
    while (payload->rest.size > 0) {
        struct tunnel *t = tunnel_find(carrier, frame_read_u64(payload));
        if (t != nullptr)
            t->lags = true;
    }
    for (struct tunnel *t = carrier->all; t != nullptr; t = t->hh.next) {
        if (!t->lags && t->has_checkpoints && list_is_empty(&t->holding))
            t->progress = position;
        t->lags = false;
    }
    carrier->progress = position;
    return 0;
}
