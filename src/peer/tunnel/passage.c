/* Keeps what a connection needs for its next leader, and decides whether it may go there. */
#include "kv/peer/passage.h"

#include "waiting_input.h"

#include "kv/base/check.h"
#include "kv/peer/greeting.h"

/* An empty buffer of kept input gives its memory back if it is larger. */
#define KEPT_IDLE_BYTES 1024u

void passage_init(struct passage *p, struct allocator *allocator, struct resume_counts *counts,
                  uint64_t id)
{
    *p = (struct passage){.counts = counts, .id = id};
    buffer_init(&p->last.state, allocator);
    buffer_init(&p->kept, allocator);
}

void passage_close(struct passage *p, bool drops_input)
{
    if (p->tunnel != nullptr && drops_input)
        buffer_close(&p->tunnel->out);
    if (p->tunnel != nullptr)
        tunnel_release(p->tunnel);
    p->tunnel = nullptr;
    p->state = PASSAGE_ENDED;
    buffer_close(&p->last.state);
    buffer_close(&p->kept);
}

void passage_give_up(struct passage *p, enum obstacle obstacle)
{
    CHECK(p->state == PASSAGE_CUT && obstacle != OBSTACLE_NONE);
    p->counts->closed[obstacle]++;
    passage_close(p, true);
}

static void note_cut(struct passage *p, struct moment now)
{
    p->state = PASSAGE_CUT;
    p->cut_mono_ms = now.mono_ms;
    p->last.point.is_final = false; /* it says nothing about the next leader */
    p->is_resuming = true;
}

/* Rule 16. The offsets do not count this message, because no leader has sent it. */
static void drop_cache(const struct passage *p, struct buffer *out)
{
    if (p->last.point.tracks)
        buffer_append_text(out, CHECKPOINT_DROP_CACHE);
}

void passage_take_over(struct passage *p, struct moment now, uint64_t term,
                       struct checkpoint_news *last, struct buffer *out)
{
    CHECK(p->state == PASSAGE_NEW && p->input == 0);
    checkpoint_news_move(&p->last, last);
    p->input = p->forwarded = p->last.point.input;
    p->output = p->last.point.output;
    p->term = term;
    note_cut(p, now);
    drop_cache(p, out);
}

static bool is_in_doubt(const struct passage *p)
{
    return p->forwarded > p->last.point.input;
}

static uint64_t unanswered_bytes(const struct passage *p)
{
    CHECK(p->last.point.input <= p->forwarded && p->forwarded <= p->input);
    return p->input - p->last.point.input;
}

/* --- input ----------------------------------------------------------------------------------- */

static bool forward(struct passage *p, struct bytes bytes)
{
    struct tunnel *t = p->tunnel;
    p->forwarded = p->input;
    buffer_append(&t->out, bytes);
    bool has_failed = buffer_failed(&t->out);
    t->ends = p->input_ended;
    t->awaits_room = buffer_size(&t->out) >= TUNNEL_WINDOW_BYTES;
    tunnel_send(t);
    return !has_failed;
}

bool passage_send(struct passage *p, struct moment now, struct bytes bytes)
{
    if (p->state == PASSAGE_ENDED || bytes.size == 0)
        return true;
    if (unanswered_bytes(p) == 0) {
        p->waits_mono_ms = now.mono_ms;
        p->is_seen = false;
    }
    p->input += bytes.size;
    if (p->state != PASSAGE_OPEN) {
        buffer_append(&p->kept, bytes);
        return !buffer_failed(&p->kept);
    }
    bool keeps = !passage_is_relay(p) && buffer_size(&p->kept) + bytes.size <= PASSAGE_KEPT_BYTES;
    if (keeps)
        buffer_append(&p->kept, bytes);
    if (!keeps || buffer_failed(&p->kept))
        buffer_close(&p->kept);
    return forward(p, bytes);
}

/* A client that has gone may have sent newer writes elsewhere since. */
void passage_end_input(struct passage *p)
{
    p->input_ended = true;
    if (p->state == PASSAGE_OPEN)
        (void)forward(p, bytes_of(nullptr, 0));
    else if (p->state == PASSAGE_CUT)
        passage_give_up(p, OBSTACLE_ENDED);
}

