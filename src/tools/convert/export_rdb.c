/* --export-rdb: converts a backup to a dump.rdb, one key at a time. */
#include "kv/tools/export_rdb.h"

#include "export_keys.h"

#include "kv/base/check.h"
#include "kv/data/libraries.h"
#include "kv/rdb/crc64.h"
#include "kv/rdb/functions.h"
#include "kv/rdb/write.h"
#include "kv/rdb/write_file.h"
#include "kv/server/aof_node.h"

#include <errno.h>
#include <inttypes.h>

/* Redis does not start with a file that has keys in more databases than it has. */
#define REDIS_DEFAULT_DATABASES 16u

/* Output is collected up to this size. A value of this size is written without a copy. */
#define RDB_PIECE_BYTES (256u << 10)

#define WARNED_KEY_BYTES  100u
#define WARNED_NAME_BYTES 64u

struct rdb_export {
    struct exchange x; /* x.key is the key that was read last; x.buffer has unwritten output */
    struct rdb_writer writer;
    bool has_key; /* that is not written yet */
    bool is_string; /* … and whose value is in x.string */
    uint8_t database, greatest_database; /* of the keys that were written */
    uint64_t keys, crc;
    bool has_deadlines;
    /* Loads the libraries as Redis will. Its node is NULL before the first one. */
    struct aof_node trial;
    char *clash; /* see exchange_export_rdb() */
};

static int rdb_export_send(struct rdb_export *e, struct bytes bytes)
{
    if (bytes.size == 0)
        return 0;
    e->crc = crc64_add(e->crc, bytes.data, bytes.size);
    return fwrite(bytes.data, bytes.size, 1, e->x.out) == 1 ? 0 : export_cannot_write(&e->x);
}

static int rdb_export_flush(struct rdb_export *e)
{
    struct buffer *b = &e->x.buffer;
    int result =
        buffer_failed(b) ? exchange_out_of_memory(&e->x) : rdb_export_send(e, buffer_bytes(b));
    buffer_truncate(b, 0);
    return result;
}

static int rdb_export_put(struct rdb_export *e, struct bytes bytes)
{
    if (bytes.size >= RDB_PIECE_BYTES) {
        int result = rdb_export_flush(e);
        return result != 0 ? result : rdb_export_send(e, bytes);
    }
    buffer_append(&e->x.buffer, bytes);
    bool has_room = buffer_size(&e->x.buffer) < RDB_PIECE_BYTES && !buffer_failed(&e->x.buffer);
    return has_room ? 0 : rdb_export_flush(e);
}

static int rdb_export_add(struct exchange *x, const struct record *rec, struct bytes value)
{
    struct rdb_export *e = container_of(x, struct rdb_export, x);
    if (!e->has_key) {
        buffer_truncate(&x->key, 0);
        buffer_append(&x->key, rec->key);
        rdb_writer_reset(&e->writer);
    }
    e->has_key = true;
    e->is_string = !record_kinds[rec->kind].is_element;
    if (!e->is_string)
        rdb_writer_add(&e->writer, rec->kind, rec->part, value);
    rdb_writer_expire_field(&e->writer, x->shown.deadline_ms);
    return 0;
}

static void rdb_export_drop(struct exchange *x)
{
    container_of(x, struct rdb_export, x)->has_key = false;
}

static void warn_of_disputed_size(const struct rdb_export *e, struct bytes key)
{
    if (e->writer.stream.disputed_bytes == 0)
        return;
    fputs("simple-kv: the stream \"", e->x.messages);
    for (size_t i = 0; i < key.size && i < WARNED_KEY_BYTES; i++)
        fputc(key.data[i] >= ' ' && key.data[i] <= '~' ? key.data[i] : '?', e->x.messages);
    fprintf(
        e->x.messages,
        "\" in database %u has a field or value of exactly %zu bytes. Redis 6.2 and 7.0 read it, "
        "but Redis 8.8 and Valkey 9.1 misread this size in all older files; for them, delete the "
        "entry and export again\n",
        e->x.database, e->writer.stream.disputed_bytes);
}

