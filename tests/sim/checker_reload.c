/* Invariant 24: a copy of a node's disk, loaded by another process, gives the data that the node has.
 *
 * A restart seldom shows a wrong journal, because snapshots soon replace it. So the checker loads copies all the time. */
#include "checker_internal.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

/* Returns a sum over the living records of a partition. A value that has expired may be a tombstone by now. */
static uint64_t sum_partition(struct store *store, uint32_t partition, uint64_t latest_ms)
{
    struct store_cursor c;
    struct record rec;
    uint64_t sum = 0;
    store_cursor_open(&c, store, partition);
    while (store_cursor_next(&c, &rec)) {
        if (rec.tombstone || record_expired(&rec, latest_ms))
            continue;
        sum += hash_mix(hash_mix(record_identity(&rec), hash_key(rec.value)),
                        hash_mix(rec.stamp, record_since(&rec)));
    }
    store_cursor_close(&c);
    return sum;
}

static void compare_stores(struct sim *s, const struct sim_node *n, struct store *loaded)
{
    struct store *own = n->node->replica.store;
    uint64_t latest_ms = checker_latest_ms(s);
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++) {
        if ((store_partition_stamp_max(own, p) | store_partition_stamp_max(loaded, p)) != 0 &&
            sum_partition(own, p, latest_ms) != sum_partition(loaded, p, latest_ms))
            sim_fail(s, 24, "the disk of %s gives other data than the node has, in partition %u",
                     n->name, p);
    }
}

/* True if the files are intact, and have all that the node has merged. */
static bool is_written(const struct sim_node *n)
{
    const struct storage *storage = n->disk.storage;
    return storage != nullptr && !storage->fatal && storage->error == 0 && !n->disk.harmed &&
           storage->recovery.pass != RECOVERY_SALVAGE && n->node->replica.outbox.records == 0 &&
           !replica_is_paused(&n->node->replica) && !n->node->replica.log.is_open;
}

void checker_reload(struct sim *s, const struct sim_node *n)
{
    struct memory_disk copy;
    struct storage_config config = n->disk.config;
    struct replica other = {};
    int left;
    if (!is_written(n))
        return;
    config.read_only = true;
    memory_disk_init(&copy, s->plan.seed);
    memory_disk_copy(&copy, &n->disk.memory);
    memory_disk_crash(&copy, MEMORY_KILL);
    CHECK(replica_init(&other, &n->config, &s->plain, sim_now(s, n)) == 0);
    struct storage *storage = storage_new(&other, &copy.disk, &config);
    CHECK(storage != nullptr);
    while ((left = storage_recover(storage, sim_now(s, n))) > 0) {
    }
    if (left != 0)
        sim_fail(s, 24, "the disk of %s cannot be loaded: %s", n->name, storage->reason);
    else
        compare_stores(s, n, other.store);
    storage_free(storage);
    replica_close(&other);
    memory_disk_close(&copy);
}
