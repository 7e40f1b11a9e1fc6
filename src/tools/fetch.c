/* Copies a running Redis into a dump.rdb, key by key.
 *
 * A reply of DUMP is a key of a dump.rdb without its name, so this file needs to know no type:
 *
 *   reply of DUMP   type (1) | value | version (2) | CRC-64 (8)
 *   key in a file   [252 | expiry in Unix ms (8)] | type (1) | length of the name | name | value */
#define _GNU_SOURCE /* tdestroy */
#include "kv/tools/fetch.h"

#include "kv/base/buffer.h"
#include "kv/rdb/crc64.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <search.h>
#include <stdarg.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define SILENCE_S_MAX   60
#define READ_BYTES      65536u
#define LINE_BYTES_MAX  65536u
#define SHOWN_BYTES_MAX 200u
#define SCAN_COUNT      "1000"
/* Requests that are sent before their replies are read must fit into a pipe, or both sides wait. */
#define WINDOW_BYTES       32768u
#define REQUESTS_BYTES     64u /* for one key, besides its name */
#define FOOTER_BYTES       10u
#define VALKEY_VERSION_MIN 80u
#define OLDEST_VERSION     9u

/* Unread replies count for the maxmemory of Redis, which evicts keys to make room for them. So the values that are
 * requested at once take only a part of its free memory, within these limits. */
#define VALUES_BYTES_MIN (16u << 10)
#define VALUES_BYTES_MAX (1u << 20)
#define VALUES_PART      8u
/* Values that are requested at once if the server does not say how large they are. */
#define UNKNOWN_VALUES 4u

enum { OPCODE_EXPIRY = 252, OPCODE_DATABASE = 254, OPCODE_END = 255 };

struct fetch {
    int replies;
    FILE *requests, *dump; /* one of them is NULL */
    FILE *messages;
    struct allocator allocator;
    struct buffer input;
    size_t parsed; /* bytes of `input` that belong to the last reply */
    struct buffer info; /* the reply of INFO before the copy */
    struct buffer keys; /* of the last SCAN: each a size of 8 bytes, and the name */
    struct buffer sizes; /* of the values of one window of keys, 8 bytes each */
    uint64_t values_bytes_max; /* see VALUES_BYTES_MIN */
    void *seen; /* tsearch() tree of such names, because SCAN can return a key twice */
    const char *expiry_command;
    bool absolute; /* expiry_command returns a Unix time */
    bool begun; /* the dump has its header */
    uint64_t database, database_written;
    uint64_t copied, total, crc;
};

struct answer {
    uint8_t kind; /* the first byte */
    int64_t number; /* of ':', or the size of '$' and '*' */
    struct bytes text; /* borrowed until the next reply is read */
};

__attribute__((format(printf, 2, 3))) static int fail(struct fetch *f, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vfprintf(f->messages, format, arguments);
    va_end(arguments);
    fputc('\n', f->messages);
    return -1;
}

/* --- the connection --------------------------------------------------------------------------- */

static void ask(struct fetch *f, size_t count, const struct bytes *words)
{
    if (f->requests == NULL)
        return;
    fprintf(f->requests, "*%zu\r\n", count);
    for (size_t i = 0; i < count; i++) {
        fprintf(f->requests, "$%zu\r\n", words[i].size);
        fwrite(words[i].data, 1, words[i].size, f->requests);
        fputs("\r\n", f->requests);
    }
}

static void ask_about(struct fetch *f, const char *command, struct bytes word)
{
    ask(f, 2, (struct bytes[]){bytes_text(command), word});
}

static int read_more(struct fetch *f)
{
    if (f->requests != NULL && fflush(f->requests) != 0)
        return fail(f, "the connection ended early");
    uint8_t *room = buffer_reserve(&f->input, READ_BYTES);
    if (room == NULL)
        return fail(f, "out of memory");
    if (poll(&(struct pollfd){.fd = f->replies, .events = POLLIN}, 1, SILENCE_S_MAX * 1000) == 0)
        return fail(f, "no answer within %d s", SILENCE_S_MAX);
    ssize_t size = read(f->replies, room, READ_BYTES);
    if (size <= 0)
        return fail(f, "the connection ended early");
    buffer_added(&f->input, (size_t)size);
    return 0;
}

