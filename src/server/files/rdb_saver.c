/* Feeds the process that writes the node's dump.rdb, and notes its answer. */
#include "rdb_saver.h"

#include "kv/client/shard_view.h"
#include "kv/disk/storage.h"
#include "kv/formats/aof_list.h"
#include "kv/server/converter.h"
#include "kv/server/file_disk.h"
#include "kv/server/own_dump.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define SAVE_STEP_BYTES (32u << 10)

/* A save fails if the node lacks data for so long. */
#define CATCH_UP_MS 30000u

static bool saver_finds_aof(struct loop *l, int directory)
{
    struct aof_list list;
    aof_list_find(&list, directory, l->options->append_dir, l->options->append_name, &l->allocator);
    bool is_found = aof_list_count(&list) > 0;
    aof_list_close(&list);
    return is_found;
}

static void look_for_dump(struct rdb_saver *s, const struct options *o, int directory)
{
    struct stat status;
    bool exists = fstatat(directory, o->dump_name, &status, 0) == 0;
    s->has_found_aof = saver_finds_aof(s->host->loop, directory);
    if (!o->writes_dump && !exists && faccessat(directory, OWN_DUMP_NOTE, F_OK, 0) != 0 &&
        !s->has_found_aof)
        return;
    s->saves->name = o->dump_name;
    s->appends = o->append_only == OPTIONS_APPEND_YES;
    s->saves->may_be_old = o->data_dir[0] != '\0';
    s->saves->last_s = exists ? (uint64_t)status.st_mtime : 0;
    snprintf(s->saves->rules, sizeof s->saves->rules, "%s", o->save_rules);
}

void rdb_saver_open(struct rdb_saver *s, struct host *h)
{
    const struct options *o = h->loop->options;
    const char *path = options_dump_dir(o);
    *s = (struct rdb_saver){.host = h, .saves = &h->loop->node->clients.rdb_saves};
    if (path[0] == '\0')
        return;
    s->saves->directory = realpath(path, s->directory) != nullptr ? s->directory : path;
    int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    look_for_dump(s, o, directory); /* without a directory, each save fails, and says why */
    if (directory >= 0)
        close(directory);
}

/* A node without --peers must remember that others have joined it. A directory without a dump stays untouched. */
static void note_peers(struct rdb_saver *s)
{
    const struct loop *l = s->host->loop;
    if (s->has_noted_peers || l->options->dump_dir[0] == '\0' || !l->node->replica.has_peers ||
        (s->saves->last_s == 0 && s->saves->wanted == 0))
        return;
    s->has_noted_peers = true;
    int error = own_dump_note_peers(l->options->dump_dir, true);
    if (error != 0)
        log_write(&l->log, LOG_LEVEL_WARN,
                  "cannot create %s beside %s: %s; a start without --peers would load this dump, "
                  "and could bring deleted keys back",
                  OWN_DUMP_HAD_PEERS, s->saves->name, strerror(-error));
}

/* --- one save ------------------------------------------------------------------------------ */

static enum converter_files saver_files(const struct rdb_saver *s)
{
    if (s->host->loop->options->data_dir[0] == '\0')
        return CONVERTER_DUMP;
    if (s->skips_dump)
        return CONVERTER_AOF;
    return s->appends ? CONVERTER_BOTH : CONVERTER_PRESENT;
}

static const char *saver_target(const struct rdb_saver *s)
{
    return s->skips_dump ? "the append-only file" : s->saves->name;
}

static void end_feeding(struct rdb_saver *s)
{
    if (s->is_fed)
        return;
    s->is_fed = true;
    dump_end(&s->dump);
    buffer_close(&s->backup);
    converter_processes.end_input(s->converter);
}

static void end_save(struct rdb_saver *s)
{
    s->saves->ended = s->saves->begun;
    if (!s->skips_dump)
        s->saves->ended_mono_ms = loop_now(s->host->loop).mono_ms;
    if (s->converter == nullptr)
        return;
    end_feeding(s);
    converter_processes.close(s->converter);
    s->converter = nullptr;
}

static void fail_save(struct rdb_saver *s, const char *reason)
{
    log_write(&s->host->loop->log, LOG_LEVEL_WARN,
              "cannot save %s: %s; the file lacks the latest writes", saver_target(s), reason);
    s->saves->dump_has_failed |= !s->skips_dump;
    end_save(s);
}

