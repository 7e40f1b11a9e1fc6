#include "kv/tools/relay.h"

#include "../shared/tool.h"
#include "kv/client/session.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <unistd.h>

#define RELAY_BLOCK_BYTES 65536u
#define RELAY_TIMEOUT_S   86400 /* the script has its own limits */

static void relay_put_word(struct buffer *out, const char *word)
{
    buffer_append_text(out, " \"");
    for (; *word != '\0'; word++)
        buffer_printf(out, "\\x%02x", (uint8_t)*word);
    buffer_append_text(out, "\"");
}

/* Sends the requests. Returns false unless the node accepts; its refusal stays in `replies`. */
static bool relay_await_ok(struct remote *r)
{
    struct buffer *in = &r->io.replies;
    while (buffer_size(in) < strlen("OK\n")) {
        if (upstream_read_more(&r->io) != 0) {
            r->status = STATUS_CONNECT;
            return false;
        }
    }
    if (!bytes_equal(buffer_bytes(in), bytes_text("OK\n")))
        return false;
    buffer_truncate(in, 0);
    return true;
}

/* A request in RESP would end the line protocol. */
static bool relay_log_in(struct remote *r)
{
    struct buffer *out = &r->io.requests;
    buffer_append_text(out, SESSION_ASKS_FOR_LINES);
    if (r->address.password[0] == '\0') {
        buffer_append_text(out, "\n");
        return true;
    }
    buffer_append_text(out, "AUTH");
    relay_put_word(out, r->address.user[0] != '\0' ? r->address.user : "default");
    relay_put_word(out, r->address.password);
    buffer_append_text(out, "\n");
    return relay_await_ok(r);
}

static bool relay_enter_leader_port(struct remote *r)
{
    buffer_append_text(&r->io.requests, "TRANSFER LEADER\n");
    return relay_await_ok(r) && relay_log_in(r);
}

static bool relay_print(struct bytes bytes)
{
    return bytes.size == 0 ||
           (fwrite(bytes.data, bytes.size, 1, stdout) == 1 && fflush(stdout) == 0);
}

/* Returns false at the end of the connection or of the output. */
static bool relay_replies(struct remote *r)
{
    uint8_t block[RELAY_BLOCK_BYTES];
    int size;
    while ((size = upstream_read_some(&r->io, block, sizeof block)) > 0) {
        if (!relay_print(bytes_of(block, (size_t)size)))
            return false;
    }
    r->status = size == -1 ? STATUS_CONNECT : 0;
    return size == -EAGAIN;
}

/* It reads while it writes: a node may refuse a value halfway, or wait until its replies are taken. */
static void relay_both_ways(struct remote *r)
{
    uint8_t block[RELAY_BLOCK_BYTES];
    struct bytes unsent = buffer_bytes(&r->io.requests);
    int input = STDIN_FILENO;
    while (relay_replies(r)) {
        size_t sent;
        if (unsent.size > 0 && BIO_write_ex(r->io.out, unsent.data, unsent.size, &sent) == 1) {
            unsent = bytes_after(unsent, sent);
        } else if (unsent.size > 0 && !BIO_should_retry(r->io.out)) {
            unsent.size = 0;
            input = -1;
        }
        struct pollfd ready[] = {{.fd = unsent.size > 0 ? -1 : input, .events = POLLIN},
                                 {.fd = (int)BIO_get_fd(r->io.in, nullptr),
                                  .events = unsent.size > 0 ? POLLIN | POLLOUT : POLLIN}};
        if (poll(ready, 2, -1) <= 0 || ready[0].revents == 0)
            continue;
        ssize_t size = read(input, block, sizeof block);
        unsent = bytes_of(block, size > 0 ? (size_t)size : 0);
        input = size > 0 ? input : -1;
    }
}

static void relay_to(struct tool *t, struct remote *r)
{
    tool_complete_given(t, &r->address);
    if (challenge_connect(&r->io, &r->address) != 0) {
        r->status = STATUS_CONNECT;
        return;
    }
    tool_say(RELAY_CONNECTED);
    if (relay_log_in(r) && (t->words[1] == nullptr || relay_enter_leader_port(r)))
        relay_both_ways(r);
    else
        relay_print(buffer_bytes(&r->io.replies));
}

static int run_relay(struct tool *t)
{
    struct remote r;
    if (t->words[0] == nullptr) {
        puts(t->local.address);
        return 0;
    }
    signal(SIGPIPE, SIG_IGN);
    remote_init(&r, t->words[0], &t->allocator);
    r.io.name = nullptr;
    r.io.timeout_s = RELAY_TIMEOUT_S;
    if (upstream_parse_node_address(&r.io, t->words[0], &r.address, t->password) != 0)
        r.status = STATUS_USAGE;
    else
        relay_to(t, &r);
    remote_close(&r);
    return r.status == 0 ? 0 : tool_fail(t, r.status, "%s", r.io.reason);
}

int relay_run(char **arguments)
{
    static const struct subcommand RELAY = {
        .name = "--relay",
        .usage = "Usage: simple-kv --relay [HOST:PORT [leader]]\n\n"
                 "Connects kv-cli to a node. It is not for other programs.\n",
        .run = run_relay,
    };
    return tool_run(&RELAY, "simple-kv", arguments);
}
