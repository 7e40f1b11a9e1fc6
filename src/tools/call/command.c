/* `simple-kv call`: finds a leader port, and sends one command there. Only MOVED makes it send the command again. */
#include "../shared/leader_port.h"
#include "../shared/tool.h"
#include "kv/base/fields.h"
#include "kv/peer/members.h"
#include "printing.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#define CALL_REDIRECTS_MAX 5u

static const char CALL_HELP[] =
    "Usage: simple-kv call [-n NODE] COMMAND [WORD]…\n"
    "\n"
    "Sends one Redis command to a leader port, and prints the reply. With shards, it\n"
    "follows MOVED. Options come first: all words after COMMAND belong to it.\n"
    "On a gateway's machine, give the application's URL with -u.\n"
    "\n"
    "  -n NODE    use the leader port of this node\n";

struct call {
    struct tool *tool;
    struct tool_node node; /* to which `remote` is connected */
    struct remote remote;
};

/* --- the leader port -------------------------------------------------------------------------- */

/* host: may point into the call. */
static int call_connect_to(struct call *c, const char *host, uint16_t port)
{
    char address[UPSTREAM_TEXT_BYTES];
    address_text(host, port, address);
    remote_close(&c->remote);
    memcpy(c->node.address, address, sizeof address);
    return tool_connect(c->tool, &c->node, &c->remote);
}

static int call_complain(const struct call *c)
{
    return tool_complain(c->tool, &c->node, &c->remote);
}

/* Takes the first node that accepts a connection. Returns the exit status. */
static int call_enter(struct call *c)
{
    struct tool *t = c->tool;
    const struct tool_node *node = t->node;
    const struct tool_node *last = t->named != NULL ? node : &t->nodes[t->node_count - 1];
    for (;; node++) {
        if (tool_connect(t, node, &c->remote) == 0)
            break;
        const int status = tool_complain(t, node, &c->remote);
        if (status != STATUS_CONNECT || node == last)
            return status;
        remote_close(&c->remote);
    }
    c->node = *node;
    c->node.is_unnamed = false;
    if (node->is_unnamed && node != t->named)
        strcpy(c->node.name, "the node");
    return 0;
}

static bool call_has_same_field(const struct buffer *info, const struct remote *r,
                                const char *field)
{
    return bytes_equal(fields_text(buffer_bytes(info), field), remote_field(r, field));
}

/* Behind a forwarded port, the number of the leader port can belong to another cluster. Returns the exit status. */
static int call_change_port(struct call *c, uint16_t port)
{
    struct buffer before;
    buffer_init(&before, &c->tool->allocator);
    buffer_move(&before, &c->remote.info);
    call_connect_to(c, c->remote.address.host, port);
    remote_query(&c->remote, "INFO everything");
    if (!call_has_same_field(&before, &c->remote, "cluster") ||
        !call_has_same_field(&before, &c->remote, "realm") ||
        !call_has_same_field(&before, &c->remote, "entrance"))
        remote_fail(&c->remote, STATUS_FAILED,
                    "another node answers there, so it got no command; give a leader port with -u");
    buffer_close(&before);
    return c->remote.status != 0 ? call_complain(c) : 0;
}

/* Goes from the connected port to the leader port of that node, if it is another one. Returns the exit status. */
static int call_seek_leader_port(struct call *c)
{
    struct remote *r = &c->remote;
    remote_query(r, "INFO everything");
    if (remote_refused_with(r, "NOPERM")) {
        tool_warn(c->tool, "this user may not run INFO, so %s is taken to be a leader port",
                  c->node.address);
        r->status = 0;
        return 0;
    }
    if (r->status == 0 && remote_field(r, "peers_linked").size == 0)
        remote_fail(r, STATUS_SERVER, "what answers there is not simple-kv");
    const struct local_node *local = &c->tool->local;
    if (local_node_is_stopped(local) && !remote_field_is(r, "cluster", local->cluster))
        remote_fail(r, STATUS_FAILED, "it is no member of cluster \"%s\", so it got no command",
                    local->cluster);
    if (r->status != 0)
        return call_complain(c);
    const unsigned own = (unsigned)remote_number(r, "leader_port");
    if (own == 0 && remote_field(r, "voters").size > 0)
        return tool_fail(c->tool, STATUS_FAILED,
                         "%s (%s) has no leader port; -n NODE chooses another node", c->node.name,
                         c->node.address);
    if (own == 0 || leader_port_way_of(r) != LEADER_PORT_NOT_USED)
        return 0;
    const uint16_t port = leader_port_find_reachable(r);
    if (port == 0)
        return tool_fail(c->tool, STATUS_CONNECT,
                         "cannot reach port %u of %s (%s), its leader port; give that port's "
                         "address in KV_NODES, or with -u",
                         own, c->node.name, c->node.address);
    return call_change_port(c, port);
}