static int read_line(struct fetch *f, struct bytes *line)
{
    for (;;) {
        struct bytes input = buffer_bytes(&f->input);
        const uint8_t *end = input.size == 0 ? NULL : memchr(input.data, '\n', input.size);
        if (end != NULL && end - input.data >= 2) {
            f->parsed = (size_t)(end - input.data) + 1;
            *line = bytes_of(input.data, f->parsed - 2);
            return 0;
        }
        if (end != NULL || input.size > LINE_BYTES_MAX)
            return fail(f, "the answer is not in the protocol of Redis");
        if (read_more(f) != 0)
            return -1;
    }
}

/* Reads one reply; of an array, only its size. */
static int read_answer(struct fetch *f, struct answer *a)
{
    struct bytes line = bytes_text("?");
    buffer_consume(&f->input, f->parsed);
    f->parsed = 0;
    if (read_line(f, &line) != 0)
        return -1;
    *a = (struct answer){.kind = line.data[0], .text = bytes_after(line, 1)};
    if (a->kind == '+' || a->kind == '-')
        return 0;
    if (!bytes_parse_i64(a->text, &a->number))
        return fail(f, "the answer is not in the protocol of Redis");
    if (a->kind != '$' || a->number < 0)
        return 0;
    size_t start = f->parsed, size = (size_t)a->number;
    while (buffer_size(&f->input) - start < size + 2) {
        if (read_more(f) != 0)
            return -1;
    }
    a->text = bytes_of(buffer_bytes(&f->input).data + start, size);
    f->parsed += size + 2;
    return 0;
}

static int shown_size(struct bytes text)
{
    return (int)(text.size < SHOWN_BYTES_MAX ? text.size : SHOWN_BYTES_MAX);
}

static int expect(struct fetch *f, const char *command, uint8_t kind, struct answer *a)
{
    if (read_answer(f, a) != 0)
        return -1;
    if (a->kind == '-')
        return fail(f, "%s was refused: %.*s", command, shown_size(a->text), a->text.data);
    return a->kind == kind ? 0 : fail(f, "the answer to %s is not that of a Redis", command);
}

/* --- the dump --------------------------------------------------------------------------------- */

static void put(struct fetch *f, const void *bytes, size_t size)
{
    if (f->dump == NULL || size == 0)
        return;
    f->crc = crc64_add(f->crc, bytes, size);
    fwrite(bytes, 1, size, f->dump);
}

static void put_byte(struct fetch *f, uint8_t byte)
{
    put(f, &byte, 1);
}

static void put_length(struct fetch *f, uint64_t length)
{
    if (length < 0x40) {
        put_byte(f, (uint8_t)length);
        return;
    }
    uint64_t big_endian = __builtin_bswap64(length);
    put_byte(f, 0x81);
    put(f, &big_endian, sizeof big_endian);
}

/* Redis and Valkey give different meanings to some types, so the header must name the right one. */
static void put_header(struct fetch *f, unsigned version)
{
    char header[16];
    if (f->begun)
        return;
    f->begun = true;
    if (version >= VALKEY_VERSION_MIN)
        snprintf(header, sizeof header, "VALKEY%03u", version);
    else
        snprintf(header, sizeof header, "REDIS%04u", version);
    put(f, header, 9);
}

/* Verifies a reply of DUMP, and removes its footer. The first one begins the dump. */
static int open_payload(struct fetch *f, struct bytes *payload)
{
    if (payload->size < FOOTER_BYTES)
        return fail(f, "an answer to DUMP is not in the format of Redis");
    payload->size -= FOOTER_BYTES;
    const uint8_t *footer = payload->data + payload->size;
    if (f->dump != NULL && crc64_add(0, payload->data, payload->size + 2) != get_u64(footer + 2))
        return fail(f, "an answer to DUMP is damaged, or not in the format of Redis");
    put_header(f, get_u16(footer));
    return 0;
}

static void put_key(struct fetch *f, struct bytes name, int64_t expires_ms, struct bytes payload)
{
    if (f->database != f->database_written) {
        put_byte(f, OPCODE_DATABASE);
        put_length(f, f->database);
        f->database_written = f->database;
    }
    if (expires_ms >= 0) {
        put_byte(f, OPCODE_EXPIRY);
        put(f, &expires_ms, sizeof expires_ms);
    }
    put_byte(f, payload.data[0]);
    put_length(f, name.size);
    put(f, name.data, name.size);
    put(f, payload.data + 1, payload.size - 1);
    f->copied++;
}

