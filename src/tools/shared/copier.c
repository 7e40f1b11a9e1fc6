#include "copier.h"

#include "info_text.h"
#include "wall_clock.h"

#include "kv/options/escape.h"
#include "kv/rdb/functions.h"
#include "kv/rdb/write.h"

#include <inttypes.h>

/* Requests that are sent before their replies are read must fit into a pipe, or both sides wait. */
#define WINDOW_KEYS        512u
#define WINDOW_NAMES_BYTES (16u << 10)

#define NO_SUCH_KEY (-2) /* from PTTL and PEXPIRETIME */

struct key {
    struct bytes name;
    uint64_t bytes; /* of memory at the source */
    bool exists, has_deadlines;
};

static void show(char shown[COPIER_SHOWN_BYTES], struct bytes name)
{
    escape_text(shown, COPIER_SHOWN_BYTES, (const char *)name.data, name.size, ESCAPE_TEXT);
}

static struct upstream_reply copier_read_about(struct copier *c, struct remote *r,
                                               const struct key *key)
{
    char shown[COPIER_SHOWN_BYTES];
    struct upstream_reply a = remote_read_any(r);
    if (a.kind == '-' && c->target != nullptr) {
        show(shown, key->name);
        remote_fail(r, STATUS_SERVER, "it refused the key \"%s\" of database %" PRIu64 ": %.*s%s",
                    shown, r->database, (int)a.text.size, a.text.data,
                    key->has_deadlines ? ". Its fields expire, which needs Redis 7.4 or Valkey 9"
                                       : "");
    }
    remote_check(r, a);
    return a;
}

/* By default, Redis would estimate the size of a collection from five elements. */
static void copier_measure(struct copier *c, struct key *keys, size_t count)
{
    for (size_t i = 0; i < count; i++)
        remote_ask(c->source, "MEMORY USAGE", 3,
                   (struct bytes[]){keys[i].name, bytes_text("SAMPLES"), bytes_text("0")});
    for (size_t i = 0; i < count; i++) {
        struct upstream_reply a = remote_read_any(c->source);
        keys[i].exists = a.number >= 0;
        if (keys[i].exists)
            keys[i].bytes =
                a.kind == ':' ? (uint64_t)a.number : c->room_bytes / INFO_TEXT_UNKNOWN_VALUES;
        if (a.kind != ':' || keys[i].bytes < COPIER_LARGE_BYTES)
            continue;
        c->large.count++;
        if (keys[i].bytes > c->large.largest_bytes) {
            c->large.largest_bytes = keys[i].bytes;
            show(c->large.largest, keys[i].name);
        }
    }
}

/* Each new feature of streams has brought a new type of payload, so types above the known ones count as streams. */
static bool may_be_stream(struct bytes payload)
{
    enum { STREAM_1 = 15, STREAM_2 = 19, STREAM_3 = 21, STREAM_4 = 26 };
    uint8_t type = payload.size > 0 ? payload.data[0] : 0;
    return type == STREAM_1 || type == STREAM_2 || type == STREAM_3 || type >= STREAM_4;
}

static void restore_at_target(struct copier *c, struct key *key, uint64_t expires_ms,
                              struct bytes payload)
{
    uint8_t digits[BYTES_DIGITS_MAX];
    struct buffer rewritten;
    buffer_init(&rewritten, c->target->info.allocator);
    key->has_deadlines = payload.size > 0 && payload.data[0] == RDB_DEADLINES_OF_REDIS;
    bool rewrites = key->has_deadlines && c->to_valkey;
    if (rewrites && !rdb_payload_for_valkey(payload, &rewritten))
        remote_fail(c->source, STATUS_FAILED,
                    "its answer to DUMP is damaged, or this program is out of memory");
    remote_ask(c->target, "RESTORE", 5,
               (struct bytes[]){key->name, bytes_of(digits, bytes_print_u64(expires_ms, digits)),
                                rewrites ? buffer_bytes(&rewritten) : payload,
                                bytes_text("REPLACE"), bytes_text("ABSTTL")});
    buffer_close(&rewritten);
    if (c->streams != nullptr && may_be_stream(payload) && key_names_add(c->streams, key->name) < 0)
        remote_fail(c->source, STATUS_FAILED, "this program is out of memory");
}

