/* Loads a replica without clients and peers, and dumps it. */
#include "rewound.h"

#include "kv/client/backup_slots.h"
#include "kv/client/stored_users.h"
#include "kv/data/acl_record.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/data/setup_records.h"
#include "kv/disk/dump.h"
#include "kv/options/escape.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define REWOUND_BACKLOG_BYTES (1u << 20) /* the minimum; the backlog stays empty */
#define REWOUND_SLICE_BYTES   (256u << 10)

/* For the keys that --inexact names. */
#define REWOUND_KEYS_SHOWN      20u
#define REWOUND_KEY_BYTES_SHOWN 100u

/* --- the slots of a shard ------------------------------------------------------------------ */

static bool rewound_name_slots(struct dump_view *v, struct record *rec, struct buffer *text)
{
    const struct backup_slots *slots = v->clients;
    *rec = backup_slots_record(slots->named, text);
    return true;
}

static bool rewound_hides(const struct dump_view *v, const struct record *rec)
{
    return !rec->flush && backup_slots_hide(v->clients, rec);
}

static bool rewound_holds(struct dump_view *, bool)
{
    return true;
}

/* Like shard_view_apply(), with the map that the shard had stored. Until then, a shard has the slots of the epoch 1, because
 * none can move without a stored map. later: the history that may have this map, or NULL. */
static void rewound_apply_slots(struct dump *d, struct backup_slots *slots,
                                const struct rewind *later)
{
    const struct store *store = d->replica->store;
    struct record map = {.kind = RECORD_CLUSTER,
                         .part = bytes_text(CLUSTER_RECORD_BACKUP_MAP),
                         .value = cluster_records_get(store, CLUSTER_RECORD_MAP)};
    struct bytes name = cluster_records_get(store, CLUSTER_RECORD_SHARD);
    bool is_early = map.value.size == 0 && later != nullptr;
    if (is_early) {
        map.value = buffer_bytes(&later->first_map);
        name = bytes_text(later->shard);
    }
    if (map.value.size == 0)
        return;
    backup_slots_note(slots, &map);
    uint32_t own = shard_map_index(&slots->map, name);
    if (own == slots->map.shard_count || (is_early && slots->map.version.epoch != 1))
        return;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        slots->named[slot] = slots->map.owners[slot] == own;
    d->view = (struct dump_view){.clients = slots,
                                 .name_slots = rewound_name_slots,
                                 .hides = rewound_hides,
                                 .holds = rewound_holds};
}

/* --- the backup ---------------------------------------------------------------------------- */

static int rewound_dump(struct chain *c, struct replica *r, const struct rewind_point *point,
                        struct recall_shard *shard)
{
    struct chains *all = c->all;
    struct segment_header header = {.kind = SEGMENT_BACKUP,
                                    .created_ms = point->stamp_ms,
                                    .origin = r->last_origin != 0 ? r->last_origin : r->origin};
    struct backup_slots *slots = allocator_zalloc(r->allocator, sizeof *slots);
    struct buffer out;
    struct dump d;
    int error = 0;
    if (slots == nullptr)
        return -ENOMEM;
    buffer_init(&out, r->allocator);
    dump_begin(&d, r, &header);
    d.header.may_have_changes = false; /* so readers need only one pass */
    rewound_apply_slots(&d, slots, point->is_of_shard ? &c->rewind : nullptr);
    shard->names_slots = d.view.clients != nullptr;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        shard->slots[slot] = !shard->names_slots || slots->named[slot] != 0;
    all->doing = "writing the backup";
    for (bool more = true; more && error == 0; buffer_truncate(&out, 0)) {
        more = dump_read(&d, REWOUND_SLICE_BYTES, &out);
        error = buffer_failed(&out) ? -ENOMEM : d.walk.error;
        if (error == 0 && buffer_size(&out) > 0 &&
            fwrite(buffer_bytes(&out).data, buffer_size(&out), 1, shard->backup) != 1)
            error = -errno;
        chains_show_progress(all, dump_percent(&d));
    }
    if (error == 0 && fflush(shard->backup) != 0)
        error = -errno;
    chains_clear_progress(all);
    dump_end(&d);
    buffer_close(&out);
    allocator_free(r->allocator, slots);
    return error;
}

/* --- what it has --------------------------------------------------------------------------- */

/* Returns false after the last record. */
static bool rewound_next(struct store_cursor *cursor, struct record *rec)
{
    for (uint32_t work = 0; cursor->open; work = 0) {
        if (store_pass_next(cursor, &work, DUMP_SLICE_ENTRIES, rec))
            return true;
    }
    return false;
}

