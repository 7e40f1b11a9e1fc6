/* Facts about the node. Each is written once, as a line of INFO, as a metric for Prometheus, or as
 * both. */
#ifndef KV_COMMANDS_SERVER_FACTS_H
#define KV_COMMANDS_SERVER_FACTS_H

#include "kv/base/buffer.h"
#include "kv/base/histogram.h"
#include "kv/base/moment.h"
#include "kv/client/host.h"

struct clients;
struct command_call;
struct session;

struct facts {
    const struct clients *clients;
    struct moment now;
    struct node_process process; /* zeros if host.process is NULL */
    struct buffer *out;
    const struct command_call *call; /* of INFO; otherwise NULL */
    bool is_sharded; /* the client that asks: shards.h */
    bool of_leader_port; /* the same client */
    bool metrics; /* print metrics, not lines of INFO */
};

/* Begins to print the facts of a node. All arguments are borrowed. */
struct facts facts_of(const struct clients *clients, struct moment now, struct buffer *out,
                      bool metrics);

/* Print a fact. field: its name in INFO. metric: its name after "simplekv_"; one that ends with _total
 * is a counter. Either may be NULL. help: one sentence without a full stop; it also appears in
 * docs/reference/metrics.md.
 *
 * Of a time, INFO has the milliseconds, and the metric has seconds, as Prometheus wants them. */
void fact_number(const struct facts *f, const char *field, uint64_t value, const char *metric,
                 const char *help);
void fact_time(const struct facts *f, const char *field, uint64_t ms, const char *metric,
               const char *help);

/* Print a fact that is only in INFO. */
void fact_info(const struct facts *f, const char *field, uint64_t value);
[[gnu::format(printf, 3, 4)]] void fact_text(const struct facts *f, const char *field,
                                             const char *format, ...);

/* Print the head of a metric with labels. The caller adds its samples. field: where INFO has the
 * same fact, for the help text; may be NULL. type: NULL = as above. */
void metric_begin(struct buffer *out, const char *field, const char *metric, const char *help,
                  const char *type);

/* Prints the labels of a sample: {name="text",second="its text"}, escaped. Either name may be NULL. */
void metric_labels(struct buffer *out, const char *name, const char *text, const char *second,
                   const char *second_text);

/* Prints the samples of a histogram, with every step-th bucket. label: NULL = none. */
void metric_histogram(struct buffer *out, const char *metric, const char *label, const char *text,
                      const struct histogram *h, size_t step);

void cmd_info(struct command_call *call);

/* config.c: how the journal is synced, as --fsync names it. "no" without a data directory. */
const char *config_sync_name(const struct clients *clients);

/* info.c: prints those facts of INFO that are metrics. */
void info_print_metrics(const struct facts *f);

/* What INFO and MEMORY say about the node's memory. */
struct memory_figures {
    uint64_t used_bytes, peak_bytes; /* of clients_used_memory() */
    uint64_t dataset_bytes, backlog_bytes, clients_bytes, resident_bytes;
    int64_t fragmentation_bytes;
    double fragmentation_ratio, peak_percent;
};

/* info.c */
struct memory_figures info_memory(const struct facts *f);

/* What LASTSAVE and the rdb_ fields of INFO say: about the dump.rdb if the node writes one, otherwise about snapshots. */
struct saving_state {
    uint64_t last_s; /* Unix time; before the first save, that of the start, as in Redis */
    uint64_t changes, count;
    bool is_running, has_failed;
    bool dump_has_failed; /* stays true after a successful rewrite */
};

/* saving_state.c */
struct saving_state saving_state_of(const struct clients *clients, bool of_leader_port);

/* saving_state.c: returns the number of a round on the leader port, otherwise of a save of this node.
 * is_rewrite: only the append-only files are renewed. */
uint64_t saving_ask_for_dumps(const struct session *s, struct moment now, bool is_rewrite);

/* slots.c: prints the facts about the shards. */
void slots_tell(const struct facts *f);

/* slow_nodes.c */
void slow_nodes_tell(const struct facts *f);

/* problem_metrics.c */
void problem_metrics_print(const struct facts *f);

/* leader_port.c: prints the facts about the leader. */
void leader_port_tell(const struct facts *f);

#endif
