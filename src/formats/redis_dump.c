/* Leads the records of a dump.rdb into a new backup. */
#include "kv/formats/redis_dump.h"

#include "kv/formats/new_backup.h"
#include "kv/formats/plain.h"
#include "kv/options/escape.h"
#include "kv/rdb/read_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <string.h>
#include <time.h>

#define SHOWN_BYTES 300u /* of a key in a message */
#define LINE_BYTES  900u

/* A refusal names so many things. Those that are left out are all named. */
#define LACKS_TOLD 20u

#define DATABASES_MAX 256u

struct converting {
    struct redis_dump *d;
    struct plain plain;
    struct new_backup backup;
    uint64_t now_ms;
    bool begun; /* the backup has its header */
    struct record key; /* its name, database and expiry */
    uint8_t key_name[SHOWN_BYTES]; /* the beginning of the name, for a message after the reading */
    bool has_key, key_counted, key_expired;
    uint64_t lacks;
    uint64_t longest_bytes; /* of a value, if one is too long; the reason then names its key */
};

[[gnu::format(printf, 3, 4)]] static int refuse(struct converting *c, int error, const char *format,
                                                ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(c->d->reason, sizeof c->d->reason, format, arguments);
    va_end(arguments);
    return error;
}

static const char *shown(struct bytes text, char out[SHOWN_BYTES])
{
    escape_text(out, SHOWN_BYTES, text.size == 0 ? "" : (const char *)text.data, text.size,
                ESCAPE_TEXT);
    return out;
}

static struct bytes beginning_of(struct bytes name)
{
    return bytes_of(name.data, name.size < SHOWN_BYTES ? name.size : SHOWN_BYTES);
}

static int64_t read_plain(void *context, uint8_t *at, size_t size)
{
    struct converting *c = context;
    size_t got = plain_read(&c->plain, at, size);
    if (c->plain.damage != nullptr)
        return refuse(c, -EBADMSG, "%s", c->plain.damage);
    if (ferror(c->plain.file))
        return refuse(c, -EIO, "cannot read: %s", strerror(errno));
    return (int64_t)got;
}

/* --- the visitor --------------------------------------------------------------------------- */

static int after_writing(struct converting *c, int error)
{
    return error == 0 || error == -ENOMEM ? error
                                          : refuse(c, error, "cannot write: %s", strerror(-error));
}

/* The header waits for the first key, so that nothing is written for a file that is no dump. */
static int begin_once(struct converting *c)
{
    if (c->begun)
        return 0;
    c->begun = true;
    return new_backup_begin(&c->backup, c->d->origin, c->now_ms);
}

static void take_fact(void *context, struct bytes name, struct bytes value)
{
    struct converting *c = context;
    uint64_t number = 0;
    if (c->begun || c->d->take != nullptr || !bytes_parse_u64(value, &number) || number == 0)
        return;
    const bool is_base = bytes_equal(name, bytes_text("aof-base"));
    c->d->is_append_only |= is_base || bytes_equal(name, bytes_text("aof-preamble"));
    if (is_base)
        c->d->warn(c->d->context, "this is the base of an append-only file, and lacks all later "
                                  "writes; " REDIS_DUMP_INSTEAD_OF_AOF);
}

/* Compares with the stamps, which run ahead of now_ms: a part would outlive an expiry before its stamp. */
static bool has_expired(const struct converting *c)
{
    uint64_t stamps_ms = stamp_wall_ms(c->backup.clock.last + 2);
    return record_expired(&c->key, stamps_ms > c->now_ms ? stamps_ms : c->now_ms);
}

static int take_key(void *context, const struct rdb_key *key)
{
    struct converting *c = context;
    char name[SHOWN_BYTES];
    c->key = (struct record){
        .key = key->name, .database = (uint8_t)key->database, .expires_ms = key->expires_ms};
    bytes_copy(beginning_of(key->name), c->key_name);
    c->has_key = true;
    c->key_counted = false;
    c->key_expired = has_expired(c);
    c->d->expired += c->key_expired;
    if (c->key_expired || key->database < c->d->databases)
        return begin_once(c);
    return refuse(c, -ERANGE,
                  "the key \"%s\" is in database %" PRIu64 ", but the last one is %u; %s",
                  shown(key->name, name), key->database, (unsigned)c->d->databases - 1,
                  key->database < DATABASES_MAX
                      ? "raise --databases"
                      : "--databases is at most 256, so MOVE such keys in Redis first");
}

/* The reading goes on, so that the reason names a limit that is enough for all values. */
static void note_length(struct converting *c, struct bytes key, uint64_t bytes)
{
    char name[SHOWN_BYTES];
    if (c->d->max_value_bytes == 0 || bytes <= c->d->max_value_bytes || bytes <= c->longest_bytes)
        return;
    c->longest_bytes = bytes;
    refuse(c, 0,
           "the key \"%s\" has a value of %" PRIu64 " bytes, but --max-value is %" PRIu64
           "; raise --max-value on all nodes, with room for the value to grow",
           shown(key, name), bytes, c->d->max_value_bytes);
}

static int put_record(struct converting *c, const struct record *rec)
{
    return c->d->take != nullptr ? c->d->take(c->d->context, rec) : new_backup_add(&c->backup, rec);
}

static int take_record(void *context, struct record *rec)
{
    struct converting *c = context;
    int error = 0;
    if (has_expired(c))
        return 0;
    note_length(c, c->key.key, rec->value.size);
    if (!c->key_counted && rec->kind != RECORD_KEY) {
        struct record beginning = c->key; /* see new_backup_add_collection() */
        beginning.tombstone = true;
        error = put_record(c, &beginning);
    }
    c->d->keys += !c->key_counted;
    c->key_counted = true;
    rec->key = c->key.key;
    rec->database = c->key.database;
    if (rec->kind == RECORD_KEY)
        rec->expires_ms = c->key.expires_ms;
    return after_writing(c, error != 0 ? error : put_record(c, rec));
}

