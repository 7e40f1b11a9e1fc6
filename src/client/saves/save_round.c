/* Asks the peers for their dumps, and answers the leader. */
#include "kv/client/save_round.h"

#include "kv/client/clients.h"
#include "kv/data/replica.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"
#include "kv/peer/messages.h"

#define REPEAT_MS 1000u

/* A round fails if the journal of a peer hangs for so long. The dump itself can cause a shorter stall. */
#define ROUND_HANG_MS 5000u

/* Without writes, a peer does not notice that its disk hangs. So it gets this time, plus a multiple of the leader's. */
#define ROUND_PATIENCE_MS     60000u
#define ROUND_PATIENCE_FACTOR 10u

enum round_type { ROUND_SAVE = 1, ROUND_SAVED, ROUND_FAILED };
enum { AT_ID = 1, AT_ORIGIN = 9, AT_TERM = 17, AT_STAMP = 25, AT_REWRITE = 33, AT_TARGET = 34 };
enum { ROUND_TEXT_BYTES = AT_TARGET + 8 };

static void round_send(struct clients *clients, struct moment now, enum round_type type,
                       uint64_t id, uint64_t target)
{
    uint8_t text[ROUND_TEXT_BYTES] = {(uint8_t)type};
    put_u64(text + AT_ID, id);
    put_u64(text + AT_ORIGIN, clients->replica->origin);
    put_u64(text + AT_TERM, clients->save_round.needed.term);
    put_u64(text + AT_STAMP, clients->save_round.needed.stamp);
    text[AT_REWRITE] = clients->save_round.is_rewrite;
    put_u64(text + AT_TARGET, target);
    const struct message m = {.kind = TOPIC_SHARD,
                              .channel = bytes_text(SAVE_ROUND_CHANNEL),
                              .text = bytes_of(text, sizeof text)};
    messages_send(clients->mesh, now, &m);
}

uint64_t save_round_begin(struct clients *clients, struct moment now, uint64_t last_s,
                          bool is_rewrite)
{
    struct save_round *r = &clients->save_round;
    const struct oplog *log = &clients->replica->log;
    r->is_rewrite = is_rewrite && (r->is_rewrite || r->ended == r->begun);
    r->id = hash_mix(clients->replica->origin, ++r->begun);
    r->needed = (struct oplog_position){log->term, log->term == 0 ? 0 : log->last};
    r->own_save = (r->is_rewrite ? rdb_saves_ask_rewrite : rdb_saves_ask)(&clients->rdb_saves, now,
                                                                          r->needed);
    r->last_s = last_s;
    r->answers = 0;
    r->has_failed = false;
    r->heard_id = r->id;
    r->heard_save = r->own_save;
    r->own_ms = 0;
    r->begun_mono_ms = r->working_mono_ms = r->asked_mono_ms = now.mono_ms;
    round_send(clients, now, ROUND_SAVE, r->id, 0);
    return r->begun;
}

static bool has_answered(const struct save_round *r, const struct member *m)
{
    const uint32_t name = hash_checksum(bytes_text(m->name));
    for (uint32_t i = 0; i < r->answers; i++) {
        if (r->answered[i] == name)
            return true;
    }
    return false;
}

static bool round_awaits(const struct save_round *r, const struct member *m)
{
    return m->sender != nullptr && m->receiver != nullptr && !has_answered(r, m);
}

/* origin: 0 = of all linked peers. */
static void round_note_answer(struct clients *clients, uint64_t origin)
{
    struct save_round *r = &clients->save_round;
    const struct members *members = &clients->mesh->members;
    for (uint32_t i = 0; i < members->count && r->answers < MEMBERS_MAX; i++) {
        const struct member *m = members->list[i];
        if (origin == 0 ? round_awaits(r, m) : m->origin == origin && !has_answered(r, m))
            r->answered[r->answers++] = hash_checksum(bytes_text(m->name));
    }
}

/* A later rewrite can succeed although the dump has failed. */
static bool round_has_saved(const struct clients *clients, uint64_t save)
{
    const struct rdb_saves *s = &clients->rdb_saves;
    return s->succeeded >= save && (clients->save_round.is_rewrite || !s->dump_has_failed);
}

bool save_round_owns(const struct message *m)
{
    return m->kind == TOPIC_SHARD && bytes_equal(m->channel, bytes_text(SAVE_ROUND_CHANNEL));
}

