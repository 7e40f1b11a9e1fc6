/* Reads and changes the cluster record with the slots. */
#include "kv/client/handover.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/pubsub.h"
#include "kv/client/shard_keys.h"
#include "kv/client/shard_text.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/leader/election.h"
#include "kv/peer/mesh.h"
#include "kv/peer/versions.h"

#define ASK_AGAIN_MS 1000u

/* Shards that start together wait for each other briefly. That is not worth a warning. */
#define WAIT_UNLOGGED_MS 2000u

#define PAST_SAMPLE_RECORDS 4096u

/* The parts of the record. The epoch of a missing map is 0. */
struct slots_record {
    struct shard_map current, planned;
    uint8_t roles[SHARD_SLOTS];
};

/* Returns the record, which the caller frees. NULL if out of memory, or if it is not valid. */
static struct slots_record *read_slots_record(const struct replica *r)
{
    struct bytes text = cluster_records_get(r->store, CLUSTER_RECORD_MAP);
    struct slots_record *rec = allocator_zalloc(r->allocator, sizeof *rec);
    if (rec == NULL || text.size == 0 ||
        (shard_text_take_map(&text, &rec->current) &&
         shard_text_take_runs(&text, rec->roles, SLOT_ROLES) &&
         (text.size == 0 || shard_text_take_map(&text, &rec->planned))))
        return rec;
    allocator_free(r->allocator, rec);
    return NULL;
}

/* --- the map in force ------------------------------------------------------------------------- */

static void end_hold(struct clients *clients)
{
    clients->handover.hold_mono_ms = 0;
    clients->handover.asks_again = false;
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (s->is_paused)
            session_wake(s);
        s->is_paused = false;
    }
}

/* Returns the latest version that this node has, or that a probe has found. 0.4.0 also shows that of a backup, without a token. */
static struct shard_version newest_version(const struct shard_map *map)
{
    struct shard_version newest = map->version;
    for (const struct shard_node *n = map->nodes; n < map->nodes + map->node_count; n++) {
        if (n->version.token != 0 && n->version.epoch > newest.epoch)
            newest = n->version;
    }
    return newest;
}

static bool awaits_first_probes(const struct shard_map *map)
{
    for (uint32_t i = 0; map->version.epoch == 0 && i < map->shard_count; i++) {
        if (i != map->own && shard_map_best(map, i)->health == SHARD_NODE_UNKNOWN)
            return true;
    }
    return false;
}

void handover_await_probes(struct clients *clients, struct moment now)
{
    if (clients->shards != NULL && awaits_first_probes(clients->shards))
        clients->handover.hold_mono_ms = now.mono_ms + clients->replica->config.leader_timeout_ms;
}

void handover_ask_again(struct clients *clients, struct moment now)
{
    struct handover *h = &clients->handover;
    if (h->hold_mono_ms != 0 || now.mono_ms < h->next_ask_mono_ms)
        return;
    h->asks_again = true;
    h->hold_mono_ms = now.mono_ms + ASK_AGAIN_MS;
    h->next_ask_mono_ms = h->hold_mono_ms + ASK_AGAIN_MS;
}

/* A member whose format is not known yet proves nothing: all nodes of a wiped shard begin so. */
static bool has_run_older_version(const struct mesh *mesh)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (m->forgotten_ms == 0 && m->format != 0 && m->format < RECORD_FORMAT)
            return true;
    }
    return mesh->replica->has_old_journal;
}

/* Consent lasts, because no slot can move without storing a map here. */
static void judge_file(struct clients *clients)
{
    struct handover *h = &clients->handover;
    const struct shard_map *map = clients->shards;
    struct shard_consent wait = {.obstacle = CONSENT_GIVEN};
    h->may_store = false;
    if (map->version.epoch == 0 && map->node_count > 0) {
        wait = shard_consent_of(map);
        h->may_store = wait.may_store && !h->is_behind;
        h->is_upgraded = h->is_upgraded || has_run_older_version(clients->mesh);
        if (wait.obstacle == CONSENT_GIVEN)
            h->agreed_slots = map->version.slots;
        if (map->is_whole || h->is_upgraded || h->agreed_slots == map->version.slots)
            wait.obstacle = CONSENT_GIVEN;
    }
    if (wait.obstacle != CONSENT_GIVEN)
        shard_consent_describe(map, wait, h->wait_text);
    else if (h->log_mono_ms == UINT64_MAX && handover_waits(h))
        notice_add(&clients->replica->notices, NOTICE_INFO,
                   "this shard no longer waits for other shards");
    if (wait.obstacle != h->wait.obstacle || wait.shard != h->wait.shard)
        h->log_mono_ms = 0;
    h->wait = wait;
}

