/* What a gateway answers on --http-port. It has no users, so the answers have only numbers, and no names or addresses.
 *
 *     /livez          200 while the event loop runs
 *     /readyz         200 if a leader serves the gateway, or did until a failover that is not overdue yet
 *     /readyz/leader  200 if a leader serves the gateway now
 *     /metrics        for Prometheus */
#include "shell.h"

#include "kv/commands/leader_port.h"
#include "version.h"

#include <inttypes.h>
#include <microhttpd.h>

/* A failover is overdue after three times --leader-timeout, and this. */
#define SHELL_FAILOVER_MS 4000u

static bool shell_has_leader(struct shell *s)
{
    char text[NOTICE_TEXT_BYTES];
    return gateway_is_healthy(s->core, loop_now(&s->loop), text);
}

/* An orchestrator that took the gateway out during a failover would cause the errors that the gateway prevents. */
static bool shell_is_ready(struct shell *s)
{
    uint64_t patience_ms = 3 * s->core->leader_timeout_ms + SHELL_FAILOVER_MS;
    bool is_patient =
        s->served_mono_ms != 0 && uv_now(&s->loop.uv) < s->served_mono_ms + patience_ms;
    return !s->loop.stopping && (is_patient || shell_has_leader(s));
}

static void shell_print_metrics(struct shell *s, struct buffer *out)
{
    const struct gateway_counts *counts = &s->core->counts;
    const struct {
        const char *name;
        uint64_t value;
        const char *help;
    } metrics[] = {
        {"ready", shell_is_ready(s), "1 if /readyz answers 200"},
        {"has_leader", shell_has_leader(s), "1 if a leader serves the gateway"},
        {"leader_connections_total", counts->leaders,
         "Times that a leader has accepted the gateway"},
        {"clients", s->core->client_count, "Connected clients"},
        {"max_clients", s->core->config.max_clients, "Value of --max-clients"},
        {"clients_opened_total", counts->clients_opened, "Connections of clients"},
        {"clients_refused_total", counts->clients_refused, "Clients refused at --max-clients"},
        {"clients_without_leader_total", counts->clients_without_leader,
         "New clients refused because there was no leader"},
        {"received_bytes_total", counts->received_bytes, "Bytes from clients"},
        {"sent_bytes_total", counts->sent_bytes, "Bytes to clients"},
        {"credentials_valid", !s->secrets.are_invalid,
         "0 if a changed password file or certificate cannot be used"}};
    buffer_append_text(out, "# HELP simplekv_gateway_build_info The version of the program\n"
                            "# TYPE simplekv_gateway_build_info gauge\n"
                            "simplekv_gateway_build_info{version=\"" VERSION_TEXT "\"} 1\n");
    for (size_t i = 0; i < sizeof metrics / sizeof metrics[0]; i++) {
        const char *name = metrics[i].name;
        buffer_printf(out,
                      "# HELP simplekv_gateway_%s %s\n# TYPE simplekv_gateway_%s %s\n"
                      "simplekv_gateway_%s %" PRIu64 "\n",
                      name, metrics[i].help, name,
                      strstr(name, "_total") != NULL ? "counter" : "gauge", name, metrics[i].value);
    }
    leader_port_print_resumes(out, &counts->resumes);
}

void shell_respond(struct loop *l, struct MHD_Connection *c, const char *name,
                   struct http_answer *a)
{
    struct shell *s = shell_of(l);
    bool wants_leader = strcmp(name, "/readyz/leader") == 0;
    if (strcmp(name, "/livez") == 0) {
        buffer_append_text(&a->text, "ok\n");
    } else if (strcmp(name, "/metrics") == 0) {
        a->type = HTTP_METRICS_TYPE;
        shell_print_metrics(s, &a->text);
    } else if (!wants_leader && strcmp(name, "/readyz") != 0) {
        http_refuse(a, MHD_HTTP_NOT_FOUND,
                    "not found; try /livez, /readyz, /readyz/leader or /metrics\n");
    } else if (http_answer_readiness(c, a,
                                     shell_is_ready(s) && (!wants_leader || shell_has_leader(s)))) {
        buffer_append_text(&a->text, l->stopping ? "the gateway is stopping\n"
                                                 : "the gateway has no leader; its log says why\n");
    }
}
