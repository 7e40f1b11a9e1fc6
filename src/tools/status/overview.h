/* An overview: the descriptions of the cluster (kv/server/description.h) that the nodes give, joined into one list. */
#ifndef KV_TOOLS_STATUS_OVERVIEW_H
#define KV_TOOLS_STATUS_OVERVIEW_H

#include "../shared/tool.h"

#include "kv/options/escape.h"
#include "kv/server/assessment.h"
#include "kv/server/description.h"

struct overview {
    struct buffer *members; /* the lines of each, by shard and name */
    size_t count;
    int status; /* of the last node of KV_NODES that has not answered; 0 = all have */
    const struct tool_node *map_source; /* has led to the other shards; NULL = none */
    struct buffer differences; /* lines: see shard_differences.h */
};

/* Asks each node of KV_NODES, and a node of each further shard; with -n, only that node. Says why a node of KV_NODES does not answer. */
void overview_take(struct overview *s, struct tool *t);

/* A node that has refused a link has no name in the other's description. If it also has a row of its own, this moves the
 * problem into that row, adds the field `is_unlinked:1`, and removes the row without a name. */
void overview_merge_nameless(struct overview *s);

void overview_remove(struct overview *s, size_t index);

void overview_close(struct overview *s);

static inline struct bytes overview_member(const struct overview *s, size_t index)
{
    return buffer_bytes(&s->members[index]);
}

/* Returns how many members have this value in this field. */
size_t overview_count(const struct overview *s, const char *field, const char *value);

bool overview_has_leader_of(const struct overview *s, struct bytes shard);

/* Returns the assessment of all members. */
enum severity overview_severity(const struct overview *s);

/* True if the members that are up have the same data as the others of their shard. */
bool overview_has_equal_data(const struct overview *s);

/* True if the data differs, and writes that are on their way do not explain it. */
bool overview_doubts_data(const struct overview *s);

/* Appends the lines of the leader that tell its gateways, if there are any. A gateway connects to each shard, so with shards
 * the connections add up, and each other number is the greatest of any shard. */
void overview_gateways(const struct overview *s, struct buffer *out);

struct shown {
    char text[UPSTREAM_TEXT_BYTES];
};

/* Returns a node's text as a cell of a table: escaped, and "-" if it is empty. */
static inline struct shown show_text(struct bytes text)
{
    struct shown shown = {"-"};
    if (text.size > 0)
        escape_text(shown.text, sizeof shown.text, (const char *)text.data, text.size, ESCAPE_TEXT);
    return shown;
}

/* table.c: prints the table of `kv-cli.sh status`. shows_history: also how far back each node can rewind. */
void overview_print_table(const struct overview *s, bool shows_history);

/* advice.c: if the first node has no leader because voters are missing, says how to get one. */
void overview_advise(const struct overview *s, const struct tool *t);

/* json.c. False if the memory is full. */
bool overview_print_json(const struct overview *s);

#endif
