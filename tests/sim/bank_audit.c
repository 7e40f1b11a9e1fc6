/* Adds up the amounts of the bank: on a node, on its disk after a crash, and in its backups. mixed.h has the exception. */
#include "bank.h"

#include "mixed.h"
#include "parts.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

#include <stdlib.h>

#define DISK_ONE_IN   40u /* turns */
#define BACKUP_ONE_IN 20u

static int64_t amount_of(const struct record *rec)
{
    char text[8] = "";
    if (rec->tombstone || rec->value.size == 0)
        return 0;
    if (rec->kind == RECORD_COUNT)
        return (int64_t)get_u64(rec->value.data);
    memcpy(text, rec->value.data,
           rec->value.size < sizeof text ? rec->value.size : sizeof text - 1);
    return strtoll(text, nullptr, 10);
}

int64_t bank_sum(struct store *store)
{
    int64_t sum = 0;
    struct store_cursor c;
    struct record rec;
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++) {
        if (store_partition_stamp_max(store, p) == 0)
            continue;
        uint32_t work = 0;
        store_pass_begin(&c, store, STORE_RECORDS, p, p + 1);
        while (store_pass_next(&c, &work, UINT32_MAX, &rec))
            sum += rec.database == BANK_DATABASE ? amount_of(&rec) : 0; /* stories use another */
    }
    return sum;
}

/* Starts another process from the disk, and checks its sum. */
static void audit_files(struct sim *s, const struct sim_node *n, struct memory_disk *disk,
                        const char *what)
{
    struct storage_config config = n->disk.config;
    int left;
    config.read_only = true;
    struct replica other = {};
    CHECK(replica_init(&other, &n->config, &s->plain, sim_now(s, n)) == 0);
    struct storage *storage = storage_new(&other, &disk->disk, &config);
    CHECK(storage != nullptr);
    while ((left = storage_recover(storage, sim_now(s, n))) > 0) {
    }
    int64_t sum = bank_sum(other.store);
    if (left != 0)
        sim_fail(s, 27, "%s of %s cannot be loaded: %s", what, n->name, storage->reason);
    else if (sum != 0)
        sim_fail(s, 27, "%s of %s has half of a request: the sum is %lld", what, n->name,
                 (long long)sum);
    storage_free(storage);
    replica_close(&other);
    memory_disk_close(disk);
}

static void audit_disk(struct sim *s, struct sim_node *n)
{
    struct memory_disk copy;
    memory_disk_init(&copy, hash_mix(s->plan.seed, s->events));
    memory_disk_copy(&copy, &n->disk.memory);
    memory_disk_crash(&copy, disk_crash_drawn(s));
    audit_files(s, n, &copy, "the disk");
}

static void audit_backup(struct sim *s, struct sim_node *n)
{
    struct memory_disk disk;
    memory_disk_init(&disk, s->plan.seed);
    memory_disk_add(&disk, "bank.backup", buffer_bytes(&n->bank.backup));
    audit_files(s, n, &disk, "a backup");
}

/* A backup goes on by one record in each turn. */
static void go_on_with_backup(struct sim *s, struct sim_node *n)
{
    struct sim_bank *b = &n->bank;
    if (!b->backs_up && !s->healing && random_below(&s->disks, BACKUP_ONE_IN) == 0) {
        dump_begin(&b->dump, &n->node->replica, &(struct segment_header){.kind = SEGMENT_BACKUP});
        buffer_init(&b->backup, &s->plain);
        b->backs_up = true;
    }
    if (!b->backs_up || dump_read(&b->dump, s->healing ? SIZE_MAX : 1, &b->backup))
        return;
    if (!n->mixed.store)
        audit_backup(s, n);
    bank_close(n);
}

static void audit_node(struct sim *s, struct sim_node *n)
{
    uint64_t digest = store_digest(n->node->replica.store);
    if (n->mixed.store || n->bank.digest == digest)
        return;
    n->bank.digest = digest;
    int64_t sum = bank_sum(n->node->replica.store);
    if (sum != 0)
        sim_fail(s, 27, "%s has half of a request: the sum is %lld", n->name, (long long)sum);
}

void bank_audit(struct sim *s, struct sim_node *n)
{
    if (s->plan.parts != PARTS_BANK || n->stranger)
        return;
    mixed_look(s, n);
    if (!replica_is_paused(&n->node->replica)) { /* else it answers BUSY */
        audit_node(s, n);
        go_on_with_backup(s, n);
    }
    if (n->disk.storage != nullptr && !n->mixed.disk && !s->healing &&
        (replica_is_paused(&n->node->replica) || random_below(&s->disks, DISK_ONE_IN) == 0))
        audit_disk(s, n);
}

/* Each look at the clock takes a millisecond, so a script pauses at its second one. */
static uint64_t read_clock(void *owner)
{
    return ((struct sim_bank *)owner)->clock_us += 1000;
}

void bank_open(struct sim *s, struct sim_node *n)
{
    if (s->plan.parts != PARTS_BANK)
        return;
    mixed_open(n);
    n->bank = (struct sim_bank){};
    n->node->replica.config.script_timeout_ms = 1;
    n->node->clients.host = (struct node_host){.owner = &n->bank, .monotonic_us = read_clock};
}

void bank_close(struct sim_node *n)
{
    if (!n->bank.backs_up)
        return;
    dump_end(&n->bank.dump);
    buffer_close(&n->bank.backup);
    n->bank.backs_up = false;
}