static int rdb_export_end_key(struct exchange *x)
{
    struct rdb_export *e = container_of(x, struct rdb_export, x);
    struct record key = {.key = buffer_bytes(&x->key), .expires_ms = x->expires_ms};
    if (!e->has_key)
        return 0;
    e->has_key = false;
    if (e->is_string)
        rdb_writer_add(&e->writer, RECORD_KEY, bytes_of(nullptr, 0), buffer_bytes(&x->string));
    int type = rdb_writer_finish(&e->writer, RDB_WRITE_VERSION_6_2);
    if (type < 0 || buffer_failed(&x->key))
        return exchange_out_of_memory(x);
    warn_of_disputed_size(e, key.key);
    e->has_deadlines = e->has_deadlines || type == RDB_DEADLINES_OF_REDIS;
    if (e->keys++ == 0 || x->database != e->database)
        rdb_write_database(&x->buffer, x->database);
    e->database = x->database;
    if (e->database > e->greatest_database)
        e->greatest_database = e->database;
    rdb_write_key(&x->buffer, &key, (uint8_t)type, e->writer.compresses);
    buffer_append(&x->buffer, buffer_bytes(&e->writer.head));
    return rdb_export_put(e, buffer_bytes(&e->writer.body));
}

static int warned_size(struct bytes name)
{
    return (int)(name.size < WARNED_NAME_BYTES ? name.size : WARNED_NAME_BYTES);
}

/* Only running a library shows which functions it has. Returns false if out of memory. */
static bool look_for_clash(struct rdb_export *e, struct bytes code)
{
    const struct bytes words[] = {bytes_text("FUNCTION"), bytes_text("LOAD"), code};
    struct bytes why;
    struct library l;
    if (e->trial.node == nullptr && !aof_node_open(&e->trial, &e->x.allocator))
        return false;
    int error = aof_node_run(&e->trial, words, sizeof words / sizeof *words, &why);
    if (error != -ENOTSUP)
        return error == 0;
    bytes_take_word(&why); /* of "ERR Function NAME already exists" */
    if (!bytes_equal(bytes_take_word(&why), bytes_text("Function")) || !library_read(&l, code))
        return true;
    struct bytes function = bytes_take_word(&why), library = library_name(&l.record);
    snprintf(
        e->clash, EXPORT_RDB_CLASH_BYTES,
        "Redis refuses a dump in which the library %.*s and an older one have the function %.*s; "
        "remove one with FUNCTION DELETE, and try again",
        warned_size(library), (const char *)library.data, warned_size(function),
        (const char *)function.data);
    return true;
}

/* Redis 7.0 and later read it in a file of any version. */
static int rdb_export_library(struct exchange *x, struct bytes code)
{
    struct rdb_export *e = container_of(x, struct rdb_export, x);
    rdb_write_library(&x->buffer, code);
    return e->clash[0] != '\0' || look_for_clash(e, code) ? 0 : exchange_out_of_memory(x);
}

static int rdb_export_all(struct rdb_export *e, const struct export_rdb_form *form)
{
    static const struct export_format RDB = {.add = rdb_export_add,
                                             .drop = rdb_export_drop,
                                             .end_key = rdb_export_end_key,
                                             .library = rdb_export_library};
    rdb_write_beginning(&e->x.buffer);
    if (form != nullptr && form->fact != nullptr)
        rdb_write_fact(&e->x.buffer, form->fact, form->value);
    int result = export_keys(&e->x, &RDB);
    if (result == 0)
        result = rdb_export_flush(e);
    if (result != 0)
        return result;
    rdb_write_end(&e->x.buffer, e->crc);
    return rdb_export_flush(e);
}

int exchange_export_rdb(FILE *in, FILE *out, FILE *messages, const struct export_rdb_form *form,
                        char clash[EXPORT_RDB_CLASH_BYTES])
{
    struct rdb_export e = {.clash = clash};
    clash[0] = '\0';
    exchange_begin(&e.x, in, out, messages);
    rdb_writer_init(&e.writer, &e.x.allocator);
    e.writer.compresses = form != nullptr && form->compresses;
    e.x.now_ms = form != nullptr && form->now_ms != 0 ? form->now_ms : e.x.now_ms;
    int result = rdb_export_all(&e, form);
    rdb_writer_close(&e.writer);
    if (e.trial.node != nullptr)
        aof_node_close(&e.trial);
    if (exchange_end(&e.x, result) != 0)
        return 1;
    if (clash[0] != '\0')
        fprintf(messages, "simple-kv: %s\n", clash);
    if (e.has_deadlines)
        fputs("simple-kv: the file has hash fields that expire, so it needs Redis 7.4 or later; "
              "for Valkey 9, use simple-kv move\n",
              messages);
    if (e.greatest_database >= REDIS_DEFAULT_DATABASES)
        fprintf(messages,
                "simple-kv: the file has keys in database %u; start Redis with --databases %u\n",
                e.greatest_database, e.greatest_database + 1u);
    fprintf(messages, "%" PRIu64 " keys\n", e.keys);
    return 0;
}