static int call_connect(struct call *c)
{
    const struct tool *t = c->tool;
    if (t->node == t->nodes && t->local.is_found && t->local.leader_port != 0) {
        c->node = (struct tool_node){0};
        memcpy(c->node.name, t->node->name, sizeof c->node.name);
        return call_connect_to(c, t->local.host, t->local.leader_port) != 0 ? call_complain(c) : 0;
    }
    const int status = call_enter(c);
    return status != 0 ? status : call_seek_leader_port(c);
}

/* --- the command ------------------------------------------------------------------------------ */

/* Reads "MOVED SLOT HOST:PORT". An IPv6 address has no brackets there. Returns the port; 0 for another reply. */
static uint16_t call_read_moved(struct upstream_reply reply, char host[TOOL_NAME_BYTES])
{
    uint64_t port;
    if (reply.kind != '-' || !bytes_equal(bytes_take_word(&reply.text), bytes_text("MOVED")))
        return 0;
    bytes_take_word(&reply.text);
    const struct bytes address = bytes_take_word(&reply.text);
    snprintf(host, TOOL_NAME_BYTES, "%.*s", (int)address.size, (const char *)address.data);
    char *colon = strrchr(host, ':');
    if (colon == NULL || !bytes_parse_u64(bytes_text(colon + 1), &port) || port > UINT16_MAX)
        return 0;
    *colon = '\0';
    return (uint16_t)port;
}

static void call_queue_command(struct call *c)
{
    struct remote *r = &c->remote;
    size_t count = 1;
    while (c->tool->words[count] != NULL)
        count++;
    struct bytes *words = calloc(count, sizeof *words);
    if (words == NULL) {
        remote_fail(r, STATUS_FAILED, "this program is out of memory");
        return;
    }
    for (size_t i = 0; i < count; i++)
        words[i] = bytes_text(c->tool->words[i]);
    remote_ask(r, "", count, words);
    free(words);
    r->io.name = NULL; /* a command may block on purpose */
    r->io.is_known = r->io.timeout_s < UPSTREAM_SILENCE_S; /* the longer of the two limits */
}

static int call_print_reply(struct call *c, struct upstream_reply reply)
{
    const struct tool *t = c->tool;
    struct remote *r = &c->remote;
    remote_check(r, reply);
    if (remote_refused_with(r, "NOAUTH"))
        return call_complain(c);
    if (remote_refused_with(r, ""))
        return tool_fail(t, r->status, "%s", r->io.reason + strlen(REMOTE_REFUSAL));
    printing_put_reply(r, reply, tool_is_terminal(STDOUT_FILENO));
    if (fflush(stdout) != 0 || ferror(stdout) != 0)
        return tool_fail(t, STATUS_FAILED, "cannot write the reply: %s", strerror(errno));
    if (r->status != 0)
        return tool_fail(t, r->status, "%s (%s): %s. The command may have run", c->node.name,
                         c->node.address, r->io.reason);
    return 0;
}

static int call_send(struct call *c)
{
    for (unsigned redirects = 0;; redirects++) {
        char host[TOOL_NAME_BYTES];
        remote_select(&c->remote, c->tool->database);
        if (c->remote.status != 0)
            return call_complain(c);
        call_queue_command(c);
        const struct upstream_reply reply = remote_read_any(&c->remote);
        const uint16_t port = redirects < CALL_REDIRECTS_MAX ? call_read_moved(reply, host) : 0;
        if (port == 0)
            return call_print_reply(c, reply);
        strcpy(c->node.name, "the shard of the key");
        memcpy(c->node.source_host, c->remote.address.host, sizeof c->node.source_host);
        call_connect_to(c, host, port);
    }
}

static int run_call(struct tool *t)
{
    struct call c = {.tool = t};
    int status = call_connect(&c);
    status = status != 0 ? status : call_send(&c);
    remote_close(&c.remote);
    return status;
}

const struct subcommand call_subcommand = {.name = "call",
                                           .takes_command = true,
                                           .summary = "send one Redis command to a leader port",
                                           .usage = CALL_HELP,
                                           .run = run_call};
