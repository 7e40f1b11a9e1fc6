/* Converts the dump.rdb from which a node starts.
 *
 * Operators give dumps of the same data to several nodes, or to one that joins days later. So the origin of the records
 * says which data they are, and their stamp is older than all writes: see kv/data/rdb_origin.h. */
#include "initial_dump.h"

#include "aof_replay.h"

#include "kv/base/hash.h"
#include "kv/data/rdb_origin.h"
#include "kv/formats/plain.h"
#include "kv/formats/redis_dump.h"
#include "kv/rdb/read_file.h"

#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define FILE_MODE 0640

/* Append-only files have no repl-id. All count as those of one Redis: a replica's would bring deleted keys back. */
#define REDIS_OF_AOF 1u

static bool has_suffix(const char *name, const char *suffix)
{
    size_t size = strlen(name), wanted = strlen(suffix);
    return size >= wanted && strcmp(name + size - wanted, suffix) == 0;
}

bool initial_dump_is_aof_name(const char *name)
{
    return has_suffix(name, ".aof") || has_suffix(name, ".aof.manifest");
}

bool initial_dump_is_unfinished(const char *name)
{
    return strncmp(name, "temp-", 5) == 0 && (has_suffix(name, ".rdb") || has_suffix(name, ".aof"));
}

static void warn_in_log(void *log, const char *line)
{
    log_write(log, LOG_LEVEL_WARN, "%s", line);
}

/* --- the origin ---------------------------------------------------------------------------- */

struct survey {
    struct plain plain;
    uint64_t redis; /* hash of the repl-id; 0 = the dump has none */
    uint64_t
        names; /* a sum of hashes, because two servers save the same keys in different orders */
    uint64_t key; /* hash of the key that is being read */
    uint64_t items; /* of this key */
};

static int64_t survey_read(void *context, uint8_t *at, size_t size)
{
    struct survey *s = context;
    return (int64_t)plain_read(&s->plain, at, size);
}

static void survey_fact(void *context, struct bytes name, struct bytes value)
{
    struct survey *s = context;
    if (bytes_equal(name, bytes_text("repl-id")))
        s->redis = hash_key(value);
}

static int survey_key(void *context, const struct rdb_key *key)
{
    struct survey *s = context;
    s->key = hash_mix(record_hash((uint8_t)key->database, key->name), key->expires_ms);
    s->items = 0;
    return 0;
}

/* The name of an item is its position, which follows from its index and its value. */
static int survey_record(void *context, struct record *rec)
{
    struct survey *s = context;
    uint64_t name = rec->kind == RECORD_ITEM  ? hash_mix(++s->items, hash_key(rec->value))
                    : rec->kind == RECORD_KEY ? 0
                                              : hash_key(rec->part);
    s->names += hash_mix(s->key, hash_mix(rec->kind, name));
    return 0;
}

static int survey_library(void *context, const struct record *rec)
{
    struct survey *s = context;
    s->names += hash_key(rec->part);
    return 0;
}

static void survey_lack(void *, const struct rdb_key *, const char *, struct bytes) {}

/* Reads the whole dump, and returns to its beginning. Expired keys count, so the result does not depend on the time.
 * redis: for a dump without a repl-id; 0 = unknown. *origin: 0 if the dump has no keys. Damage is no error here, because
 * the conversion explains it. */
static int find_origin(FILE *dump, uint64_t redis, uint64_t *origin, struct allocator *allocator)
{
    struct survey s = {.redis = redis};
    struct rdb_outcome outcome;
    const uint64_t no_time = 0;
    const struct rdb_source source = {.read = survey_read, .context = &s};
    const struct rdb_visitor visitor = {.fact = survey_fact,
                                        .key = survey_key,
                                        .sink = {.take = survey_record, .context = &s},
                                        .lacks = survey_lack,
                                        .library = survey_library,
                                        .now_ms = &no_time};
    int error = plain_open(&s.plain, dump, allocator);
    if (error == 0)
        error = rdb_read_file(&source, &visitor, allocator, &outcome);
    plain_close(&s.plain);
    /* Redis writes no repl-id unless it has had a replica. */
    *origin = s.names == 0 ? 0 : rdb_origin(s.redis != 0 ? s.redis : s.names, s.names);
    if (error == -ENOMEM)
        return error;
    return ferror(dump) || fseeko(dump, 0, SEEK_SET) != 0 ? -EIO : 0;
}

/* --- the time ------------------------------------------------------------------------------ */

struct dating {
    FILE *dump;
    int64_t begun_s;
};

static int64_t dating_read(void *context, uint8_t *at, size_t size)
{
    const struct dating *d = context;
    return (int64_t)fread(at, 1, size, d->dump);
}

static void dating_fact(void *context, struct bytes name, struct bytes value)
{
    struct dating *d = context;
    if (bytes_equal(name, bytes_text("ctime")))
        bytes_parse_i64(value, &d->begun_s);
}

/* The facts come before the keys. */
static int dating_key(void *, const struct rdb_key *)
{
    return -ECANCELED;
}