static int put_end(struct fetch *f)
{
    put_header(f, OLDEST_VERSION);
    put_byte(f, OPCODE_END);
    uint64_t crc = f->crc;
    put(f, &crc, sizeof crc);
    if (f->dump != NULL && (fflush(f->dump) != 0 || ferror(f->dump)))
        return fail(f, "cannot write the copy: %s", strerror(errno));
    return 0;
}

/* --- keys ------------------------------------------------------------------------------------- */

static struct bytes name_at(const void *sized)
{
    return bytes_of((const uint8_t *)sized + 8, get_u64(sized));
}

static struct bytes take_name(struct bytes *keys)
{
    struct bytes name = name_at(keys->data);
    *keys = bytes_after(*keys, 8 + name.size);
    return name;
}

static int compare_names(const void *a, const void *b)
{
    return bytes_compare(name_at(a), name_at(b));
}

/* Returns 1 if the name is new, 0 if the dump has it, -1 without memory. */
static int remember(struct fetch *f, struct bytes name)
{
    uint8_t *copy = malloc(8 + name.size);
    if (copy == NULL)
        return fail(f, "out of memory");
    put_u64(copy, name.size);
    memcpy(copy + 8, name.data, name.size);
    uint8_t **found = tsearch(copy, &f->seen, compare_names);
    if (found != NULL && *found == copy)
        return 1;
    free(copy);
    return found == NULL ? fail(f, "out of memory") : 0;
}

static void forget_names(struct fetch *f)
{
    tdestroy(f->seen, free);
    f->seen = NULL;
}

static int64_t wall_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int receive_key(struct fetch *f, struct bytes name)
{
    struct answer expiry, value;
    if (expect(f, f->expiry_command, ':', &expiry) != 0)
        return -1;
    int64_t expires_ms = expiry.number;
    if (expires_ms >= 0 && !f->absolute &&
        __builtin_add_overflow(expiry.number, wall_ms(), &expires_ms))
        expires_ms = INT64_MAX;
    if (expect(f, "DUMP", '$', &value) != 0)
        return -1;
    if (f->dump == NULL || expires_ms == -2 || value.number < 0) /* deleted since the SCAN */
        return 0;
    if (open_payload(f, &value.text) != 0)
        return -1;
    if (value.text.size == 0)
        return fail(f, "an answer to DUMP is not in the format of Redis");
    int fresh = remember(f, name);
    if (fresh > 0)
        put_key(f, name, expires_ms, value.text);
    return fresh < 0 ? -1 : 0;
}

/* Takes as many names as WINDOW_BYTES allows, and at least one. */
static struct bytes take_window(struct bytes *keys)
{
    struct bytes all = *keys;
    size_t window = 0;
    do
        window += 2 * take_name(keys).size + REQUESTS_BYTES;
    while (keys->size > 0 && window + 2 * name_at(keys->data).size < WINDOW_BYTES);
    return bytes_of(all.data, all.size - keys->size);
}

/* Sets f->sizes. By default, Redis would estimate the size of a collection from five elements. */
static int measure_values(struct fetch *f, struct bytes keys)
{
    struct answer a;
    uint8_t size[8];
    for (struct bytes rest = keys; rest.size > 0;)
        ask(f, 5,
            (struct bytes[]){bytes_text("MEMORY"), bytes_text("USAGE"), take_name(&rest),
                             bytes_text("SAMPLES"), bytes_text("0")});
    buffer_truncate(&f->sizes, 0);
    for (; keys.size > 0; take_name(&keys)) {
        if (read_answer(f, &a) != 0)
            return -1;
        bool is_known = a.kind == ':' && a.number >= 0;
        put_u64(size, is_known ? (uint64_t)a.number : f->values_bytes_max / UNKNOWN_VALUES);
        buffer_append(&f->sizes, bytes_of(size, sizeof size));
    }
    return buffer_failed(&f->sizes) ? fail(f, "out of memory") : 0;
}

/* Redis evicts only when a command begins. So a value above the limit does no harm if no request follows its DUMP. */
static int copy_window(struct fetch *f, struct bytes unasked)
{
    struct bytes unanswered = unasked, sizes = buffer_bytes(&f->sizes);
    while (unasked.size > 0) {
        uint64_t bytes = 0;
        do {
            struct bytes name = take_name(&unasked);
            ask_about(f, f->expiry_command, name);
            ask_about(f, "DUMP", name);
            bytes += get_u64(sizes.data);
            sizes = bytes_after(sizes, 8);
        } while (unasked.size > 0 && bytes + get_u64(sizes.data) <= f->values_bytes_max);
        while (unanswered.size > unasked.size) {
            if (receive_key(f, take_name(&unanswered)) != 0)
                return -1;
        }
    }
    return 0;
}

