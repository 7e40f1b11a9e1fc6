/* What a gateway answers on --http-port. It has no users, so the answers have only numbers and the names of shards.
 *
 *     /livez          200 while the event loop runs
 *     /readyz         200 if a leader serves the gateway, or did until a failover that is not overdue yet
 *     /readyz/leader  200 if a leader serves the gateway now, and is not stuck. With shards: each one with slots
 *     /metrics        for Prometheus */
#include "shell.h"

#include "kv/commands/leader_port.h"
#include "version.h"

#include <inttypes.h>
#include <microhttpd.h>

/* A failover is overdue after three times --leader-timeout, and this. */
#define SHELL_FAILOVER_MS 4000u

/* Counts the shards that have slots. */
struct shell_health {
    uint32_t served, unserved, stuck;
};

static bool core_has_leader(const struct gateway *g, struct moment now)
{
    char text[NOTICE_TEXT_BYTES];
    return gateway_is_healthy(g, now, text);
}

static struct shell_health shell_health_of(struct shell *s)
{
    struct shell_health health = {};
    for (const struct gateway_shard *shard = s->shards.list;
         shard < s->shards.list + s->shards.count; shard++) {
        if (!shard->has_slots)
            continue;
        const bool is_served = core_has_leader(shard->core, loop_now(&s->loop));
        health.served += is_served;
        health.unserved += !is_served;
        health.stuck += is_served && shard->core->leader_is_stuck;
    }
    return health;
}

/* An orchestrator that took the gateway out during a failover would cause the errors that the gateway prevents. */
static bool shell_is_ready(struct shell *s)
{
    uint64_t patience_ms = 3 * s->shards.list->core->leader_timeout_ms + SHELL_FAILOVER_MS;
    bool is_patient =
        s->served_mono_ms != 0 && uv_now(&s->loop.uv) < s->served_mono_ms + patience_ms;
    return !s->loop.stopping && (is_patient || shell_health_of(s).served > 0);
}

/* --- metrics --------------------------------------------------------------------------------- */

struct shell_metric {
    const char *name;
    uint64_t value;
    const char *help;
};

#define CORE_METRICS 8u

static struct shell_metric core_metric(const struct gateway *g, struct moment now, size_t index)
{
    const struct gateway_counts *counts = &g->counts;
    const struct shell_metric metrics[CORE_METRICS] = {
        {"has_leader", core_has_leader(g, now), "1 if a leader serves the gateway"},
        {"leader_connections_total", counts->leaders,
         "Times that a leader has accepted the gateway"},
        {"clients", g->client_count, "Connected clients"},
        {"clients_opened_total", counts->clients_opened, "Connections of clients"},
        {"clients_refused_total", counts->clients_refused, "Clients refused at --max-clients"},
        {"clients_without_leader_total", counts->clients_without_leader,
         "New clients refused because there was no leader"},
        {"received_bytes_total", counts->received_bytes, "Bytes from clients"},
        {"sent_bytes_total", counts->sent_bytes, "Bytes to clients"}};
    return metrics[index];
}

static void shell_print_head(struct buffer *out, struct shell_metric m)
{
    buffer_printf(out, "# HELP simplekv_gateway_%s %s\n# TYPE simplekv_gateway_%s %s\n", m.name,
                  m.help, m.name, strstr(m.name, "_total") != nullptr ? "counter" : "gauge");
}

static void shell_print_sample(struct buffer *out, struct shell_metric m, const char *shard)
{
    buffer_printf(out, "simplekv_gateway_%s", m.name);
    leader_port_print_shard(out, shard);
    buffer_printf(out, " %" PRIu64 "\n", m.value);
}

/* A shard that has neither slots nor clients would only raise alerts. */
static void shell_print_shards(struct shell *s, struct buffer *out)
{
    const struct moment now = loop_now(&s->loop);
    const struct gateway *cores[GATEWAY_SHARDS_MAX];
    struct shard_resumes shown[GATEWAY_SHARDS_MAX];
    size_t count = 0;
    for (struct gateway_shard *shard = s->shards.list; shard != nullptr;
         shard = gateway_shards_next(&s->shards, shard)) {
        if (!shard->has_slots && shard->core->client_count == 0)
            continue;
        cores[count] = shard->core;
        shown[count++] = (struct shard_resumes){s->shards.count > 1 ? shard->name : nullptr,
                                                &shard->core->counts.resumes};
    }
    for (size_t metric = 0; metric < CORE_METRICS && count > 0; metric++) {
        shell_print_head(out, core_metric(cores[0], now, metric));
        for (size_t i = 0; i < count; i++)
            shell_print_sample(out, core_metric(cores[i], now, metric), shown[i].shard);
    }
    leader_port_print_resumes(out, shown, count);
}

static void shell_print_metrics(struct shell *s, struct buffer *out)
{
    const struct shell_metric metrics[] = {
        {"ready", shell_is_ready(s), "1 if /readyz answers 200"},
        {"max_clients", s->loop.options->max_clients, "Value of --max-clients"},
        {"credentials_valid", !s->secrets.are_invalid,
         "0 if a changed password file or certificate cannot be used"}};
    buffer_append_text(out, "# HELP simplekv_gateway_build_info The version of the program\n"
                            "# TYPE simplekv_gateway_build_info gauge\n"
                            "simplekv_gateway_build_info{version=\"" VERSION_TEXT "\"} 1\n");
    for (size_t i = 0; i < sizeof metrics / sizeof metrics[0]; i++) {
        shell_print_head(out, metrics[i]);
        shell_print_sample(out, metrics[i], nullptr);
    }
    shell_print_shards(s, out);
}

/* --- the paths ------------------------------------------------------------------------------- */

void shell_respond(struct loop *l, struct MHD_Connection *c, const char *name,
                   struct http_answer *a)
{
    struct shell *s = shell_of(l);
    bool wants_leader = strcmp(name, "/readyz/leader") == 0;
    const struct shell_health health = shell_health_of(s);
    bool is_stuck = health.stuck > 0;
    if (strcmp(name, "/livez") == 0) {
        buffer_append_text(&a->text, "ok\n");
    } else if (strcmp(name, "/metrics") == 0) {
        a->type = HTTP_METRICS_TYPE;
        shell_print_metrics(s, &a->text);
    } else if (!wants_leader && strcmp(name, "/readyz") != 0) {
        http_refuse(a, MHD_HTTP_NOT_FOUND,
                    "not found; try /livez, /readyz, /readyz/leader or /metrics\n");
    } else if (http_answer_readiness(c, a,
                                     shell_is_ready(s) &&
                                         (!wants_leader || (health.unserved == 0 && !is_stuck)))) {
        buffer_append_text(&a->text, l->stopping ? "the gateway is stopping\n"
                                     : is_stuck
                                         ? "the leader commits nothing; simple-kv status says why\n"
                                         : "the gateway has no leader; its log says why\n");
    }
}
