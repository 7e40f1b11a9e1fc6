/* Estimates which prefixes and which single keys fill the memory of a shard. */
#ifndef KV_TOOLS_TOP_MEMORY_H
#define KV_TOOLS_TOP_MEMORY_H

#include "../shared/key_names.h"
#include "../shared/remote.h"
#include "sums.h"

/* Fits a label: an escaped key with its database, or a client. */
#define TOP_LABEL_BYTES 640u

/* One prefix can have keys of both classes, and then gets a row in each. */
enum key_class { KEYS_OTHER, KEYS_CACHE, KEY_CLASSES };

/* Begins zeroed. In the sums, `calls` counts keys. */
struct memory_use {
    struct sums prefixes[KEY_CLASSES]; /* each includes the longer ones; "" has all but giants */
    struct sums giants[KEY_CLASSES];
    bool has_marks; /* the sample knows the cache-keys of a shard */
    uint64_t class_bytes[KEY_CLASSES]; /* by the count of the nodes that have cache-keys */
    uint64_t data_bytes; /* by the nodes' own count */
    uint64_t missed_bytes; /* of these, if the samples have missed many */
    uint64_t shards; /* that it has */
};

/* Writes "db3 KEY", or "KEY" for database 0, escaped. Returns its size. */
size_t top_key_label(char label[TOP_LABEL_BYTES], uint64_t database, struct bytes key);

/* Adds the shard of a node. Reads at least 3,000 keys, and more for up to 2 s while these do not explain the memory.
 *
 * r     has the reply to INFO, and keeps a failure. Then nothing is added.
 * busy  keys that may be giants, each after a byte with its database. */
void memory_use_add(struct memory_use *m, struct remote *r, const struct key_names *busy);

/* Fills `rows` with the giants and the most exact prefixes, the largest first. Each key is in one row.
 * With `has_marks`, each label begins with a column that says "cache", or is blank. */
void memory_use_explain(const struct memory_use *m, struct sums *rows);

void memory_use_clear(struct memory_use *m);

#endif