static int copy_keys(struct fetch *f)
{
    for (struct bytes keys = buffer_bytes(&f->keys); keys.size > 0;) {
        struct bytes window = take_window(&keys);
        if (measure_values(f, window) != 0 || copy_window(f, window) != 0)
            return -1;
    }
    return 0;
}

/* Sets f->keys to the next keys, and advances the cursor. */
static int scan(struct fetch *f, uint64_t *cursor)
{
    struct answer a;
    uint8_t digits[BYTES_DIGITS_MAX], size[8];
    ask(f, 4,
        (struct bytes[]){bytes_text("SCAN"), bytes_of(digits, bytes_print_u64(*cursor, digits)),
                         bytes_text("COUNT"), bytes_text(SCAN_COUNT)});
    if (expect(f, "SCAN", '*', &a) != 0 || expect(f, "SCAN", '$', &a) != 0)
        return -1;
    if (!bytes_parse_u64(a.text, cursor))
        return fail(f, "the answer to SCAN is not that of a Redis");
    if (expect(f, "SCAN", '*', &a) != 0)
        return -1;
    buffer_truncate(&f->keys, 0);
    for (int64_t left = a.number; left > 0; left--) {
        if (expect(f, "SCAN", '$', &a) != 0)
            return -1;
        put_u64(size, a.text.size);
        buffer_append(&f->keys, bytes_of(size, sizeof size));
        buffer_append(&f->keys, a.text);
    }
    return buffer_failed(&f->keys) ? fail(f, "out of memory") : 0;
}

static int copy_database(struct fetch *f, uint64_t database)
{
    struct answer a;
    uint8_t digits[BYTES_DIGITS_MAX];
    uint64_t cursor = 0;
    if (database != f->database) { /* some services have one database, and no SELECT */
        ask_about(f, "SELECT", bytes_of(digits, bytes_print_u64(database, digits)));
        if (expect(f, "SELECT", '+', &a) != 0)
            return -1;
        f->database = database;
    }
    forget_names(f);
    do {
        if (scan(f, &cursor) != 0 || copy_keys(f) != 0)
            return -1;
        fprintf(f->messages, "progress %" PRIu64 " %" PRIu64 "\n", f->copied, f->total);
    } while (cursor != 0);
    return 0;
}

/* --- the server ------------------------------------------------------------------------------- */

/* Finds the next line such as "db0:keys=12,expires=0". False if there is none. */
static bool take_database(struct bytes *info, uint64_t *database, uint64_t *keys)
{
    while (info->size > 0) {
        struct bytes line = bytes_take_until(info, '\n'), name = bytes_take_until(&line, ':');
        if (name.size > 2 && memcmp(name.data, "db", 2) == 0 &&
            bytes_parse_u64(bytes_after(name, 2), database)) {
            *keys = 0;
            bytes_take_until(&line, '=');
            bytes_parse_u64(bytes_take_until(&line, ','), keys);
            return true;
        }
    }
    return false;
}

/* Returns the value of a line of INFO; empty if there is none. */
static struct bytes info_text(struct bytes info, const char *field)
{
    while (info.size > 0) {
        struct bytes line = bytes_take_until(&info, '\n');
        if (bytes_equal(bytes_take_until(&line, ':'), bytes_text(field)))
            return bytes_take_until(&line, '\r');
    }
    return info;
}

static uint64_t info_number(struct bytes info, const char *field)
{
    uint64_t number = 0;
    return bytes_parse_u64(info_text(info, field), &number) ? number : 0;
}

static bool is_cut_off_replica(struct bytes info)
{
    return bytes_equal(info_text(info, "master_link_status"), bytes_text("down"));
}

static int ask_for_info(struct fetch *f, struct answer *a)
{
    ask(f, 1, (struct bytes[]){bytes_text("INFO")});
    return expect(f, "INFO", '$', a);
}

static uint64_t values_bytes_max(struct bytes info)
{
    uint64_t limit = info_number(info, "maxmemory"), used = info_number(info, "used_memory");
    uint64_t part = limit > used ? (limit - used) / VALUES_PART : 0;
    if (limit == 0 || part > VALUES_BYTES_MAX)
        return VALUES_BYTES_MAX;
    return part < VALUES_BYTES_MIN ? VALUES_BYTES_MIN : part;
}

