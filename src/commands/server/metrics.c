/* Prints the metrics that INFO does not have: those with labels, and those of the process. */
#include "kv/commands/metrics.h"

#include "facts.h"
#include "kv/client/clients.h"
#include "kv/client/statistics.h"
#include "kv/client/waits.h"
#include "kv/commands/slow_nodes.h"
#include "kv/data/replica.h"
#include "kv/leader/regions.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

#include <inttypes.h>

/* Commands need fewer buckets than all requests together: one for each power of four. */
#define COMMAND_BUCKET_STEP 2u

/* --- the node ------------------------------------------------------------------------------- */

static void print_node(const struct facts *f)
{
    const struct node_config *config = &f->clients->replica->config;
    metric_begin(f->out, "version", "build_info", "The version of the program", nullptr);
    buffer_append_text(f->out, "simplekv_build_info");
    metric_labels(f->out, "version", config->version, nullptr, nullptr);
    buffer_append_text(f->out, " 1\n");
    metric_begin(f->out, "name, cluster", "node_info", "The names of the node and its cluster",
                 nullptr);
    buffer_append_text(f->out, "simplekv_node_info");
    metric_labels(f->out, "name", config->name, "cluster", config->cluster);
    buffer_append_text(f->out, " 1\n");
}

static void print_region(const struct facts *f)
{
    const struct mesh *mesh = f->clients->mesh;
    struct short_timeout timeouts[REGIONS_TIMEOUTS];
    metric_begin(f->out, "region", "region_info", "The region of the node", nullptr);
    buffer_append_text(f->out, "simplekv_region_info");
    metric_labels(f->out, "region", mesh->election.self.region, nullptr, nullptr);
    buffer_append_text(f->out, " 1\n");
    fact_number(f, nullptr, regions_vital(mesh).name != nullptr, "depends_on_region",
                "1 if the loss of one region would stop the leader port");
    fact_number(f, nullptr, slow_nodes_short_timeouts(mesh, f->now, timeouts), "short_timeouts",
                "Timeouts that are too short for the round trip to a peer");
}

static void print_state(const struct facts *f)
{
    enum node_state state = clients_state(f->clients);
    bool stopping = f->process.stopping;
    fact_number(f, "ready", clients_are_welcome(f->clients) && !stopping, "ready",
                "1 if /readyz answers 200");
    fact_number(f, nullptr, !f->process.credentials_invalid, "credentials_valid",
                "0 if a changed password, user, certificate or shard file is unusable");
    fact_number(f, nullptr, f->clients->mesh->clock_disagrees, "clock_disagrees",
                "1 if a wrong clock stops writes");
    fact_time(f, nullptr, clock_skew_ms(&f->clients->replica->clock), "clock_skew_seconds",
              "How far the timestamps of writes are ahead of a clock that was set back");
    metric_begin(f->out, "state", "state",
                 "1 for the current state: joining, readonly, up or stopping", nullptr);
    for (enum node_state one = NODE_JOINING; one <= NODE_UP; one++) {
        buffer_append_text(f->out, "simplekv_state");
        metric_labels(f->out, "state", clients_state_name(one), nullptr, nullptr);
        buffer_printf(f->out, " %d\n", one == state && !stopping);
    }
    buffer_printf(f->out, "simplekv_state{state=\"stopping\"} %d\n", stopping);
}

/* --- commands ------------------------------------------------------------------------------- */

static void print_calls(void *context, const char *name, const struct call_statistics *s)
{
    static const char *const outcomes[] = {"ok", "error", "refused"};
    struct buffer *out = context;
    const uint64_t counts[] = {s->calls - s->failed, s->failed, s->rejected};
    for (size_t i = 0; i < 3; i++)
        buffer_printf(out, "simplekv_commands_total{command=\"%s\",outcome=\"%s\"} %" PRIu64 "\n",
                      name, outcomes[i], counts[i]);
}

static void print_durations(void *context, const char *name, const struct call_statistics *s)
{
    metric_histogram(context, "command_duration_seconds", "command", name, &s->durations,
                     COMMAND_BUCKET_STEP);
}

static void metrics_print_commands(const struct facts *f)
{
    metric_begin(f->out, "commands", "commands_total", "Commands by outcome: ok, error or refused",
                 nullptr);
    statistics_visit(f->clients, print_calls, f->out);
    metric_begin(f->out, nullptr, "command_duration_seconds",
                 "Time to run a command, estimated from samples", "histogram");
    statistics_visit(f->clients, print_durations, f->out);
    metric_begin(f->out, "request_p50_us, request_p99_us", "request_duration_seconds",
                 "Latency inside the node, without waits for disk or peers", "histogram");
    metric_histogram(f->out, "request_duration_seconds", nullptr, nullptr, &f->process.requests, 1);
    metric_begin(f->out, "loop_turn_max_us", "turn_duration_seconds",
                 "Duration of one turn of the event loop", "histogram");
    metric_histogram(f->out, "turn_duration_seconds", nullptr, nullptr, &f->process.turns, 1);
    metric_begin(f->out, nullptr, "wait_duration_seconds",
                 "Waits that delay replies: for a sync of the disk, or for peers", "histogram");
    const struct waits *waits = f->clients->host.waits;
    for (enum wait_cause cause = WAIT_DISK; waits != nullptr && cause < WAIT_CAUSES; cause++)
        metric_histogram(f->out, "wait_duration_seconds", "cause", wait_cause_name(cause),
                         &waits->durations[cause], 1);
}

/* --- peers ---------------------------------------------------------------------------------- */

