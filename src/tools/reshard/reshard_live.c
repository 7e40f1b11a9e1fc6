/* Moves slots while clients use them: one hand-over for each pair of shards. docs/internals/resharding.md has the protocol. */
#include "../shared/mirror.h"
#include "reshard_state.h"

#include "kv/base/check.h"

#include <inttypes.h>

#define PROGRESS_MS 10000u

/* The pause begins after a round that was this short, or no shorter than the one before. */
#define SHORT_ROUND_MS 20u

/* A hand-over gives up after so many rounds that were too long and did not shrink, or pauses that ran out. */
#define SLOW_ROUNDS_MAX 20u
#define PAUSES_MAX      3u

/* If the writers outrun the copier, each round is longer than the last. So a hand-over also gives up when two
 * or more rounds that did not shrink have taken this long. */
#define SLOW_ROUNDS_MS 20000u

/* A move gives up after so many flushes of a source. */
#define RESTARTS_MAX 5u

/* If this program dies after GIVE, the probes of the other shards need a moment to learn of it. */
#define HOLD_SPARE_MS 2000u
#define HOLD_MS_MAX   10000u

struct slot_move {
    struct reshard *r;
    uint32_t from, to;
    bool is_first; /* the target has no slots yet */
    bool moves[SHARD_SLOTS];
    uint32_t slot_count;
    struct mirror mirror;
    uint64_t paused_at_ms, progress_at_ms;
};

static bool key_moves(const void *context, struct bytes key)
{
    const struct slot_move *move = context;
    return move->moves[shard_slot_of(key)];
}

/* A power cut may cost the last writes, but no old keys. A shard without a disk, or with --fsync no, confirms nothing. */
static void await_disk(struct remote *target)
{
    remote_query(target, "INFO"); /* CONFIG is often renamed */
    if (remote_number(target, "aof_enabled") == 0 || remote_field_is(target, "fsync", "no"))
        return;
    remote_ask(target, "WAITAOF 1 0 30000", 0, nullptr);
    remote_read(target, '*');
    if (remote_read(target, ':').number != 1)
        remote_fail(target, STATUS_SERVER, "its disk has not confirmed the copies within 30 s");
    remote_read(target, ':');
}

static void tell_progress(struct mirror *m)
{
    struct slot_move *move = container_of(m, struct slot_move, mirror);
    if (upstream_clock_ms() < move->progress_at_ms + PROGRESS_MS)
        return;
    fprintf(move->r->messages, "%s -> %s: %" PRIu64 " keys copied so far", m->source.name,
            m->target.name, m->copier.copied);
    if (m->round_ms > 0)
        fprintf(move->r->messages, "; the last round of changes took %" PRIu64 " ms", m->round_ms);
    fputc('\n', move->r->messages);
    move->progress_at_ms = upstream_clock_ms();
}

/* An operator who deletes a user can overlook a shard without slots. So that shard follows the source until it gets some. */
static void follow_users(struct slot_move *move)
{
    struct mirror *m = &move->mirror;
    if (move->is_first && mirror_is_intact(m))
        reshard_share_users(&m->source, &m->target, &move->r->copied_users[move->to]);
}

static void copy_slots_once(struct slot_move *move)
{
    struct reshard *r = move->r;
    struct mirror *m = &move->mirror;
    reshard_open(r, &m->source, move->from);
    reshard_open(r, &m->tracker, move->from);
    reshard_open(r, &m->target, move->to);
    m->wants = key_moves;
    m->context = move;
    m->on_progress = tell_progress;
    mirror_begin(m);
    /* JOIN is a write. So all writes from before the tracking are committed when the scan begins. */
    remote_run(&m->tracker, "RESHARD JOIN %" PRIu64, r->run);
    remote_run(&m->source, "RESHARD JOIN %" PRIu64, r->run);
    remote_run(&m->target, "RESHARD JOIN %" PRIu64, r->run);
    /* Until a node has the plan, its local port accepts writes to these slots. */
    remote_run(&m->source, "TRANSFER AWAIT");
    follow_users(move);
    move->progress_at_ms = upstream_clock_ms();
    while (mirror_copy_some(m))
        tell_progress(m);
    await_disk(&m->target);
}

/* Runs rounds until the next one probably fits into a pause. False if none does. */
static bool catch_up_with_writes(struct slot_move *move)
{
    struct mirror *m = &move->mirror;
    uint64_t shortest_ms = UINT64_MAX, slow_ms = 0;
    for (uint32_t slow = 0; slow < SLOW_ROUNDS_MAX && mirror_is_intact(m);) {
        mirror_round(m);
        bool shrinks = m->round_ms < shortest_ms;
        if (m->round_ms <= move->r->max_pause_ms / 2 && (m->round_ms <= SHORT_ROUND_MS || !shrinks))
            return mirror_is_intact(m);
        tell_progress(m);
        if (shrinks) {
            shortest_ms = m->round_ms;
            continue;
        }
        slow_ms += m->round_ms;
        if (++slow >= 2 && slow_ms >= SLOW_ROUNDS_MS)
            break;
    }
    return false;
}

/* Sends HOLD to all shards but the source. Only the target's answer matters for the keys. */
static bool hold_other_shards(struct slot_move *move, uint64_t hold_ms)
{
    struct reshard *r = move->r;
    uint8_t digits[BYTES_DIGITS_MAX];
    hold_ms = hold_ms < HOLD_MS_MAX ? hold_ms : HOLD_MS_MAX;
    const struct bytes duration = bytes_of(digits, bytes_print_u64(hold_ms, digits));
    reshard_ask_bystanders(r, move->from, move->to, "RESHARD HOLD", duration);
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        if (i != move->from && i != move->to)
            remote_read(&r->leaders[i], '+');
    }
    const struct eviction_rule *rule = &r->evictions[move->to];
    const struct bytes words[] = {duration, bytes_text(eviction_policy_name(rule->policy)),
                                  bytes_text(rule->cache_keys.text)};
    const size_t count = !eviction_rule_evicts(rule) ? 1 : rule->cache_keys.is_set ? 3 : 2;
    remote_ask(&move->mirror.target, "RESHARD HOLD", count, words);
    remote_read(&move->mirror.target, '+');
    return move->mirror.target.status == 0;
}