bool passage_wants_input(const struct passage *p)
{
    if (p->state == PASSAGE_OPEN)
        return buffer_size(&p->tunnel->out) < TUNNEL_WINDOW_BYTES;
    return p->input - p->forwarded < PASSAGE_WAITING_BYTES;
}

/* --- output ---------------------------------------------------------------------------------- */

/* False if the checkpoint cannot be kept, or makes no sense. */
static bool keep_checkpoint(struct passage *p, struct moment now, struct checkpoint_news *news)
{
    if (news->point.input < p->last.point.input || news->point.input > p->forwarded)
        return false;
    p->is_seen = news->point.input == p->last.point.input;
    if (news->point.input > p->last.point.input)
        p->waits_mono_ms = now.mono_ms;
    checkpoint_news_move(&p->last, news);
    if (buffer_size(&p->kept) > unanswered_bytes(p))
        buffer_consume(&p->kept, buffer_size(&p->kept) - (size_t)unanswered_bytes(p));
    if (buffer_size(&p->kept) == 0 && p->kept.capacity > KEPT_IDLE_BYTES)
        buffer_close(&p->kept);
    p->counts->resumed += p->is_resuming;
    p->is_resuming = false;
    return !buffer_failed(&p->last.state) &&
           buffer_size(&p->last.state) <= CHECKPOINT_STATE_BYTES_MAX;
}

/* Returns what no leader can mend. A receipt can end a transaction or a reply. */
static enum obstacle obstacle_at_cut(const struct passage *p)
{
    enum obstacle told = p->last.point.obstacle;
    bool may_pass = told == OBSTACLE_TRANSACTION || told == OBSTACLE_UNFINISHED ||
                    told == OBSTACLE_NEWEST_ENTRY;
    if (p->input_ended)
        return OBSTACLE_ENDED;
    if (p->marked != 0)
        return OBSTACLE_OBSERVER;
    if (told != OBSTACLE_NONE && !(may_pass && is_in_doubt(p)))
        return told;
    /* No push fits into the middle of a reply, and the cache must not stay until a leader completes it. */
    if (p->last.point.tracks && (told != OBSTACLE_NONE || p->output != p->last.point.output))
        return told != OBSTACLE_NONE ? told : OBSTACLE_REPLY;
    if (buffer_size(&p->kept) < unanswered_bytes(p))
        return OBSTACLE_INPUT;
    if (is_in_doubt(p))
        return p->term == 0 ? OBSTACLE_DOUBT : OBSTACLE_NONE; /* a lone node has no log */
    return p->output != p->last.point.output ? OBSTACLE_REPLY : OBSTACLE_NONE;
}

static void part_from_tunnel(struct passage *p, struct moment now, struct buffer *out)
{
    struct tunnel *t = p->tunnel;
    struct checkpoint *point = &p->last.point;
    if (t->is_relay) { /* the gateway resumes its clients, and counts them */
        passage_close(p, true);
        return;
    }
    p->marked = t->marked;
    p->has_yielded = t->yields;
    p->was_lost = t->is_lost;
    if (t->is_closed && !t->yields) {
        if (t->refusal != OBSTACLE_NONE || p->is_resuming)
            p->counts->closed[t->refusal != OBSTACLE_NONE ? t->refusal : OBSTACLE_NO_ROOM]++;
        passage_close(p, true);
        return;
    }
    if (oplog_is_before(point->position, t->progress))
        point->position = t->progress;
    if (point->is_final)
        p->forwarded = point->input;
    else
        p->repeated = p->forwarded;
    tunnel_release(t);
    p->tunnel = nullptr;
    note_cut(p, now);
    enum obstacle obstacle = obstacle_at_cut(p);
    if (obstacle != OBSTACLE_NONE)
        passage_give_up(p, obstacle);
    else
        drop_cache(p, out);
}

/* A long reply changes its owner without a copy. */
static void take_output(struct tunnel *t, struct buffer *out)
{
    if (buffer_size(&t->in) >= TUNNEL_PIECE_BYTES && buffer_size(out) == 0 && !buffer_failed(out) &&
        !buffer_failed(&t->in) && out->allocator == t->in.allocator) {
        t->taken += buffer_size(&t->in);
        buffer_move(out, &t->in);
    }
    buffer_append(out, buffer_bytes(&t->in));
    tunnel_take(t);
}

