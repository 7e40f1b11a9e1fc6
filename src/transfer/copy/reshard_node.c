#include "reshard_node.h"

#include "kv/base/check.h"
#include "kv/server/probe.h"

#include <stdarg.h>
#include <stdlib.h>

#define WORDS_MAX 8u

void reshard_node_fail(struct reshard_node *n, int status, const char *format, ...)
{
    if (n->status != 0)
        return;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(n->io.reason, sizeof n->io.reason, format, arguments);
    va_end(arguments);
    n->status = status;
}

void reshard_node_ask(struct reshard_node *n, const char *text, size_t count,
                      const struct bytes *words)
{
    struct bytes all[WORDS_MAX];
    size_t used = 0;
    for (; *text != '\0'; text += strspn(text, " ")) {
        CHECK(used + count < WORDS_MAX);
        all[used] = bytes_of(text, strcspn(text, " "));
        text += all[used++].size;
    }
    for (size_t i = 0; i < count; i++)
        all[used++] = words[i];
    if (n->status == 0)
        upstream_ask(&n->io, used, all);
}

struct upstream_reply reshard_node_read(struct reshard_node *n, uint8_t kind)
{
    struct upstream_reply a = {0};
    if (n->status == 0 && upstream_read(&n->io, &a) != 0)
        n->status = STATUS_CONNECT;
    else if (a.kind == '-')
        reshard_node_fail(n, STATUS_SERVER, "it answered: %.*s", (int)a.text.size, a.text.data);
    else if (kind != 0 && a.kind != kind)
        reshard_node_fail(n, STATUS_SERVER, "its answer is not that of simple-kv");
    return n->status == 0 ? a : (struct upstream_reply){0};
}

uint64_t reshard_node_time_ms(struct reshard_node *n)
{
    uint64_t seconds = 0, microseconds = 0;
    reshard_node_ask(n, "TIME", 0, NULL);
    reshard_node_read(n, '*');
    if (!bytes_parse_u64(reshard_node_read(n, '$').text, &seconds) ||
        !bytes_parse_u64(reshard_node_read(n, '$').text, &microseconds))
        reshard_node_fail(n, STATUS_SERVER, "its answer to TIME is not that of simple-kv");
    return seconds * 1000 + microseconds / 1000;
}

static void node_connect(struct reshard_node *n, const struct shard_node *listed, bool with_tls,
                         struct allocator *allocator)
{
    char address[ADDRESS_TEXT_BYTES], url[UPSTREAM_TEXT_BYTES];
    n->io.timeout_s = upstream_timeout_s();
    buffer_init(&n->io.requests, allocator);
    buffer_init(&n->io.replies, allocator);
    buffer_init(&n->info, allocator);
    address_text(listed->host, listed->port, address);
    snprintf(url, sizeof url, "redis%s://%s", with_tls ? "s" : "", address);
    if (upstream_parse_address(&n->io, url, &n->address) != 0)
        n->status = STATUS_USAGE;
    else if (upstream_connect(&n->io, &n->address) != 0)
        n->status = STATUS_CONNECT;
}

void reshard_node_open(struct reshard_node *n, const struct shard_map *map,
                       const struct shard_node *listed, struct allocator *allocator)
{
    const char *ca = getenv("REDIS_CA"), *user = getenv("KV_USER");
    *n = (struct reshard_node){.shard = map->shards[listed->shard].name};
    node_connect(n, listed, ca != NULL && ca[0] != '\0', allocator);
    if (user != NULL && n->address.password[0] != '\0')
        snprintf(n->address.user, sizeof n->address.user, "%s", user);
    if (n->status == 0 && upstream_ask_login(&n->io, &n->address))
        reshard_node_read(n, '+');
    reshard_node_ask(n, "RESHARD", 0, NULL);
    buffer_append(&n->info, reshard_node_read(n, '$').text);
    if (buffer_failed(&n->info))
        reshard_node_fail(n, STATUS_FAILED, "this program is out of memory");
    n->io.is_known = true;
}

void reshard_node_probe(const struct shard_map *map, struct shard_node *listed,
                        struct allocator *allocator)
{
    struct reshard_node n = {.shard = map->shards[listed->shard].name};
    struct bytes line;
    node_connect(&n, listed, false, allocator);
    buffer_append(&n.io.requests, bytes_of(PROBE_MAGIC, sizeof PROBE_MAGIC - 1));
    if (n.status != 0 || upstream_read_first_line(&n.io, &line) != 0 ||
        !probe_take_answer(map, listed, line))
        listed->health = SHARD_NODE_DOWN;
    reshard_node_close(&n);
}

void reshard_node_close(struct reshard_node *n)
{
    if (n->shard == NULL)
        return;
    upstream_close(&n->io);
    buffer_close(&n->io.requests);
    buffer_close(&n->io.replies);
    buffer_close(&n->info);
    n->shard = NULL;
}

struct bytes reshard_node_info(const struct reshard_node *n, const char *field)
{
    return upstream_info_text(buffer_bytes(&n->info), field);
}
