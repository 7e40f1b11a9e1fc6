#include "challenge.h"

#include "kv/peer/frame.h"
#include "kv/server/bus_handshake.h"

#include <errno.h>
#include <netdb.h>
#include <signal.h>
#include <stdlib.h>

/* With CHALLENGE_BROKEN, nothing is known about the server, and the connection has the reason. */
enum challenge_result { CHALLENGE_PROVED, CHALLENGE_REFUSED, CHALLENGE_BROKEN };

struct challenge_run {
    struct upstream *client; /* borrowed: the connection that waits for the proof */
    const char *password;
    struct upstream_address server;
    struct tls_shared tls;
};

static enum challenge_result challenge_shake_hands(struct upstream *io, struct tls *tls)
{
    while (tls_shake(tls)) {
        buffer_append(&io->requests, buffer_bytes(&tls->out));
        buffer_truncate(&tls->out, 0);
        if (tls->established) {
            (void)upstream_send(io); /* only lets the server finish, too */
            return CHALLENGE_PROVED;
        }
        if (upstream_read_more(io) != 0)
            return BIO_should_retry(io->in) ? CHALLENGE_BROKEN : CHALLENGE_REFUSED;
        if (!tls_hold(tls, buffer_bytes(&io->replies)))
            return CHALLENGE_BROKEN;
        buffer_truncate(&io->replies, 0);
    }
    return CHALLENGE_REFUSED;
}

/* name: the one from which `key` is derived. */
static enum challenge_result challenge_with(struct challenge_run *run, const char *magic,
                                            const char *name, struct tls_key *key)
{
    struct allocator *allocator = run->client->requests.allocator;
    struct upstream io = {.name = run->client->name,
                          .timeout_s = run->client->timeout_s,
                          .keeper.lock = PTHREAD_MUTEX_INITIALIZER,
                          .reason = "this program is out of memory"};
    enum challenge_result result = CHALLENGE_BROKEN;
    buffer_init(&io.requests, allocator);
    buffer_init(&io.replies, allocator);
    buffer_append(&io.requests, bytes_of(magic, FRAME_MAGIC_BYTES));
    run->tls.keys[0] = *key; /* so tls_derive() need not repeat its work */
    run->tls.key_count = 1;
    struct tls *tls = tls_new(allocator, &run->tls, TLS_DIALLED_PEER, nullptr);
    struct tls_key derived;
    if (tls != nullptr && tls_derive(&run->tls, bytes_text(run->password), name, &derived)) {
        run->tls.keys[0] = *key = derived;
        if (upstream_connect(&io, &run->server) == 0)
            result = challenge_shake_hands(&io, tls);
    }
    if (result == CHALLENGE_BROKEN)
        upstream_fail(run->client, "%s", io.reason);
    if (tls != nullptr)
        tls_free(tls);
    upstream_close(&io);
    buffer_close(&io.requests);
    buffer_close(&io.replies);
    return result;
}

/* A host name can have several addresses, with different servers. */
static bool challenge_find_server(const struct upstream *c, struct upstream_address *server)
{
    struct sockaddr_storage address;
    socklen_t size = sizeof address;
    server->ip = server->host;
    return getpeername((int)BIO_get_fd(c->in, nullptr), (struct sockaddr *)&address, &size) == 0 &&
           getnameinfo((struct sockaddr *)&address, size, server->host, sizeof server->host,
                       server->port, sizeof server->port, NI_NUMERICHOST | NI_NUMERICSERV) == 0;
}

/* Each shard has a cluster name of its own. While a cluster becomes a shard, some peers lack the key of shards. */
static int challenge_server(struct challenge_run *run, struct challenge *c)
{
    enum challenge_result result = CHALLENGE_REFUSED;
    if (!tls_shared_init(&run->tls))
        return upstream_fail(run->client, "this program is out of memory");
    if (!challenge_find_server(run->client, &run->server))
        return upstream_fail(run->client, "the connection ended early");
    if (c->has_shards)
        result = challenge_with(run, BUS_MAGIC, BUS_KEY_NAME, &c->of_shards);
    if (result == CHALLENGE_REFUSED)
        result = challenge_with(run, FRAME_MAGIC_TLS, c->cluster, &c->of_peers);
    if (result == CHALLENGE_REFUSED)
        upstream_fail(run->client,
                      "what answers there has not proved to belong to cluster \"%s\", so it got no "
                      "password; if it has another one, "
                      "set KV_PASSWORD_FILE",
                      c->cluster);
    return result == CHALLENGE_PROVED ? 0 : result == CHALLENGE_REFUSED ? -EACCES : -1;
}

static bool is_port_of_running_node(const struct upstream_address *a)
{
    return a->process != 0 && (kill(a->process, 0) == 0 || errno == EPERM);
}

int challenge_connect(struct upstream *c, struct upstream_address *a)
{
    if (upstream_connect(c, a) != 0)
        return -1;
    if (a->challenge == nullptr || a->password[0] == '\0' || is_port_of_running_node(a))
        return 0;
    struct challenge_run *run = calloc(1, sizeof *run);
    if (run == nullptr)
        return upstream_fail(c, "this program is out of memory");
    run->client = c;
    run->password = a->password;
    const int outcome = challenge_server(run, a->challenge);
    tls_shared_close(&run->tls);
    free(run);
    return outcome;
}
