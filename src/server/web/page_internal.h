/* The parts of the status page. Each appends HTML to p->out. */
#ifndef KV_SERVER_PAGE_INTERNAL_H
#define KV_SERVER_PAGE_INTERNAL_H

#include "html.h"
#include "kv/server/assessment.h"
#include "kv/server/view.h"
#include "page.h"

/* Narrow screens omit it. */
#define PAGE_EMPTY_CELL "<td class=\"none\">–"

struct page {
    struct buffer *out;
    struct loop *loop; /* borrowed */
    struct moment now;
    struct view view;
    const struct member *followed; /* the leader; NULL if there is none, or this node leads */
    struct buffer description; /* of description_print() */
    struct buffer activity; /* of activity_print() */
    struct buffer gateways; /* of description_print_gateways() */
    struct buffer problems; /* HTML: list items */
    uint32_t problem_count;
    struct assessment assessment; /* over all nodes and shards */
};

/* Prints nothing, but sets `problems`, `problem_count` and `assessment`. */
void page_judge(struct page *p);

/* The picture of all nodes and the connections between them. Prints nothing for large clusters. */
void page_picture(struct page *p);

/* A list item for each node: its state, and how far it is behind. */
void page_nodes(struct page *p);

/* A paragraph with the voters, and how many more may fail. Prints nothing if there are none. */
void page_voters(struct page *p);

/* A section with a row for each shard, and the words " of shard NAME". Both print nothing without shards. */
void page_shards(struct page *p);
void page_of_own_shard(struct page *p);

/* A table row for each member: its role, version, load and problems. */
void page_members(struct page *p);

/* A section with the gateways, troubled and busy ones first. Prints nothing if there are none. */
void page_gateways(struct page *p);

/* A table row for each recent event, the newest first. */
void page_events(struct page *p);

/* A table row for each of the last slow commands, and a sentence that says which these are. */
void page_slow_commands(struct page *p);
void page_slow_commands_note(struct page *p);

/* The same for the busiest clients of the last minute. */
void page_busy_clients(struct page *p);
void page_busy_clients_note(struct page *p);

/* Graphs of the last 15 minutes. */
void page_commands_graph(struct page *p);
void page_latency_graph(struct page *p);

#endif
