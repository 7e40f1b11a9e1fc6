/* Writes the receipts of guests, and finds them at the next leader: "Memos" in docs/internals/files.md. */
#include "memo_index.h"
#include "route_internal.h"

#include "kv/base/check.h"
#include "kv/client/logged_messages.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica_log.h"

/* The id, the checkpoint, and the size of the news of the state. */
#define RECEIPT_HEAD_BYTES (8 + CHECKPOINT_BYTES + 4)

#define KILL_BYTES 16u /* of CLUSTER_RECORD_KILL */

void receipts_init(struct receipts *receipts, struct allocator *allocator)
{
    list_init(&receipts->owed);
    buffer_init(&receipts->sent, allocator);
}

void receipts_close(struct session *s)
{
    list_remove(&s->route->receipts.owed);
    buffer_close(&s->route->receipts.sent);
}

/* --- the replies that a receipt may need -------------------------------------------------------
 *
 * A gateway chooses the offsets of its guests. So only their differences count, which may wrap around. */

static size_t at_most(uint64_t bytes, size_t most)
{
    return bytes < most ? (size_t)bytes : most;
}

static struct bytes last_bytes(struct bytes all, size_t size)
{
    return bytes_after(all, all.size - at_most(size, all.size));
}

static uint64_t output_end(const struct route *r)
{
    return r->output + buffer_size(&r->session->out);
}

/* Returns how many of the bytes that the tunnel has got may not have reached the entrance. */
static size_t untaken_bytes(const struct tunnel *t)
{
    return TUNNEL_WINDOW_BYTES - t->room + buffer_size(&t->out);
}

static void skip_hidden(struct route *r)
{
    r->receipts.logged = output_end(r);
    r->receipts.hides = route_is_in_command(r->session);
}

void receipts_end_read(struct session *s)
{
    if (s->route->receipts.hides)
        skip_hidden(s->route);
}

void receipts_note_sent(struct session *s, struct bytes output)
{
    struct route *r = s->route;
    struct buffer *sent = &r->receipts.sent;
    size_t unlogged =
        at_most(output_end(r) - r->receipts.logged, RECEIPT_REPLY_BYTES + buffer_size(&s->out));
    size_t size = at_most(unlogged - at_most(buffer_size(&s->out), unlogged),
                          untaken_bytes(r->tunnel) + output.size);
    output = last_bytes(output, size);
    buffer_consume(sent, buffer_size(sent) - at_most(size - output.size, buffer_size(sent)));
    if (output.size > 0)
        buffer_append(sent, output);
    if (buffer_failed(sent))
        buffer_close(sent);
    r->receipts.has_sent = true;
}

/* An entrance reports small amounts only with its next input. It has nearly always got them after a tick. */
void receipts_tick(struct session *s, struct moment now)
{
    struct receipts *receipts = &s->route->receipts;
    s->clients->receipts.guest_mono_ms = now.mono_ms;
    s->clients->replica->log.has_guests = true;
    receipts_end_read(s);
    if (!receipts->has_sent && buffer_size(&s->route->tunnel->out) == 0)
        buffer_close(&receipts->sent);
    receipts->has_sent = false;
}

/* --- writing --------------------------------------------------------------------------------- */

/* What has gone into the tunnel, what is held back, the session's output, and a pending reply. */
#define REPLY_PIECES 4u

/* The reply to a change of users waits until the entrance has the entry. The next leader sends it its entries ahead of the reply. */
static struct bytes final_pending_replies(const struct route *r)
{
    const struct session *s = r->session;
    bool is_final = s->job == nullptr && !r->receipts.hides && session_awaits_only_entrance(s);
    return is_final ? buffer_bytes(&s->pending_text) : bytes_of(nullptr, 0);
}

/* Finds the end of the output that the receipt must have. Returns its size. */
static size_t choose_replies(struct route *r, struct bytes pieces[REPLY_PIECES])
{
    pieces[3] = final_pending_replies(r);
    size_t left = at_most(output_end(r) + pieces[3].size - r->receipts.logged, RECEIPT_REPLY_BYTES),
           size = 0;
    pieces[0] = last_bytes(buffer_bytes(&r->receipts.sent), untaken_bytes(r->tunnel));
    pieces[1] = buffer_bytes(&r->held);
    pieces[2] = buffer_bytes(&r->session->out);
    if (!memos_have_room(&r->session->clients->replica->log, left))
        left = 0;
    for (size_t i = REPLY_PIECES; i > 0; i--) {
        pieces[i - 1] = last_bytes(pieces[i - 1], left - size);
        size += pieces[i - 1].size;
    }
    return size;
}

