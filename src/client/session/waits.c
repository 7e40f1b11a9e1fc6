/* Follows syncs and confirmations from turn to turn, and adds up their times. */
#include "kv/client/waits.h"

#include "session_internal.h"

#include "kv/data/replica_log.h"
#include "kv/disk/storage.h"

const char *wait_cause_name(enum wait_cause cause)
{
    static const char *const NAMES[WAIT_CAUSES] = {"cpu", "disk", "peers"};
    return NAMES[cause];
}

static void add_waits(struct wait_sum *sum, struct wait_sum more)
{
    sum->count += more.count;
    sum->us += more.us;
    sum->longest_us = more.longest_us > sum->longest_us ? more.longest_us : sum->longest_us;
}

static void note_long_wait(struct waits *w, uint64_t mono_ms, enum wait_cause cause, uint64_t us)
{
    const uint64_t number = minute_slice_number(mono_ms);
    struct wait_slice *slice = &w->slices[number % MINUTE_SLICES];
    if (slice->number != number)
        *slice = (struct wait_slice){.number = number};
    add_waits(&slice->sums[cause], (struct wait_sum){1, us, us});
}

/* cause: the disk or the peers. */
static void note_wait(struct waits *w, const struct clients *clients, struct moment now,
                      enum wait_cause cause, uint64_t us)
{
    histogram_add(&w->durations[cause], us, 1);
    slowlog_note_latency(clients->slowlog, cause == WAIT_DISK ? LATENCY_DISK : LATENCY_PEERS, now,
                         us);
    if (us >= WAIT_LONG_US)
        note_long_wait(w, now.mono_ms, cause, us);
}

static void end_running_wait(struct waits *w, const struct clients *clients, struct moment now,
                             enum wait_cause cause)
{
    if (w->running_us[cause] > 0)
        note_wait(w, clients, now, cause, w->running_us[cause]);
    w->running_us[cause] = 0;
}

/* --- the disk -------------------------------------------------------------------------------- */

/* Without --fsync always, no reply waits for a sync. */
static void follow_disk(struct waits *w, const struct clients *clients, struct moment now,
                        uint64_t passed_us)
{
    const struct replica *r = clients->replica;
    const uint64_t sync = r->waits_for_sync && r->sync_mono_ms != 0 ? clients->storage->syncs : 0;
    if (w->sync != 0)
        w->running_us[WAIT_DISK] += passed_us;
    if (w->sync != sync)
        end_running_wait(w, clients, now, WAIT_DISK);
    w->sync = sync;
}

/* --- the peers ------------------------------------------------------------------------------- */

/* A delegated reply has left the leader, but still waits for the tail. */
static bool find_awaited_claim(const struct clients *clients, struct election_claim *claim)
{
    if (oplog_has_tail(&clients->replica->log)) {
        *claim = (struct election_claim){.written = clients->replica->log.last};
        return true;
    }
    if (list_is_empty(&clients->routes_waiting))
        return false;
    const struct route *r = container_of(clients->routes_waiting.next, struct route, waiting);
    *claim = r->older.claim;
    return r->older.bytes > 0 && !r->older.confirmed;
}

static bool lacks_acks(const struct clients *clients, const struct command_wait *wait)
{
    const uint64_t origin = replica_origin_of(clients->replica, wait->of_log);
    return mesh_confirmations(clients->mesh, origin, wait->stamp) < wait->peers;
}

/* WAIT does not count: its client may ask for more peers than there are. */
static void find_awaited_acks(const struct clients *clients, struct command_wait *acks)
{
    list_for_each (item, &clients->waiting) {
        const struct command_wait *wait =
            session_first_wait(container_of(item, struct session, waiting));
        if (wait != nullptr && !wait->counts && !wait->counts_synced && lacks_acks(clients, wait)) {
            *acks = *wait;
            return;
        }
    }
}

static bool still_awaits_peers(struct waits *w, const struct clients *clients)
{
    if (w->term != 0)
        return w->term == clients->replica->log.term &&
               !election_confirms(clients->mesh, &w->claim);
    return w->acks.wanted && !list_is_empty(&clients->waiting) && lacks_acks(clients, &w->acks);
}

static void await_peers_anew(struct waits *w, const struct clients *clients)
{
    const struct replica *r = clients->replica;
    const bool has_voters = r->log.term != 0 && clients->mesh->election.voters > 1;
    w->term = has_voters && find_awaited_claim(clients, &w->claim) ? r->log.term : 0;
    w->acks.wanted = false;
    if (w->term == 0 && r->config.min_acks > 0)
        find_awaited_acks(clients, &w->acks);
}

/* The peers are not to blame before this node has done its own part. */
static bool awaits_only_peers(const struct waits *w, const struct replica *r)
{
    if (w->term != 0)
        return !r->request.paused && replica_log_kept(r).end.stamp >= w->claim.written;
    return w->acks.wanted && (!w->acks.synced || replica_is_durable(r, w->acks.stamp));
}

static void follow_peers(struct waits *w, const struct clients *clients, struct moment now,
                         uint64_t passed_us)
{
    if (w->peers_are_due)
        w->running_us[WAIT_PEERS] += passed_us;
    if (!still_awaits_peers(w, clients)) {
        end_running_wait(w, clients, now, WAIT_PEERS);
        await_peers_anew(w, clients);
    }
    w->peers_are_due = awaits_only_peers(w, clients->replica);
}

/* --- turns ----------------------------------------------------------------------------------- */

/* A long turn is a wait of its own: the disk or the peers may have answered early in it. */
void waits_end_turn(struct waits *w, const struct clients *clients, struct moment now,
                    struct turn_times turn)
{
    uint64_t passed_us = turn.idle_us;
    if (clients->replica->loading) /* it serves no clients yet */
        return;
    if (turn.busy_us >= WAIT_LONG_US)
        note_long_wait(w, now.mono_ms, WAIT_CPU, turn.busy_us);
    else
        passed_us += turn.busy_us;
    if (turn.writing_us >= WAIT_LONG_US)
        note_wait(w, clients, now, WAIT_DISK, turn.writing_us);
    if (clients->storage != nullptr)
        follow_disk(w, clients, now, passed_us);
    if (clients->mesh->members.count > 0 || w->term != 0 || w->acks.wanted)
        follow_peers(w, clients, now, passed_us);
}

struct wait_sum waits_of_minute(const struct waits *w, uint64_t mono_ms, enum wait_cause cause)
{
    const uint64_t running_us = w->running_us[cause];
    struct wait_sum sum = {};
    if (running_us >= WAIT_LONG_US)
        sum = (struct wait_sum){1, running_us, running_us};
    for (size_t i = 0; i < MINUTE_SLICES; i++) {
        if (minute_has_slice(mono_ms, w->slices[i].number))
            add_waits(&sum, w->slices[i].sums[cause]);
    }
    return sum;
}