/* Reads the source's replies about a key, and passes it on. base_ms: what its expiry counts from. */
static void pass_on(struct copier *c, struct key *key, uint64_t base_ms)
{
    int64_t expiry = key->exists ? copier_read_about(c, c->source, key).number : NO_SUCH_KEY;
    struct upstream_reply value =
        key->exists ? copier_read_about(c, c->source, key) : (struct upstream_reply){};
    uint64_t expires_ms = expiry < 0 ? 0 : base_ms + (uint64_t)expiry;
    if (c->source->status != 0)
        return;
    bool exists = expiry != NO_SUCH_KEY && value.number >= 0;
    expires_ms = expires_ms < INT64_MAX ? expires_ms : INT64_MAX;
    ++*(exists ? &c->copied : &c->deleted);
    if (exists && c->target == nullptr)
        c->take(c, key->name, expires_ms, value.text);
    else if (exists)
        restore_at_target(c, key, expires_ms, value.text);
    else if (c->target != nullptr)
        remote_ask(c->target, "DEL", 1, &key->name);
}

/* Returns the time at which the next wait begins. */
static uint64_t copier_note_wait(struct copier *c, uint64_t begun_ms)
{
    const uint64_t now_ms = upstream_clock_ms();
    c->longest_ms = now_ms - begun_ms > c->longest_ms ? now_ms - begun_ms : c->longest_ms;
    return now_ms;
}

static void copy_batch(struct copier *c, struct key *keys, size_t count)
{
    /* Without a target, the user may only read, and has no right to TIME. */
    uint64_t base_ms = c->has_expiretime      ? 0
                       : c->target != nullptr ? remote_time_ms(c->source)
                                              : wall_clock_ms();
    uint64_t begun_ms = upstream_clock_ms();
    for (size_t i = 0; i < count; i++) {
        if (!keys[i].exists)
            continue;
        remote_ask(c->source, c->has_expiretime ? "PEXPIRETIME" : "PTTL", 1, &keys[i].name);
        remote_ask(c->source, "DUMP", 1, &keys[i].name);
    }
    for (size_t i = 0; i < count && c->source->status == 0; i++) {
        pass_on(c, &keys[i], base_ms);
        c->has_failed_key = c->source->status != 0;
        if (c->has_failed_key)
            show(c->failed_key, keys[i].name);
    }
    begun_ms = copier_note_wait(c, begun_ms);
    if (c->target != nullptr && c->source->status != 0) /* the caller may still need the target */
        buffer_truncate(&c->target->io.requests, 0);
    for (size_t i = 0; i < count && c->target != nullptr && c->source->status == 0; i++)
        copier_read_about(c, c->target, &keys[i]);
    copier_note_wait(c, begun_ms);
}

void copier_copy_some(struct copier *c, const struct key_name **at)
{
    struct key keys[WINDOW_KEYS];
    size_t count = 0;
    for (size_t bytes = 0; *at != nullptr && count < WINDOW_KEYS; count++) {
        const struct key_name *next = *at;
        keys[count] = (struct key){.name = key_names_next(&next)};
        bytes += keys[count].name.size;
        if (count > 0 && bytes > WINDOW_NAMES_BYTES)
            break;
        *at = next;
    }
    copier_measure(c, keys, count);
    /* Redis evicts only when a command begins. So a value above the limit does no harm if no request follows its DUMP. */
    for (size_t first = 0, end = 0;
         first < count && (c->target == nullptr || c->target->status == 0); first = end) {
        uint64_t bytes = keys[end++].bytes;
        while (end < count && bytes + keys[end].bytes <= c->room_bytes)
            bytes += keys[end++].bytes;
        copy_batch(c, keys + first, end - first);
    }
}

struct upstream_reply copier_dump_libraries(struct copier *c)
{
    struct upstream_reply a = remote_try(c->source, "FUNCTION DUMP");
    c->has_libraries |= remote_number(c->source, "number_of_libraries") > 0 ||
                        (a.kind == '$' && a.number > RDB_NO_LIBRARIES_BYTES);
    return a;
}