static void write_receipt(struct route *r)
{
    struct session *s = r->session;
    struct bytes pieces[REPLY_PIECES];
    CHECK(r->id != 0 && s->clients->replica->log.term != 0);
    receipts_end_read(s);
    size_t pending_bytes = final_pending_replies(r).size;
    struct checkpoint point = {.input = checkpoints_input(r),
                               .output = output_end(r) + pending_bytes,
                               .position = checkpoints_position(s->clients),
                               .state = session_state_number(s),
                               .obstacle = checkpoints_obstacle(r),
                               .tracks = session_state_tracks(s)};
    if (point.obstacle == OBSTACLE_ENDED) /* its output may have a hole */
        return;
    if (point.obstacle == OBSTACLE_UNFINISHED && pending_bytes > 0)
        point.obstacle = OBSTACLE_NONE;
    struct bytes news = session_state_public_news(s);
    size_t size = RECEIPT_HEAD_BYTES + news.size + choose_replies(r, pieces);
    struct buffer *out = memos_begin(&s->clients->replica->log, MEMO_RECEIPT, size);
    if (out == nullptr)
        return;
    size_t end = buffer_size(out) + size;
    frame_put_u64(out, r->id);
    checkpoint_put(out, &point);
    frame_put_u32(out, (uint32_t)news.size);
    if (news.size > 0) {
        buffer_append(out, news);
        session_state_drop_public_news(s);
    }
    for (size_t i = 0; i < REPLY_PIECES; i++) {
        if (pieces[i].size > 0)
            buffer_append(out, pieces[i]);
    }
    CHECK(buffer_size(out) == end); /* otherwise the next leader would misread all later memos */
    r->receipts.logged = output_end(r);
}

/* The receipts get a stamp of their own, so they come after every checkpoint that was made so far. */
static void write_receipts(struct clients *clients, struct moment now)
{
    struct replica *replica = clients->replica;
    struct list *owed = &clients->receipts.owed;
    bool has_entry = replica_close_requests(replica, now);
    while (!list_is_empty(owed)) {
        struct route *r = container_of(owed->next, struct route, receipts.owed);
        list_remove(&r->receipts.owed);
        if (has_entry && r->state == ROUTE_LED &&
            election_has_led_since(&clients->mesh->election, r->began))
            write_receipt(r);
    }
}

/* In the middle of a read, the session's own input has no offset. Its receipt follows in the next entry. */
void receipts_write_others(struct session *s, struct moment now)
{
    struct list *own = &s->route->receipts.owed;
    bool is_owed = !list_is_empty(own);
    list_remove(own);
    if (!list_is_empty(&s->clients->receipts.owed))
        write_receipts(s->clients, now);
    if (is_owed)
        route_owe_receipt(s);
}

/* Unlike a memo, a record outlives restarts, snapshots and deltas. Without memory for it, only the memo tells of the kill. */
static void record_kill(struct clients *clients, struct moment now)
{
    const struct oplog *log = &clients->replica->log;
    uint8_t position[KILL_BYTES];
    put_u64(position, log->term);
    put_u64(position + 8, log->last);
    (void)cluster_records_write(clients->replica, now, CLUSTER_RECORD_KILL,
                                bytes_of(position, sizeof position));
}

/* The guest becomes an author without a receipt. The reply to CLIENT KILL waits for the commit of that entry, which does
 * not count as a write of the killer. */
void receipts_note_kill(struct session *s, struct moment now)
{
    struct replica *replica = s->clients->replica;
    const struct election *e = &s->clients->mesh->election;
    struct replica_request of_killer = replica->request;
    if (!replica->request.logged || replica->request.paused || e->is_stalled || e->hides_tail ||
        replica->outbox.blocked)
        return;
    replica->request.author = 0;
    if (replica_extend_entry(replica, now) == 0) {
        record_kill(s->clients, now);
        memos_name_author(&replica->log, s->route->id);
    }
    replica->request = of_killer;
}

static void tick_book(struct clients *clients, struct moment now)
{
    struct receipt_book *book = &clients->receipts;
    if (book->work == 0)
        receipts_drop_index(clients);
    if (!receipts_may_search(clients))
        clients->mesh->election.due = true;
    book->work = 0;
    book->tick_mono_ms = now.mono_ms;
    if (now.mono_ms - book->guest_mono_ms > replica_resume_ms(clients->replica))
        clients->replica->log.has_guests = false;
    logged_messages_tick(clients, now);
}

void receipts_turn(struct clients *clients, struct moment now)
{
    if (!list_is_empty(&clients->receipts.owed) && !clients->replica->request.paused)
        write_receipts(clients, now);
    if (now.mono_ms - clients->receipts.tick_mono_ms >= NODE_TICK_MS)
        tick_book(clients, now);
}

/* --- finding --------------------------------------------------------------------------------- */

struct receipt {
    struct checkpoint point;
    struct bytes state, replies;
};

