/* What the clients of the leader ports send. */
#include "leader_internal.h"

#include "kv/base/check.h"

#include <stdlib.h>

#define JOBS_MAX 24u /* cells of the model, beyond which clients push no more */

/* It writes LAST_KEY itself, because it can pause in its loop. Subscribers get the tag of its run twice: as a message, and as the key of
 * an event. */
#define TRANSFER_SCRIPT                                                                            \
    "if tonumber(redis.call('GET',KEYS[1])or 0)<0 then return nil end "                            \
    "redis.call('SELECT',0) redis.call('SET','" LAST_KEY "',ARGV[1]) redis.call('SELECT',1) "      \
    "redis.call('DECRBY',KEYS[1],3) redis.call('PUBLISH','done',ARGV[1]) "                         \
    "for i=1,96 do redis.call('ECHO',0) end "                                                      \
    "redis.call('SET',ARGV[1],0) redis.call('DEL',ARGV[1]) return redis.call('INCRBY',KEYS[2],3)"
#define UNLOCK_SCRIPT                                                                              \
    "if redis.call('GET',KEYS[1])==ARGV[1] then return redis.call('DEL',KEYS[1]) end return 0"

/* # is the request's tag, % is 0, 1 or 2, ? is a key, ! is the tag of the last lock, and @ is the follower's id. */
static const struct {
    enum request_kind kind;
    uint32_t weight;
    const char *form;
} FORMS[] = {
    {REQUEST_WRITE, 8, "SET value #"},
    {REQUEST_READ, 4, "GET value"},
    {REQUEST_READ, 4, "MGET value lock ids a0 a1 a2"},
    {REQUEST_AUDIT, 4, AUDIT},
    {REQUEST_COUNT, 6, "INCRBY ids 1"},
    {REQUEST_TRANSFER, 4, "MULTI;INCRBY a% -3;INCRBY a% 3;GET value;SET value #;EXEC"},
    {REQUEST_TRANSFER, 4, "TRANSFER a% a% #"},
    {REQUEST_TRANSFER, 2, "WATCH a%"},
    {REQUEST_TRANSFER, 1, "WATCH ?"},
    {REQUEST_EXPIRY, 4, "SET lock # NX PX 1%00"},
    {REQUEST_EXPIRY, 2, "UNLOCK lock !"},
    {REQUEST_EXPIRY, 2, "PEXPIRE lock %%50"},
    {REQUEST_EXPIRY, 3, "PEXPIRE ? 1%0%"},
    {REQUEST_EXPIRY, 1, "PTTL ?"},
    {REQUEST_JOB, 6, "RPUSH jobs #"},
    {REQUEST_JOB, 3, "BLMOVE jobs active LEFT RIGHT 0.2"},
    {REQUEST_JOB, 3, "BLPOP jobs 0.2"},
    {REQUEST_JOB, 3, "BLPOP active 0.1"},
    {REQUEST_FIELD, 2, "HSET cart % #"},
    {REQUEST_FIELD, 2, "HINCRBY cart 3 1"},
    {REQUEST_FIELD, 1, "HDEL cart %"},
    {REQUEST_FIELD, 2, "ZADD board # %"},
    {REQUEST_FIELD, 1, "ZPOPMIN board"},
    {REQUEST_STREAM, 5, "XADD events MAXLEN 4 * n #"},
    {REQUEST_STREAM, 5, "XREAD BLOCK 200 STREAMS events @"},
    {REQUEST_DELETE, 3, "DEL ?"},
    {REQUEST_DELETE, 1, "FLUSHDB"},
    {REQUEST_LARGE, 1, "PAD"},
    {REQUEST_DEADLINE, 6, "HSETEX cart PX 1%%0 FIELDS 1 % #"},
    {REQUEST_DEADLINE, 3, "HSETEX cart PX 1%0 FIELDS 1 % #"},
    {REQUEST_DEADLINE, 4, "HPEXPIRE cart 2%0 FIELDS 2 % 3"},
    {REQUEST_DEADLINE, 2, "HPEXPIRE cart 2%00 FIELDS 2 % 3"},
    {REQUEST_DEADLINE, 2, "HPERSIST cart FIELDS 2 % 3"},
    {REQUEST_DEADLINE, 4, "HINCRBY cart 3 1"},
    {REQUEST_DEADLINE, 1, "PEXPIRE cart 1%00"},
    {REQUEST_DEADLINE, 2, "WATCH cart"},
    {REQUEST_DEADLINE, 8,
     "MULTI;HLEN cart;PTTL cart;HPTTL cart FIELDS 4 0 1 2 3;HMGET cart 0 1 2 3;EXEC"},
    {REQUEST_FUNCTION, 2, "MULTI;LIBRARY lib version #;EXEC"},
    {REQUEST_FUNCTION, 1, "MULTI;FUNCTION FLUSH;EXEC"},
    {REQUEST_FUNCTION, 4, CALL_FUNCTION},
};