void handover_judge_probes(struct clients *clients)
{
    struct handover *h = &clients->handover;
    const struct shard_map *map = clients->shards;
    struct shard_version newest = newest_version(map);
    h->plan_counts = false;
    for (const struct shard_node *n = map->nodes; n < map->nodes + map->node_count; n++)
        h->plan_counts |= h->planned.epoch != 0 && shard_version_is_same(n->version, h->planned);
    h->is_behind = newest.slots != map->version.slots && !shard_version_is_same(newest, h->planned);
    judge_file(clients);
    if (h->hold_mono_ms != 0 && h->planned.epoch == 0 &&
        (h->asks_again ? !handover_waits(h) : !awaits_first_probes(map)))
        end_hold(clients);
}

const char *handover_doubt(const struct handover *h)
{
    if (h->is_outdated)
        return "this node cannot use the stored map: memory is short, or --shards lists too much";
    if (handover_waits(h))
        return h->wait_text;
    if (h->is_behind)
        return "this shard has missed a move of slots; give all nodes the newest map, and run "
               "kv-cli.sh reshard with it";
    return NULL;
}

enum shard_stance handover_stance(const struct clients *clients)
{
    const struct handover *h = &clients->handover;
    if (h->led == 0 || h->led != clients->mesh->election.began || h->is_outdated ||
        !shard_version_is_same(h->committed, clients->shards->version))
        return STANCE_UNSURE;
    if (h->planned.epoch != 0)
        return STANCE_PLANS;
    return versions_allow(clients->mesh, RECORD_FORMAT, NULL, 0) ? STANCE_READY : STANCE_MIXED;
}

enum shard_past handover_past(const struct clients *clients)
{
    const struct handover *h = &clients->handover;
    if (clients->shards->version.epoch != 0)
        return PAST_NONE;
    if (clients->shards->is_whole)
        return PAST_WHOLE;
    return h->is_upgraded || h->agreed_slots != 0 ? PAST_FILE : PAST_NONE;
}

/* The file has the addresses, and the record has the slots. Without a file, the only shard has all slots. */
static bool combine_maps(struct shard_map *map, const struct handover *h,
                         const struct slots_record *rec)
{
    *map = *h->file;
    if (rec->current.version.epoch == 0 && h->is_whole) {
        map->is_whole = true;
        memset(map->owners, map->own, sizeof map->owners);
        shard_map_seal(map);
    }
    if (rec->current.version.epoch == 0 || map->node_count == 0)
        return true;
    memcpy(map->roles, rec->roles, sizeof map->roles);
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        map->has_role[map->roles[slot]] = true;
    for (uint32_t i = 0; i < rec->current.shard_count; i++)
        shard_map_add(map, &rec->current, i);
    return shard_map_copy_slots(map, &rec->current);
}

/* If the map takes slots away, the subscriptions to their channels end, and clients drop their caches. map: taken. */
static void put_map_in_force(struct clients *clients, struct shard_map *map, struct moment now)
{
    struct shard_map *old = clients->shards;
    bool loses = false;
    for (uint32_t slot = 0; slot < SHARD_SLOTS && !loses; slot++)
        loses = old->owners[slot] == old->own && map->owners[slot] != map->own;
    shard_map_inherit(map, old);
    if (old != clients->handover.file)
        allocator_free(clients->replica->allocator, old);
    clients->shards = map;
    if (!loses)
        return;
    tracking_drop_all(&clients->tracking);
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (s->is_sharded)
            pubsub_keep_shard_channels(s, now, shards_have);
    }
}

