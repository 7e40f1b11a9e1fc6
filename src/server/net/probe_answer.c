/* Writes and reads the answer to a probe. */
#include "kv/server/probe.h"

#include "kv/base/hash.h"
#include "kv/client/shard_loss.h"
#include "kv/client/shard_text.h"
#include "kv/commands/leader_port.h"

#include <inttypes.h>
#include <stdio.h>

static uint64_t hash_of_shard(const struct shard_map *map, uint32_t shard)
{
    return hash_key(bytes_text(map->shards[shard].name));
}

static const char *own_state(const struct loop *l, const struct session *s)
{
    const struct mesh *mesh = &l->node->mesh;
    if (!s->of_leader_port)
        return "local";
    if (!leader_port_serves(mesh) || l->stopping)
        return "waits";
    return mesh->election.leader == &mesh->election.self ? "leads" : "serves";
}

/* snprintf() would take a tenth of an idle node's time. Returns the end. */
static char *add_answer_number(char *end, uint64_t number)
{
    end += bytes_print_u64(number, (uint8_t *)end);
    *end = ' ';
    return end + 1;
}

/* The answer does not depend on the shard that asks, so it has the ids of all. */
static void add_shard_ids(const struct loop *l, char text[PROBE_ANSWER_BYTES])
{
    const struct shard_map *map = l->node->clients.shards;
    char *end = text + strlen(text);
    for (uint32_t i = 0; i < map->shard_count; i++) {
        const uint64_t id =
            i == map->own ? shard_loss_own_id(&l->node->replica) : shard_loss_id_of(map, i);
        end = add_answer_number(end, (uint32_t)hash_of_shard(map, i));
        end = add_answer_number(end, id);
    }
    memcpy(end, "\n", sizeof "\n");
}

struct bytes probe_answer(const struct loop *l, const struct session *s,
                          char text[PROBE_ANSWER_BYTES])
{
    const struct shard_map *map = l->node->clients.shards;
    const struct shard_version *v = &l->node->clients.migration.committed;
    char id[PROBLEM_ID_BYTES];
    if (map == nullptr || map->node_count == 0)
        return bytes_text("local 0 0 0\n");
    (void)snprintf(text, PROBE_ANSWER_BYTES,
                   "%s %" PRIu64 " %" PRIu64 " %" PRIu64 "\n%" PRIu64 " %" PRIu64 " %" PRIu64
                   " \n%u %" PRIu64 " %u %u %s \n",
                   own_state(l, s), map->digest, hash_of_shard(map, map->own),
                   shard_run_of(l->node->replica.origin), v->epoch, v->token, v->slots,
                   (unsigned)migration_stance(&l->node->clients), map->version.slots,
                   (unsigned)migration_past(&l->node->clients), (unsigned)l->severity,
                   l->worst_problem != nullptr ? problem_id_text(l->worst_problem, id) : "-");
    add_shard_ids(l, text);
    return bytes_text(text);
}

static const struct problem *find_probed_problem(struct bytes id)
{
    char text[PROBLEM_ID_BYTES];
    for (size_t i = 0; i < PROBLEM_COUNT && id.size > 1; i++) {
        if (bytes_equal(id, bytes_text(problem_id_text(&PROBLEM_TABLE[i], text))))
            return &PROBLEM_TABLE[i];
    }
    return nullptr;
}

static void take_stance(struct shard_node *n, struct bytes text)
{
    uint64_t stance = 0, past = 0, severity = 0;
    n->stance = STANCE_UNSURE;
    if (bytes_parse_u64(bytes_take_until(&text, ' '), &stance) && stance <= STANCE_READY &&
        bytes_parse_u64(bytes_take_until(&text, ' '), &n->slots))
        n->stance = (enum shard_stance)stance;
    bool has_past = bytes_parse_u64(bytes_take_until(&text, ' '), &past) && past <= PAST_FILE;
    n->past = has_past ? (enum shard_past)past : PAST_NONE;
    bool has_severity =
        bytes_parse_u64(bytes_take_until(&text, ' '), &severity) && severity <= SEVERITY_CRITICAL;
    n->severity = has_severity ? (enum severity)severity : SEVERITY_UNKNOWN;
    n->problem = find_probed_problem(bytes_take_until(&text, ' '));
}

static void take_shard_ids(const struct shard_map *map, struct shard_node *n, struct bytes text)
{
    const uint32_t theirs = (uint32_t)hash_of_shard(map, n->shard);
    const uint32_t ours = (uint32_t)hash_of_shard(map, map->own);
    uint64_t shard = 0, id = 0;
    n->id = n->followed_id = 0;
    while (n->health != SHARD_NODE_WRONG && bytes_parse_u64(bytes_take_until(&text, ' '), &shard) &&
           bytes_parse_u64(bytes_take_until(&text, ' '), &id)) {
        if (shard == theirs)
            n->id = id;
        else if (shard == ours)
            n->followed_id = id;
    }
}

bool probe_take_answer(const struct shard_map *map, struct shard_node *n, struct bytes text)
{
    struct bytes line = bytes_take_until(&text, '\n'), state = bytes_take_until(&line, ' ');
    uint64_t shard = 0;
    if (!bytes_parse_u64(bytes_take_until(&line, ' '), &n->digest) ||
        !bytes_parse_u64(bytes_take_until(&line, ' '), &shard) || !bytes_parse_u64(line, &n->run))
        return false;
    if (shard != hash_of_shard(map, n->shard) || bytes_equal(state, bytes_text("local")))
        n->health = SHARD_NODE_WRONG;
    else if (bytes_equal(state, bytes_text("leads")))
        n->health = SHARD_NODE_LEADS;
    else
        n->health = bytes_equal(state, bytes_text("serves")) ? SHARD_NODE_SERVES : SHARD_NODE_WAITS;
    if (n->health != SHARD_NODE_WRONG)
        shard_text_take_version(&text, &n->version);
    take_stance(n, bytes_take_until(&text, '\n'));
    take_shard_ids(map, n, bytes_take_until(&text, '\n'));
    if (!bytes_parse_u64(bytes_take_until(&text, ' '), &n->ring))
        n->ring = 0;
    return true;
}
