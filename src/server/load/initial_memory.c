/* Starts a node in memory only from its dump.rdb. The records are those that a node with a journal would make of this
 * dump, so peers that join later treat them in the same way: see kv/data/rdb_origin.h. */
#include "kv/server/initial_backup.h"

#include "initial_choice.h"
#include "initial_dump.h"

#include "kv/data/replica.h"
#include "kv/formats/flat_file.h"
#include "kv/server/own_dump.h"

#include <errno.h>
#include <unistd.h>

static bool convert_for_memory(FILE *backup, FILE *dump, const struct options *o,
                               const struct shard_map *map, struct progress *progress)
{
    struct allocator allocator = allocator_of_c_library();
    if (!initial_dump_convert_into(backup, dump, o, progress, &allocator))
        return false;
    rewind(backup);
    return map == nullptr ||
           initial_choice_fits_shard(backup, o->dump_name, map, &allocator, progress->log);
}

/* Once all nodes have stopped, none knows which dump is the newest. An older one would bring deleted keys back. */
static bool leaves_dump_out(const struct options *o, const char *path, const struct log *log)
{
    const bool has_peers = o->peer_count > 0 || o->discover[0] != '\0';
    if (!has_peers && !own_dump_had_peers(o->dump_dir))
        return false;
    own_dump_disown(o->dump_dir);
    log_write(log, LOG_LEVEL_WARN,
              "%s is not loaded: this node has no journal, and its %s may have deleted keys of "
              "the dump. If all nodes have restarted, load the newest of their dumps with "
              "simple-kv import %s. The next save keeps this one as %s.NUMBER.kept",
              o->dump_name, has_peers ? "peers" : "former peers", path, o->dump_name);
    return true;
}

bool initial_backup_of_dump(FILE **backup, const struct options *o, const struct shard_map *map,
                            struct progress *progress)
{
    char path[2 * OPTIONS_TEXT_MAX];
    *backup = nullptr;
    if (o->dump_dir[0] == '\0')
        return true;
    snprintf(path, sizeof path, "%s/%s", o->dump_dir, o->dump_name);
    /* A directory that the node cannot enter has no dump for it. */
    if (access(path, F_OK) != 0 || leaves_dump_out(o, path, progress->log))
        return true;
    FILE *dump = fopen(path, "rbe"), *made = dump == nullptr ? nullptr : flat_file_temporary();
    if (made == nullptr)
        log_write(progress->log, LOG_LEVEL_ERROR, "cannot start from %s in the data directory: %s",
                  o->dump_name, strerror(errno));
    else if (convert_for_memory(made, dump, o, map, progress))
        *backup = made;
    else
        fclose(made);
    if (dump != nullptr)
        fclose(dump);
    return *backup != nullptr;
}

static int restore_entries(struct segment_file *f, struct replica *r, struct vector *vector,
                           struct vector *dropped)
{
    struct segment_entry e;
    int error = segment_file_header(f), more = 0;
    while (error == 0 && (more = segment_file_next(f, &e)) > 0) {
        if (e.kind == ENTRY_RECORD)
            error = replica_restore_record(r, &e.record);
        else if (e.kind == ENTRY_MARK && e.mark.type == MARK_VECTOR)
            error = mark_vectors(&e.mark, vector, dropped);
    }
    return error != 0 ? error : more;
}

int initial_backup_restore(FILE *backup, struct replica *r)
{
    struct segment_file file;
    struct vector vector, dropped;
    vector_init(&vector, r->allocator);
    vector_init(&dropped, r->allocator);
    rewind(backup);
    int error = segment_file_open(&file, backup, r->allocator);
    if (error == 0)
        error = restore_entries(&file, r, &vector, &dropped);
    if (error == 0)
        error = replica_restore(r, &vector, &dropped);
    segment_file_close(&file);
    vector_close(&vector);
    vector_close(&dropped);
    return error;
}