void handover_refresh(struct clients *clients, struct moment now)
{
    struct handover *h = &clients->handover;
    struct replica *r = clients->replica;
    uint64_t changes = *cluster_records_changes(r->store);
    if (changes == h->seen && !h->file_is_new)
        return;
    struct slots_record *rec = read_slots_record(r);
    struct shard_map *map = allocator_alloc(r->allocator, sizeof *map);
    h->is_outdated = rec == NULL || map == NULL || !combine_maps(map, h, rec);
    if (h->is_outdated) {
        allocator_free(r->allocator, map);
    } else {
        if (h->file_is_new && map->version.slots != h->file->version.slots)
            notice_add(&r->notices, NOTICE_WARN,
                       "the slots in the file of --shards do not count, because this shard has "
                       "%s; to move slots, run kv-cli.sh reshard",
                       map->is_whole ? "data of all slots" : "stored others");
        h->seen = changes;
        h->file_is_new = false;
        h->planned = rec->planned.version;
        put_map_in_force(clients, map, now);
        handover_judge_probes(clients);
    }
    allocator_free(r->allocator, rec);
}

void handover_use_file(struct clients *clients, struct shard_map *file, struct moment now)
{
    struct handover *h = &clients->handover;
    if (h->file != clients->shards)
        allocator_free(clients->replica->allocator, h->file);
    h->file = file;
    h->file_is_new = true;
    if (clients->shards == NULL) /* there must be a map, even if the memory runs out now */
        clients->shards = file;
    handover_refresh(clients, now);
}

/* 0.4.0 has not stored the name of the shard. If one shard has all slots, it is then taken for this one. */
static void note_foreign_slots(struct handover *h, const struct shard_map *stored,
                               struct bytes name)
{
    uint32_t own = shard_map_index(stored, name);
    if (name.size == 0 && shard_map_range_end(stored, 0) == SHARD_SLOTS)
        own = stored->owners[0];
    h->has_foreign = own == stored->shard_count || stored->shards[own].slot_count < SHARD_SLOTS;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        if (stored->owners[slot] == own)
            h->foreign[slot / 8] &= (uint8_t) ~(1u << slot % 8);
    }
}

bool handover_lacks_file(struct clients *clients)
{
    struct handover *h = &clients->handover;
    struct replica *r = clients->replica;
    uint64_t changes = *cluster_records_changes(r->store);
    if (changes == h->foreign_seen || (h->file != NULL && h->file->node_count > 0))
        return h->has_foreign;
    h->has_foreign = cluster_records_get(r->store, CLUSTER_RECORD_MAP).size > 0;
    struct slots_record *rec = h->has_foreign ? read_slots_record(r) : NULL;
    memset(h->foreign, UINT8_MAX, sizeof h->foreign);
    if (rec != NULL)
        note_foreign_slots(h, &rec->current, cluster_records_get(r->store, CLUSTER_RECORD_SHARD));
    /* If the record cannot be read, all slots count as foreign until the next try. */
    if (rec != NULL || !h->has_foreign)
        h->foreign_seen = changes;
    allocator_free(r->allocator, rec);
    return h->has_foreign;
}

/* --- steps ------------------------------------------------------------------------------------ */

static uint32_t own_index(const struct clients *clients, const struct shard_map *map)
{
    return shard_map_index(map, bytes_text(clients->shards->shards[clients->shards->own].name));
}

/* Puts rec->planned in force. Keys become stale only if they have gone to their new shard as planned. */
static void enact_map(const struct clients *clients, struct slots_record *rec)
{
    bool as_planned = shard_version_is_same(rec->planned.version, clients->handover.planned);
    uint32_t own = own_index(clients, &rec->planned);
    rec->current = rec->planned;
    rec->planned.version.epoch = 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        uint8_t *role = &rec->roles[slot];
        if (rec->current.owners[slot] == own || (*role == SLOT_LEAVING && !as_planned))
            *role = SLOT_PLAIN;
        else if (*role == SLOT_LEAVING || *role == SLOT_EXPECTED)
            *role = SLOT_STALE;
    }
}

static const char *plan_map(const struct clients *clients, struct slots_record *rec)
{
    uint32_t own = own_index(clients, &rec->current), next = own_index(clients, &rec->planned);
    if (rec->current.version.epoch == 0 || clients->handover.planned.epoch != 0 ||
        clients->shards->has_role[SLOT_STALE])
        return "a plan needs RESHARD ADOPT and RESHARD SWEEP first";
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        bool has = rec->current.owners[slot] == own;
        if (has != (rec->planned.owners[slot] == next))
            rec->roles[slot] = has ? SLOT_LEAVING : SLOT_EXPECTED;
    }
    return NULL;
}

/* Shards without slots are left out, so that they are gone once the files lack them. All shards that store the same slots get the
 * same version. */