/* True if the source has given the slots away. */
static bool pause_and_give(struct slot_move *move)
{
    struct mirror *m = &move->mirror;
    uint64_t most_ms = move->r->max_pause_ms;
    move->paused_at_ms = upstream_clock_ms();
    remote_run(&m->tracker, "RESHARD PAUSE %" PRIu64, most_ms);
    mirror_last_round(m);
    follow_users(move);
    if (mirror_is_intact(m) && hold_other_shards(move, most_ms + HOLD_SPARE_MS)) {
        remote_ask(&m->tracker, "RESHARD GIVE", 0, nullptr);
        if (remote_read(&m->tracker, ':').number == 1)
            return true;
    }
    const uint64_t paused_ms = upstream_clock_ms() - move->paused_at_ms;
    reshard_note_wait(move->r, paused_ms < most_ms ? paused_ms : most_ms);
    hold_other_shards(move, 1);
    return false;
}

static int explain_long_pause(const struct slot_move *move)
{
    const struct mirror *m = &move->mirror;
    if (m->copier.large.count > 0)
        steps_object(&move->r->steps, STATUS_FAILED, nullptr,
                     "a key that changes is copied whole, and \"%s\" has %" PRIu64 " KiB",
                     m->copier.large.largest, m->copier.large.largest_bytes >> 10);
    return steps_object(&move->r->steps, STATUS_FAILED, nullptr,
                        "the writes of shard %s could wait for more than %" PRIu64
                        " ms: the last round took %" PRIu64 " ms for %" PRIu64
                        " keys. Raise --max-pause, or wait until clients write less",
                        m->source.name, move->r->max_pause_ms, m->round_ms, m->round_keys);
}

/* The target comes first, because clients wait there. */
static int complete_hand_over(const struct slot_move *move)
{
    struct reshard *r = move->r;
    int status = reshard_send_map(r, move->to, "RESHARD ADOPT");
    reshard_note_wait(r, upstream_clock_ms() - move->paused_at_ms);
    reshard_note_wait(r, move->mirror.copier.longest_ms);
    r->swept = 0;
    status = status != 0 ? status : reshard_send_map(r, move->from, "RESHARD ADOPT");
    if (status == 0)
        status = reshard_send_map_to_bystanders(r, move->from, move->to, "RESHARD ADOPT");
    status = status != 0 ? status : reshard_sweep(r, move->from);
    if (status == 0)
        fprintf(r->messages,
                "%s -> %s: moved %" PRIu32 " slots with %" PRIu64 " keys; writes waited %" PRIu64
                " ms\n",
                r->map.shards[move->from].name, r->map.shards[move->to].name, move->slot_count,
                r->swept, r->waited_ms);
    return status;
}

/* The source accepts no plan until the target serves its gateways, and their logins are among its users. */
static int admit_gateways(const struct slot_move *move)
{
    struct reshard *r = move->r;
    struct remote *source = &r->leaders[move->from], *target = &r->leaders[move->to];
    reshard_share_users(source, target, &r->copied_users[move->to]);
    return reshard_take_failure(r, source->status != 0 ? source : target);
}

/* Moves all slots that go the same way as this one. If the source was flushed, moves none, and returns 0. */
static int hand_over(struct reshard *r, uint32_t first)
{
    struct slot_move move = {.r = r, .from = r->current.owners[first], .to = r->map.owners[first]};
    struct mirror *m = &move.mirror;
    bool given = false;
    r->waited_ms = 0;
    move.is_first = !reshard_has_slots(r, move.to);
    for (uint32_t slot = first; slot < SHARD_SLOTS; slot++) {
        move.moves[slot] = r->current.owners[slot] == move.from && r->map.owners[slot] == move.to;
        move.slot_count += move.moves[slot];
        if (move.moves[slot])
            r->current.owners[slot] = (uint8_t)move.to;
    }
    reshard_next_version(r);
    int status = move.is_first ? admit_gateways(&move) : 0;
    status = status != 0 ? status : reshard_spread_plan(r, move.from, move.to);
    if (status != 0)
        return status;
    copy_slots_once(&move);
    for (uint32_t i = 0; i < PAUSES_MAX && !given && catch_up_with_writes(&move); i++)
        given = pause_and_give(&move);
    if (mirror_failure(m) != nullptr)
        status = reshard_take_failure(r, mirror_failure(m));
    else if (!given && !m->is_void)
        status = explain_long_pause(&move);
    mirror_close(m);
    if (given)
        return complete_hand_over(&move);
    if (status == 0)
        fprintf(r->messages,
                "simple-kv: shard %s was flushed, or could not name all changed keys\n",
                r->map.shards[move.from].name);
    int called_off = status == STATUS_CONNECT ? status : reshard_take_over(r);
    return status != 0 ? status : called_off;
}

int reshard_live(struct reshard *r)
{
    int status = 0;
    for (uint32_t slot = 0; status == 0 && slot < SHARD_SLOTS; slot++) {
        for (uint32_t i = 0; status == 0 && r->current.owners[slot] != r->map.owners[slot]; i++)
            status = i < RESTARTS_MAX ? hand_over(r, slot) : STATUS_FAILED;
    }
    return status;
}
