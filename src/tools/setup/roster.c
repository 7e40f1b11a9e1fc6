/* Asks the machines of a token, which may be a year old, which members the cluster has today. */
#include "setup.h"

#include "../shared/approach.h"
#include "../shared/info_text.h"

#include <stdlib.h>

#define ROSTER_ASK_S      5
#define ROSTER_SETTLE_MS  5000u
#define ROSTER_SILENCE_MS 2000u /* a link outlives its dead machine for longer */

static const char *variable_or(const char *name, const char *usual)
{
    const char *value = getenv(name);
    return value != nullptr && value[0] != '\0' ? value : usual;
}

/* With the operator's own certificates, the tool has only this machine's files, and the usual variables. */
static void choose_trust(struct setup *s, struct upstream_address *a)
{
    const struct options *o = &s->old;
    if (s->trusted == nullptr && join_token_has(&s->token, JOIN_CERTIFICATE))
        s->trusted = setup_as_file(s, s->token.fields[JOIN_CERTIFICATE]);
    a->known_certificate = s->trusted != nullptr ? s->trusted : o->tls_cert;
    a->ca = s->trusted != nullptr
                ? s->trusted
                : variable_or("KV_CA", o->tls_ca[0] != '\0' ? o->tls_ca : o->tls_cert);
    a->certificate = variable_or("KV_CERT", o->tls_cert);
    a->key =
        a->certificate == o->tls_cert ? o->tls_key : variable_or("KV_CERT_KEY", a->certificate);
    if (o->tls_ca[0] == '\0' && join_token_setting(&s->token, "tls-ca") == nullptr)
        a->certificate = "";
}

struct remote *setup_prepare(struct setup *s, struct machine *m, uint16_t port)
{
    struct remote *r = &m->remote;
    struct upstream_address *a = &r->address;
    remote_close(r);
    remote_init(r, setup_address_text(s, m->address.host, port), &s->tool->allocator);
    snprintf(a->url, sizeof a->url, "redis://%s", r->name);
    snprintf(a->port, sizeof a->port, "%u", port);
    memcpy(a->host, m->address.host, sizeof m->address.host);
    a->is_node = true;
    if (m->timeout_s != 0)
        r->io.timeout_s = m->timeout_s;
    a->password = s->token.fields[JOIN_PASSWORD];
    /* Behind NAT, a machine may not reach its own address. */
    const char *bind = s->planned.bind[0] != '\0' ? s->planned.bind : s->old.bind;
    if (m == s->self && s->request.dir == nullptr && bind[strspn(bind, "0.:")] == '\0')
        a->ip = strchr(bind, ':') != nullptr ? "::1" : "127.0.0.1";
    if (join_token_has_tls(&s->token))
        choose_trust(s, a);
    if (m != s->self)
        setup_await_probe(s, r, port);
    return r;
}

/* A node of another cluster has members, or demands a login or TLS. An open node that has yet to join does neither. */
static bool is_of_other_cluster(struct setup *s, struct machine *m)
{
    struct remote *r = setup_prepare(s, m, m->address.port);
    r->address.ca = nullptr;
    approach_prepared(r, APPROACH_WITHOUT_LOGIN, "INFO everything");
    const bool is_other =
        (remote_refused_with(r, "") && !remote_is_busy(r)) || remote_number(r, "members") > 0;
    remote_fail(r, STATUS_SERVER, "it lacks the cluster's password");
    return is_other;
}

static enum machine_answer demand_proof(struct setup *s, struct machine *m)
{
    struct challenge *c = &s->tool->challenge;
    struct remote *r = setup_prepare(s, m, m->address.port);
    if (r->status != 0)
        return MACHINE_SILENT;
    if (strcmp(c->cluster, s->token.fields[JOIN_CLUSTER]) != 0) /* the key depends on the name */
        c->of_peers = (struct tls_key){};
    snprintf(c->cluster, sizeof c->cluster, "%s", s->token.fields[JOIN_CLUSTER]);
    r->address.ca = nullptr;
    r->address.challenge = c;
    const int error = challenge_connect(&r->io, &r->address);
    if (error == 0)
        return MACHINE_PROVED;
    return error == -EACCES && is_of_other_cluster(s, m) ? MACHINE_STRANGE : MACHINE_SILENT;
}

/* If the members have turned TLS on since, PING fails before the password travels in the clear. */
static enum machine_answer log_in_at_member(struct setup *s, struct machine *m)
{
    struct remote *r = setup_prepare(s, m, m->address.port);
    r->address.ca = r->address.ip != nullptr ? nullptr : r->address.ca;
    approach_prepared(r, APPROACH_WITHOUT_LOGIN, nullptr);
    const struct upstream_reply pong = remote_try(r, "PING");
    const bool needs_tls = pong.kind == '-' && strstr(setup_copy(s, pong.text), "TLS") != nullptr;
    if (needs_tls)
        remote_check(r, pong);
    if (needs_tls || (r->io.is_distrusted && s->trusted != nullptr))
        return s->old.tls_cert[0] == '\0' || s->role == SETUP_DRAFT ? MACHINE_OUTDATES_TOKEN
                                                                    : MACHINE_PROVED;
    r->address.password = s->token.fields[JOIN_PASSWORD];
    remote_log_in(r);
    remote_query(r, "INFO everything");
    return r->status == 0 ? MACHINE_READY : MACHINE_PROVED;
}

void setup_ask(struct setup *s, struct machine *m)
{
    m->answer = demand_proof(s, m);
    /* A node that has just started accepts connections while it still derives its key. */
    if (m->answer == MACHINE_SILENT && m->remote.io.is_connected && m->remote.status == 0)
        m->answer = demand_proof(s, m);
    if (m->answer != MACHINE_PROVED)
        return;
    m->runs = true;
    m->answer = log_in_at_member(s, m);
}