static int look_at_server(struct fetch *f)
{
    struct answer a;
    uint64_t database, keys;
    if (ask_for_info(f, &a) != 0)
        return -1;
    if (is_cut_off_replica(a.text))
        return fail(f, "it is a replica whose link to its primary is down, so it may lack writes. "
                       "Copy from the primary; if that is lost, run REPLICAOF NO ONE on the "
                       "replica first");
    f->values_bytes_max = values_bytes_max(a.text);
    for (struct bytes info = a.text; take_database(&info, &database, &keys);)
        f->total += keys;
    buffer_append(&f->info, a.text);
    return buffer_failed(&f->info) ? fail(f, "out of memory") : 0;
}

/* Only warns, because the keys that were read are worth having. */
static int tell_losses(struct fetch *f)
{
    struct answer a;
    if (ask_for_info(f, &a) != 0)
        return -1;
    uint64_t before = info_number(buffer_bytes(&f->info), "evicted_keys");
    uint64_t after = info_number(a.text, "evicted_keys");
    if (after > before)
        fprintf(f->messages,
                "The source is full (maxmemory), and has evicted %" PRIu64
                " %s during the copy. The copy may lack evicted keys.\n",
                after - before, after - before == 1 ? "key" : "keys");
    if (is_cut_off_replica(a.text))
        fputs("The source is a replica, and has lost the link to its primary during the copy. The "
              "copy may lack writes.\n",
              f->messages);
    return 0;
}

/* PEXPIRETIME is exact, but Redis has it only from version 7. */
static int choose_expiry_command(struct fetch *f)
{
    struct answer a;
    ask_about(f, "PEXPIRETIME", bytes_text("key"));
    if (read_answer(f, &a) != 0)
        return -1;
    f->absolute = a.kind == ':';
    f->expiry_command = f->absolute ? "PEXPIRETIME" : "PTTL";
    return 0;
}

/* Functions go into the dump, so that --import can name them as something that simple-kv lacks. */
static int copy_functions(struct fetch *f)
{
    struct answer a;
    ask_about(f, "FUNCTION", bytes_text("DUMP"));
    if (read_answer(f, &a) != 0)
        return -1;
    if (a.kind == '-' && a.text.size >= 6 && memcmp(a.text.data, "NOPERM", 6) == 0)
        fputs("This user may not run FUNCTION DUMP. If the source has functions, they are left "
              "out.\n",
              f->messages);
    if (a.kind != '$' || a.number <= FOOTER_BYTES)
        return 0;
    if (open_payload(f, &a.text) != 0)
        return -1;
    put(f, a.text.data, a.text.size);
    return 0;
}

static int copy_server(struct fetch *f)
{
    uint64_t database, keys;
    if (look_at_server(f) != 0)
        return -1;
    /* Database 0 is scanned in any case: a proxy may list no databases. */
    if (choose_expiry_command(f) != 0 || copy_functions(f) != 0 || copy_database(f, 0) != 0)
        return -1;
    for (struct bytes info = buffer_bytes(&f->info); take_database(&info, &database, &keys);) {
        if (database != 0 && copy_database(f, database) != 0)
            return -1;
    }
    return tell_losses(f) != 0 ? -1 : put_end(f);
}

int fetch_run(const char *part, int replies, FILE *out, FILE *messages)
{
    struct fetch f = {.replies = replies,
                      .requests = strcmp(part, "requests") == 0 ? out : NULL,
                      .dump = strcmp(part, "dump") == 0 ? out : NULL,
                      .messages = messages,
                      .allocator = allocator_of_c_library(),
                      .database_written = UINT64_MAX};
    if (f.requests == NULL && f.dump == NULL) {
        fputs("simple-kv: --fetch: expected requests or dump. To copy a running Redis, use "
              "kv-cli.sh import redis://HOST\n",
              messages);
        return 2;
    }
    buffer_init(&f.input, &f.allocator);
    buffer_init(&f.info, &f.allocator);
    buffer_init(&f.sizes, &f.allocator);
    buffer_init(&f.keys, &f.allocator);
    int result = copy_server(&f);
    ask(&f, 1, (struct bytes[]){bytes_text("QUIT")});
    forget_names(&f);
    buffer_close(&f.input);
    buffer_close(&f.info);
    buffer_close(&f.sizes);
    buffer_close(&f.keys);
    return result == 0 ? 0 : 1;
}
