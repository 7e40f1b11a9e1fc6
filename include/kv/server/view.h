/* What this node knows of the whole cluster: its nodes, and how far each is behind each other one.
 *
 * About every second, each node raises its own entry in its vector, and sends the vector to all its
 * peers. So this node can compare the vectors of two peers, and see how old the news are that one of
 * them has from the other. */
#ifndef KV_SERVER_VIEW_H
#define KV_SERVER_VIEW_H

#include "kv/leader/lateness.h"
#include "kv/node.h"

/* This node, its members, and addresses at which no node was identified. */
#define VIEW_MEMBERS_MAX (1u + MEMBERS_MAX)
#define VIEW_NODES_MAX   (VIEW_MEMBERS_MAX + ADDRESSES_MAX)

/* If two nodes are linked, their news are at most about a second old. If they are not, each asks
 * another node for the news after LINK_AHEAD_MS, again and again. */
#define VIEW_LATE_MS   LINK_AHEAD_MS
#define VIEW_RECENT_MS 6000u

/* A node that is further behind has been away, or the network is too slow. */
#define VIEW_BEHIND_MS 10000u

/* When one node was last behind another by VIEW_LATE_MS, but less than VIEW_BEHIND_MS. */
struct view_past {
    uint64_t noted_mono_ms;
    uint64_t linked_mono_ms; /* when this node was first seen with a linked peer; 0 = never */
    /* By reader and writer: 0 = this node, i + 1 = members.list[i]. 0 = never. */
    uint64_t late_mono_ms[VIEW_MEMBERS_MAX][VIEW_MEMBERS_MAX];
    /* By address.list: hash_key() of an IP address that the host name last had. 0 = none. */
    uint64_t ip_hashes[UINT8_MAX + 1];
};

struct view_node {
    const char *name; /* NULL = unknown */
    const struct member *member; /* NULL = this node, or unknown */
    const struct address *address; /* where this node dials it; NULL = nowhere */
    bool self;
    bool links_to, links_from; /* this node has a working link to it, and from it */
    unsigned refusals; /* why it refuses writes: enum replica_refusal */
    struct lateness_report lateness;
    uint32_t index; /* in view_past */
    uint64_t origin; /* 0 = unknown */
    const struct vector *vector; /* what it has, as far as this node knows; NULL = unknown */
};

struct view {
    const struct node *node; /* borrowed, like `past` */
    const struct view_past *past;
    struct moment now;
    struct view_node nodes[VIEW_NODES_MAX]; /* by name, so that all nodes show the same order */
    uint32_t count;
};

/* Notes which nodes are behind. Must be called about every second. past: begins zeroed. */
void view_note(struct view_past *past, const struct node *n, struct moment now);

/* Leaves out forgotten nodes, unless they still vote, and further addresses of the same node. */
void view_take(struct view *v, const struct node *n, const struct view_past *past,
               struct moment now);

/* Writes "host:port" of a node other than this one. text: ADDRESS_TEXT_BYTES. */
void view_address(const struct view_node *n, char *text);

/* True if both directions work, or if it is this node. */
static inline bool view_is_linked(const struct view_node *n)
{
    return n->self || (n->links_to && n->links_from);
}

/* True if a node that is not linked runs, but still reads its data or completes its links. */
bool view_is_starting(const struct view_node *n);

/* Returns how much older the reader's news from the writer are than those that the writer has told
 * this node. Both must be linked. */
uint64_t view_behind_ms(const struct view_node *reader, const struct view_node *writer);

/* Returns the greatest view_behind_ms() of a linked node, and of whom. 0: *whom is unchanged. */
uint64_t view_behind(const struct view *v, const struct view_node *reader,
                     const struct view_node **whom);

/* Returns a linked node whose news have reached the reader late in the last VIEW_RECENT_MS, or NULL. */
const struct view_node *view_late(const struct view *v, const struct view_node *reader);

/* The same for one writer. */
bool view_is_late(const struct view *v, const struct view_node *reader,
                  const struct view_node *writer);

/* True if a linked node still gets news from `lost`, from which this node hears nothing: then `lost`
 * runs. */
bool view_hears(const struct view *v, const struct view_node *n, const struct view_node *lost);

/* Returns a node for which view_hears() is true, or NULL. */
const struct view_node *view_witness(const struct view *v, const struct view_node *lost);

#endif
