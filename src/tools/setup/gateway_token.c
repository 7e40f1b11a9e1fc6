/* `init --token --gateway`: stores two logins in the running cluster, and prints a token for an application's machine.
 * With --again, the logins are those of an earlier token. */
#include "setup.h"

#include "../shared/approach.h"
#include "../shared/node_users.h"

#include "kv/client/stored_lines.h"
#include "kv/client/token_logins.h"

#include <openssl/sha.h>
#include <stdlib.h>
#include <unistd.h>

#define GATEWAY_LEADER_MS 20000u /* the last machine may have joined only just now */

/* With the operator's own certificates, that is KV_CA, or the end of the node's chain. */
static int choose_trusted(struct setup *s, struct join_token *token)
{
    const char *given = getenv("KV_CA"), *text = s->token.fields[JOIN_CERTIFICATE];
    const char *path = given != nullptr && given[0] != '\0' ? given : s->old.tls_cert;
    if (!join_token_has_tls(&s->token))
        return 0;
    if (text[0] == '\0' && setup_read_file(s, path, &text) != 0)
        return STATUS_FAILED;
    token->fields[JOIN_CERTIFICATE] = x509_certificates(s, text);
    if (token->fields[JOIN_CERTIFICATE] == nullptr)
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s has no certificate; set KV_CA to the file that clients trust", path);
    s->trusted = setup_as_file(s, token->fields[JOIN_CERTIFICATE]);
    return 0;
}

