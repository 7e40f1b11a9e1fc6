/* Decides which node is to blame for slowness, and prints that as facts. */
#include "kv/commands/slow_nodes.h"

#include "facts.h"
#include "kv/base/majority.h"
#include "kv/client/clients.h"
#include "kv/peer/distance.h"
#include "kv/peer/mesh.h"

/* index: up to members.count, which stands for this node. Returns NULL for a forgotten member. */
static const struct member *slow_nodes_member(const struct mesh *mesh, uint32_t index)
{
    if (index == mesh->members.count)
        return &mesh->election.self;
    return member_is_active(mesh->members.list[index]) ? mesh->members.list[index] : nullptr;
}

struct lateness_report slow_nodes_report(const struct mesh *mesh, const struct member *m,
                                         struct moment now)
{
    if (m != &mesh->election.self && (!member_is_active(m) || !mesh_hears(m)))
        return (struct lateness_report){LATE_NOT, LATE_NOT};
    return lateness_of(mesh, m, now);
}

bool slow_nodes_blame_load(const struct mesh *mesh, struct moment now)
{
    uint32_t all = 0, late = 0;
    bool follower_rests = false, leader_is_late = false;
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct member *m = slow_nodes_member(mesh, i);
        if (m == nullptr)
            continue;
        const struct lateness_report r = slow_nodes_report(mesh, m, now);
        all++;
        if (r.late == LATE_DISK && mesh->election.lateness.hang_ms > 0)
            continue; /* less load would not help a disk that hangs */
        late += r.late != LATE_NOT;
        if (m == mesh->election.leader)
            leader_is_late = r.late != LATE_NOT;
        else if (r.rests != LATE_NOT)
            follower_rests = true;
    }
    return (follower_rests && leader_is_late) || (late > 1 && is_majority_of(late, all));
}

static bool has_slow_machine(const struct mesh *mesh, const struct member *m, struct moment now)
{
    const enum late_cause cause = slow_nodes_report(mesh, m, now).late;
    return cause == LATE_DISK || cause == LATE_CPU;
}

size_t slow_nodes_short_timeouts(const struct mesh *mesh, struct moment now,
                                 struct short_timeout found[REGIONS_TIMEOUTS])
{
    const size_t count = regions_short_timeouts(mesh, found);
    if (count == 0 || !distance_is_far(found->farthest) ||
        has_slow_machine(mesh, found->farthest, now) ||
        has_slow_machine(mesh, &mesh->election.self, now))
        return 0;
    return count;
}

const char *slow_nodes_cause_text(enum late_cause cause)
{
    return cause == LATE_CPU ? "CPU" : late_cause_name(cause);
}

/* The load counts for the leader alone, so that it raises one alert. */
static const char *slow_nodes_label(const struct facts *f, const struct member *m, bool blames_load)
{
    const struct mesh *mesh = f->clients->mesh;
    const struct lateness_report r = slow_nodes_report(mesh, m, f->now);
    const enum late_cause cause = r.rests != LATE_NOT ? r.rests : r.late;
    if (blames_load)
        return m == mesh->election.leader ? "load" : "none";
    if (cause == LATE_NOT && m == throttle_slow_peer(&f->clients->throttle, f->now))
        return "unknown";
    return late_cause_name(cause);
}

/* Each cause always has a sample, because the alert takes an average over time. */
static void slow_nodes_print_metric(const struct facts *f)
{
    static const char *const causes[] = {"disk", "network", "cpu", "load", "unknown"};
    const struct mesh *mesh = f->clients->mesh;
    const bool blames_load = slow_nodes_blame_load(mesh, f->now);
    metric_begin(f->out, nullptr, "member_slow",
                 "1 if the member is slow, has handed over the lead for that reason, or holds back "
                 "writers. The likely cause is disk, network, cpu, load or unknown",
                 nullptr);
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct member *m = slow_nodes_member(mesh, i);
        if (m == nullptr)
            continue;
        const char *cause = slow_nodes_label(f, m, blames_load);
        for (size_t j = 0; j < sizeof causes / sizeof causes[0]; j++) {
            buffer_append_text(f->out, "simplekv_member_slow");
            metric_labels(f->out, "member", m->name, "cause", causes[j]);
            buffer_printf(f->out, " %d\n", strcmp(cause, causes[j]) == 0);
        }
    }
}

void slow_nodes_tell(const struct facts *f)
{
    const struct mesh *mesh = f->clients->mesh;
    const struct lateness_report own = lateness_of(mesh, &mesh->election.self, f->now);
    fact_text(f, "late", "%s", late_cause_name(own.late));
    fact_text(f, "rests", "%s", late_cause_name(own.rests));
    if (f->metrics)
        slow_nodes_print_metric(f);
}