#define FORMS_COUNT ((uint32_t)(sizeof FORMS / sizeof FORMS[0]))

static const char *draw_form(struct sim *s, uint32_t kinds)
{
    const char *form = nullptr;
    uint32_t sum = 0;
    for (uint32_t i = 0; i < FORMS_COUNT; i++) {
        if ((kinds & 1u << FORMS[i].kind) == 0)
            continue;
        sum += FORMS[i].weight;
        form = leader_draw(s, sum) < FORMS[i].weight ? FORMS[i].form : form;
    }
    CHECK(form != nullptr);
    return form;
}

static void fill_in(struct sim *s, const char *form, uint32_t number, struct buffer *text)
{
    const struct history *h = &s->leader->history;
    char id[XID_TEXT_BYTES];
    for (; *form != 0; form++) {
        if (*form == '#' || *form == '!')
            buffer_append_u64(text, TAG_FIRST + (*form == '#' ? number : h->last_lock));
        else if (*form == '%')
            buffer_append_u64(text, leader_draw(s, 3));
        else if (*form == '?')
            buffer_append_text(text, model_keys[leader_draw(s, MODEL_KEYS)]);
        else if (*form == '@')
            buffer_append(text, xid_text(history_model(h, h->answered)->last_id, id));
        else
            buffer_append(text, bytes_of(form, 1));
    }
    buffer_append(text, bytes_of("", 1));
}

static void put_word(struct buffer *out, const char *word, size_t size)
{
    buffer_printf(out, "$%zu\r\n%.*s\r\n", size, (int)size, word);
}

/* PAD writes a key that is not in the model. */
static void put_pad(struct buffer *out)
{
    buffer_printf(out, "*3\r\n$3\r\nSET\r\n$3\r\npad\r\n$%u\r\n", LINK_FRAME_BYTES);
    memset(buffer_reserve(out, LINK_FRAME_BYTES), '.', LINK_FRAME_BYTES);
    buffer_added(out, LINK_FRAME_BYTES);
    buffer_append_text(out, "\r\n");
}

/* LIBRARY name function number */
static void put_library(struct buffer *out, const char *command)
{
    char name[16], function[16], number[16], code[192];
    CHECK(sscanf(command, "LIBRARY %15s %15s %15[0-9]", name, function, number) == 3);
    snprintf(code, sizeof code,
             "#!lua name=%s\nredis.register_function{function_name='%s',"
             "callback=function() return %s end,flags={'no-writes'}}",
             name, function, number);
    buffer_append_text(out, "*4\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n$7\r\nREPLACE\r\n");
    put_word(out, code, strlen(code));
}

static void put_command(struct buffer *out, const char *at, const char *end)
{
    bool transfers = strncmp(at, "TRANSFER", 8) == 0, unlocks = strncmp(at, "UNLOCK", 6) == 0;
    unsigned words = transfers || unlocks ? 3 : 1;
    for (const char *letter = at; letter < end; letter++)
        words += *letter == ' ';
    buffer_printf(out, "*%u\r\n", words);
    if (transfers || unlocks) {
        const char *script = transfers ? TRANSFER_SCRIPT : UNLOCK_SCRIPT;
        put_word(out, "EVAL", 4);
        put_word(out, script, strlen(script));
        put_word(out, transfers ? "2" : "1", 1);
        at += strcspn(at, " ") + 1;
    }
    for (; at < end; at += strcspn(at, " ;") + 1)
        put_word(out, at, strcspn(at, " ;"));
}