static bool read_receipt(struct bytes body, struct receipt *receipt)
{
    struct frame_reader from = {.rest = bytes_after(body, sizeof(uint64_t))};
    receipt->point = checkpoint_read(&from);
    size_t state_bytes = frame_read_u32(&from);
    if (from.failed || state_bytes > from.rest.size)
        return false;
    receipt->state = bytes_of(from.rest.data, state_bytes);
    receipt->replies = bytes_after(from.rest, state_bytes);
    return receipt->replies.size <= receipt->point.output;
}

/* Appends the connection's receipts after the ticket's position to `all`, the newest first. */
static enum obstacle collect_receipts(struct clients *clients, const struct ticket *ticket,
                                      struct buffer *all)
{
    struct memo_search search = memo_index_search(clients, ticket->id, ticket->point.position);
    struct memo_match m;
    struct receipt receipt;
    while (memo_index_next(&search, &m)) {
        if (m.memo.kind == MEMO_MESSAGE || get_u64(m.memo.body.data) != ticket->id ||
            (m.memo.kind == MEMO_AUTHOR && buffer_size(all) > 0))
            continue;
        if (m.memo.kind == MEMO_AUTHOR || m.term > ticket->doubt_term ||
            !read_receipt(m.memo.body, &receipt))
            return OBSTACLE_DOUBT;
        if (!oplog_is_before(ticket->point.position, receipt.point.position))
            break;
        if (receipt.point.input < ticket->point.input)
            return OBSTACLE_DOUBT;
        buffer_append(all, bytes_of(&receipt, sizeof receipt));
        if (buffer_failed(all))
            return OBSTACLE_NO_ROOM;
    }
    return OBSTACLE_NONE;
}

static void apply_receipts(struct session *s, uint64_t output, struct bytes all,
                           struct receipts_found *found)
{
    const struct receipt *receipts = (const void *)all.data;
    for (size_t i = all.size / sizeof *receipts; i > 0; i--) {
        const struct receipt *next = &receipts[i - 1];
        CHECK(next->replies.size <= next->point.output);
        found->point = next->point;
        buffer_append(&found->news, next->state);
        s->clients->receipts.work += next->state.size / MEMO_INDEX_WORK_BYTES;
        if (next->point.output <= output || next->point.output - output > next->replies.size)
            continue;
        buffer_append(&s->out, last_bytes(next->replies, (size_t)(next->point.output - output)));
        s->clients->receipts.work += (next->point.output - output) / MEMO_INDEX_WORK_BYTES;
        output = next->point.output;
    }
}

static bool has_kill_after(const struct store *store, struct oplog_position position)
{
    struct bytes last = cluster_records_get(store, CLUSTER_RECORD_KILL);
    return last.size == KILL_BYTES &&
           oplog_is_before(position,
                           (struct oplog_position){get_u64(last.data), get_u64(last.data + 8)});
}

enum obstacle receipts_find_kill(struct clients *clients, const struct ticket *ticket)
{
    if (ticket->id == 0 || clients->replica->log.term == 0)
        return OBSTACLE_NONE;
    if (has_kill_after(clients->replica->store, ticket->point.position)) {
        enum obstacle obstacle = memo_index_cover(clients, ticket->point.position);
        if (obstacle != OBSTACLE_NONE && obstacle != OBSTACLE_MESSAGE)
            return obstacle;
    }
    /* A leader without memory for the record writes only the memo. */
    if (!memo_index_update(clients))
        return OBSTACLE_NONE;
    struct memo_search search = memo_index_search(clients, ticket->id, ticket->point.position);
    for (struct memo_match m; memo_index_next(&search, &m);) {
        if (m.memo.kind != MEMO_MESSAGE && get_u64(m.memo.body.data) == ticket->id)
            return m.memo.kind == MEMO_AUTHOR ? OBSTACLE_ENDED : OBSTACLE_NONE;
    }
    return OBSTACLE_NONE;
}

/* A term that this log does not know may have committed writes in a fork of it. */
enum obstacle receipts_find(struct session *s, const struct ticket *ticket,
                            struct receipts_found *found)
{
    struct replica *replica = s->clients->replica;
    struct buffer all;
    /* A lone node that bids for its first term still runs commands without a log. */
    if (ticket->id == 0 || ticket->point.position.term == 0 ||

        vector_get(&replica->vector, ticket->doubt_term) == 0)
        return OBSTACLE_DOUBT;
    enum obstacle obstacle = memo_index_cover(s->clients, ticket->point.position);
    if (obstacle != OBSTACLE_NONE && obstacle != OBSTACLE_MESSAGE)
        return obstacle;
    buffer_init(&all, replica->allocator);
    obstacle = collect_receipts(s->clients, ticket, &all);
    if (obstacle == OBSTACLE_NONE)
        apply_receipts(s, ticket->output, buffer_bytes(&all), found);
    buffer_close(&all);
    return buffer_failed(&found->news) ? OBSTACLE_NO_ROOM : obstacle;
}