static void take_file(const struct shard_map *file, struct shard_map *first)
{
    for (uint32_t i = 0; i < file->shard_count; i++) {
        if (file->shards[i].slot_count > 0)
            shard_map_add(first, file, i);
    }
    CHECK(shard_map_copy_slots(first, file));
    first->version.epoch = 1;
    first->version.token = first->version.slots | 1;
}

static const char *take_step(const struct clients *clients, struct slots_record *rec,
                             enum handover_step step, struct bytes map)
{
    if (step == HANDOVER_FIRST) {
        take_file(clients->shards, &rec->current);
        return NULL;
    }
    if (step == HANDOVER_TOUCH || step == HANDOVER_SWEPT) {
        for (uint32_t slot = 0; step == HANDOVER_SWEPT && slot < SHARD_SLOTS; slot++)
            rec->roles[slot] = rec->roles[slot] == SLOT_STALE ? SLOT_GONE : rec->roles[slot];
        return NULL;
    }
    if (step != HANDOVER_COMPLETE && !shard_text_take_map(&map, &rec->planned))
        return "expected a map as RESHARD MAP returns it";
    if (rec->planned.version.epoch <= rec->current.version.epoch &&
        (step != HANDOVER_ADOPT ||
         !shard_version_is_same(rec->planned.version, rec->current.version)))
        return "expected a map with a later epoch";
    if (step == HANDOVER_PLAN)
        return plan_map(clients, rec);
    enact_map(clients, rec);
    return NULL;
}

static bool write_slots_record(struct replica *r, struct moment now, const struct slots_record *rec)
{
    struct buffer text;
    buffer_init(&text, r->allocator);
    if (rec->current.version.epoch != 0) {
        shard_text_add_map(&text, &rec->current);
        shard_text_add_runs(&text, rec->roles);
    }
    if (rec->planned.version.epoch != 0)
        shard_text_add_map(&text, &rec->planned);
    bool written = !buffer_failed(&text) &&
                   cluster_records_write(r, now, CLUSTER_RECORD_MAP, buffer_bytes(&text)) == 0;
    buffer_close(&text);
    return written;
}

static bool write_own_name(const struct clients *clients, struct moment now)
{
    struct bytes name = bytes_text(clients->shards->shards[clients->shards->own].name);
    return bytes_equal(name, cluster_records_get(clients->replica->store, CLUSTER_RECORD_SHARD)) ||
           cluster_records_write(clients->replica, now, CLUSTER_RECORD_SHARD, name) == 0;
}

const char *handover_write(struct clients *clients, struct moment now, enum handover_step step,
                           struct bytes map)
{
    struct replica *r = clients->replica;
    struct slots_record *rec = clients->handover.is_outdated ? NULL : read_slots_record(r);
    const char *refusal = rec == NULL ? "out of memory" : take_step(clients, rec, step, map);
    if (refusal == NULL && !(write_own_name(clients, now) && write_slots_record(r, now, rec)))
        refusal = "out of memory, or the disk takes no writes";
    allocator_free(r->allocator, rec);
    clients->handover.unlogged = r->request.logged ? 0 : r->last_write;
    handover_refresh(clients, now);
    return refusal;
}

/* --- by itself -------------------------------------------------------------------------------- */

static void log_wait(struct clients *clients, struct moment now)
{
    struct handover *h = &clients->handover;
    if (h->log_mono_ms == 0)
        h->log_mono_ms = now.mono_ms + WAIT_UNLOGGED_MS;
    if (now.mono_ms < h->log_mono_ms)
        return;
    h->log_mono_ms = UINT64_MAX;
    notice_add(&clients->replica->notices, NOTICE_WARN, "clients get TRYAGAIN, because %s",
               h->wait_text);
}

static bool may_store_file(const struct clients *clients)
{
    const struct shard_map *map = clients->shards;
    /* A wiped node can lead alone until its peers dial it, and they have the real record. */
    if (clients->replica->log.term == 0 && map->shards[map->own].node_count > 1)
        return false;
    /* A tool that has read the epoch 0 relies on it. */
    list_for_each (item, &clients->sessions) {
        if (container_of(item, struct session, all)->moves_keys)
            return false;
    }
    return !clients->handover.is_outdated && versions_allow(clients->mesh, RECORD_FORMAT, NULL, 0);
}