static double metrics_is_linked(const struct facts *, const struct member *m)
{
    return mesh_is_linked(m);
}

static double lag_s(const struct facts *f, const struct member *m)
{
    return (double)mesh_lag_ms(f->clients->mesh, m, f->now) / 1000;
}

static double lag_records(const struct facts *f, const struct member *m)
{
    bool all;
    return (double)mesh_lag_records(f->clients->mesh, m, &all);
}

static double queued_bytes(const struct facts *, const struct member *m)
{
    return m->sender == nullptr ? 0 : (double)link_queued_bytes(m->sender);
}

static double clock_offset_s(const struct facts *, const struct member *m)
{
    return (double)m->clock_difference_ms / 1000;
}

static double round_trip_s(const struct facts *, const struct member *m)
{
    return (double)distance_round_trip_ms(m) / 1000;
}

static double is_compressed(const struct facts *, const struct member *m)
{
    return m->sender != nullptr && compression_is_on(m->sender);
}

static double sent_bytes(const struct facts *, const struct member *m)
{
    return (double)m->sent_bytes;
}

static double received_bytes(const struct facts *, const struct member *m)
{
    return (double)m->received_bytes;
}

static const struct peer_metric {
    const char *name, *help;
    double (*value)(const struct facts *f, const struct member *m);
    bool needs_link; /* print it only if mesh_hears() the peer */
} PEER_METRICS[] = {
    {"peer_up", "1 if the peer is connected in both directions", metrics_is_linked, false},
    {"peer_lag_seconds", "Age of the oldest write that the peer has not confirmed", lag_s, true},
    {"peer_lag_records", "Writes that the peer has not confirmed", lag_records, true},
    {"peer_queued_bytes", "Bytes waiting to be sent", queued_bytes, false},
    {"peer_clock_offset_seconds", "The peer's clock minus this node's", clock_offset_s, true},
    {"link_round_trip_seconds", "Shortest recent round trip to the peer", round_trip_s, true},
    {"link_compressed", "1 if this node compresses what it sends to the peer", is_compressed, true},
    {"link_sent_bytes_total", "Bytes sent to the peer, after compression", sent_bytes, false},
    {"link_received_bytes_total", "Bytes received from the peer", received_bytes, false},
};

static void metrics_print_peer(struct buffer *out, const char *metric, const char *peer,
                               double value)
{
    buffer_printf(out, "simplekv_%s", metric);
    metric_labels(out, "peer", peer, nullptr, nullptr);
    buffer_printf(out, " %.15g\n", value);
}

/* Addresses at which no node was identified yet: all that is known is that none is linked. */
static void print_unmet(const struct facts *f, const char *metric)
{
    const struct members *members = &f->clients->mesh->members;
    char text[ADDRESS_TEXT_BYTES];
    for (uint32_t i = 0; i < members->address_count; i++) {
        const struct address *a = members->addresses[i];
        if (!address_is_active(a))
            continue;
        address_text(a->host, a->port, text);
        metrics_print_peer(f->out, metric, text, 0);
    }
}

static void print_peers(const struct facts *f)
{
    const struct members *members = &f->clients->mesh->members;
    for (size_t i = 0; i < sizeof PEER_METRICS / sizeof PEER_METRICS[0]; i++) {
        const struct peer_metric *metric = &PEER_METRICS[i];
        metric_begin(f->out, nullptr, metric->name, metric->help, nullptr);
        for (uint32_t j = 0; j < members->count; j++) {
            const struct member *m = members->list[j];
            if (member_is_active(m) && (mesh_hears(m) || !metric->needs_link))
                metrics_print_peer(f->out, metric->name, m->name, metric->value(f, m));
        }
        if (metric->value == metrics_is_linked)
            print_unmet(f, metric->name);
    }
}

/* --- the process ---------------------------------------------------------------------------- */

/* The names are those of Prometheus' client libraries. */
static void print_process(const struct facts *f)
{
    const struct node_process *p = &f->process;
    const struct node_host *host = &f->clients->host;
    double cpu_s = (double)(p->cpu_user_us + p->cpu_system_us) / 1e6;
    buffer_printf(f->out,
                  "# HELP process_cpu_seconds_total CPU time of the process.\n"
                  "# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total %.6f\n",
                  cpu_s);
    buffer_printf(f->out,
                  "# HELP process_resident_memory_bytes Physical memory of the process.\n"
                  "# TYPE process_resident_memory_bytes gauge\n"
                  "process_resident_memory_bytes %" PRIu64 "\n",
                  p->resident_bytes);
    buffer_printf(f->out,
                  "# HELP process_start_time_seconds Unix time at which the process started.\n"
                  "# TYPE process_start_time_seconds gauge\n"
                  "process_start_time_seconds %.3f\n",
                  (double)f->clients->replica->started.wall_ms / 1000);
    buffer_printf(f->out,
                  "# HELP process_open_fds Open files and connections.\n"
                  "# TYPE process_open_fds gauge\nprocess_open_fds %" PRIu32 "\n"
                  "# HELP process_max_fds Maximum of process_open_fds.\n"
                  "# TYPE process_max_fds gauge\nprocess_max_fds %" PRIu32 "\n",
                  host->open_files != nullptr ? host->open_files() : 0, p->max_files);
}

void metrics_print(const struct clients *clients, struct moment now, struct buffer *out)
{
    const struct facts f = facts_of(clients, now, out, true);
    print_node(&f);
    print_region(&f);
    print_state(&f);
    info_print_metrics(&f);
    problem_metrics_print(&f);
    print_peers(&f);
    metrics_print_commands(&f);
    print_process(&f);
}