static void saver_tell_kept(struct loop *l, const char *name, struct bytes kept)
{
    if (kept.size > 0)
        log_write(
            &l->log, LOG_LEVEL_WARN,
            "the earlier %s may have keys that this node lacks, and is now %.*s; delete it if "
            "you no longer need it",
            name, (int)kept.size, (const char *)kept.data);
}

static void finish_save(struct rdb_saver *s, const char *kept, const char *warning)
{
    struct loop *l = s->host->loop;
    s->saves->succeeded = s->saves->begun;
    if (!s->skips_dump) {
        s->saves->count++;
        s->saves->took_ms = loop_now(l).mono_ms - s->saves->begun_mono_ms;
        s->saves->last_s = loop_now(l).wall_ms / 1000;
        s->saves->saved_records = s->records;
        s->saves->may_be_old = s->saves->dump_has_failed = false;
    }
    if (l->options->dump_dir[0] != '\0') /* an earlier try may have failed */
        (void)own_dump_note_peers(l->options->dump_dir, l->node->replica.has_peers);
    size_t size = strcspn(kept, "/");
    saver_tell_kept(l, s->saves->name, bytes_of(kept, size));
    if (kept[size] == '/')
        saver_tell_kept(l, "append-only file", bytes_text(kept + size + 1));
    memcpy(s->warning, warning, strlen(warning) + 1);
    s->saves->warning = warning[0] != '\0' ? s->warning : nullptr;
    if (s->saves->warning != nullptr)
        log_write(&l->log, LOG_LEVEL_WARN, "saved %s, but %s", saver_target(s), warning);
    else
        log_write(&l->log, LOG_LEVEL_INFO, "saved %s", saver_target(s));
    end_save(s);
}

/* An incomplete dump must not replace a complete one. */
static bool lacks_data(const struct node *n)
{
    return n->replica.joining || n->replica.refilling || n->mesh.delta_source != nullptr;
}

static void begin_save(struct rdb_saver *s, struct moment now)
{
    struct node *n = s->host->loop->node;
    const struct segment_header header = {
        .kind = SEGMENT_BACKUP, .created_ms = now.wall_ms, .origin = n->replica.origin};
    bool lags =
        lacks_data(n) || oplog_is_before(oplog_position_of(&n->replica.vector), s->saves->needed);
    if (lags && !s->is_stopping && now.mono_ms - s->saves->wanted_mono_ms < CATCH_UP_MS)
        return;
    const char *why = "the node has not caught up";
    s->saves->begun++;
    s->saves->begun_mono_ms = now.mono_ms;
    s->waits = s->is_fed = false;
    if (!s->is_stopping)
        s->skips_dump = s->saves->ended >= s->saves->dump_wanted;
    if (s->skips_dump && (n->storage == nullptr || !(s->appends || s->has_found_aof))) {
        s->saves->succeeded = s->saves->ended = s->saves->begun; /* there is nothing to rewrite */
        return;
    }
    if (storage_is_own_name(s->saves->name) || strchr(s->saves->name, '/') != nullptr)
        why = "dbfilename must be a name such as dump.rdb";
    else if (!lags)
        s->converter = converter_open_save(s->host, saver_files(s), &s->waits, &why);
    if (s->converter == nullptr) {
        fail_save(s, why);
        return;
    }
    memset(s->answer, 0, sizeof s->answer);
    buffer_init(&s->backup, n->replica.allocator);
    dump_begin(&s->dump, &n->replica, &header);
    /* The store of a stopped node is at rest. So the converter needs no copy of the backup, and no second pass. */
    s->dump.header.may_have_changes = !s->is_stopping;
    shard_view_apply(&s->dump, &n->clients);
}

/* If the backup or the converter fails, the input ends early. The converter then answers with an error. */
static void feed_backup(struct rdb_saver *s)
{
    if (buffer_size(&s->backup) == 0) {
        if (!replica_take_store(s->dump.replica))
            return;
        dump_read(&s->dump, SAVE_STEP_BYTES, &s->backup);
        s->records = s->dump.replica->changed_records;
    }
    int64_t taken = buffer_failed(&s->backup)
                        ? -ENOMEM
                        : converter_processes.write(s->converter, buffer_bytes(&s->backup));
    if (taken > 0)
        buffer_consume(&s->backup, (size_t)taken);
    if (taken < 0 ? taken != -EAGAIN : s->dump.ended && buffer_size(&s->backup) == 0)
        end_feeding(s);
}

