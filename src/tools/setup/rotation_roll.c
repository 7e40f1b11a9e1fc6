/* Finds the members and gateways that a step of a rotation would cut off. Each shard's leader knows their states. */
#include "rotation.h"

#include "../shared/approach.h"
#include "../shared/node_users.h"

#include "kv/options/escape.h"
#include "kv/server/description.h"

#define LACKS_STEP_2 "has not taken step 2: run `simple-kv init --rotate 2` there"

struct roll_call {
    struct setup *setup;
    const struct rotation *own;
    uint64_t step;
    struct rotation_roll roll;
};

/* A thief may have chosen the text. */
static const char *shown_text(struct setup *s, struct bytes text)
{
    char *shown = setup_allocate(s, UPSTREAM_TEXT_BYTES);
    escape_text(shown, UPSTREAM_TEXT_BYTES, setup_copy(s, text), text.size, ESCAPE_TEXT);
    return shown;
}

/* All shards have the same gateways, and mostly the same users. */
static void add_roll_line(struct setup *s, const char **lines, const char *text)
{
    if (strstr(setup_text(s, "%s\n", *lines), setup_text(s, "\n  %s\n", text)) == nullptr)
        *lines = setup_text(s, "%s\n  %s", *lines, text);
}

static void add_missing(struct roll_call *c, const char *name, const char *reason)
{
    add_roll_line(c->setup, &c->roll.missing, setup_text(c->setup, "%s %s", name, reason));
}

struct rotation rotation_of_info(struct bytes info)
{
    return (struct rotation){.number = fields_number(info, "rotation_number"),
                             .step = fields_number(info, "rotation_step"),
                             .id = fields_number(info, "rotation_id")};
}

/* The first step cuts no member off, so it needs no answer from one that is down. */
static void call_member(struct roll_call *c, struct bytes member)
{
    struct setup *s = c->setup;
    const struct rotation theirs = rotation_of_info(member);
    const bool is_first = c->step == ROTATION_ACCEPTS;
    const char *name = setup_text(s, "%s at %s", shown_text(s, fields_text(member, "member")),
                                  shown_text(s, fields_text(member, "address")));
    add_roll_line(s, &c->roll.access, setup_text(s, "member %s", name));
    if (theirs.number > c->own->number)
        c->roll.ahead = name;
    if (fields_text(member, "version").size == 0) {
        c->roll.may_heal |= !is_first;
        if (!is_first)
            add_missing(c, name, "does not answer");
    } else if (fields_text(member, "rotation_step").size == 0) {
        add_missing(c, name, "runs a version that cannot rotate; upgrade it");
    } else if (is_first) {
        if (rotation_is_unfinished(&theirs))
            add_missing(c, name, "has not finished the last rotation");
    } else if (theirs.id != c->own->id && theirs.number == c->own->number) {
        add_missing(c, name,
                    "has the secrets of another `init --rotate`: choose one of the tokens, and run "
                    "`simple-kv join` with it on all members");
    } else if (theirs.id != c->own->id) {
        add_missing(c, name, "has not taken step 1: run `simple-kv join` there");
    } else if (theirs.step + 1 < c->step) {
        add_missing(c, name, LACKS_STEP_2);
    }
}

static void call_gateways(struct roll_call *c, struct remote *leader)
{
    struct setup *s = c->setup;
    remote_query(leader, "INFO gateways");
    for (struct bytes rest = buffer_bytes(&leader->info); rest.size > 0;) {
        struct bytes line = bytes_take_until(&rest, '\n');
        line = bytes_take_until(&line, '\r');
        const char *field = setup_copy(s, bytes_take_until(&line, ':'));
        const struct bytes ip = description_pair(line, "ip");
        const char *name = setup_text(s, "the gateway at %s", shown_text(s, ip));
        if (strstr(field, "gateway") == field && ip.size > 0 &&
            description_pair_number(line, "ca") != c->own->both_cas)
            add_missing(c, name,
                        "does not report the new CA: run `simple-kv join` there, with the token "
                        "for gateways");
        if (strstr(field, "lost_gateway") == field &&
            description_pair_number(line, "replaced") == 0)
            add_missing(c, name, "does not answer");
    }
}

static void list_stored_users(struct roll_call *c, struct remote *leader)
{
    struct setup *s = c->setup;
    struct node_users users = {};
    node_users_read(&users, leader);
    for (struct bytes rest = buffer_bytes(&users.stored); rest.size > 0;) {
        struct bytes line = bytes_take_until(&rest, '\n');
        const char *name = shown_text(s, bytes_take_word(&line));
        unsigned passwords = 0;
        while (line.size > 0) {
            const struct bytes rule = bytes_take_word(&line);
            passwords += rule.size > 0 && rule.data[0] == '#';
        }
        add_roll_line(s, &c->roll.access,
                      setup_text(s, "stored user %s, with %u password%s", name, passwords,
                                 passwords == 1 ? "" : "s"));
    }
    node_users_close(&users);
}

/* Closes the remote. */
static void call_shard(struct roll_call *c, struct remote *leader, const char *name)
{
    struct bytes member = {};
    remote_query(leader, "INFO members");
    for (struct bytes rest = buffer_bytes(&leader->info);
         leader->status == 0 && description_take_member(&rest, &member);)
        call_member(c, member);
    if (c->step == ROTATION_USES && c->own->both_cas != 0)
        call_gateways(c, leader);
    list_stored_users(c, leader);
    if (leader->status != 0) {
        c->roll.may_heal = true;
        add_missing(c, name,
                    setup_text(c->setup, "has no leader that answers at %s: %s", leader->name,
                               leader->io.reason));
    }
    remote_close(leader);
}

static void call_other_shard(struct roll_call *c, const struct shard_map *map,
                             const struct shard *shard)
{
    for (uint32_t i = 0; i < shard->node_count; i++) {
        const struct shard_node *n = &map->nodes[shard->first_node + i];
        struct machine *m = setup_ask_port(c->setup, n->host, n->port, true);
        if (m->remote.io.is_distrusted && c->step == ROTATION_DROPS)
            add_missing(c, setup_text(c->setup, "the member at %s", n->host), LACKS_STEP_2);
        if (m->answer != MACHINE_READY && m->remote.status == 0)
            remote_fail(&m->remote, STATUS_CONNECT, "%s", m->remote.io.reason);
        if (m->answer == MACHINE_READY || i + 1 == shard->node_count) {
            call_shard(c, &m->remote, setup_text(c->setup, "shard %s", shard->name));
            return;
        }
        remote_close(&m->remote);
    }
}

struct rotation_roll rotation_call_roll(struct setup *s, const struct shard_map *map,
                                        const struct rotation *own, uint64_t step)
{
    struct roll_call c = {s, own, step, {.access = "", .missing = ""}};
    struct remote *r =
        setup_prepare(s, s->self, s->old.leader_port != 0 ? s->old.leader_port : s->old.port);
    approach_prepared(r, APPROACH_WITH_LOGIN, nullptr);
    call_shard(&c, r, map != nullptr ? setup_text(s, "shard %s", s->old.shard) : "the cluster");
    for (uint32_t i = 0; map != nullptr && i < map->shard_count; i++) {
        if (strcmp(map->shards[i].name, s->old.shard) != 0)
            call_other_shard(&c, map, &map->shards[i]);
    }
    return c.roll;
}