/* True if the foreign slots have at least half of their share of a sample of the keys. Strays are fewer. */
static bool has_keys_of_all_slots(struct store *store, const struct shard_map *map)
{
    struct store_cursor cursor;
    struct record rec;
    uint32_t work = 0, keys = 0, foreign = 0;
    store_pass_begin(&cursor, store, STORE_KEYS, 0, STORE_PARTITIONS);
    while (store_pass_next(&cursor, &work, PAST_SAMPLE_RECORDS, &rec)) {
        if (rec.tombstone || rec.flush || rec.database != 0)
            continue;
        keys++;
        foreign += map->owners[shard_slot_of(rec.key)] != map->own;
    }
    store_cursor_close(&cursor);
    return foreign > 0 &&
           2 * foreign * SHARD_SLOTS >= keys * (SHARD_SLOTS - map->shards[map->own].slot_count);
}

/* A wiped shard, or one from a backup, has only run with --shards. A cluster without keys is as good as a new one. */
static void judge_past(struct clients *clients)
{
    struct handover *h = &clients->handover;
    struct replica *r = clients->replica;
    const struct shard_map *map = clients->shards;
    if (h->committed.epoch != 0)
        r->was_unsharded = h->is_whole = false;
    if (map->version.epoch != 0 || map->node_count == 0 || h->is_outdated)
        return;
    h->has_rival = h->has_rival || shard_consent_finds_rival(map, h->file);
    r->was_unsharded = !h->has_rival && (r->was_unsharded || shard_consent_finds_whole(map));
    if (r->joining)
        return;
    /* The journal of an older version does not tell. Its keys count only if all other shards are new. */
    if (!h->is_sampled)
        h->seems_whole = r->has_old_journal && has_keys_of_all_slots(r->store, map);
    h->is_sampled = true;
    if (h->has_rival || r->was_unsharded || newest_version(map).epoch != 0)
        h->seems_whole = false;
    r->was_unsharded = (r->was_unsharded || (h->seems_whole && h->may_store)) &&
                       (h->is_whole || !store_is_empty(r->store));
    h->file_is_new = h->is_whole != r->was_unsharded;
    h->is_whole = r->was_unsharded;
}

/* Meanwhile, the shard neither consents nor stores. Another one of its nodes may know more. */
static bool past_is_open(const struct clients *clients)
{
    const struct shard_map *map = clients->shards;
    for (uint32_t i = 0; map->version.epoch == 0 && i < map->node_count; i++) {
        if (map->nodes[i].shard == map->own && map->nodes[i].health == SHARD_NODE_UNKNOWN)
            return true;
    }
    return map->version.epoch == 0 && clients->handover.seems_whole;
}

void handover_turn(struct clients *clients, struct moment now)
{
    struct handover *h = &clients->handover;
    struct replica *r = clients->replica;
    if (h->hold_mono_ms != 0 && now.mono_ms >= h->hold_mono_ms)
        end_hold(clients);
    /* A tail that the leader has taken back nearly always returns. Clients need not see the map go back and forth. */
    if (r->loading || replica_is_paused(r) || clients->script_session != NULL ||
        (r->log.term != 0 && oplog_has_tail(&r->log) && !r->log.is_open))
        return;
    handover_refresh(clients, now);
    judge_past(clients);
    handover_refresh(clients, now);
    if (handover_waits(h) && !r->joining)
        log_wait(clients, now);
    const struct election *e = &clients->mesh->election;
    if (!election_may_run(clients->mesh, now) || e->hides_tail || past_is_open(clients))
        return;
    h->led = e->began;
    bool stores = h->may_store && may_store_file(clients);
    h->may_store = false; /* until the next probe */
    if (!(stores || h->plan_counts) || r->outbox.blocked || clients->mesh->clock_disagrees)
        return;
    replica_begin(r);
    replica_use_log(r);
    handover_write(clients, now, stores ? HANDOVER_FIRST : HANDOVER_COMPLETE, bytes_of(NULL, 0));
    replica_commit(r);
}

/* Other shards act on the answer to a probe. So it must show nothing that a failure could take back. */
void handover_tick(struct clients *clients)
{
    struct handover *h = &clients->handover;
    struct replica *r = clients->replica;
    if (!replica_take_store(r) || (h->unlogged != 0 && !replica_is_durable(r, h->unlogged)))
        return;
    struct bytes text = cluster_records_get(r->store, CLUSTER_RECORD_MAP);
    shard_text_take_version(&text, &h->committed);
}
