#include "kv/server/assessment.h"

#include "kv/client/shard_map.h"
#include "kv/server/description.h"

#include <stdio.h>

/* A problem in a member's report. */
struct reported_problem {
    struct bytes line;
    size_t row; /* in PROBLEM_TABLE; PROBLEM_COUNT = unknown */
    enum severity severity;
};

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
        return PROBLEM_ALONE;
    case PROBLEM_ELECTION:
    case PROBLEM_STUCK:
        return PROBLEM_NO_LEADER;
    default:
        return row;
    }
}

void assessment_add_problem(struct assessment *a, const struct problem *p)
{
    raise_severity(&a->severity, problem_severity(p));
    raise_severity(&a->listed[row_of_same_fault((size_t)(p - PROBLEM_TABLE))], problem_severity(p));
}

/* --- members -------------------------------------------------------------------------------- */

/* A node of 0.11.0 reports no ids, but most of its serious problems have a fixed line. */
static bool is_reported_row(const struct problem *p, struct bytes id, struct bytes line)
{
    char own[PROBLEM_ID_BYTES];
    return id.size > 0 ? bytes_equal(id, bytes_text(problem_id_text(p, own)))
                       : bytes_equal(line, bytes_text(problem_line(p)));
}

static bool read_reported_problem(struct bytes member, unsigned index, struct reported_problem *r)
{
    *r = (struct reported_problem){.line = description_item(member, "problem", index)};
    if (r->line.size == 0)
        return false;
    struct bytes level = description_item(member, "diagnosis", index);
    const struct bytes id = bytes_take_until(&level, ' ');
    while (r->row < PROBLEM_COUNT && !is_reported_row(&PROBLEM_TABLE[r->row], id, r->line))
        r->row++;
    if (level.size == 0 && r->row < PROBLEM_COUNT)
        r->severity = problem_severity(&PROBLEM_TABLE[r->row]);
    else if (bytes_equal(level, bytes_text(severity_name(SEVERITY_CRITICAL))))
        r->severity = SEVERITY_CRITICAL;
    else
        r->severity = SEVERITY_WARNING;
    return true;
}

/* A report lacks the details that fill the marks, so this leaves out the sentences that have some. */
static void append_general_advice(const char *advice, char out[PROBLEM_TEXT_BYTES])
{
    while (*advice != '\0') {
        const char *stop = strstr(advice, ". ");
        const size_t size = stop != NULL ? (size_t)(stop - advice) + 2 : strlen(advice);
        const size_t used = strlen(out);
        if (memchr(advice, '{', size) == NULL)
            snprintf(out + used, PROBLEM_TEXT_BYTES - used, "%.*s", (int)size, advice);
        advice += size;
    }
}

static void list_reported_problem(struct bytes member, const struct reported_problem *r,
                                  problem_fn *list, void *user)
{
    char node[PROBLEM_TEXT_BYTES / 2], line[PROBLEM_TEXT_BYTES];
    char advice[PROBLEM_TEXT_BYTES] = "";
    const struct bytes name = fields_text(member, "member");
    snprintf(node, sizeof node, "%.*s", (int)name.size, (const char *)name.data);
    snprintf(line, sizeof line, "%.*s", (int)r->line.size, (const char *)r->line.data);
    if (r->row < PROBLEM_COUNT)
        append_general_advice(PROBLEM_TABLE[r->row].advice, advice);
    const struct problem p = {.level = r->severity == SEVERITY_CRITICAL ? PROBLEM_LEVEL_ERRORS
                                                                        : PROBLEM_LEVEL_WARNING,
                              .title = "{node}: {detail}",
                              .advice = advice};
    list(user, &p, &(struct problem_details){.node = node, .detail = line});
}

static enum severity severity_of_state(struct bytes member)
{
    if (fields_is(member, "state", "up"))
        return SEVERITY_OK;
    return fields_is(member, "state", "joining") || fields_is(member, "state", "unlinked")
               ? SEVERITY_WARNING
               : SEVERITY_CRITICAL;
}

void assessment_add_member(struct assessment *a, struct bytes member, problem_fn *list, void *user)
{
    const struct assessment before = *a; /* a member can have several cases of one problem */
    const bool has_report = !fields_is(member, "version", "");
    struct reported_problem r;
    raise_severity(&a->severity, severity_of_state(member));
    if (fields_number(member, "peers_linked") < fields_number(member, "peers_expected"))
        raise_severity(&a->severity, SEVERITY_WARNING);
    for (unsigned i = 0; has_report && read_reported_problem(member, i, &r); i++) {
        const size_t fault = row_of_same_fault(r.row);
        raise_severity(&a->severity, r.severity);
        raise_severity(&a->listed[fault], r.severity);
        if (list != NULL && r.severity > before.listed[fault])
            list_reported_problem(member, &r, list, user);
    }
}

/* --- shards --------------------------------------------------------------------------------- */

/* The nodes of a shard know best whether a silent address is still a member. Those of 0.11.0 do not say. */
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
