#include "remote.h"

#include "challenge.h"
#include "kv/base/fields.h"

#include "kv/client/shard_text.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>

#define SCAN_COUNT 1000u

void remote_init(struct remote *r, const char *name, struct allocator *allocator)
{
    *r = (struct remote){.name = name,
                         .io = {.name = name,
                                .timeout_s = upstream_timeout_s(),
                                .keeper.lock = PTHREAD_MUTEX_INITIALIZER}};
    buffer_init(&r->io.requests, allocator);
    buffer_init(&r->io.replies, allocator);
    buffer_init(&r->info, allocator);
}

void remote_init_like(struct remote *r, const struct remote *like)
{
    remote_init(r, like->name, like->io.requests.allocator);
    r->address = like->address;
}

/* Only simple-kv answers with a number or "ERROR". The blanks choose the line protocol despite --inline. */
void remote_require_node(struct remote *r)
{
    struct remote probe;
    remote_init_like(&probe, r);
    probe.io.timeout_s = r->io.timeout_s;
    buffer_append_text(&probe.io.requests, "\t \t \tINFO\n");
    if (upstream_connect(&probe.io, &probe.address) != 0 || upstream_read_more(&probe.io) != 0)
        remote_fail(r, STATUS_CONNECT, "%s", probe.io.reason);
    else if (!isdigit(*buffer_bytes(&probe.io.replies).data) &&
             *buffer_bytes(&probe.io.replies).data != 'E')
        remote_fail(r, STATUS_CONNECT, "it does not answer like simple-kv, so it got no password");
    remote_close(&probe);
}

void remote_connect(struct remote *r)
{
    const struct upstream_address *a = &r->address;
    if (r->status == 0 && a->is_hearsay && a->password[0] != '\0' && a->ca == nullptr &&
        a->challenge == nullptr && a->process == 0)
        remote_require_node(r);
    int error = r->status == 0 ? challenge_connect(&r->io, &r->address) : 0;
    if (error != 0)
        r->status = error == -EACCES ? STATUS_SERVER : STATUS_CONNECT;
    if (r->status == 0 && upstream_keep_alive(&r->io) != 0)
        r->status = STATUS_FAILED;
    remote_log_in(r);
}

void remote_log_in(struct remote *r)
{
    struct bytes login[] = {bytes_text(r->address.user),
                            bytes_text(r->address.password != nullptr ? r->address.password : "")};
    if (r->status != 0 || login[0].size + login[1].size == 0)
        return;
    remote_ask(r, "AUTH", login[0].size > 0 ? 2 : 1, login[0].size > 0 ? login : login + 1);
    remote_check(r, remote_read_any(r));
    /* A server that does not know AUTH repeats the password. */
    if (strstr(r->io.reason, "unknown command") != nullptr)
        upstream_fail(&r->io, REMOTE_REFUSAL "ERR unknown command 'AUTH'");
}

void remote_close(struct remote *r)
{
    if (r->name == nullptr)
        return;
    upstream_close(&r->io);
    buffer_close(&r->io.requests);
    buffer_close(&r->io.replies);
    buffer_close(&r->info);
    r->name = nullptr;
}

void remote_fail(struct remote *r, int status, const char *format, ...)
{
    if (r->status != 0)
        return;
    char reason[sizeof r->io.reason];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    upstream_fail(&r->io, "%s", reason);
    r->status = status;
}

/* --- pipelines -------------------------------------------------------------------------------- */

static void put_word(struct buffer *out, struct bytes word)
{
    buffer_append_text(out, "$");
    buffer_append_u64(out, word.size);
    buffer_append_text(out, "\r\n");
    buffer_append(out, word);
    buffer_append_text(out, "\r\n");
}

void remote_ask(struct remote *r, const char *text, size_t count, const struct bytes *words)
{
    size_t all = count;
    if (r->status != 0)
        return;
    if (buffer_size(&r->io.requests) == 0)
        snprintf(r->io.command, sizeof r->io.command, "%.*s", (int)strcspn(text, " "), text);
    for (struct bytes rest = bytes_text(text); bytes_take_word(&rest).size > 0;)
        all++;
    buffer_printf(&r->io.requests, "*%zu\r\n", all);
    for (struct bytes rest = bytes_text(text); all > count; all--)
        put_word(&r->io.requests, bytes_take_word(&rest));
    for (size_t i = 0; i < count; i++)
        put_word(&r->io.requests, words[i]);
}

static struct upstream_reply read_reply_or_push(struct remote *r)
{
    struct upstream_reply a = {};
    if (r->status == 0 && upstream_read(&r->io, &a) != 0)
        r->status = STATUS_CONNECT;
    else if (a.kind == '>' && r->on_push != nullptr)
        r->on_push(r, a.number);
    return r->status == 0 ? a : (struct upstream_reply){};
}

struct upstream_reply remote_read_any(struct remote *r)
{
    struct upstream_reply a = read_reply_or_push(r);
    while (a.kind == '>')
        a = read_reply_or_push(r);
    return a;
}

void remote_check(struct remote *r, struct upstream_reply reply)
{
    if (reply.kind == '-')
        remote_fail(r, STATUS_SERVER, REMOTE_REFUSAL "%.*s", (int)reply.text.size, reply.text.data);
}

bool remote_refused_with(const struct remote *r, const char *code)
{
    size_t size = strlen(REMOTE_REFUSAL);
    return r->status == STATUS_SERVER && strncmp(r->io.reason, REMOTE_REFUSAL, size) == 0 &&
           strncmp(r->io.reason + size, code, strlen(code)) == 0;
}

