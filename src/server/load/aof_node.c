/* Commands run as those of a transaction do: they never wait. */
#include "kv/server/aof_node.h"

#include "kv/rdb/crc64.h"
#include "kv/rdb/functions.h"
#include "kv/rdb/write_file.h"
#include "kv/server/crash.h"

#include <errno.h>
#include <sys/random.h>
#include <time.h>

#define NO_LIMIT          (UINT64_C(1) << 50)
#define AOF_BACKLOG_BYTES (1u << 20) /* the least; nothing reads it */
#define TICK_COMMANDS     1024u
#define FOOTER_BYTES      10u /* of a reply of DUMP: version and checksum */

/* The time of the private node follows the monotonic clock, so it never jumps. */
static void advance_time(struct aof_node *a)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    uint64_t mono_ms = (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
    a->now.wall_ms += a->now.mono_ms == 0 ? 0 : mono_ms - a->now.mono_ms;
    a->now.mono_ms = mono_ms;
}

bool aof_node_open(struct aof_node *a, struct allocator *allocator)
{
    struct timespec t;
    clock_gettime(CLOCK_REALTIME, &t);
    *a =
        (struct aof_node){.now.wall_ms = (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000};
    advance_time(a);
    struct node_config config = {.name = "replay",
                                 .cluster = "replay",
                                 .version = "",
                                 .advertise_host = "",
                                 .published_host = "",
                                 .origin = 1,
                                 .max_clock_drift_ms = 1,
                                 .max_value_bytes = RECORD_VALUE_BYTES_MAX,
                                 .backlog_bytes = AOF_BACKLOG_BYTES,
                                 .keys_limit = NO_LIMIT,
                                 .databases = STORE_DATABASES,
                                 .max_output_bytes = NO_LIMIT,
                                 .max_output_total_bytes = NO_LIMIT,
                                 .max_reply_bytes = NO_LIMIT,
                                 .max_query_bytes = NO_LIMIT,
                                 .max_words = INT32_MAX,
                                 .expiry_delay_ms = (int64_t)a->now.wall_ms};
    if (getrandom(&config.random_seed, sizeof config.random_seed, 0) < 0)
        config.random_seed = (uint64_t)t.tv_nsec;
    a->node = node_new(&config, allocator, a->now);
    if (a->node == nullptr)
        return false;
    crash_watch(&a->node->clients.running);
    buffer_init(&a->reply, allocator);
    session_init(&a->session, &a->node->clients);
    a->session.form = REPLY_RESP2;
    return true;
}

void aof_node_close(struct aof_node *a)
{
    session_close(&a->session);
    buffer_close(&a->reply);
    crash_watch(nullptr);
    node_free(a->node);
}

int aof_node_put(struct aof_node *a, const struct record *given)
{
    struct replica *r = &a->node->replica;
    struct record rec = *given;
    if (rec.kind == RECORD_CLUSTER)
        return replica_write(r, a->now, &rec);
    if (rec.expires_ms != 0)
        rec.expires_ms = (uint64_t)config_delay_expiry(&r->config, (int64_t)rec.expires_ms);
    if (rec.kind == RECORD_ITEM)
        rec.part = bytes_of(nullptr, POSITION_RIGHT);
    return replica_write_copy(r, a->now, &rec);
}

/* --- commands ------------------------------------------------------------------------------ */

/* Frees what was deleted, so that the memory follows the data and not the length of the file. */
static void tidy(struct aof_node *a)
{
    advance_time(a);
    node_tick(a->node, a->now);
    while (node_free_some(a->node))
        continue;
}

/* Other commands could start a job, or change how the session replies. */
static bool is_about_data(const struct command *c)
{
    static const char *const OTHERS[] = {"SELECT",   "EVAL",    "EVALSHA", "SCRIPT",
                                         "FUNCTION", "PUBLISH", "PING"};
    for (size_t i = 0; i < sizeof OTHERS / sizeof *OTHERS; i++) {
        if (strcmp(c->name, OTHERS[i]) == 0)
            return true;
    }
    return (c->flags & (COMMAND_WRITE | COMMAND_READONLY)) != 0 &&
           (c->flags & COMMAND_NO_MULTI) == 0;
}

static bool is_out_of_memory(struct bytes error)
{
    const struct bytes text = bytes_text("ERR out of memory");
    return error.size >= text.size && memcmp(error.data, text.data, text.size) == 0;
}

static int run_words(struct aof_node *a, const struct bytes *words, size_t count, struct bytes *why)
{
    struct clients *clients = &a->node->clients;
    struct reply reply;
    struct command_call call = {
        .clients = clients,
        .replica = clients->replica,
        .session = &a->session,
        .command = command_for_words(command_find(&clients->commands, words[0]), count),
        .words = words,
        .word_count = count,
        .now = a->now,
        .database = a->session.database,
        .in_exec = true,
        .reply = &reply};
    *why = bytes_text("unknown command");
    if (call.command == nullptr || !is_about_data(call.command))
        return -ENOTSUP;
    buffer_truncate(&a->reply, 0);
    reply_init(&reply, &a->reply, REPLY_RESP2);
    replica_begin(call.replica);
    command_run(&call);
    replica_commit(call.replica);
    struct bytes answer = buffer_bytes(&a->reply);
    if (buffer_failed(&a->reply))
        return -ENOMEM;
    if (answer.size == 0 || answer.data[0] != '-')
        return 0;
    *why = bytes_after(bytes_take_until(&answer, '\r'), 1);
    return is_out_of_memory(*why) ? -ENOMEM : -ENOTSUP;
}

int aof_node_run(struct aof_node *a, const struct bytes *words, size_t count, struct bytes *why)
{
    if (++a->commands % TICK_COMMANDS == 0)
        tidy(a);
    return run_words(a, words, count, why);
}

/* --- the dump ------------------------------------------------------------------------------ */

struct dumping {
    FILE *out;
    struct buffer frame; /* what comes before a value */
    struct buffer name; /* of the key */
    uint64_t crc;
};

static int put_bytes(struct dumping *d, struct bytes bytes)
{
    if (buffer_failed(&d->frame))
        return -ENOMEM;
    d->crc = crc64_add(d->crc, bytes.data, bytes.size);
    return fwrite(bytes.data, 1, bytes.size, d->out) == bytes.size ? 0 : -errno;
}

/* A reply of DUMP has the type and the value as a file has them. */
static int put_key(struct aof_node *a, struct dumping *d, struct record key)
{
    struct bytes why;
    buffer_truncate(&d->name, 0);
    buffer_append(&d->name, key.key);
    key.key = buffer_bytes(&d->name);
    a->session.database = key.database;
    a->session.database_refused = false;
    if (buffer_failed(&d->name) ||
        run_words(a, (struct bytes[]){bytes_text("DUMP"), key.key}, 2, &why) != 0)
        return -ENOMEM;
    struct bytes payload = buffer_bytes(&a->reply);
    bytes_take_until(&payload, '\n');
    if (payload.size == 0) /* the key has nothing but an expiry */
        return 0;
    if (key.expires_ms != 0)
        key.expires_ms -= (uint64_t)a->node->replica.config.expiry_delay_ms;
    rdb_write_database(&d->frame, key.database);
    rdb_write_key(&d->frame, &key, payload.data[0], false);
    int error = put_bytes(d, buffer_bytes(&d->frame));
    buffer_truncate(&d->frame, 0);
    payload.size -= FOOTER_BYTES + strlen("\r\n");
    return error != 0 ? error : put_bytes(d, bytes_after(payload, 1));
}

static int put_keys(struct aof_node *a, struct dumping *d)
{
    struct store_cursor cursor;
    struct record key;
    int error = 0;
    store_pass_begin(&cursor, a->node->replica.store, STORE_KEYS, 0, STORE_PARTITIONS);
    for (uint32_t work = 0; error == 0 && store_pass_next(&cursor, &work, UINT32_MAX, &key);
         work = 0) {
        if (!key.tombstone && !record_expired(&key, a->now.wall_ms))
            error = put_key(a, d, key);
    }
    store_cursor_close(&cursor);
    return error;
}

int aof_node_dump(struct aof_node *a, FILE *out)
{
    struct dumping d = {.out = out};
    buffer_init(&d.frame, a->reply.allocator);
    buffer_init(&d.name, a->reply.allocator);
    tidy(a);
    rdb_write_beginning(&d.frame);
    rdb_write_libraries(&d.frame, a->node->replica.store);
    int error = put_bytes(&d, buffer_bytes(&d.frame));
    buffer_truncate(&d.frame, 0);
    if (error == 0)
        error = put_keys(a, &d);
    rdb_write_end(&d.frame, d.crc);
    if (error == 0)
        error = put_bytes(&d, buffer_bytes(&d.frame));
    buffer_close(&d.frame);
    buffer_close(&d.name);
    return error != 0 || fflush(out) == 0 ? error : -errno;
}