struct machine *setup_ask_port(struct setup *s, const char *host, uint16_t port, bool of_any_shard)
{
    struct machine *m = (void *)setup_allocate(s, sizeof *m);
    snprintf(m->address.host, sizeof m->address.host, "%s", host);
    m->address.port = port;
    m->timeout_s = ROSTER_ASK_S;
    s->tool->challenge.has_shards = of_any_shard;
    setup_ask(s, m);
    s->tool->challenge.has_shards = false;
    return m;
}

unsigned setup_leader_port_of(const struct setup *s, const struct machine *m)
{
    return m->answer == MACHINE_READY ? (unsigned)remote_number(&m->remote, "leader_port")
                                      : s->old.leader_port;
}

/* Returns a member that neither votes nor shows as forgotten, or NULL. */
static const char *find_unsettled_member(struct setup *s, struct remote *r)
{
    remote_query(r, "INFO everything");
    const char *voters = setup_text(s, ",%s,", setup_copy(s, remote_field(r, "voters")));
    struct bytes lines = remote_try(r, "PEERS").text;
    while (lines.size > 0 && remote_number(r, "voters_count") > 0) {
        const struct bytes line = bytes_take_until(&lines, '\n');
        const char *name = setup_copy(s, info_text_word(line, "name"));
        if (strcmp(name, "?") != 0 && !info_text_word_is(line, "state", "forgotten") &&
            strstr(voters, setup_text(s, ",%s,", name)) == nullptr)
            return name;
    }
    return nullptr;
}

void setup_await_settled(struct setup *s, struct remote *member)
{
    const uint64_t end_ms = upstream_clock_ms() + ROSTER_SETTLE_MS;
    struct waiting waiting = {};
    const char *name;
    while ((name = find_unsettled_member(s, member)) != nullptr && upstream_clock_ms() < end_ms)
        waiting_sleep(&waiting, SETUP_POLL_MS, name, "it is joining or leaving");
    if (name != nullptr)
        tool_warn(s->tool,
                  "%s does not vote, but stays in the list. If you have forgotten it, stop it, and "
                  "repeat this command",
                  name);
}

/* Returns the machine of a line of PEERS, and adds a member that the token lacks. NULL if the line does not matter. */
static struct machine *learn_peer(struct setup *s, struct bytes line)
{
    struct options_address a = {};
    uint64_t silent_ms;
    const bool has_name = !info_text_word_is(line, "name", "?");
    const bool is_forgotten = info_text_word_is(line, "state", "forgotten");
    if (!address_read(info_text_word(line, "address"), &a))
        return nullptr;
    struct machine *m = setup_find_machine(s, &a);
    if (m == nullptr && has_name && s->machine_count < OPTIONS_PEERS_MAX) {
        m = &s->machines[s->machine_count++];
        m->address = a;
    }
    /* Several nodes can have had one address. */
    if (m == nullptr || (m->name != nullptr && (!has_name || is_forgotten || m == s->informant)))
        return m;
    const bool is_heard = info_text_word(line, "round_trip_ms").size > 0 &&
                          bytes_parse_u64(info_text_word(line, "last_seen_ms"), &silent_ms) &&
                          silent_ms < ROSTER_SILENCE_MS;
    if (has_name && (m->name == nullptr || m->is_gone || is_heard))
        m->name = setup_copy(s, info_text_word(line, "name"));
    m->is_gone = is_forgotten;
    m->runs |= is_heard;
    return m;
}

/* An address without a name has either left, or not joined yet. It has left if other members fill all places of the list,
 * or if a working cluster does not look for it. */
void setup_learn_members(struct setup *s, struct machine *informant)
{
    bool is_expected[OPTIONS_PEERS_MAX] = {false};
    struct remote *r = &informant->remote;
    const size_t listed = s->machine_count;
    size_t named = 0;
    remote_ask(r, "PEERS", 0, nullptr);
    struct bytes lines = remote_read(r, '$').text;
    if (r->status != 0)
        return;
    s->informant = informant;
    informant->name = setup_copy(s, remote_field(r, "name"));
    while (lines.size > 0) {
        const struct machine *m = learn_peer(s, bytes_take_until(&lines, '\n'));
        if (m != nullptr)
            is_expected[m - s->machines] = true;
    }
    for (size_t i = 0; i < s->machine_count; i++)
        named += s->machines[i].name != nullptr;
    const bool works = named > 1 && remote_number(r, "voters_count") > 1;
    for (size_t i = 0; i < listed; i++)
        s->machines[i].is_gone |=
            s->machines[i].name == nullptr && (named >= listed || (works && !is_expected[i]));
}

/* A member that is cut off may have missed a change. */
void setup_ask_all(struct setup *s)
{
    const struct machine *own =
        s->role == SETUP_MEMBER ? nullptr : setup_find_machine(s, &s->old.advertise);
    const size_t listed = s->machine_count;
    struct machine *best = nullptr;
    for (struct machine *m = s->machines; m < s->machines + listed; m++) {
        if (m != own || !s->node_runs)
            setup_ask(s, m);
        if (m->answer == MACHINE_READY &&
            (best == nullptr || remote_number(&m->remote, "peers_linked") >
                                    remote_number(&best->remote, "peers_linked")))
            best = m;
    }
    if (best != nullptr)
        setup_learn_members(s, best);
    for (struct machine *m = s->machines + listed; m < s->machines + s->machine_count; m++) {
        if (m->runs)
            setup_ask(s, m);
    }
}
