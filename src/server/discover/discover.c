/* Decides when to look up what, and reports failures. */
#include "discover.h"

#include "../net/dial.h"
#include "kv/base/check.h"
#include "kv/options/value.h"

#include <stdio.h>

/* --- outcomes ------------------------------------------------------------------------------- */

/* A joining node waits for the first answer. */
static void note_answer(struct discovery *one)
{
    one->discover->loop->node->mesh.look_ups -= !one->answered;
    one->answered = true;
}

/* Returns what to do about a common error of etcd or DNS, as the end of a log line. */
static const char *advice_for_failure(const struct discovery *one, const char *error)
{
    static const char *const ETCD[][2] = {
        {"user name is empty", ". Set --discover-login"},
        {"permission denied", ". Let the etcd user read and write the prefix of --discover"},
        {"SSL certificate problem", ". Check that --discover-ca has signed etcd's certificate"},
        {"Empty reply from server", ". If etcd expects TLS, write etcds:// in --discover"}};
    if (!one->in_etcd)
        return strstr(error, "Domain name not found") != nullptr ? ". Create its SRV records" : "";
    for (size_t i = 0; i < sizeof ETCD / sizeof ETCD[0]; i++) {
        if (strstr(error, ETCD[i][0]) != nullptr)
            return ETCD[i][1];
    }
    return "";
}

static void note_failure(struct discovery *one, const char *error)
{
    one->discover->loop->node->mesh.look_ups_failing += one->retry_ms == 0;
    one->retry_ms = one->retry_ms == 0 ? DISCOVER_RETRY_MS : one->retry_ms * 2;
    if (one->retry_ms > DISCOVER_MISSING_MS)
        one->retry_ms = DISCOVER_MISSING_MS;
    if (strncmp(one->error, error, sizeof one->error - 1) == 0)
        return;
    snprintf(one->error, sizeof one->error, "%s", error);
    log_write(&one->discover->loop->log, LOG_LEVEL_WARN,
              "cannot look up peers in %s%s: %s; keeping those already known, and trying again "
              "within %u s%s",
              one->in_etcd ? "" : "srv:", one->look_up.name, error, DISCOVER_MISSING_MS / 1000,
              advice_for_failure(one, error));
}

static void discover_on_ended(struct look_up *l, const char *error)
{
    struct discovery *one = container_of(l, struct discovery, look_up);
    struct mesh *mesh = &l->loop->node->mesh;
    one->running = false;
    one->ended_mono_ms = loop_now(l->loop).mono_ms;
    if (error == nullptr && one->in_etcd && (!one->answered || one->retry_ms != 0))
        mesh->listed_mono_ms = one->ended_mono_ms + DISCOVER_AGAIN_MS;
    if (error == nullptr || one->dns.absent)
        note_answer(one);
    if (error != nullptr) {
        note_failure(one, error);
        return;
    }
    mesh->look_ups_failing -= one->retry_ms != 0;
    one->retry_ms = 0;
    one->error[0] = '\0';
}

/* --- the schedule --------------------------------------------------------------------------- */

/* Returns the pause after a look-up that has succeeded. */
static uint64_t discover_pause_ms(const struct mesh *mesh, uint64_t now_ms)
{
    uint32_t expected = members_expected(&mesh->members);
    if (mesh->replica->joining && (expected == 0 || now_ms < mesh->listed_mono_ms))
        return DISCOVER_RETRY_MS;
    if (expected == 0 || mesh_linked_count(mesh) < expected)
        return DISCOVER_MISSING_MS;
    return DISCOVER_MS;
}

static bool is_due(const struct discovery *one, uint64_t now_ms)
{
    uint64_t pause = discover_pause_ms(&one->discover->loop->node->mesh, now_ms);
    if (one->retry_ms != 0)
        pause = one->retry_ms;
    else if (one->in_etcd && pause > DISCOVER_ETCD_MS)
        pause = DISCOVER_ETCD_MS;
    return one->ended_mono_ms == 0 || now_ms - one->ended_mono_ms >= pause;
}

static void start(struct discovery *one)
{
    one->running = true;
    if (one->in_etcd)
        etcd_start(&one->discover->etcd);
    else
        dns_start(&one->dns);
}

/* Each attempt to dial a host name looks it up, too. */
static void look_up_names(struct loop *l, uint64_t now_ms)
{
    const struct mesh *mesh = &l->node->mesh;
    uint64_t pause = discover_pause_ms(mesh, now_ms);
    for (uint32_t i = 0; i < mesh->members.address_count && !l->stopping; i++) {
        struct address *a = mesh->members.addresses[i];
        if (a->list != 0 && a->looked_up_mono_ms != 0 && a->state != ADDRESS_DIALING &&
            !a->looking_up && now_ms - a->looked_up_mono_ms >= pause)
            dial_look_up(l, a);
    }
}

void discover_tick(struct discover *d)
{
    uint64_t now_ms = loop_now(d->loop).mono_ms;
    for (uint32_t i = 0; i < d->count && !d->loop->stopping; i++) {
        struct discovery *one = &d->list[i];
        if (one->running)
            dns_tick(&one->dns);
        else if (is_due(one, now_ms))
            start(one);
    }
    look_up_names(d->loop, now_ms);
}

/* --- the beginning and the end -------------------------------------------------------------- */

static struct discovery *discover_add(struct discover *d, const char *name, size_t number)
{
    struct discovery *one = &d->list[d->count++];
    one->look_up = (struct look_up){
        .loop = d->loop, .number = (uint8_t)number, .name = name, .ended = discover_on_ended};
    one->discover = d;
    one->dns.look_up = &one->look_up;
    d->loop->node->mesh.look_ups++;
    d->loop->node->mesh.looks_up = true;
    d->loop->node->replica.has_peers = true;
    return one;
}

/* make_node() has added the address. */
static void discover_add_name(struct loop *l, const struct options_address *peer, size_t number)
{
    struct address *a = mesh_add_peer(&l->node->mesh, bytes_text(peer->host), peer->port);
    l->node->mesh.looks_up = true;
    if (a != nullptr)
        a->list = (uint8_t)number;
}

bool discover_open(struct discover *d, struct loop *l)
{
    const struct options *o = l->options;
    char ip[OPTIONS_TEXT_MAX];
    d->loop = l;
    for (size_t i = 0; i < o->peer_count; i++) {
        const struct options_address *peer = &o->peers[i];
        if (peer->port == 0)
            discover_add(d, peer->host, i + 1);
        else if (value_parse_bind(peer->host, ip, sizeof ip) != 0)
            discover_add_name(l, peer, i + 1);
    }
    if (o->discover[0] == '\0')
        return true;
    struct discovery *last = discover_add(d, o->discover, o->peer_count + 1);
    last->in_etcd = true;
    return etcd_open(&d->etcd, &last->look_up);
}

void discover_close(struct discover *d)
{
    for (uint32_t i = 0; i < d->count; i++)
        dns_close(&d->list[i].dns);
    etcd_close(&d->etcd);
}
