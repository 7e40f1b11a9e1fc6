#include "kv/server/assessment.h"

#include "kv/client/shard_map.h"
#include "kv/server/description.h"

static void raise_severity(enum severity *worst, enum severity found)
{
    *worst = found > *worst ? found : *worst;
}

/* Some rows describe one fault, as different nodes see it. */
static size_t row_of_same_fault(size_t row)
{
    switch (row) {
    case PROBLEM_PEER_DISK:
        return PROBLEM_DISK;
    case PROBLEM_PEER_DISK_HANGS:
        return PROBLEM_DISK_HANGS;
    case PROBLEM_PEER_MEMORY:
        return PROBLEM_MEMORY_FULL;
    case PROBLEM_PEER_CLOCK:
        return PROBLEM_CLOCK;
    case PROBLEM_PEER_REFUSES:
    case PROBLEM_OTHER_DATA:
    case PROBLEM_OUTSIDER:
        return PROBLEM_ALONE;
    case PROBLEM_ELECTION:
    case PROBLEM_STUCK:
        return PROBLEM_NO_LEADER;
    default:
        return row;
    }
}

/* If a fault has several rows, each node finds all its cases by itself. */
bool assessment_needs_names(size_t row)
{
    for (size_t other = 0; other < PROBLEM_COUNT; other++) {
        if (other != row && row_of_same_fault(other) == row_of_same_fault(row))
            return false;
    }
    return strchr(PROBLEM_TABLE[row].title, '{') == nullptr;
}

void assessment_add_problem(struct assessment *a, const struct problem *p)
{
    raise_severity(&a->severity, problem_severity(p));
    raise_severity(&a->listed[row_of_same_fault((size_t)(p - PROBLEM_TABLE))], problem_severity(p));
}

/* --- members -------------------------------------------------------------------------------- */

bool assessment_read_problem(struct bytes member, unsigned index, struct reported_problem *r)
{
    char own[PROBLEM_ID_BYTES];
    *r = (struct reported_problem){.line = description_item(member, "problem", index)};
    if (r->line.size == 0)
        return false;
    struct bytes level = description_item(member, "diagnosis", index);
    const struct bytes id = bytes_take_until(&level, ' ');
    while (r->row < PROBLEM_COUNT &&
           !bytes_equal(id, bytes_text(problem_id_text(&PROBLEM_TABLE[r->row], own))))
        r->row++;
    r->severity = bytes_equal(level, bytes_text(severity_name(SEVERITY_CRITICAL)))
                      ? SEVERITY_CRITICAL
                      : SEVERITY_WARNING;
    return true;
}

const struct problem *assessment_worst_problem(struct bytes member)
{
    size_t worst = PROBLEM_COUNT;
    struct reported_problem r;
    for (unsigned i = 0; assessment_read_problem(member, i, &r); i++) {
        if (r.severity == SEVERITY_CRITICAL && r.row < worst)
            worst = r.row;
    }
    return worst < PROBLEM_COUNT ? &PROBLEM_TABLE[worst] : nullptr;
}

static enum severity severity_of_state(struct bytes member)
{
    if (fields_is(member, "state", "up"))
        return SEVERITY_OK;
    return fields_is(member, "state", "joining") || fields_is(member, "state", "unlinked")
               ? SEVERITY_WARNING
               : SEVERITY_CRITICAL;
}

void assessment_add_member(struct assessment *a, struct bytes member, reported_problem_fn *list,
                           void *user)
{
    const struct assessment before = *a; /* a member can have several cases of one problem */
    const bool has_report = !fields_is(member, "version", "");
    struct reported_problem r;
    raise_severity(&a->severity, severity_of_state(member));
    if (fields_number(member, "peers_linked") < fields_number(member, "peers_expected"))
        raise_severity(&a->severity, SEVERITY_WARNING);
    for (unsigned i = 0; has_report && assessment_read_problem(member, i, &r); i++) {
        const size_t fault = row_of_same_fault(r.row);
        raise_severity(&a->severity, r.severity);
        raise_severity(&a->listed[fault], r.severity);
        if (list != nullptr && r.severity > before.listed[fault])
            list(user, member, &r);
    }
}

/* --- shards --------------------------------------------------------------------------------- */

/* The nodes of a shard know best whether a silent address is still a member. But they may have no verdict yet. */
enum severity assessment_of_shard(const struct shard_map *map, uint32_t shard)
{
    enum severity said = SEVERITY_UNKNOWN, seen = SEVERITY_UNKNOWN;
    if (shard_is_down(map, shard))
        return SEVERITY_CRITICAL;
    const struct shard_node *first = &map->nodes[map->shards[shard].first_node];
    for (const struct shard_node *n = first; n < first + map->shards[shard].node_count; n++) {
        if (n->health == SHARD_NODE_DOWN) {
            raise_severity(&seen, SEVERITY_CRITICAL);
        } else if (n->health > SHARD_NODE_UNKNOWN) {
            raise_severity(&said, n->severity);
            raise_severity(&seen, n->health == SHARD_NODE_WAITS ? SEVERITY_WARNING : SEVERITY_OK);
        }
    }
    return said != SEVERITY_UNKNOWN ? said : seen;
}

/* All clients of the shard get the leader's errors. */
const struct shard_node *assessment_worst_of_shard(const struct shard_map *map, uint32_t shard)
{
    const struct shard_node *first = &map->nodes[map->shards[shard].first_node], *worst = nullptr;
    for (const struct shard_node *n = first; n < first + map->shards[shard].node_count; n++) {
        if (n->health <= SHARD_NODE_UNKNOWN || n->problem == nullptr)
            continue;
        if (n->health == SHARD_NODE_LEADS)
            return n;
        if (worst == nullptr || n->problem < worst->problem)
            worst = n;
    }
    return worst;
}
