/* Describes the setup, for a backup or for the store. */
#include "kv/client/setup_notes.h"

#include "kv/client/clients.h"
#include "kv/client/shard_map.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/data/setup_records.h"
#include "kv/disk/dump.h"
#include "kv/disk/storage.h"
#include "kv/peer/mesh.h"

static void print_setup(const struct clients *clients, struct buffer *text)
{
    if (clients->installation_id[0] != '\0')
        buffer_printf(text, SETUP_INSTALLATION ":%s\n", clients->installation_id);
    const struct node_config *config = &clients->replica->config;
    const bool has_cache_policy =
        config->cache_keys.is_set && config->eviction_policy != EVICTION_NONE;
    for (enum setting_id id = 0; id < SETTING_IDS; id++) {
        const struct shared_setting *one = &clients->mesh->settings.all[id];
        if (setting_holds(one))
            buffer_printf(text, "%s:%s\n",
                          id == SETTING_EVICTION && has_cache_policy ? SETUP_CACHE_POLICY
                                                                     : settings_name(id),
                          one->text);
    }
}

/* --- backups ---------------------------------------------------------------------------------- */

static struct bytes name_own_shard(const struct clients *clients)
{
    const struct shard_map *map = clients->shards;
    return bytes_text(map != nullptr ? map->shards[map->own].name : "");
}

/* A shard has a record also if it is empty, or a restore would give it the settings of another shard. */
static bool describe_setup(const void *owner, struct record *rec, struct buffer *text)
{
    const struct clients *clients = owner;
    print_setup(clients, text);
    *rec = setup_record(buffer_bytes(text), name_own_shard(clients));
    return rec->value.size > 0 || (clients->shards != nullptr && clients->shards->node_count > 0);
}

static bool describe_users(const void *owner, struct record *rec, struct buffer *text)
{
    const struct clients *clients = owner;
    *rec = acl_record_get(clients->replica->store);
    if (rec->stamp == 0 || acl_record_read(clients->replica->store, text) == ACL_TORN)
        return false;
    rec->since = record_since(rec) - 1; /* as in acl_record_for_backup() */
    rec->part = bytes_text(CLUSTER_RECORD_BACKUP_USERS);
    rec->value = buffer_bytes(text);
    rec->origin = setup_origin(name_own_shard(clients));
    return true;
}

void setup_notes_apply(struct dump *d, const struct clients *clients, bool with_users)
{
    d->notes = (struct dump_notes){.clients = clients,
                                   .setup = describe_setup,
                                   .users = with_users ? describe_users : nullptr};
}

/* --- the history ------------------------------------------------------------------------------ */

/* A node without data must stay blank, so that it can still start from a file, or join a cluster. */
static bool history_needs_setup(const struct clients *clients)
{
    const struct store *store = clients->replica->store;
    return clients->storage != nullptr && clients->storage->config.history_ms != 0 &&
           !clients->storage->stopping &&
           (store_live_count(store) > 0 || buffer_size(&clients->stored.table) > 0);
}

/* While the leader hides the tail of its log, the store may lack the last record. */
static bool may_write_setup(const struct clients *clients, bool leads)
{
    const struct replica *r = clients->replica;
    return stored_users_may_write(clients, leads) && !r->loading && !r->joining &&
           !r->outbox.blocked && !clients->mesh->clock_disagrees && !replica_is_paused(r) &&
           clients->script_session == nullptr &&
           !(leads && oplog_has_tail(&r->log) && !r->log.is_open);
}

/* False if the store still lacks it. */
static bool store_setup(struct replica *r, struct moment now, bool leads, struct bytes setup)
{
    if (bytes_equal(setup, cluster_records_get(r->store, CLUSTER_RECORD_SETUP)))
        return true;
    replica_begin(r);
    if (leads)
        replica_use_log(r, 0);
    int error = cluster_records_write(r, now, CLUSTER_RECORD_SETUP, setup);
    (void)replica_commit(r);
    return error == 0;
}

void setup_notes_turn(struct clients *clients, struct moment now, uint64_t *seen)
{
    struct replica *r = clients->replica;
    const struct election *e = &clients->mesh->election;
    /* First, because a follower never gets to set *seen, and counting the keys is slow. */
    if (!stored_users_may_write(clients, r->log.term != 0))
        return;
    const uint64_t state = hash_seeded(bytes_text(clients->installation_id),
                                       hash_mix(clients->mesh->settings.generation, 1) +
                                           *cluster_records_changes(r->store));
    if (state == *seen || !history_needs_setup(clients))
        return;
    const bool leads =
        r->log.term != 0 && election_may_run(clients->mesh, now) && !e->hides_tail && !e->stands_in;
    if (!may_write_setup(clients, leads))
        return;
    struct buffer text;
    buffer_init(&text, r->allocator);
    print_setup(clients, &text);
    if (!buffer_failed(&text) && store_setup(r, now, leads, buffer_bytes(&text)))
        *seen = state;
    buffer_close(&text);
}