static int take_library(void *context, const struct record *rec)
{
    struct converting *c = context;
    note_length(c, rec->part, rec->value.size);
    int error = begin_once(c);
    return after_writing(c, error != 0 ? error : put_record(c, rec));
}

static void take_lack(void *context, const struct rdb_key *key, const char *what, struct bytes name)
{
    struct converting *c = context;
    char line[LINE_BYTES], text[SHOWN_BYTES], of[SHOWN_BYTES + 4] = "";
    const char *verdict = c->d->skip_unsupported ? "left out" : "not supported";
    if (key != nullptr && key->expires_ms != 0 && key->expires_ms <= c->now_ms)
        return;
    if (++c->lacks > LACKS_TOLD && !c->d->skip_unsupported)
        return;
    if (name.size > 0)
        snprintf(of, sizeof of, " (%s)", shown(name, text));
    if (key == nullptr)
        snprintf(line, sizeof line, "%s: %s%s", verdict, what, of);
    else
        snprintf(line, sizeof line, "%s: %s%s: key \"%s\" in database %" PRIu64, verdict, what, of,
                 shown(key->name, text), key->database);
    c->d->warn(c->d->context, line);
}

/* --- the whole file ------------------------------------------------------------------------ */

static int explain(struct converting *c, int error, const struct rdb_outcome *o)
{
    if (error == -ENOMEM)
        return refuse(c, error, "out of memory");
    if (o->why == nullptr)
        return error; /* it has its reason already */
    if (error == -EILSEQ)
        return refuse(c, error, "this is no dump.rdb, which begins with REDIS or VALKEY");
    if (error == -EMSGSIZE)
        return refuse(
            c, error,
            "commands follow the keys, as in an appendonly.aof; " REDIS_DUMP_INSTEAD_OF_AOF);
    if (error == -ENOTSUP)
        return refuse(c, error,
                      "unknown type %u at offset %" PRIu64 ", after which nothing can be read; the "
                      "file is damaged, or has a kind of data that is newer than this simple-kv",
                      (unsigned)o->type, o->offset - 1);
    return refuse(c, error, "the dump is %s at offset %" PRIu64 ": %s",
                  error == -EBADMSG ? "damaged" : "unreadable", o->offset, o->why);
}

static void name_last_key(struct converting *c)
{
    char name[SHOWN_BYTES];
    size_t used = strlen(c->d->reason);
    snprintf(c->d->reason + used, sizeof c->d->reason - used,
             "; the last key that was read is \"%s\" in database %u",
             shown(bytes_of(c->key_name, beginning_of(c->key.key).size), name),
             (unsigned)c->key.database);
}

static int refuse_lacks(struct converting *c)
{
    char named[40] = "";
    if (c->lacks > LACKS_TOLD)
        snprintf(named, sizeof named, " (the first %u are named)", LACKS_TOLD);
    return refuse(c, -ENOTSUP,
                  "simple-kv does not support %" PRIu64 " %s in this dump%s; to load the rest, add "
                  "--skip-unsupported",
                  c->lacks, c->lacks == 1 ? "thing" : "things", named);
}

static int convert_dump(struct converting *c, struct allocator *allocator)
{
    struct rdb_outcome outcome;
    const struct rdb_source source = {.read = read_plain, .context = c};
    const struct rdb_visitor visitor = {.fact = take_fact,
                                        .key = take_key,
                                        .sink = {.take = take_record, .context = c},
                                        .lacks = take_lack,
                                        .library = take_library,
                                        .now_ms = &c->now_ms};
    int error = rdb_read_file(&source, &visitor, allocator, &outcome);
    if (error == 0 && outcome.has_tail && c->d->is_append_only) {
        error = -EMSGSIZE;
        outcome.why = "commands follow";
    }
    if (error == -EMSGSIZE && c->d->take != nullptr)
        error = 0;
    c->d->bytes = outcome.offset;
    c->d->records = c->backup.records;
    if (error == 0 && c->lacks > 0 && !c->d->skip_unsupported)
        return refuse_lacks(c);
    if (error == 0 && c->longest_bytes != 0)
        return -E2BIG;
    if (error == 0)
        error = begin_once(c);
    if (error == 0 && c->d->extra != nullptr)
        error = after_writing(c, new_backup_copy(&c->backup, c->d->extra));
    if (error == 0)
        error = after_writing(c, new_backup_end(&c->backup));
    if (error != 0)
        explain(c, error, &outcome);
    if ((error == -EBADMSG || error == -ENOTSUP || error == -E2BIG) && c->has_key &&
        !outcome.is_at_end)
        name_last_key(c);
    return error;
}

int redis_dump_convert(struct redis_dump *d, FILE *in, FILE *out, struct allocator *allocator)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    struct converting c = {.d = d,
                           .now_ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000};
    if (d->take != nullptr) /* a later command can extend any expiry */
        c.now_ms = 0;
    new_backup_init(&c.backup, out, allocator);
    c.backup.dump_stamp = d->stamp;
    c.backup.keeps_order = d->keeps_order;
    int error = plain_open_with_gzip(&c.plain, in, allocator);
    error = error == 0 ? convert_dump(&c, allocator) : refuse(&c, error, "out of memory");
    plain_close(&c.plain);
    new_backup_close(&c.backup);
    return error;
}
