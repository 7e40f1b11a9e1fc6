/* Brings plain backups into a cluster, with or without shards. `restore`, `import` and `rewind` all write this way:
 *
 *     delivery_open();  delivery_check();  … show, and ask …  delivery_write();  delivery_close();
 *
 * A function that returns an exit status has printed the reason unless it is 0. A node that falls silent is an error. A
 * node that still answers on other connections gets the time that it needs. */
#ifndef KV_TOOLS_RESTORE_DELIVERY_H
#define KV_TOOLS_RESTORE_DELIVERY_H

#include "input.h"

#define DELIVERY_EXAMPLE_BYTES     160u
#define DELIVERY_DEFAULT_DATABASES 16u

enum delivery_reach {
    DELIVERY_TO_ALL, /* if there are shards, each key goes to the leader of its shard */
    DELIVERY_TO_NODE /* only to the node. In a shard, the key of another shard is an obstacle */
};

/* The options of `restore`. Zeroed = none. */
struct delivery_wishes {
    const char *const *shards; /* borrowed: write only to these; up to a NULL. NULL = all */
    bool is_partial; /* go on although no input has some of the slots, or their ages differ */
    bool opens_empty; /* a lost cluster or shard may get no keys */
    bool follows_total_loss; /* all shards were just found empty, so some may count as lost */
    bool skips_unsupported; /* leave out the databases that shards lack */
};

struct delivery_facts {
    /* After delivery_open(): */
    bool has_shards; /* and the reach is DELIVERY_TO_ALL */
    bool is_lost; /* the cluster has no shards, and is closed until a restore */
    uint32_t databases;
    /* After delivery_check(), for all shards together: */
    uint64_t keys, overwritten_keys, overwritten_libraries;
    uint64_t same_keys; /* overwritten, but with the value that they have */
    uint64_t newer_keys; /* of the overwritten ones: written after the backup was made */
    char example[DELIVERY_EXAMPLE_BYTES]; /* of an overwritten key, escaped */
    /* After delivery_write(): */
    bool has_begun; /* keys may have been written, also after a failure */
    uint64_t written_keys;
    uint64_t undo_ms; /* Unix time just before the first write, if the histories reach it; else 0 */
    bool is_local; /* only the cluster or shard of the node has got keys */
};

struct delivery;

/* Looks at t->node, and fails unless it accepts RESTORE from this user. Changes nothing. Call delivery_close() also after a
 * failure. */
int delivery_open(struct tool *t, enum delivery_reach reach, struct delivery **d);

/* For the caller's own questions: connects to the node, or to each shard that answers. Returns the number of connections,
 * which are borrowed until the next check. Notes an obstacle in t->steps if the map is unknown. */
size_t delivery_connect(struct delivery *d, struct remote *nodes[SHARDS_MAX]);

/* Borrowed until delivery_close(). */
const struct delivery_facts *delivery_facts(const struct delivery *d);

/* Plans which input gives which slots, and lets the nodes go through the keys without writing. Names all obstacles
 * together, and then says "nothing was written". Can be called again, with other inputs.
 * inputs: their names and files are borrowed until the next check, or the close. wishes: NULL = none. */
int delivery_check(struct delivery *d, const struct input *inputs, size_t count,
                   const struct delivery_wishes *wishes);

/* Writes what the last check has accepted. Succeeds when a majority of each shard has the keys. Without leader ports, a
 * missing majority only gets a warning. Prints nothing to stdout. */
int delivery_write(struct delivery *d);

/* If there was no check, names the obstacles that delivery_open() has seen. d: taken; may be NULL. */
void delivery_close(struct delivery *d);

#endif
