/* Decides which writers wait for headroom, and wakes them in turn. */
#include "kv/client/throttle.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/data/headroom.h"
#include "kv/data/replica.h"
#include "kv/data/walk.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

/* A period gets this part of the room that is left. So the room lasts for the 5 s after which a silent peer no longer
 * keeps tombstones. */
#define PERIOD_PART 16u

/* Without any room, a period still gets this part of headroom_waiting_bytes(). */
#define LEAST_PART 256u

/* A backup copies its changes to its output, and adds as many bytes of its walk. */
#define CHANGE_COPIES 3u

/* Writers wait while a link has not sent this part of the backlog. The rest is for the last request. */
#define UNSENT_PART 4u

/* Writers do not wait for a link that has sent nothing for so long. */
#define PATIENCE_MS 500u

/* What clients may write in each period if a peer is slow or crowded, and if it is overfull. */
#define PERIOD_WRITTEN_BYTES (256u << 10)
#define OVERFULL_BYTES       (32u << 10)

/* A larger command waits while the changes of backups fill the headroom, even if it is the first one of the period. */
#define SMALL_COMMAND_BYTES 4096u

/* What the buffers of the kernel can still bring after the peers have slowed down. */
#define IN_FLIGHT_BYTES (12u << 20)

/* A peer is slow if it lags by so much, and by so many times as much as the quickest one. */
#define SLOW_LAG_MS     2000u
#define SLOW_LAG_FACTOR 4u

/* A slow peer is reported when writers have waited for so long, and until they have not waited for so long. */
#define SLOW_REPORT_MS 5000u

static uint64_t waiting_bytes(const struct replica *r)
{
    return replica_surplus_bytes(r) + CHANGE_COPIES * walks_moving_bytes(r);
}

static uint64_t most_waiting_bytes(const struct replica *r)
{
    return headroom_waiting_bytes(&r->config) / 2 * 3;
}

/* This ends as soon as the reader takes the changes, or counts as stalled. */
static bool changes_fill_headroom(const struct replica *r)
{
    return !list_is_empty(&r->collectors) &&
           CHANGE_COPIES * walks_moving_bytes(r) > most_waiting_bytes(r);
}

static void begin_period(struct throttle *t, const struct replica *r, struct moment now)
{
    uint64_t free_bytes = headroom_waiting_bytes(&r->config), used = waiting_bytes(r);
    uint64_t from = used > free_bytes ? used : free_bytes;
    uint64_t most = most_waiting_bytes(r), room = from < most ? most - from : 0;
    t->period_mono_ms = now.mono_ms;
    t->period_write = stamp_greater(r->last_write, r->log.last);
    t->period_written_bytes = r->written_bytes;
    t->waiting_bytes_max = from + room / PERIOD_PART + free_bytes / LEAST_PART;
}

/* During a delta, new keys arrive at once, but the deletes of old ones only with their partition. */
static unsigned own_crowding(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    const struct link *source = clients->mesh->delta_source;
    uint64_t free_bytes = headroom_waiting_bytes(&r->config);
    uint64_t data = source != nullptr && !source->delta_in.scrub ? store_data_bytes(r->store) : 0;
    uint64_t data_max = eviction_limit_bytes(r) + free_bytes / 2;
    uint64_t waiting = r->outbox.blocked ? 0 : waiting_bytes(r);
    if (data > data_max || waiting > most_waiting_bytes(r))
        return MEMBER_IS_OVERFULL;
    if ((data != 0 && data + IN_FLIGHT_BYTES > data_max) || waiting > free_bytes + free_bytes / 4)
        return MEMBER_IS_CROWDED;
    return 0;
}

static unsigned crowding_of_peers(const struct mesh *mesh)
{
    unsigned all = 0;
    for (uint32_t i = 0; i < mesh->members.count; i++)
        all |= mesh_hears(mesh->members.list[i]) ? mesh->members.list[i]->crowding : 0;
    return all;
}