void save_round_receive(struct clients *clients, struct moment now, struct bytes text)
{
    struct save_round *r = &clients->save_round;
    if (text.size < AT_REWRITE)
        return;
    uint64_t id = get_u64(text.data + AT_ID), origin = get_u64(text.data + AT_ORIGIN);
    struct oplog_position needed = {get_u64(text.data + AT_TERM), get_u64(text.data + AT_STAMP)};
    if (text.data[0] == ROUND_SAVE) {
        bool is_rewrite = text.size > AT_REWRITE && text.data[AT_REWRITE] == 1;
        uint64_t target = text.size >= ROUND_TEXT_BYTES ? get_u64(text.data + AT_TARGET) : 0;
        if (target != 0 && target != clients->replica->origin)
            return;
        if (id != r->heard_id)
            r->heard_save = (is_rewrite ? rdb_saves_ask_rewrite
                                        : rdb_saves_ask)(&clients->rdb_saves, now, needed);
        r->heard_id = id;
        r->owes_answer = true;
        if (id != r->id && r->ended == r->begun) {
            r->id = target == 0 ? id : 0; /* a latecomer cannot know which peers have saved */
            r->needed = needed;
            r->is_rewrite = is_rewrite;
            r->answers = 0;
            round_note_answer(clients, 0); /* their answers can overtake the request */
        }
    } else if (id == r->id && origin != 0) {
        round_note_answer(clients, origin);
        r->has_failed |= text.data[0] != ROUND_SAVED;
    }
}

/* Returns the origin of one whose vote has all flags of `with`, and none of `without`; or 0. */
static uint64_t awaited_peer(const struct clients *clients, unsigned with, unsigned without)
{
    const struct members *members = &clients->mesh->members;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if (round_awaits(&clients->save_round, m) &&
            (m->sender->vote.answer.flags & (with | without)) == with)
            return m->origin;
    }
    return 0;
}

static void round_end(struct clients *clients)
{
    struct save_round *r = &clients->save_round;
    const struct members *members = &clients->mesh->members;
    r->ended = r->begun;
    if (r->has_failed)
        notice_add(&clients->replica->notices, NOTICE_WARN,
                   "the save has failed on another node; its log says why");
    else if (round_has_saved(clients, r->own_save) && awaited_peer(clients, 0, 0) == 0)
        r->succeeded = r->begun;
    if (!r->is_rewrite)
        r->dump_has_failed = r->succeeded < r->ended;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if (round_awaits(r, m))
            notice_add(&clients->replica->notices, NOTICE_WARN,
                       "the save has failed, because %s does not finish its dump; check its disk",
                       m->name);
        else if (clients->rdb_saves.name != nullptr && member_is_active(m) && !has_answered(r, m))
            notice_add(&clients->replica->notices, NOTICE_WARN,
                       "%s has missed the save, so its dump is old; copy that of another node",
                       m->name);
    }
}

static void round_watch(struct clients *clients, struct moment now)
{
    struct save_round *r = &clients->save_round;
    uint64_t passed_ms = now.mono_ms - r->begun_mono_ms;
    if (awaited_peer(clients, 0, VOTE_STALLED) != 0)
        r->working_mono_ms = now.mono_ms;
    if (clients->rdb_saves.ended < r->own_save)
        r->own_ms = passed_ms;
    else if (awaited_peer(clients, 0, 0) == 0 ||
             now.mono_ms - r->working_mono_ms >= ROUND_HANG_MS ||
             passed_ms >= ROUND_PATIENCE_MS + ROUND_PATIENCE_FACTOR * r->own_ms)
        round_end(clients);
}

/* On the leader, returns the origin of a peer that has missed the last round, and can save now; or 0. */
static uint64_t round_latecomer(const struct clients *clients)
{
    const struct election *e = &clients->mesh->election;
    return e->leader == &e->self ? awaited_peer(clients, VOTE_COUNTS, VOTE_STALLED | VOTE_FETCHES)
                                 : 0;
}

void save_round_turn(struct clients *clients, struct moment now)
{
    struct save_round *r = &clients->save_round;
    const struct rdb_saves *s = &clients->rdb_saves;
    if (r->owes_answer && s->ended >= r->heard_save) {
        r->owes_answer = false;
        round_send(clients, now,
                   round_has_saved(clients, r->heard_save) ? ROUND_SAVED : ROUND_FAILED,
                   r->heard_id, 0);
    }
    if (r->ended < r->begun)
        round_watch(clients, now);
    if (r->id == 0 || now.mono_ms - r->asked_mono_ms < REPEAT_MS)
        return;
    r->asked_mono_ms = now.mono_ms;
    const uint64_t target = r->ended < r->begun ? 0 : round_latecomer(clients);
    if (r->ended < r->begun || target != 0)
        round_send(clients, now, ROUND_SAVE, r->id, target);
}