static int await_leader(struct setup *s)
{
    const uint64_t end_ms = upstream_clock_ms() + GATEWAY_LEADER_MS;
    struct remote *r = &s->self->remote;
    struct waiting waiting = {};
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
    r->address.known_certificate = nullptr;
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
        const unsigned port = setup_leader_port_of(s, m);
        if (m->is_gone || port == 0)
            continue;
        if (may_be_listed(s, m))
            list = setup_text(s, "%s,%s", list, setup_address_text(s, m->address.host, port));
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

/* Call it while s->token is empty. */
static int choose_token_logins(struct setup *s, struct join_token *token)
{
    join_token_init(token);
    if (!s->request.is_again) {
        token->fields[JOIN_LOGIN] =
            setup_text(s, TOKEN_LOGIN_PREFIX "%s", setup_random_hex(s, TOKEN_ID_DIGITS));
        token->fields[JOIN_GATEWAY_PASSWORD] = setup_random_hex(s, JOIN_PASSWORD_DIGITS);
        token->fields[JOIN_APP_PASSWORD] = setup_random_hex(s, JOIN_PASSWORD_DIGITS);
        return 0;
    }
    if (join_token_read(s) != 0)
        return STATUS_USAGE;
    *token = s->token;
    token->fields[JOIN_CERTIFICATE] = "";
    join_token_init(&s->token);
    if (token_is_app(bytes_text(setup_text(s, "%s" TOKEN_APP_SUFFIX, token->fields[JOIN_LOGIN]))))
        return 0;
    return tool_misused(s->tool, "--again needs the gateway token, not the one for members");
}

struct token_login {
    const char *name;
    char hash[2 * SHA256_DIGEST_LENGTH +
              1]; /* of the password, which no node gets; "" = the token has none */
    bool is_stored; /* then it keeps its rules */
    bool has_other_password;
};

static struct token_login describe_token_login(struct setup *s, const struct join_token *token,
                                               enum join_field field)
{
    const char *suffix = field == JOIN_APP_PASSWORD ? TOKEN_APP_SUFFIX : TOKEN_GATEWAY_SUFFIX;
    struct token_login login = {.name = setup_text(s, "%s%s", token->fields[JOIN_LOGIN], suffix)};
    uint8_t hash[SHA256_DIGEST_LENGTH];
    SHA256((const uint8_t *)token->fields[field], strlen(token->fields[field]), hash);
    for (size_t i = 0; join_token_has(token, field) && i < sizeof hash; i++)
        snprintf(login.hash + 2 * i, 3, "%02x", hash[i]);
    return login;
}

/* Sets the login's flags. Returns false if the user was deleted or turned off. */
static bool look_up_token_login(struct setup *s, struct bytes users, struct bytes roll,
                                struct token_login *login)
{
    const char *line = setup_copy(s, stored_lines_find(users, bytes_text(login->name)).whole);
    login->is_stored = line[0] != '\0';
    login->has_other_password =
        login->is_stored && (login->hash[0] == '\0' || strstr(line, login->hash) == nullptr);
    return login->is_stored ? strstr(line, " on ") != nullptr
                            : !token_roll_has(roll, bytes_text(login->name));
}

static int ask_to_store(struct setup *s)
{
    if (s->request.says_yes || s->request.is_trial)
        return 0;
    if (!tool_is_terminal(STDIN_FILENO))
        return tool_misused(s->tool, "to store the logins despite this warning, add --yes");
    return tool_agrees("Store its logins here?")
               ? 0
               : tool_fail(s->tool, STATUS_FAILED, "nothing was changed");
}

/* A cluster, or one of its shards. Each has its own stored users. */
struct login_store {
    struct machine *entrance; /* its remote is connected to a leader port */
    struct token_login gateway, app;
    bool may_have_deleted; /* a missing login, without a trace */
};

/* A new password for the application revokes nothing. Without the roll, a deletion still shows if one login is left: an
 * interrupted write_logins() can leave only that of the application, with the token's password. */
static bool look_up_token(struct setup *s, struct bytes users, struct bytes roll,
                          struct login_store *store)
{
    struct token_login *gateway = &store->gateway, *app = &store->app;
    if (!look_up_token_login(s, users, roll, gateway) || !look_up_token_login(s, users, roll, app))
        return false;
    return gateway->is_stored ? app->is_stored && !gateway->has_other_password
                              : !app->has_other_password;
}

/* Leaves a failure of the connection in the remote. must_ask: is set with the first warning. */
static int check_old_token(struct setup *s, struct login_store *store, bool *must_ask)
{
    struct remote *r = &store->entrance->remote;
    struct token_login *gateway = &store->gateway, *app = &store->app;
    struct node_users users;
    node_users_read(&users, r);
    const struct upstream_reply reply = remote_try(r, "TRANSFER USERS TOKENS");
    const struct bytes roll = reply.kind == '$' ? reply.text : bytes_text("");
    const bool is_new = users.version == 0;
    const bool is_valid = look_up_token(s, buffer_bytes(&users.stored), roll, store);
    const bool knows_revoked = roll.size > 0;
    const bool is_complete = gateway->is_stored && app->is_stored;
    node_users_close(&users);
    store->may_have_deleted =
        !is_complete && !is_new && !knows_revoked && node_users_added_since_ms(r) == 0;
    remote_query(r, "INFO everything");
    if (r->status != 0)
        return 0;
    if (!is_valid)
        return tool_fail(s->tool, STATUS_FAILED,
                         "this cluster has revoked the token of %s; nothing was changed. Without "
                         "--again, you get a new token",
                         app->name);
    if (store->may_have_deleted && !s->request.is_forced)
        return tool_fail(s->tool, STATUS_FAILED,
                         "this cluster may have revoked the token of %s; nothing was changed. "
                         "Without --again, you get a new token. If you know that this one was "
                         "never revoked, add --force",
                         app->name);
    if (*must_ask || is_complete)
        return 0;
    const bool is_empty = remote_number(r, "keys") == 0;
    if (!is_new)
        tool_warn(s->tool,
                  "this cluster has had other %s, and cannot know whether the token of %s "
                  "%sbelongs to another cluster. Its URL would open this one",
                  knows_revoked ? "tokens" : "stored users", app->name,
                  knows_revoked ? "" : "was revoked, or ");
    if (is_empty)
        tool_warn(s->tool, "this cluster has no keys. If you have a backup, restore first: the "
                           "application can write at once, and a later restore overwrites that");
    *must_ask = !is_new || is_empty;
    return 0;
}

/* Returns the version of the shard's stored users; 0 = it has never had any, or has not answered. */
static uint64_t connect_to_shard(struct setup *s, const struct shard_map *map, uint32_t shard,
                                 struct machine *m)
{
    const struct shard *listed = &map->shards[shard];
    struct node_users users = {};
    s->tool->challenge.has_shards = true;
    for (uint32_t i = 0; i == 0 || (i < listed->node_count && m->remote.status != 0); i++) {
        const struct shard_node *n = &map->nodes[listed->first_node + i];
        memcpy(m->address.host, n->host, sizeof n->host);
        struct remote *r = setup_prepare(s, m, n->port);
        r->address.challenge = &s->tool->challenge;
        approach_prepared(r, APPROACH_WITH_LOGIN, nullptr);
        node_users_read(&users, r);
        node_users_close(&users);
    }
    return users.version;
}

/* `reshard` copies the users into a shard that has never had any, and otherwise demands equal ones. So a shard without slots
 * gets the logins only if it has stored users. The caller closes all remotes. */
static int find_login_stores(struct setup *s, const struct shard_map *map,
                             struct login_store *stores, size_t *count)
{
    const uint32_t own = map != nullptr ? shard_map_index(map, bytes_text(s->old.shard)) : 0;
    if (map != nullptr && own < map->shard_count && map->shards[own].slot_count == 0)
        return tool_fail(s->tool, STATUS_FAILED,
                         "shard %s has no slots. First run `simple-kv reshard --even`, or run this "
                         "command in another shard",
                         s->old.shard);
    stores[(*count)++].entrance = s->self;
    struct remote *r = setup_prepare(s, s->self, s->old.leader_port);
    approach_prepared(r, APPROACH_WITH_LOGIN, nullptr);
    r->io.is_known = true;
    for (uint32_t i = 0; map != nullptr && i < map->shard_count; i++) {
        if (i == own)
            continue;
        struct machine *m = (void *)setup_allocate(s, sizeof *m);
        if (connect_to_shard(s, map, i, m) == 0 && map->shards[i].slot_count == 0) {
            remote_close(&m->remote);
            continue;
        }
        stores[(*count)++].entrance = m;
        if (m->remote.status != 0)
            return tool_fail(s->tool, m->remote.status,
                             "shard %s must store the token's logins, too, but %s fails: %s. "
                             "Nothing was changed",
                             map->shards[i].name, m->remote.name, m->remote.io.reason);
    }
    return 0;
}

static int write_logins(struct setup *s, struct login_store *store, bool has_app_password)
{
    struct remote *r = &store->entrance->remote;
    const struct token_login *gateway = &store->gateway, *app = &store->app;
    /* In this order, a running gateway lets no application in before its login exists. */
    if (!app->is_stored && !s->request.is_trial)
        remote_run(r, "ACL SETUSER %s on %s " TOKEN_APP_RULES, app->name,
                   has_app_password ? setup_text(s, "#%s", app->hash) : "resetpass");
    if (!app->is_stored && !has_app_password)
        tool_warn(s->tool,
                  "the token has no password of the application. Send this to %s: ACL SETUSER %s "
                  "'>PASSWORD'",
                  r->name, app->name);
    if (!gateway->is_stored && !s->request.is_trial)
        remote_run(r, "ACL SETUSER %s on #%s " TOKEN_GATEWAY_RULES, gateway->name, gateway->hash);
    if (r->status != 0)
        return tool_fail(s->tool, r->status, "cannot store the token's logins at %s: %s", r->name,
                         r->io.reason);
    return 0;
}

/* A token that one shard has revoked changes no other. A password that one may have replaced reaches no other, and leaves the token. */
static int store_in_all_shards(struct setup *s, const struct shard_map *map,
                               struct join_token *token, struct token_login gateway,
                               struct token_login app)
{
    struct login_store *stores = (void *)setup_allocate(s, SHARDS_MAX * sizeof *stores);
    size_t count = 0;
    bool must_ask = false;
    int status = find_login_stores(s, map, stores, &count);
    for (size_t i = 0; status == 0 && i < count; i++) {
        stores[i].gateway = gateway;
        stores[i].app = app;
        status = s->request.is_again ? check_old_token(s, &stores[i], &must_ask) : 0;
        if (stores[i].app.has_other_password ||
            (stores[i].may_have_deleted && !stores[i].app.is_stored))
            token->fields[JOIN_APP_PASSWORD] = "";
    }
    status = status != 0 || !must_ask ? status : ask_to_store(s);
    for (size_t i = 0; i < count; i++) {
        status = status != 0
                     ? status
                     : write_logins(s, &stores[i], join_token_has(token, JOIN_APP_PASSWORD));
        remote_close(&stores[i].entrance->remote);
    }
    return status;
}

/* map: NULL = there are no shards. */
static int store_logins(struct setup *s, struct join_token *token, const struct shard_map *map)
{
    const struct token_login gateway = describe_token_login(s, token, JOIN_GATEWAY_PASSWORD);
    const struct token_login app = describe_token_login(s, token, JOIN_APP_PASSWORD);
    const int status = store_in_all_shards(s, map, token, gateway, app);
    if (status != 0)
        return status;
    if (!join_token_has(token, JOIN_APP_PASSWORD))
        tool_say("The application's password may have been replaced, so the printed token has "
                 "none. Store it in place of a token that has the old one.");
    if (s->request.is_trial)
        tool_say("Would create %s users, and print a token for %s.",
                 s->request.is_again ? "the missing" : "two", token->fields[JOIN_PEERS]);
    else
        tool_say(
            "The cluster has the users %s and %s. Deleting them revokes the token.\n"
            "%s `sudo simple-kv join` on each machine of the application, and paste this token.\n"
            "Keep it secret. Store it away from the members: you need it if all are lost.",
            gateway.name, app.name,
            s->request.is_again ? "The URL stays. If the members have other addresses or another "
                                  "CA than in the old token,\nrun"
                                : "Run");
    return 0;
}

static const char *find_gateway_obstacle(const struct options *o)
{
    if (o->tls_ca[0] != '\0')
        return "the nodes demand client certificates, and a token has no key; see "
               "docs/guide/gateway.md#tls-to-the-nodes";
    return o->leader_port == 0 ? "a gateway needs leader ports; set leader-port on all nodes"
                               : nullptr;
}

int setup_print_gateway_token(struct setup *s)
{
    const char *obstacle = find_gateway_obstacle(&s->old);
    struct join_token token; /* s->token has the secrets of members */
    int status = choose_token_logins(s, &token);
    status = status != 0 ? status : setup_recall_cluster(s);
    if (status == 0 && obstacle != nullptr)
        return tool_fail(s->tool, STATUS_FAILED, "%s", obstacle);
    token.fields[JOIN_SCHEME] = s->token.fields[JOIN_SCHEME];
    status = status != 0 ? status : setup_find_self(s);
    status = status != 0 ? status : choose_trusted(s, &token);
    status = status != 0 ? status : setup_ask_own_node(s);
    status = status != 0 ? status : await_leader(s);
    const struct shard_map *map = status == 0 ? setup_ask_for_map(s, s->self) : nullptr;
    status = status != 0 ? status : list_leader_ports(s, &token);
    status = status != 0 ? status : store_logins(s, &token, map);
    return status != 0 || s->request.is_trial ? status : join_token_print(s->tool, &token);
}
