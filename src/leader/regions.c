/* Compares timeouts with round trips, and counts the voters of each region. */
#include "kv/leader/regions.h"

#include "kv/base/majority.h"
#include "kv/leader/health.h"
#include "kv/leader/voting.h"

size_t regions_short_timeouts(const struct mesh *mesh, struct short_timeout found[REGIONS_TIMEOUTS])
{
    const struct node_config *config = &mesh->replica->config;
    /* Each has room for a packet that TCP must send again. */
    const struct {
        const char *option;
        uint64_t ms; /* 0 = not in use */
        unsigned round_trips;
    } timeouts[REGIONS_TIMEOUTS] = {
        {"--leader-timeout", mesh_has_leader_ports(mesh) ? config->leader_timeout_ms : 0, 10},
        {"--ack-timeout", config->min_acks > 0 ? config->ack_timeout_ms : 0, 3},
        {"--join-timeout", config->join_timeout_ms, 6},
        {"--max-clock-drift", config->max_clock_drift_ms, 2}};
    struct short_timeout t = {};
    size_t count = 0;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        uint64_t ms = distance_round_trip_ms(m);
        if (distance_is_certain(m) && ms >= DISTANCE_FAR_MS && ms > t.round_trip_ms)
            t = (struct short_timeout){.farthest = m, .round_trip_ms = ms};
    }
    for (size_t i = 0; i < REGIONS_TIMEOUTS; i++) {
        t.option = timeouts[i].option;
        t.needed_ms = timeouts[i].round_trips * t.round_trip_ms;
        if (timeouts[i].ms != 0 && timeouts[i].ms < t.needed_ms)
            found[count++] = t;
    }
    return count;
}

/* index: up to members.count, which stands for this node. */
static const struct member *regions_node(const struct mesh *mesh, uint32_t index)
{
    return index < mesh->members.count ? mesh->members.list[index] : &mesh->election.self;
}

/* Returns 0 if no node is in another region. */
static uint32_t voters_in(const struct mesh *mesh, const char *region)
{
    uint32_t voters = 0;
    bool has_others = false;
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct member *m = regions_node(mesh, i);
        if (strcmp(m->region, region) == 0)
            voters += health_is_voter(mesh, m);
        else if (m->region[0] != 0 && member_is_active(m))
            has_others = true;
    }
    return has_others ? voters : 0;
}

struct vital_region regions_vital(const struct mesh *mesh)
{
    struct vital_region vital = {};
    uint32_t all = mesh->election.voters;
    if (all == 0 || !mesh_has_leader_ports(mesh) || changes_are_running(&mesh->replica->log))
        return vital;
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const char *region = regions_node(mesh, i)->region;
        uint32_t voters = region[0] != 0 ? voters_in(mesh, region) : 0;
        if (intersects_every_majority(voters, all) &&
            (vital.name == nullptr || strcmp(region, vital.name) < 0))
            vital = (struct vital_region){region, voters, all};
    }
    return vital;
}
