/* A file in the data directory reaches only this node, and only its shard. ./kv-cli.sh restore reaches all. */
#include "initial_choice.h"

#include "kv/client/backup_slots.h"
#include "kv/formats/segment_file.h"
#include "kv/server/arrivals.h"
#include "kv/server/last_member.h"

bool initial_choice_is_lone(const struct file_disk *d, const struct options *o)
{
    return o->peer_count == 0 && o->discover[0] == 0 && o->shards_file[0] == 0 &&
           o->bootstrap_expect <= 1 &&
           (!arrivals_has_members(d->directory) || last_member_is(d->directory));
}

void initial_choice_tell_ignored(const struct file_disk *d, const struct options *o,
                                 struct log *log)
{
    log_write(
        log, LOG_LEVEL_WARN,
        "%s in the data directory is ignored, as in Redis, because appendonly is yes; the node "
        "keeps its data. To load the file, %s",
        o->dump_name,
        initial_choice_is_lone(d, o)
            ? "stop the node, put the file there, and move the files "
              "journal-* and snapshot-* and the append-only files elsewhere"
            : "use simple-kv restore");
}

void initial_choice_tell_unsure(const struct file_disk *d, const struct options *o,
                                const char *name, struct log *log)
{
    log_write(log, LOG_LEVEL_WARN,
              "%s has the same content as in the last run, so the node keeps the data of its "
              "journal. If you have put it back to restore it, keep a copy, because the next save "
              "overwrites it; then %s",
              name,
              initial_choice_is_lone(d, o)
                  ? "start the node from that copy in an empty data directory"
                  : "start a Redis from that copy, and use simple-kv import");
}

bool initial_choice_may_replace(const struct file_disk *d, const struct options *o,
                                const char *name, bool is_meant, struct log *log)
{
    bool is_lone = initial_choice_is_lone(d, o);
    if (is_lone && is_meant)
        return true;
    bool is_dump = strcmp(name, o->dump_name) == 0;
    const char *how = is_dump ? "move it elsewhere, start the node, and use simple-kv restore"
                              : "move it elsewhere, start the node, start a Redis from the moved "
                                "files, and use simple-kv import redis://HOST:PORT";
    if (!is_dump)
        log_write(log, LOG_LEVEL_WARN,
                  "the node and %s may each have writes that the other lacks. simple-kv import "
                  "from a Redis with these files combines them: it overwrites keys of the same "
                  "name, and deletes none",
                  name);
    log_write(log, LOG_LEVEL_ERROR,
              "cannot start: %s was put into the data directory, but the node has data. To "
              "keep this data, move %s elsewhere. To restore its keys, %s",
              name, name,
              is_lone ? "move the files journal-* and snapshot-* elsewhere instead" : how);
    return false;
}

static bool is_foreign_key(const struct backup_slots *slots, const struct record *rec,
                           const struct shard_map *map)
{
    return rec->kind != RECORD_CLUSTER && rec->kind != RECORD_EXPIRY && !rec->tombstone &&
           rec->database == 0 && map->owners[shard_slot_of(rec->key)] != map->own &&
           !backup_slots_disown(slots, rec);
}

bool initial_choice_fits_shard(FILE *backup, const char *name, const struct shard_map *map,
                               struct allocator *allocator, struct log *log)
{
    struct segment_file f;
    struct segment_entry e;
    struct backup_slots *slots = allocator_zalloc(allocator, sizeof *slots);
    bool fits = segment_file_open(&f, backup, allocator) == 0 && slots != nullptr;
    const char *why = fits ? "it has other slots than this shard" : "out of memory";
    bool has_header = fits && segment_file_header(&f) == 0;
    while (has_header && fits && !slots->are_stated && segment_file_next(&f, &e) > 0) {
        if (e.kind != ENTRY_RECORD)
            continue;
        backup_slots_note(slots, &e.record);
        fits = !is_foreign_key(slots, &e.record, map);
    }
    fits = fits && (!slots->are_named || backup_slots_fit(slots, map, map->own));
    if (!fits)
        log_write(log, LOG_LEVEL_ERROR,
                  "cannot start from %s in the data directory: %s; move it elsewhere, start the "
                  "node, and use simple-kv restore, which sends each key to its shard",
                  name, why);
    segment_file_close(&f);
    allocator_free(allocator, slots);
    return fits;
}