static uint64_t rewound_count_expired(struct store *store, uint64_t now_ms)
{
    struct store_cursor cursor;
    struct record rec;
    uint64_t expired = 0;
    if (store_expiring_count(store) > 0) {
        store_pass_begin(&cursor, store, STORE_KEYS, 0, STORE_PARTITIONS);
        while (rewound_next(&cursor, &rec))
            expired += !rec.tombstone && record_expired(&rec, now_ms);
    }
    return expired;
}

static void rewound_print_keys(uint64_t keys, uint64_t expired)
{
    fprintf(stderr, "keys       %" PRIu64, keys);
    if (expired > 0)
        fprintf(stderr, ", without %" PRIu64 " that %s expired since", expired,
                expired == 1 ? "has" : "have");
    fputc('\n', stderr);
}

static void rewound_print_inexact(struct replica *r)
{
    struct store_cursor cursor;
    struct record rec;
    uint64_t count = 0, last = 0;
    fputs("warning    inexact: the node may have lacked a part of the requests for these keys\n",
          stderr);
    store_pass_begin(&cursor, r->store, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (rewound_next(&cursor, &rec)) {
        if (vector_covers(&r->vector, rec.origin, rec.stamp) ||
            record_hash(rec.database, rec.key) == last)
            continue;
        last = record_hash(rec.database, rec.key);
        if (++count > REWOUND_KEYS_SHOWN)
            continue;
        char key[REWOUND_KEY_BYTES_SHOWN];
        escape_text(key, sizeof key, (const char *)rec.key.data, rec.key.size, ESCAPE_TEXT);
        fprintf(stderr, "warning      database %u: %s\n", rec.database, key);
    }
    if (count > REWOUND_KEYS_SHOWN)
        fprintf(stderr, "warning      and %" PRIu64 " more\n", count - REWOUND_KEYS_SHOWN);
}

/* The backup has neither the users nor the setup. */
static int rewound_take_users(const struct store *store, struct recall_shard *shard)
{
    struct buffer table;
    buffer_init(&table, shard->users.allocator);
    (void)acl_record_read(store, &table);
    for (struct bytes rest = buffer_bytes(&table); rest.size > 0; shard->user_count++) {
        struct stored_line line = stored_lines_take(&rest);
        stored_lines_add_to_list(&shard->users, &line);
    }
    buffer_append(&shard->setup, cluster_records_get(store, CLUSTER_RECORD_SETUP));
    bool has_failed =
        buffer_failed(&table) || buffer_failed(&shard->setup) || buffer_failed(&shard->users);
    buffer_close(&table);
    return has_failed ? -ENOMEM : 0;
}

/* --- loading ------------------------------------------------------------------------------- */

/* r: zeroed; the caller closes it, also after an error. */
static int rewound_load(struct replica *r, struct chain *c, const struct rewind_point *point,
                        struct moment now)
{
    struct node_config config = {.name = "rewind",
                                 .cluster = "rewind",
                                 .version = "",
                                 .advertise_host = "",
                                 .origin = 1,
                                 .max_clock_drift_ms = 1,
                                 .max_value_bytes = RECORD_VALUE_BYTES_MAX,
                                 .backlog_bytes = REWOUND_BACKLOG_BYTES};
    snprintf(c->all->reason, sizeof c->all->reason, "out of memory");
    int error = replica_init(r, &config, &c->all->allocator, now);
    return error != 0 ? error : chain_load(c, point, r, now);
}

int rewound_count(struct chain *c, const struct rewind_point *point, struct moment now,
                  uint64_t *keys)
{
    struct replica r = {};
    int error = rewound_load(&r, c, point, now);
    *keys =
        error != 0 ? 0 : store_live_count(r.store) - rewound_count_expired(r.store, now.wall_ms);
    replica_close(&r);
    return error;
}

int rewound_write(struct chain *c, const struct rewind_point *point, struct moment now,
                  struct recall_shard *shard)
{
    struct chains *all = c->all;
    struct replica r = {};
    int error = rewound_load(&r, c, point, now);
    if (error == 0)
        error = rewound_take_users(r.store, shard);
    if (error == 0 && (error = rewound_dump(c, &r, point, shard)) != 0) {
        snprintf(all->reason, sizeof all->reason, "cannot write the backup: %s; it is incomplete",
                 strerror(-error));
        error = error == -ENOENT ? -EIO : error;
    }
    if (error == 0) {
        uint64_t expired = rewound_count_expired(r.store, now.wall_ms);
        shard->keys = store_live_count(r.store) - expired;
        shard->reached_ms = point->written_ms;
        rewound_print_keys(shard->keys, expired);
    }
    if (error == 0 && !point->exact)
        rewound_print_inexact(&r);
    if (error == 0 && point->in_walk)
        fputs("warning    inexact: the node was writing its oldest snapshot then, so any key that "
              "was changed soon after may be incomplete\n",
              stderr);
    replica_close(&r);
    return error;
}