bool remote_is_busy(const struct remote *r)
{
    return remote_refused_with(r, "ERR max number of clients") ||
           remote_refused_with(r, "too many clients") || remote_refused_with(r, "BUSY ");
}

struct upstream_reply remote_read(struct remote *r, uint8_t kind)
{
    struct upstream_reply a = remote_read_any(r);
    remote_check(r, a);
    if (kind != 0 && a.kind != kind)
        remote_fail(r, STATUS_SERVER, "its answer is not that of simple-kv or Redis");
    return r->status == 0 ? a : (struct upstream_reply){};
}

void remote_take_pushes(struct remote *r)
{
    if (r->status == 0)
        upstream_receive(&r->io);
    while (r->status == 0 && buffer_size(&r->io.replies) > r->io.parsed)
        remote_check(r, read_reply_or_push(r));
}

/* --- single requests -------------------------------------------------------------------------- */

static uint64_t count_items(struct upstream_reply a)
{
    uint64_t size = a.number > 0 ? (uint64_t)a.number : 0;
    return a.kind == '%' ? 2 * size : a.kind == '*' ? size : 0;
}

[[gnu::format(printf, 2, 0)]] static struct upstream_reply
exchange(struct remote *r, const char *format, va_list arguments)
{
    char text[2 * UPSTREAM_TEXT_BYTES];
    vsnprintf(text, sizeof text, format, arguments);
    remote_ask(r, text, 0, nullptr);
    struct upstream_reply a = remote_read_any(r);
    for (uint64_t left = count_items(a); left > 0 && r->status == 0; left--)
        left += count_items(remote_read_any(r));
    return a;
}

struct upstream_reply remote_try(struct remote *r, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    struct upstream_reply a = exchange(r, format, arguments);
    va_end(arguments);
    return a;
}

bool remote_run(struct remote *r, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    remote_check(r, exchange(r, format, arguments));
    va_end(arguments);
    return r->status == 0;
}

void remote_query(struct remote *r, const char *text)
{
    remote_ask(r, text, 0, nullptr);
    buffer_truncate(&r->info, 0);
    buffer_append(&r->info, remote_read(r, '$').text);
    if (buffer_failed(&r->info))
        remote_fail(r, STATUS_FAILED, "this program is out of memory");
    r->io.is_known |= r->status == 0;
}

struct bytes remote_field(const struct remote *r, const char *field)
{
    return fields_text(buffer_bytes(&r->info), field);
}

uint64_t remote_number(const struct remote *r, const char *field)
{
    return fields_number(buffer_bytes(&r->info), field);
}

bool remote_field_is(const struct remote *r, const char *field, const char *value)
{
    return fields_is(buffer_bytes(&r->info), field, value);
}

bool remote_setting(struct remote *r, struct bytes name, struct bytes *value)
{
    remote_ask(r, "CONFIG GET", 1, &name);
    const struct upstream_reply pair = remote_read_any(r);
    if (pair.kind != '*' || pair.number != 2)
        return false;
    remote_read(r, '$');
    *value = remote_read(r, '$').text;
    return true;
}

void remote_select(struct remote *r, uint64_t database)
{
    if (database == r->database)
        return;
    struct upstream_reply a = remote_try(r, "SELECT %" PRIu64, database);
    if (a.kind == '-')
        remote_fail(r, STATUS_SERVER,
                    "it refused database %" PRIu64 ": %.*s; check its setting \"databases\"",
                    database, (int)a.text.size, a.text.data);
    r->database = database;
}

uint64_t remote_time_ms(struct remote *r)
{
    uint64_t seconds = 0, microseconds = 0;
    remote_ask(r, "TIME", 0, nullptr);
    remote_read(r, '*');
    if (!bytes_parse_u64(remote_read(r, '$').text, &seconds) ||
        !bytes_parse_u64(remote_read(r, '$').text, &microseconds))
        remote_fail(r, STATUS_SERVER, "its answer to TIME is not that of simple-kv or Redis");
    return seconds * 1000 + microseconds / 1000;
}

/* A slow answer cannot look like a difference, because one clock is read before and after the other. */
bool remote_clocks_differ(struct remote *a, struct remote *b)
{
    uint64_t before_ms = remote_time_ms(a), other_ms = remote_time_ms(b);
    uint64_t after_ms = remote_time_ms(a), most_ms = REMOTE_CLOCK_DIFFERENCE_S * UINT64_C(1000);
    return a->status == 0 && b->status == 0 &&
           (other_ms + most_ms < before_ms || other_ms > after_ms + most_ms);
}

int64_t remote_scan(struct remote *r, const char *command, uint64_t *cursor)
{
    char text[UPSTREAM_TEXT_BYTES];
    snprintf(text, sizeof text, "%s %" PRIu64 " COUNT %u", command, *cursor, SCAN_COUNT);
    *cursor = 0;
    remote_ask(r, text, 0, nullptr);
    remote_read(r, '*');
    if (!bytes_parse_u64(remote_read(r, '$').text, cursor))
        remote_fail(r, STATUS_SERVER, "its answer to SCAN has no cursor");
    return remote_read(r, '*').number;
}

bool remote_read_map(struct remote *node, struct shard_map *map)
{
    remote_ask(node, "RESHARD MAP", 0, nullptr);
    struct bytes text = remote_read(node, '$').text;
    if (!shard_text_take_map(&text, map))
        remote_fail(node, STATUS_SERVER, "its answer to RESHARD MAP is no map");
    return node->status == 0;
}
