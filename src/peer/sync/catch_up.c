/* Chooses the link that brings what this node lacks. Links only note what they receive, because the
 * choice depends on all of them. */
#include "kv/peer/catch_up.h"

#include "sync.h"

#include "../members/repair.h"
#include "kv/base/check.h"

/* Returns true if the sender's backlog closes the whole gap. It does not if the sender has records
 * of other origins that are missing here: one of them may have deleted a record that is in the
 * backlog. After damage to this node's disk, everything must be compared. */
static bool stream_suffices(const struct link *l)
{
    const struct mesh *mesh = l->mesh;
    if (vector_get(&l->replica->vector, l->origin) < l->floor || l->replica->refilling)
        return false;
    for (uint32_t i = 0; i < l->vector.count; i++) {
        const struct vector_entry *e = &l->vector.entries[i];
        if (e->origin != l->origin && !vector_covers(&l->replica->vector, e->origin, e->stamp) &&
            !link_origin_flows(mesh, e->origin))
            return false;
    }
    return true;
}

static bool is_silent(const struct link *l, struct moment now)
{
    return now.mono_ms - l->heard_mono_ms >= l->replica->config.leader_timeout_ms;
}

/* Returns true if another peer's delta is bringing the writes with which the stream would begin. */
static bool stream_would_repeat(const struct link *l, struct moment now)
{
    const struct link *source = l->mesh->delta_source;
    if (source == nullptr || source->delta_in.scrub || is_silent(source, now))
        return false;
    const struct vector *brings =
        source->delta_in.begun ? &source->delta_in.vector : &source->vector;
    return vector_get(brings, l->origin) > vector_get(&l->replica->vector, l->origin);
}

static void ask_for_stream(struct link *l)
{
    CHECK(l->state == LINK_HOLD && l->mesh->delta_source != l);
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, vector_get(&l->replica->vector, l->origin));
    frame_end(&l->out, begun, FRAME_STREAM);
    l->state = LINK_LIVE;
    l->gap_open = false;
}

static void ask_for_delta(struct link *l, struct moment now)
{
    l->delta_wanted = false;
    delta_in_ask(l, now.mono_ms, false, 0, 0);
    if (l->state == LINK_HOLD) {
        l->state = LINK_LIVE;
        link_open_gap(l);
    }
}

static void consider(struct link *l, struct moment now)
{
    struct mesh *mesh = l->mesh;
    if (l->replica->refilling && !repair_may_fetch(l))
        return;
    /* The other end had nothing at its last delta, and has got data since. */
    if (l->replica->refilling && mesh->delta_source == nullptr && repair_is_complete(l, &l->vector))
        l->delta_wanted = true;
    if (l->state == LINK_HOLD && mesh->delta_source != l) {
        l->delta_wanted = !stream_suffices(l) || stream_would_repeat(l, now);
        if (!l->delta_wanted)
            ask_for_stream(l);
    }
    /* Request one delta at a time, with the latest vector, so that no record is sent twice. */
    if (l->delta_wanted && mesh->delta_source == nullptr && replica_take_store(l->replica))
        ask_for_delta(l, now);
}

/* Returns true if records noted as missing are still missing, and no stream is bringing them. */
static bool still_ahead(const struct link *l)
{
    const struct mesh *mesh = l->mesh;
    for (uint32_t i = 0; i < l->ahead_theirs.count; i++) {
        const struct vector_entry *e = &l->ahead_theirs.entries[i];
        uint64_t now_here = vector_get(&l->replica->vector, e->origin);
        const struct link *stream = link_stream_of(mesh, e->origin);
        /* An incomplete frame counts, too: on a slow link, a large one takes long. */
        bool arrives = stream != nullptr &&
                       link_unhandled_bytes(stream) + buffer_size(&stream->unfinished) > 0;
        bool moves = arrives || (link_origin_flows(mesh, e->origin) &&
                                 now_here > vector_get(&l->ahead_ours, e->origin));
        if (now_here < e->stamp && !moves)
            return true;
    }
    return false;
}

void catch_up_hurry(struct link *from, const struct vector *wanted, struct moment now)
{
    bool lacks = false;
    if (from == nullptr || from->state != LINK_LIVE)
        return;
    for (uint32_t i = 0; i < wanted->count && !lacks; i++) {
        const struct vector_entry *e = &wanted->entries[i];
        const struct link *stream = link_stream_of(from->mesh, e->origin);
        lacks = !vector_covers(&from->replica->vector, e->origin, e->stamp) &&
                (stream == nullptr || is_silent(stream, now));
    }
    struct link *source = from->mesh->delta_source;
    if (!lacks || (source == from && !from->delta_in.scrub))
        return;
    from->delta_wanted = true;
    if (source != nullptr && is_silent(source, now))
        link_fail(source, "it fell silent during a delta, and the election needs another one");
}

bool catch_up_is_under_way(const struct mesh *mesh)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct link *l = mesh->members.list[i]->receiver;
        if (l != nullptr &&
            (l->gap_open || l->delta_wanted || (mesh->delta_source == l && !l->delta_in.scrub)))
            return true;
    }
    return false;
}

