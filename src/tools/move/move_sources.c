#include "move_sources.h"

#include "kv/base/fields.h"
#include "move_state.h"

#include <netdb.h>

#define LIST_BYTES 1024u /* the most that TRANSFER takes */

struct source {
    struct bytes url;
    uint64_t process; /* see move_process_of() */
};

struct endpoint {
    char host[UPSTREAM_TEXT_BYTES];
    const char *port;
};

/* --- the same server -------------------------------------------------------------------------- */

static void read_endpoint(struct endpoint *e, struct bytes url)
{
    bytes_take_until(&url, '/');
    bytes_take_until(&url, '/');
    bool has_brackets = url.size > 0 && url.data[0] == '[';
    snprintf(e->host, sizeof e->host, "%.*s", (int)url.size - has_brackets,
             has_brackets ? url.data + 1 : url.data);
    char *colon = strrchr(e->host, ':');
    e->port = colon != nullptr ? colon + 1 + strspn(colon + 1, "0") : "";
    if (colon != nullptr)
        colon[has_brackets && colon > e->host ? -1 : 0] = '\0';
}

/* By default, Redis listens on both loopback addresses. */
static const char *numeric_host(const struct addrinfo *a, char text[UPSTREAM_TEXT_BYTES])
{
    if (getnameinfo(a->ai_addr, a->ai_addrlen, text, UPSTREAM_TEXT_BYTES, nullptr, 0,
                    NI_NUMERICHOST) != 0)
        return "";
    return strcmp(text, "::1") == 0 ? "127.0.0.1" : text;
}

static bool share_an_address(const char *host, const char *other_host)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *ours = nullptr, *theirs = nullptr;
    char one[UPSTREAM_TEXT_BYTES], other[UPSTREAM_TEXT_BYTES];
    bool shares = false;
    if (getaddrinfo(host, nullptr, &hints, &ours) != 0)
        return false;
    if (getaddrinfo(other_host, nullptr, &hints, &theirs) == 0) {
        for (const struct addrinfo *a = ours; a != nullptr; a = a->ai_next) {
            for (const struct addrinfo *b = theirs; b != nullptr; b = b->ai_next)
                shares |= strcmp(numeric_host(a, one), numeric_host(b, other)) == 0;
        }
        freeaddrinfo(theirs);
    }
    freeaddrinfo(ours);
    return shares;
}

static bool is_same_server(struct source a, struct source b)
{
    struct endpoint one, other;
    /* A proxy may hide the run_id. */
    if (a.process == b.process && a.process != 0 &&
        a.process != move_process_of(&(struct buffer){}))
        return true;
    read_endpoint(&one, a.url);
    read_endpoint(&other, b.url);
    return one.port[0] != '\0' && strcmp(one.port, other.port) == 0 &&
           (bytes_equal_ignoring_case(bytes_text(one.host), bytes_text(other.host)) ||
            share_an_address(one.host, other.host));
}

/* --- the list --------------------------------------------------------------------------------- */

static struct source take_source(struct bytes *list)
{
    struct bytes entry = bytes_take_until(list, ',');
    struct source s = {.url = bytes_take_until(&entry, ';')};
    bytes_parse_u64(entry, &s.process);
    return s;
}

/* A source that does not fit is left out. */
static void add_source(char list[LIST_BYTES], struct source s)
{
    size_t used = strlen(list);
    int size = snprintf(list + used, LIST_BYTES - used, "%.*s;%" PRIu64 ",", (int)s.url.size,
                        s.url.data, s.process);
    if ((size_t)size >= LIST_BYTES - used)
        list[used] = '\0';
}

static struct source other_server(struct bytes record)
{
    return (struct source){fields_text(record, "other"), move_parse_note(record).process};
}

static struct source source_of(const struct remote *redis)
{
    return (struct source){bytes_text(redis->address.url), move_process_of(&redis->info)};
}

static struct bytes list_sources(struct bytes record, char list[LIST_BYTES])
{
    struct source other = other_server(record);
    bool has_come = fields_is(record, "state", "switched");
    bool has_left = fields_is(record, "state", "left");
    list[0] = '\0';
    if (has_come)
        add_source(list, other);
    for (struct bytes saved = fields_text(record, "sources"); saved.size > 0;) {
        struct source s = take_source(&saved);
        if (!(has_come || has_left) || !is_same_server(s, other))
            add_source(list, s);
    }
    return bytes_text(list);
}

bool move_sources_is_other(struct bytes record, struct remote *redis)
{
    if (is_same_server(other_server(record), source_of(redis)))
        return true;
    /* A replica has only the fence in common with its primary. */
    uint64_t run = fence_run_if_any(redis);
    return run != 0 && run == fields_number(record, "run");
}

bool move_sources_have(struct bytes record, struct remote *redis)
{
    char list[LIST_BYTES];
    for (struct bytes rest = list_sources(record, list); rest.size > 0;) {
        if (is_same_server(take_source(&rest), source_of(redis)))
            return true;
    }
    return fields_is(record, "state", "switched") && move_sources_is_other(record, redis);
}

bool move_sources_exist(struct bytes record)
{
    char list[LIST_BYTES];
    return list_sources(record, list).size > 0;
}

void move_sources_save(struct remote *node)
{
    char list[LIST_BYTES];
    if (bytes_equal(list_sources(buffer_bytes(&node->info), list), remote_field(node, "sources")))
        return;
    remote_check(node, remote_try(node, "TRANSFER SOURCES %s", list));
    steps_confirm(node);
}
