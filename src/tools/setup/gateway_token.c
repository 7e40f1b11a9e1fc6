/* `init --token --gateway`: stores two logins in the running cluster, and prints a token for an application's machine. */
#include "setup.h"

#include "kv/client/token_logins.h"

#include <openssl/sha.h>
#include <stdlib.h>

#define GATEWAY_LEADER_MS 20000u /* the last machine may have joined only just now */

/* With the operator's own certificates, that is KV_CA, or the end of the node's chain. */
static int choose_trusted(struct setup *s, struct join_token *token)
{
    const char *given = getenv("KV_CA"), *text = s->token.fields[JOIN_CERTIFICATE];
    const char *path = given != NULL && given[0] != '\0' ? given : s->old.tls_cert;
    if (!join_token_has_tls(&s->token))
        return 0;
    if (text[0] == '\0' && setup_read_file(s, path, &text) != 0)
        return STATUS_FAILED;
    token->fields[JOIN_CERTIFICATE] = x509_certificates(s, text);
    if (token->fields[JOIN_CERTIFICATE] == NULL)
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s has no certificate; set KV_CA to the file that clients trust", path);
    s->trusted = setup_as_file(s, token->fields[JOIN_CERTIFICATE]);
    return 0;
}

static int await_leader(struct setup *s)
{
    const uint64_t end_ms = upstream_clock_ms() + GATEWAY_LEADER_MS;
    struct remote *r = &s->self->remote;
    struct waiting waiting = {0};
    while (r->status == 0 && remote_number(r, "leader_port_ready") == 0) {
        const char *reason = setup_copy(s, remote_field(r, "leader_port_reason"));
        if (upstream_clock_ms() >= end_ms)
            return tool_fail(s->tool, STATUS_FAILED,
                             "only a leader can store the token's logins, but %s.\nRepeat this "
                             "command when `simple-kv status` shows a leader",
                             reason);
        waiting_sleep(&waiting, SETUP_POLL_MS, "a leader", reason);
        remote_query(r, "INFO everything");
    }
    return 0;
}

/* A gateway checks a listed node by its host, and accepts any listed host for the others. So it would be cut off from a listed
 * node whose certificate lacks its host. */
static bool may_be_listed(struct setup *s, struct machine *m)
{
    if (join_token_has(&s->token, JOIN_KEY))
        return x509_names(s->token.fields[JOIN_CERTIFICATE], m->address.host);
    if (m->answer == MACHINE_SILENT)
        return true;
    struct remote *r = setup_prepare(s, m, m->address.port);
    r->address.known_certificate = NULL;
    return upstream_connect(&r->io, &r->address) == 0 || !r->io.is_distrusted;
}

static int list_leader_ports(struct setup *s, struct join_token *token)
{
    const char *list = "",
               *advice =
                   join_token_has(&s->token, JOIN_KEY)
                       ? "see " SETUP_WAY_TO_CA
                       : "set KV_CA to your CA, and check that the certificate names this host";
    for (struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        if (m != s->self && m->runs)
            setup_ask(s, m);
        const uint64_t port = m->answer == MACHINE_READY ? remote_number(&m->remote, "leader_port")
                                                         : s->old.leader_port;
        if (m->is_gone || port == 0)
            continue;
        if (may_be_listed(s, m))
            list = setup_text(s, "%s,%s", list,
                              setup_address_text(s, m->address.host, (unsigned)port));
        else
            tool_warn(
                s->tool,
                "the token leaves out %s, because a gateway could not verify its certificate; %s",
                m->address.host, advice);
    }
    if (list[0] == '\0')
        return tool_fail(s->tool, STATUS_FAILED,
                         "a gateway could use no member; nothing was changed");
    token->fields[JOIN_PEERS] = list + 1;
    return 0;
}

/* Returns the new password. Only its hash leaves this process. */
static const char *store_login(struct setup *s, struct remote *r, const char *name,
                               const char *rules)
{
    const char *password = setup_random_hex(s, JOIN_PASSWORD_DIGITS);
    uint8_t hash[SHA256_DIGEST_LENGTH];
    char hex[2 * sizeof hash + 1];
    SHA256((const uint8_t *)password, JOIN_PASSWORD_DIGITS, hash);
    for (size_t i = 0; i < sizeof hash; i++)
        snprintf(hex + 2 * i, 3, "%02x", hash[i]);
    remote_run(r, "ACL SETUSER %s on #%s %s", name, hex, rules);
    return password;
}

static int store_logins(struct setup *s, struct join_token *token)
{
    const char *login =
        setup_text(s, TOKEN_LOGIN_PREFIX "%s", setup_random_hex(s, TOKEN_ID_DIGITS));
    const char *gateway = setup_text(s, "%s" TOKEN_GATEWAY_SUFFIX, login),
               *app = setup_text(s, "%s" TOKEN_APP_SUFFIX, login);
    struct remote *r = setup_prepare(s, s->self, s->old.leader_port);
    remote_connect(r);
    r->io.is_known = true;
    token->fields[JOIN_LOGIN] = login;
    token->fields[JOIN_GATEWAY_PASSWORD] = store_login(s, r, gateway, TOKEN_GATEWAY_RULES);
    token->fields[JOIN_APP_PASSWORD] = store_login(s, r, app, TOKEN_APP_RULES);
    if (r->status != 0)
        return tool_fail(s->tool, r->status, "cannot store the token's logins at %s: %s", r->name,
                         r->io.reason);
    tool_say("Created the users %s and %s. Deleting them revokes the token.\n"
             "Run `sudo simple-kv join` on each machine of the application, and paste this token. "
             "Keep it secret.",
             gateway, app);
    return 0;
}

static const char *find_gateway_obstacle(const struct options *o)
{
    if (o->shards_file[0] != '\0')
        return "a gateway does not work with shards; use a client for Redis Cluster";
    if (o->tls_ca[0] != '\0')
        return "the nodes demand client certificates, and a token has no key; see "
               "docs/guide/gateway.md#tls-to-the-nodes";
    return o->leader_port == 0 ? "a gateway needs leader ports; set leader-port on all nodes"
                               : NULL;
}

int setup_print_gateway_token(struct setup *s)
{
    const char *obstacle = find_gateway_obstacle(&s->old);
    struct join_token token; /* s->token has the secrets of members */
    join_token_init(&token);
    int status = setup_recall_cluster(s);
    if (status == 0 && obstacle != NULL)
        return tool_fail(s->tool, STATUS_FAILED, "%s", obstacle);
    token.fields[JOIN_SCHEME] = s->token.fields[JOIN_SCHEME];
    status = status != 0 ? status : setup_find_self(s);
    status = status != 0 ? status : choose_trusted(s, &token);
    status = status != 0 ? status : setup_ask_own_node(s);
    status = status != 0 ? status : await_leader(s);
    status = status != 0 ? status : list_leader_ports(s, &token);
    if (status == 0 && s->request.is_trial) {
        tool_say("Would create two users, and print a token for %s.", token.fields[JOIN_PEERS]);
        return 0;
    }
    status = status != 0 ? status : store_logins(s, &token);
    return status != 0 ? status : join_token_print(s->tool, &token);
}