void passage_receive(struct passage *p, struct moment now, struct buffer *out, bool has_room)
{
    struct tunnel *t = p->tunnel;
    CHECK(p->state == PASSAGE_OPEN);
    if (has_room || t->carrier == nullptr) {
        p->output += buffer_size(&t->in);
        take_output(t, out);
        if (t->owes_heartbeat && t->is_between_frames)
            greeting_put_frame(out, FRAME_HEARTBEAT, bytes_of(nullptr, 0));
        t->owes_heartbeat = false;
    }
    if (t->checkpoint.is_set && !keep_checkpoint(p, now, &t->checkpoint))
        passage_close(p, true);
    else if (t->carrier == nullptr)
        part_from_tunnel(p, now, out);
}

/* --- the next leader ------------------------------------------------------------------------- */

/* Rule 3: a checkpoint must have brought the ids for which $ stands. */
bool passage_can_wait_again(const struct passage *p)
{
    const struct bytes input = buffer_bytes(&p->kept);
    return input_only_waits(input) && (p->is_seen || !input_may_read_from_now(input));
}

/* Rule 15: true if the unanswered input may have ended the last leader. If that leader's term goes on, only the carrier was lost. */
static bool may_have_crashed_leader(const struct passage *p, uint64_t next_term)
{
    if (!p->was_lost || next_term <= p->term || !is_in_doubt(p))
        return false;
    uint64_t sent_mono_ms =
        p->waits_mono_ms > p->opened_mono_ms ? p->waits_mono_ms : p->opened_mono_ms;
    struct bytes sent =
        bytes_of(buffer_bytes(&p->kept).data, (size_t)(p->forwarded - p->last.point.input));
    return p->cut_mono_ms <= sent_mono_ms + PASSAGE_SUSPECT_MS && !input_only_waits(sent);
}

static void count_crash(struct passage *p)
{
    p->crashes = p->last.point.input < p->suspect ? 2 : 1;
    p->suspect = p->forwarded;
    p->was_lost = false;
}

/* An earlier term cannot know what a later one has run. */
bool passage_may_resume(struct passage *p, uint64_t term)
{
    CHECK(p->state == PASSAGE_CUT);
    if (may_have_crashed_leader(p, term))
        count_crash(p);
    if (p->crashes == 2) {
        passage_give_up(p, OBSTACLE_CRASHES);
        return false;
    }
    if (term == p->term && term != 0 && p->has_yielded)
        return false;
    return term >= p->term || !is_in_doubt(p);
}

struct ticket passage_ticket(const struct passage *p, struct moment now, uint64_t term)
{
    uint64_t waited_ms = unanswered_bytes(p) == 0 ? 0 : now.mono_ms - p->waits_mono_ms;
    return (struct ticket){.term = term,
                           .id = p->id,
                           .resumes = p->state == PASSAGE_CUT,
                           .point = p->last.point,
                           .output = p->output,
                           .doubt_term = is_in_doubt(p) ? p->term : 0,
                           .repeated = p->repeated,
                           .waited_ms = waited_ms < UINT32_MAX ? (uint32_t)waited_ms : UINT32_MAX,
                           .state = buffer_bytes(&p->last.state)};
}

bool passage_open(struct passage *p, struct moment now, struct tunnels *carrier, uint64_t term,
                  struct oplog_position committed)
{
    CHECK(p->tunnel == nullptr && (p->state == PASSAGE_NEW || p->state == PASSAGE_CUT));
    CHECK(buffer_size(&p->kept) == unanswered_bytes(p));
    struct ticket ticket = passage_ticket(p, now, term);
    CHECK(ticket.doubt_term <= term && (ticket.doubt_term != 0) == is_in_doubt(p));
    struct tunnel *t = p->tunnel = tunnel_open(carrier);
    if (t != nullptr)
        ticket_put(&t->ticket, &ticket);
    if (p->state == PASSAGE_NEW)
        p->last.point.position = committed;
    if (t == nullptr || buffer_failed(&t->ticket) || !forward(p, buffer_bytes(&p->kept))) {
        p->counts->closed[OBSTACLE_NO_ROOM] += p->is_resuming;
        if (t != nullptr)
            buffer_close(&t->ticket);
        passage_close(p, true);
        return false;
    }
    p->state = PASSAGE_OPEN;
    p->opened_mono_ms = now.mono_ms;
    p->term = term;
    return true;
}
