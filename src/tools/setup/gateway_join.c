/* `join` with a gateway token: turns this machine's service into a gateway, and prints the application's URL. */
#include "setup.h"

#include "kv/client/token_logins.h"
#include "kv/options/traits.h"

#define GATEWAY_HOST       "127.0.0.1"
#define GATEWAY_ANSWER_MS  20000u
#define GATEWAY_PORT_TRIES 100

static const char *login_name(struct setup *s, enum join_field password)
{
    return setup_text(s, "%s%s", s->token.fields[JOIN_LOGIN],
                      password == JOIN_APP_PASSWORD ? TOKEN_APP_SUFFIX : TOKEN_GATEWAY_SUFFIX);
}

static void choose_login(struct setup *s, struct remote *r, enum join_field password)
{
    snprintf(r->address.user, sizeof r->address.user, "%s", login_name(s, password));
    r->address.password = s->token.fields[password];
}

/* A port that is closed today would cut the application off at some later failover. */
static int try_leader_ports(struct setup *s)
{
    const char *failures = "", *advice = "Start them, and open these TCP ports to this machine";
    bool has_answer = false;
    for (struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        struct remote *r = setup_prepare(s, m, m->address.port);
        choose_login(s, r, JOIN_GATEWAY_PASSWORD);
        remote_connect(r);
        choose_login(s, r, JOIN_APP_PASSWORD);
        remote_log_in(r);
        has_answer |= r->status == 0;
        if (r->status != 0)
            failures = setup_text(s, "%s\n  %s: %s", failures, r->name, r->io.reason);
        if (remote_refused_with(r, "WRONGPASS") || r->io.is_distrusted)
            advice = "`sudo simple-kv init --token --gateway` prints a new token on any member";
    }
    if (!has_answer)
        return tool_fail(s->tool, STATUS_FAILED,
                         "no member accepts this token; nothing was changed:%s\n%s", failures,
                         advice);
    if (failures[0] != '\0')
        tool_warn(s->tool, "the gateway must reach each member that can lead, but:%s\n%s", failures,
                  advice);
    return 0;
}

/* A member on this machine needs its port, even if it is stopped now. */
static bool is_port_of_others(struct setup *s, uint16_t port)
{
    for (const struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        if (m->address.port == port && !options_is_loopback(m->address.host) &&
            address_is_local(m->address.host))
            return true;
    }
    return setup_port_is_taken(GATEWAY_HOST, port);
}

static void turn_into_gateway(struct setup *s)
{
    struct option_traits option;
    uint16_t port = SETUP_REDIS_PORT;
    for (size_t i = 0; options_traits(&s->old, i, &option); i++) {
        if (!option.suits_gateway)
            config_set(s, option.name, NULL);
    }
    while (s->dir != NULL && port < SETUP_REDIS_PORT + GATEWAY_PORT_TRIES &&
           is_port_of_others(s, port))
        port++;
    config_set(s, "bind", GATEWAY_HOST);
    config_add(s, "port", setup_text(s, "%u", port));
}

/* Each login has its own file: a running gateway reloads its password, but keeps its user. */
static int plan_gateway(struct setup *s)
{
    const char **fields = s->token.fields;
    const char *secret = setup_path(s, setup_text(s, "%s.secret", fields[JOIN_LOGIN])),
               *trusted = setup_path(s, SETUP_TRUSTED_FILE);
    const bool has_tls = join_token_has_tls(&s->token);
    s->is_correction = options_are_for_gateway(&s->old);
    if (!s->is_correction)
        turn_into_gateway(s);
    config_set(s, "gateway", setup_list(s, ",\n          "));
    config_set(s, "gateway-user", login_name(s, JOIN_GATEWAY_PASSWORD));
    config_set(s, "gateway-password-file", secret);
    config_set(s, "gateway-ca", has_tls ? trusted : NULL);
    if (has_tls && setup_plan_new_file(s, trusted, fields[JOIN_CERTIFICATE], 0644) != 0)
        return STATUS_FAILED;
    return setup_plan_new_file(s, secret, setup_text(s, "%s\n", fields[JOIN_GATEWAY_PASSWORD]),
                               0640);
}

static const char *gateway_host(const struct setup *s)
{
    const char *bind = s->planned.bind;
    return strcmp(bind, GATEWAY_HOST) == 0 || bind[strspn(bind, "0.:")] == '\0' ? "localhost"
                                                                                : bind;
}

/* The leader answers the login, so that is a request through the gateway which no ACL rule can forbid. */
static int try_gateway(struct setup *s)
{
    const uint64_t end_ms = upstream_clock_ms() + GATEWAY_ANSWER_MS;
    struct machine gateway = {0};
    struct remote *r = &gateway.remote;
    struct waiting waiting = {0};
    snprintf(gateway.address.host, sizeof gateway.address.host, "%s", gateway_host(s));
    do {
        waiting_sleep(&waiting, SETUP_POLL_MS, "the gateway", "it looks for the leader");
        setup_prepare(s, &gateway, s->planned.port)->address.ca = NULL;
        choose_login(s, r, JOIN_APP_PASSWORD);
        remote_connect(r);
    } while (r->status != 0 && upstream_clock_ms() < end_ms);
    remote_close(r);
    return r->status == 0
               ? 0
               : setup_roll_back(
                     s, setup_text(s, "a request through the gateway failed: %s", r->io.reason));
}

int setup_join_as_gateway(struct setup *s)
{
    if (s->replaced != NULL || s->is_added)
        return tool_misused(
            s->tool,
            "this is a token for a gateway; --add and --replace need that of `init --token`");
    int status = setup_check_gateway(s);
    status = status != 0 ? status : setup_add_machines(s, s->token.fields[JOIN_PEERS]);
    status = status != 0 ? status : try_leader_ports(s);
    status = status != 0 ? status : plan_gateway(s);
    status = status != 0 ? status : setup_save(s);
    status = status != 0 ? status : setup_restart(s);
    if (status != 0 || s->is_trial)
        return status;
    if (s->dir == NULL && try_gateway(s) != 0)
        return STATUS_FAILED;
    if (s->is_correction && strcmp(s->old.gateway.user, s->planned.gateway.user) != 0)
        tool_say("An earlier URL works until you revoke its login.");
    tool_say("The application's URL:");
    printf("redis://%s:%s@%s\n", login_name(s, JOIN_APP_PASSWORD),
           s->token.fields[JOIN_APP_PASSWORD],
           setup_address_text(s, gateway_host(s), s->planned.port));
    return 0;
}
