/* The metrics about the settings in which this node differs from its peers: kv/server/comparison.h. */
#include "facts.h"
#include "kv/client/clients.h"
#include "kv/client/problems.h"

struct differences {
    struct buffer *out;
    bool has_sample, has_other_policy, lacks_host;
};

static void print_difference(struct differences *all, const char *setting, const char *peers)
{
    buffer_append_text(all->out, "simplekv_setting_differs");
    metric_labels(all->out, "setting", setting, "peers", peers);
    buffer_printf(all->out, " %d\n", setting[0] != '\0');
    all->has_sample = true;
}

static void note_difference(void *user, const struct problem *p, const struct problem_details *d)
{
    struct differences *all = user;
    if (p == &PROBLEM_TABLE[PROBLEM_POLICIES])
        all->has_other_policy = true;
    else if (p == &PROBLEM_TABLE[PROBLEM_CERTIFICATE_HOST])
        all->lacks_host = true;
    else if (d->setting != NULL)
        print_difference(all, d->setting, d->node);
}

void differences_print_metrics(const struct facts *f)
{
    const struct node_host *host = &f->clients->host;
    struct differences all = {.out = f->out};
    metric_begin(
        f->out, NULL, "setting_differs",
        "1 for each setting in which peers differ, except the eviction policy; 0 if there is none",
        NULL);
    if (host->problems != NULL)
        host->problems(host->owner, note_difference, &all);
    if (!all.has_sample)
        print_difference(&all, "", "");
    fact_number(f, NULL, all.has_other_policy, "eviction_policy_differs",
                "1 if a peer with a leader port has another eviction policy");
    fact_number(f, NULL, all.lacks_host, "certificate_lacks_host",
                "1 if --tls-cert should name the host that this node announces, and does not");
}