uint32_t requests_encode(const char *commands, struct buffer *out)
{
    uint32_t count = 0;
    for (const char *at = commands; *at != 0; count++) {
        const char *end = at + strcspn(at, ";");
        if (strcmp(at, "PAD") == 0)
            put_pad(out);
        else if (strncmp(at, "LIBRARY", 7) == 0)
            put_library(out, at);
        else
            put_command(out, at, end);
        at = end + (*end != 0);
    }
    return count;
}

uint32_t requests_draw(struct sim *s, struct caller *c, uint32_t kinds, struct buffer *out)
{
    struct history *h = &s->leader->history;
    char name[48];
    if (h->count + (s->healing ? 1 : 1000) >= REQUESTS_MAX)
        return 0;
    const char *form = s->leader->form != nullptr ? s->leader->form : draw_form(s, kinds);
    if (c->watch != 0 && strstr(form, "WATCH") == form)
        form = "MULTI;GET value;SET value #;EXEC";
    if (strstr(form, "RPUSH") == form && history_model(h, h->written)->count > JOBS_MAX)
        form = "BLPOP active 0.1";
    uint32_t number = ++h->count;
    struct request *r = &h->requests[number];
    *r = (struct request){.of = number,
                          .sent_ms = s->now_ms,
                          .floor = h->floor,
                          .commands = (uint32_t)buffer_size(&h->texts)};
    fill_in(s, form, number, &h->texts);
    h->last_lock = strstr(form, "SET lock") == form ? number : h->last_lock;
    r->watch = strstr(form, "MULTI") == form ? c->watch : 0;
    c->watch = strstr(form, "WATCH") == form ? number : r->watch != 0 ? 0 : c->watch;
    snprintf(name, sizeof name, "%sCLIENT SETNAME %u", c->has_selected ? "" : "SELECT 1;", number);
    c->has_selected = true;
    r->replies = requests_encode(name, out);
    r->replies += requests_encode(history_text(h, r->commands), out);
    return number;
}

size_t requests_parse_reply(struct bytes from, struct buffer *text)
{
    size_t at = 0;
    for (long left = 1; left > 0; left--) {
        const uint8_t *end =
            at < from.size ? memchr(from.data + at, '\n', from.size - at) : nullptr;
        if (end == nullptr)
            return 0;
        uint8_t type = from.data[at];
        struct bytes item = bytes_of(from.data + at + 1, (size_t)(end - from.data) - at - 2);
        bool is_list = type == '*' || type == '>' || type == '%';
        long size = type == '$' || is_list ? strtol((const char *)item.data, nullptr, 10) : 0;
        at = (size_t)(end - from.data) + 1;
        left += is_list && size > 0 ? (type == '%' ? 2 * size : size) : 0;
        if (is_list && size >= 0)
            continue;
        if (size < 0 || type == '_') {
            item = bytes_text("nil");
        } else if (type == '$') {
            item = bytes_of(from.data + at, (size_t)size);
            at += item.size + 2;
        }
        if (at > from.size)
            return 0;
        buffer_append(text, item);
        buffer_append(text, bytes_text(" "));
    }
    buffer_append(text, bytes_of("", 1));
    return at;
}

const char *requests_ask(struct sim *s, struct sim_node *n, const char *commands)
{
    struct session client;
    struct buffer wire;
    buffer_init(&wire, &s->plain);
    uint32_t missing = requests_encode(commands, &wire);
    session_init(&client, &n->node->clients);
    session_read(&client, sim_now(s, n), buffer_bytes(&wire));
    buffer_truncate(&wire, 0);
    if (!client.failed) {
        buffer_append(&wire, buffer_bytes(session_output(&client)));
        buffer_append(&wire, buffer_bytes(&client.pending_text));
    }
    session_close(&client);
    buffer_truncate(&s->scratch, 0);
    struct bytes rest = buffer_bytes(&wire);
    for (size_t size; (size = requests_parse_reply(rest, &s->scratch)) > 0;
         rest = bytes_after(rest, size)) {
        missing -= rest.data[0] != '-';
        buffer_truncate(&s->scratch, buffer_size(&s->scratch) - 1);
    }
    buffer_append(&s->scratch, bytes_of("", 1));
    buffer_close(&wire);
    return missing == 0 ? (const char *)buffer_bytes(&s->scratch).data : nullptr;
}