/* The temporary file of a save is in TMPDIR, if that is set. */
static bool has_filled_other_disk(const struct rdb_saver *s, const struct storage *storage)
{
    const char *temporary = getenv("TMPDIR");
    struct stat status;
    return temporary != nullptr && strstr(s->answer, "TMPDIR") != nullptr &&
           (stat(temporary, &status) != 0 ||
            status.st_dev != container_of(storage->disk, struct file_disk, disk)->device);
}

/* If the disk was full, and the history has given way, the same save begins again. */
static bool repeats_save(struct rdb_saver *s)
{
    const struct storage *storage = s->host->loop->node->storage;
    bool is_full = strstr(s->answer, strerror(ENOSPC)) != nullptr ||
                   strstr(s->answer, strerror(EDQUOT)) != nullptr;
    if (!is_full || storage == nullptr || has_filled_other_disk(s, storage) ||
        !disk_made_room(storage->disk, -ENOSPC))
        return false;
    converter_processes.close(s->converter);
    s->converter = nullptr;
    s->saves->begun--;
    return true;
}

static void read_answer(struct rdb_saver *s)
{
    size_t used = strlen(s->answer);
    int64_t size = converter_processes.read(s->converter, (uint8_t *)s->answer + used,
                                            sizeof s->answer - 1 - used);
    if (size > 0 || size == -EAGAIN)
        return;
    char *rest = s->answer + strcspn(s->answer, "\n");
    if (*rest != '\0')
        *rest++ = '\0';
    if (s->answer[0] == '+')
        finish_save(s, s->answer + 1, rest);
    else if (!repeats_save(s))
        fail_save(s,
                  used > 0 ? s->answer + 1 : "its process has ended early, perhaps out of memory");
}

/* --- driven by the server ------------------------------------------------------------------ */

void rdb_saver_tick(struct rdb_saver *s)
{
    struct loop *l = s->host->loop;
    if (!l->stopping && !lacks_data(l->node) &&
        rdb_saves_is_due(s->saves, &l->node->replica, loop_now(l)))
        rdb_saves_ask(s->saves, loop_now(l), (struct oplog_position){0, 0});
}

void rdb_saver_step(struct rdb_saver *s)
{
    note_peers(s);
    s->appends |= s->saves->append_only != nullptr && strcmp(s->saves->append_only, "yes") == 0;
    if (s->converter == nullptr && s->saves->begun < s->saves->wanted)
        begin_save(s, loop_now(s->host->loop));
    if (s->converter == nullptr || s->waits)
        return;
    if (s->is_fed)
        read_answer(s);
    else
        feed_backup(s);
}

bool rdb_saver_is_busy(const struct rdb_saver *s)
{
    return s->converter != nullptr && !s->waits;
}

bool rdb_saver_stop(struct rdb_saver *s, bool may_wait)
{
    struct loop *l = s->host->loop;
    const struct replica *r = &l->node->replica;
    if (!s->is_stopping) {
        bool by_rules = s->saves->at_stop == RDB_STOP_BY_RULES && s->saves->rules[0] != '\0';
        s->is_stopping = true;
        s->may_wait = may_wait && !replica_is_paused(r); /* a script has left half a request */
        end_save(s);
        s->saves->wanted = s->saves->begun;
        s->skips_dump = !by_rules && s->saves->at_stop != RDB_STOP_SAVE;
        if (!s->skips_dump || s->appends)
            s->last_save = rdb_saves_ask(s->saves, loop_now(l), (struct oplog_position){0, 0});
        if (s->last_save != 0 && s->may_wait)
            log_write(&l->log, LOG_LEVEL_INFO, "saving %s before the stop; %s", saver_target(s),
                      l->node->storage != nullptr
                          ? "the journal is closed, so a kill now only leaves the earlier dump"
                          : "there is no journal, so a kill now loses this node's writes since the "
                            "last save");
    }
    bool is_done = s->saves->ended == s->saves->wanted;
    if (!is_done && !s->may_wait)
        fail_save(s, "the node stops without waiting");
    return is_done || !s->may_wait;
}

bool rdb_saver_has_failed(const struct rdb_saver *s)
{
    return !s->host->loop->node->replica.joining && s->saves->at_stop != RDB_STOP_NOSAVE &&
           s->saves->succeeded < s->last_save;
}
