/* The metrics about this node's problems, among them the settings in which it differs from its peers. */
#include "facts.h"
#include "kv/client/clients.h"
#include "kv/client/problems.h"
#include "kv/peer/mesh.h"

struct found_problems {
    struct buffer *out;
    bool shows_differences, has_difference;
    bool has[PROBLEM_COUNT];
};

static void print_difference(struct found_problems *all, const char *setting, const char *peers)
{
    buffer_append_text(all->out, "simplekv_setting_differs");
    metric_labels(all->out, "setting", setting, "peers", peers);
    buffer_printf(all->out, " %d\n", setting[0] != '\0');
    all->has_difference = true;
}

static void note_found_problem(void *user, const struct problem *p, const struct problem_details *d)
{
    struct found_problems *all = user;
    const ptrdiff_t id = p - PROBLEM_TABLE;
    all->has[id] = true;
    if (all->shows_differences && d->setting != nullptr && id != PROBLEM_POLICIES &&
        id != PROBLEM_CERTIFICATE_HOST)
        print_difference(all, d->setting, d->node);
}

static void print_problem_sample(struct buffer *out, const char *id, const char *level)
{
    buffer_append_text(out, "simplekv_problem");
    metric_labels(out, "id", id, "level", level);
    buffer_printf(out, " %d\n", id[0] != '\0');
}

static void print_found_problems(const struct found_problems *all)
{
    char id[PROBLEM_ID_BYTES] = "";
    metric_begin(all->out, nullptr, "problem",
                 "1 for each problem that the status shows for this node; 0 if there is none",
                 nullptr);
    for (size_t i = 0; i < PROBLEM_COUNT; i++) {
        if (all->has[i])
            print_problem_sample(all->out, problem_id_text(&PROBLEM_TABLE[i], id),
                                 severity_name(problem_severity(&PROBLEM_TABLE[i])));
    }
    if (id[0] == '\0')
        print_problem_sample(all->out, "", "");
}

static void finish_differences(const struct facts *f, struct found_problems *all)
{
    if (!all->has_difference)
        print_difference(all, "", "");
    fact_number(f, nullptr, all->has[PROBLEM_POLICIES], "eviction_policy_differs",
                "1 if a peer with a leader port has another eviction policy");
    fact_number(f, nullptr, all->has[PROBLEM_CERTIFICATE_HOST], "certificate_lacks_host",
                "1 if --tls-cert should name the host that this node announces, and does not");
}

void problem_metrics_print(const struct facts *f)
{
    const struct node_host *host = &f->clients->host;
    struct found_problems all = {.out = f->out,
                                 .shows_differences = mesh_has_leader_ports(f->clients->mesh)};
    if (all.shows_differences)
        metric_begin(f->out, nullptr, "setting_differs",
                     "1 for each setting in which peers differ, except the eviction policy; 0 if "
                     "there is none",
                     nullptr);
    if (host->problems != nullptr)
        host->problems(host->owner, note_found_problem, &all);
    if (all.shows_differences)
        finish_differences(f, &all);
    print_found_problems(&all);
}
