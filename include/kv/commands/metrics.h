/* The metrics of a node, as Prometheus reads them. docs/reference/metrics.md lists them. */
#ifndef KV_COMMANDS_METRICS_H
#define KV_COMMANDS_METRICS_H

#include "kv/base/buffer.h"
#include "kv/base/moment.h"

struct clients;

/* Appends all metrics in the text format 0.0.4. */
void metrics_print(const struct clients *clients, struct moment now, struct buffer *out);

/* Appends lines of INFO, among them all that a report needs (kv/peer/report.h). Visits no client. */
void info_print_for_report(const struct clients *clients, struct moment now, struct buffer *out);

#endif