int64_t initial_dump_begun_s(FILE *dump, struct allocator *allocator)
{
    struct dating d = {.dump = dump};
    struct rdb_outcome outcome;
    const uint64_t no_time = 0;
    const struct rdb_source source = {.read = dating_read, .context = &d};
    const struct rdb_visitor visitor = {.fact = dating_fact,
                                        .key = dating_key,
                                        .sink = {.context = &d},
                                        .lacks = survey_lack,
                                        .now_ms = &no_time};
    (void)rdb_read_file(&source, &visitor, allocator, &outcome);
    return d.begun_s;
}

/* --- the conversion ------------------------------------------------------------------------ */

static int choose_stamp(struct redis_dump *r)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    r->stamp = rdb_stamp((uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000);
    if (r->stamp != 0)
        return 0;
    snprintf(r->reason, sizeof r->reason, "the clock of this machine is wrong by years; set it");
    return -ERANGE;
}

static int convert_into(struct redis_dump *r, struct initial_source from, int fd,
                        struct progress *progress, struct allocator *allocator)
{
    FILE *out = fdopen(fd, "wb");
    if (out == nullptr) {
        close(fd);
        return -ENOMEM;
    }
    progress_step(progress, "checking the keys of Redis", from.dump);
    int error = find_origin(from.dump, from.redis, &r->origin, allocator);
    if (error == 0 && r->origin != 0)
        error = choose_stamp(r);
    progress_step(progress, "converting the keys of Redis", from.dump);
    if (error == 0)
        error = redis_dump_convert(r, from.dump, out, allocator);
    if (error == 0 && fdatasync(fd) != 0)
        error = -errno;
    fclose(out); /* already synced */
    return error;
}

static struct redis_dump conversion_of(const struct options *o, struct log *log)
{
    return (struct redis_dump){.databases = o->databases,
                               .skip_unsupported = o->skip_unsupported,
                               .keeps_order = o->peer_count == 0 && o->discover[0] == '\0',
                               .max_value_bytes = o->max_value_bytes,
                               .warn = warn_in_log,
                               .context = log};
}

bool initial_dump_convert(struct file_disk *d, struct initial_source from, const struct options *o,
                          struct progress *progress)
{
    struct redis_dump r = conversion_of(o, progress->log);
    r.extra = from.users;
    int fd = openat(d->directory, INITIAL_BACKUP_NAME, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC,
                    FILE_MODE);
    int error = fd < 0 ? -errno : convert_into(&r, from, fd, progress, d->allocator);
    if (error == 0)
        return true;
    log_write(progress->log, LOG_LEVEL_ERROR, "cannot start from %s in the data directory: %s",
              from.name, r.reason[0] != 0 ? r.reason : strerror(-error));
    (void)disk_made_room(&d->disk, error);
    unlinkat(d->directory, INITIAL_BACKUP_NAME, 0);
    return false;
}

bool initial_dump_convert_into(FILE *backup, FILE *dump, const struct options *o,
                               struct progress *progress, struct allocator *allocator)
{
    struct redis_dump r = conversion_of(o, progress->log);
    int fd = fcntl(fileno(backup), F_DUPFD_CLOEXEC, 0);
    int error = fd < 0 ? -errno
                       : convert_into(&r, (struct initial_source){dump, 0, o->dump_name, nullptr},
                                      fd, progress, allocator);
    if (error != 0)
        log_write(progress->log, LOG_LEVEL_ERROR, "cannot start from %s in the data directory: %s",
                  o->dump_name, r.reason[0] != 0 ? r.reason : strerror(-error));
    return error == 0;
}

/* Returns a file without a name; NULL after setting the reason. */
static FILE *open_nameless(const struct file_disk *d, struct aof_list *aof)
{
    int fd = openat(d->directory, INITIAL_BACKUP_NAME, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC,
                    FILE_MODE);
    bool made = fd >= 0 && unlinkat(d->directory, INITIAL_BACKUP_NAME, 0) == 0;
    FILE *file = made ? fdopen(fd, "w+b") : nullptr;
    if (file == nullptr)
        aof_list_refuse(aof, "cannot write the keys: %s", strerror(errno));
    if (file == nullptr && fd >= 0)
        close(fd);
    return file;
}

bool initial_dump_convert_aof(struct file_disk *d, struct aof_list *aof, const struct record *users,
                              const struct options *o, struct progress *progress)
{
    FILE *dump = aof->reason[0] == 0 ? open_nameless(d, aof) : nullptr;
    bool converted =
        dump != nullptr && aof_replay(aof, dump, o, progress) &&
        (fseeko(dump, 0, SEEK_SET) == 0 || aof_list_refuse(aof, "%s", strerror(errno)));
    if (dump != nullptr && ferror(dump))
        (void)disk_made_room(&d->disk, -errno);
    malloc_trim(0); /* the store has its own heap, and would not use this memory again */
    if (converted)
        converted = initial_dump_convert(
            d, (struct initial_source){dump, REDIS_OF_AOF, aof->name, users}, o, progress);
    else
        log_write(progress->log, LOG_LEVEL_ERROR, "cannot start from %s in the data directory: %s",
                  aof->name, aof->reason);
    if (dump != nullptr)
        fclose(dump);
    return converted;
}
