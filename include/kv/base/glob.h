/* Glob patterns, as in Redis: * is any bytes, ? one byte, [a-z] and [^a-z] are classes, and \ quotes
 * the next byte.
 *
 * A pattern is read once, into one set of bytes for each byte that it stands for. So matching takes
 * the same time for a long class as for a single byte. */
#ifndef KV_BASE_GLOB_H
#define KV_BASE_GLOB_H

#include "kv/base/buffer.h"

/* A pattern that needs a longer text than this matches nothing. This limits the memory of a pattern. */
#define GLOB_TEXT_BYTES_MAX 65535u

struct glob {
    struct buffer elements; /* struct element */
    size_t least; /* minimum size of a text that matches */
};

/* Reads a pattern of any size.
 *
 * pattern    copied
 * lower      treats the pattern's letters as lower case, to ignore the case: the texts must be in
 *            lower case, too
 * allocator  borrowed until glob_close()
 * Returns    false when out of memory; call glob_close() even then */
bool glob_init(struct glob *g, struct bytes pattern, bool lower, struct allocator *allocator);
void glob_close(struct glob *g);

/* Matches the whole text. Takes at most text.size * g->least steps, whatever the pattern is. */
bool glob_matches(const struct glob *g, struct bytes text);

#endif