static bool has_small_backlog(const struct replica *r)
{
    return r->has_peers && r->config.backlog_bytes == HEADROOM_AUTO &&
           r->backlog.capacity < HEADROOM_SHARE_BYTES_MAX;
}

/* Returns the value of replica.written_bytes from which writers wait for peers. */
static uint64_t written_bytes_max(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    unsigned crowding = crowding_of_peers(clients->mesh);
    uint64_t least = clients->throttle.period_written_bytes +
                     ((crowding & MEMBER_IS_OVERFULL) != 0 ? OVERFULL_BYTES : PERIOD_WRITTEN_BYTES);
    if (crowding != 0)
        return least;
    if (!has_small_backlog(r))
        return UINT64_MAX;
    uint64_t unsent = link_streams_unsent_bytes(clients->mesh, PATIENCE_MS);
    uint64_t most = r->backlog.capacity / UNSENT_PART;
    uint64_t fitting = r->written_bytes + (unsent < most ? most - unsent : 0);
    return fitting > least ? fitting : least;
}

/* The first session may use up all the room. So each round begins after the session that has written last. */
static void wake_in_turn(struct clients *clients)
{
    const struct session *last = nullptr;
    list_for_each (item, &clients->sessions) {
        const struct session *s = container_of(item, struct session, all);
        if (s->is_throttled && (last == nullptr || s->last_write > last->last_write))
            last = s;
    }
    for (int lap = 0; lap < 2 && last != nullptr; lap++) {
        list_for_each (item, &clients->sessions) {
            struct session *s = container_of(item, struct session, all);
            if (!s->is_throttled || (lap == 0 && s->id <= last->id))
                continue;
            s->is_throttled = false;
            session_wake(s);
        }
    }
    clients->throttle.holds = false;
}

static bool has_room(const struct clients *clients, uint64_t written_max)
{
    return clients->replica->written_bytes < written_max &&
           !changes_fill_headroom(clients->replica) &&
           waiting_bytes(clients->replica) <= clients->throttle.waiting_bytes_max;
}

/* Crowding does not show which peer is slow, because the others must keep their tombstones for it, too. */
static const struct member *find_slow_peer(const struct mesh *mesh, struct moment now)
{
    const struct member *slowest = nullptr;
    uint64_t most_ms = SLOW_LAG_MS, least_ms = UINT64_MAX;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (!mesh_is_linked(m))
            continue;
        uint64_t lag_ms = mesh_lag_ms(mesh, m, now);
        least_ms = lag_ms < least_ms ? lag_ms : least_ms;
        if (lag_ms > most_ms) {
            most_ms = lag_ms;
            slowest = m;
        }
    }
    return mesh_linked_count(mesh) == 1 || least_ms <= most_ms / SLOW_LAG_FACTOR ? slowest
                                                                                 : nullptr;
}

static void note_slow_peer(struct throttle *t, const struct mesh *mesh, struct moment now)
{
    const struct replica *r = mesh->replica;
    bool has_waited = t->waits != t->period_waits;
    bool is_for_backup = CHANGE_COPIES * walks_moving_bytes(r) > replica_surplus_bytes(r);
    const struct member *peer = has_waited && !is_for_backup ? find_slow_peer(mesh, now) : nullptr;
    t->period_waits = t->waits;
    if (peer == nullptr)
        return;
    if (t->slow_peer == nullptr || now.mono_ms >= t->slow_last_mono_ms + SLOW_REPORT_MS)
        t->slow_first_mono_ms = now.mono_ms;
    t->slow_peer = peer;
    t->slow_last_mono_ms = now.mono_ms;
}

const struct member *throttle_slow_peer(const struct throttle *t, struct moment now)
{
    bool lasts = t->slow_last_mono_ms >= t->slow_first_mono_ms + SLOW_REPORT_MS &&
                 now.mono_ms < t->slow_last_mono_ms + SLOW_REPORT_MS;
    return lasts && mesh_hears(t->slow_peer) ? t->slow_peer : nullptr;
}