/* --- scrubs ----------------------------------------------------------------------------------
 *
 * If a digest differs from the sender's, this node compares that group of partitions. Most
 * differences are records on their way. Others are visible in no vector, such as the last writes of
 * a node that died before all peers had them. */

/* Returns true if a stream is far behind what the sender has. A scrub would bring all these records, too, only for
 * merge.c to leave them to the stream. */
static bool awaits_stream(const struct link *l)
{
    for (uint32_t i = 0; i < l->vector.count; i++) {
        const struct vector_entry *e = &l->vector.entries[i];
        uint64_t here = vector_get(&l->replica->vector, e->origin);
        if (stamp_elapsed_ms(here, e->stamp) >= LINK_AHEAD_MS &&
            link_origin_flows(l->mesh, e->origin))
            return true;
    }
    return false;
}

static bool may_ask(const struct link *l)
{
    return l->state == LINK_LIVE && !l->gap_open && !l->delta_wanted &&
           l->mesh->delta_source == nullptr && !awaits_stream(l);
}

static void ask_for_scrub(struct link *l, uint64_t mono_ms, uint32_t group)
{
    l->replica->counters.scrubs++;
    delta_in_ask(l, mono_ms, true, group, 1);
}

/* Compares the next group that differs, unless another delta is wanted or being received. */
static void scrub(struct link *l, uint64_t mono_ms)
{
    struct link_scrub *s = &l->scrub;
    if (!s->under_way || !may_ask(l))
        return;
    if (s->left < STORE_GROUPS
            ? !replica_take_store(l->replica)
            : !replica_borrow_store(l->replica, mono_ms, &l->digest_refused_mono_ms))
        return;
    if (s->whole) {
        ask_for_scrub(l, mono_ms, (s->group + STORE_GROUPS - 1) % STORE_GROUPS);
        s->whole = false;
        return;
    }
    while (s->left > 0 && s->budget > 0) {
        uint32_t group = s->group;
        s->group = (group + 1) % STORE_GROUPS;
        s->left--;
        if (store_group_digest(l->replica->store, group) != s->told[group]) {
            ask_for_scrub(l, mono_ms, group);
            return;
        }
    }
    s->under_way = false;
}

/* --- all links ------------------------------------------------------------------------------- */

static bool receives(const struct link *l)
{
    return l->role == LINK_RECEIVER && (l->state == LINK_HOLD || l->state == LINK_LIVE);
}

void catch_up(struct mesh *mesh, struct moment now)
{
    if (replica_is_paused(mesh->replica))
        return;
    list_for_each (item, &mesh->links) {
        struct link *l = container_of(item, struct link, all);
        if (receives(l))
            consider(l, now);
    }
    /* Scrub last: records that are known to be missing are more urgent. */
    list_for_each (item, &mesh->links) {
        struct link *l = container_of(item, struct link, all);
        if (l->scrub.under_way && receives(l) && !mesh->replica->joining)
            scrub(l, now.mono_ms);
    }
}

/* A delta would bring the records of the missing entries without their receipts, and end this node's log. If the leader has
 * frozen, the election brings the entries. */
static bool awaits_election(const struct link *l, struct moment now)
{
    const struct election *e = &l->mesh->election;
    bool is_leader_silent = e->leader_link != nullptr &&
                            now.mono_ms - e->leader_link->heard_mono_ms >= LINK_HEARTBEAT_MS;
    return (is_leader_silent || now.mono_ms - e->leaderless_mono_ms < LINK_AHEAD_MS) &&
           oplog_is_before(l->replica->log.now.end, oplog_position_of(&l->vector));
}

/* If the other end has more than this node, notes both vectors. If records are still missing
 * LINK_AHEAD_MS later, a delta is wanted. */
static void note_open(struct link *l, struct moment now)
{
    struct mesh *mesh = l->mesh;
    if (mesh->delta_source == l && !delta_in_has_work(l) &&
        now.mono_ms - l->delta_in.mono_ms >= LINK_DELTA_MS)
        link_fail(l, "the delta that was asked for brought nothing for %u ms", LINK_DELTA_MS);
    if (l->state != LINK_LIVE || mesh->delta_source == l || l->delta_wanted)
        return;
    if (l->ahead_mono_ms != 0) {
        if (now.mono_ms - l->ahead_mono_ms < LINK_AHEAD_MS || awaits_election(l, now))
            return;
        l->ahead_mono_ms = 0;
        l->delta_wanted = still_ahead(l);
        if (l->delta_wanted)
            return;
    }
    if (vector_covers_vector(&l->replica->vector, &l->vector))
        return;
    if (vector_copy(&l->ahead_theirs, &l->vector) != 0 ||
        vector_copy(&l->ahead_ours, &l->replica->vector) != 0)
        return; /* out of memory: the next tick tries again */
    l->ahead_mono_ms = now.mono_ms;
}

void catch_up_tick(struct mesh *mesh, struct moment now)
{
    list_for_each (item, &mesh->links) {
        struct link *l = container_of(item, struct link, all);
        if (receives(l))
            note_open(l, now);
    }
    catch_up(mesh, now);
}