void throttle_turn(struct clients *clients, struct moment now)
{
    struct throttle *t = &clients->throttle;
    const struct replica *r = clients->replica;
    bool begins = !t->is_on || now.mono_ms - t->period_mono_ms >= NODE_TICK_MS;
    t->is_on = r->config.max_memory_bytes != 0;
    clients->mesh->crowding = t->is_on ? own_crowding(clients) : 0;
    if (t->is_on && begins) {
        note_slow_peer(t, clients->mesh, now);
        begin_period(t, r, now);
    }
    if (t->is_on)
        t->written_bytes_max = written_bytes_max(clients);
    if (t->holds && (!t->is_on || begins || has_room(clients, t->written_bytes_max)))
        wake_in_turn(clients);
}

bool throttle_has_turn(const struct clients *clients)
{
    return clients->throttle.holds && has_room(clients, written_bytes_max(clients));
}

static bool is_large(const struct command_call *call)
{
    size_t bytes = 0;
    for (size_t i = 0; i < call->word_count; i++)
        bytes += call->words[i].size;
    return bytes > SMALL_COMMAND_BYTES;
}

static bool has_to_wait(const struct throttle *t, const struct command_call *call)
{
    const struct replica *r = call->replica;
    /* The flags do not tell whether a script or a transaction will write. */
    bool has_written = call->session->last_write > t->period_write;
    bool writes = call->command != nullptr && (call->command->flags & COMMAND_WRITE) != 0;
    if ((has_written || writes) && r->written_bytes >= t->written_bytes_max)
        return true;
    if (has_written && waiting_bytes(r) > t->waiting_bytes_max)
        return true;
    return changes_fill_headroom(r) && is_large(call);
}

bool throttle_holds(const struct command_call *call)
{
    struct throttle *t = &call->clients->throttle;
    if (call->served != nullptr || !has_to_wait(t, call))
        return false;
    call->session->is_throttled = t->holds = true;
    t->waits++;
    return true;
}

/* --- evictions in the background ----------------------------------------------------------- */

/* The buffers of the kernel can hold seconds of work for a peer, and a commit would wait for all of it. A peer that is far
 * behind has another problem, so waiting for it does not help. */
static bool peer_falls_behind(const struct mesh *mesh, struct moment now)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        uint64_t lag_ms = mesh_is_linked(m) ? mesh_lag_ms(mesh, m, now) : 0;
        if (lag_ms > LINK_ASK_MS && lag_ms <= LINK_AHEAD_MS)
            return true;
    }
    return false;
}

/* Young tombstones go only above their share. So the evictions must exceed it, but stop before the node is crowded. */
static bool has_room_to_shrink(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    uint64_t free_bytes = headroom_waiting_bytes(&r->config);
    if (waiting_bytes(r) > free_bytes + free_bytes / 8 || crowding_of_peers(clients->mesh) != 0)
        return false;
    return !has_small_backlog(r) || link_streams_unsent_bytes(clients->mesh, PATIENCE_MS) <
                                        r->backlog.capacity / UNSENT_PART / 2;
}

bool throttle_lets_shrink(struct clients *clients, struct moment now)
{
    struct throttle *t = &clients->throttle;
    if (now.mono_ms - t->shrunk_mono_ms < NODE_TICK_MS &&
        (!has_room_to_shrink(clients) || peer_falls_behind(clients->mesh, now)))
        return false;
    t->shrunk_mono_ms = now.mono_ms;
    return true;
}

void throttle_note_shrunk(struct throttle *t, uint64_t bytes)
{
    t->waiting_bytes_max += bytes;
}

void throttle_note_background(struct throttle *t, uint64_t written_bytes)
{
    t->period_written_bytes += written_bytes;
}
