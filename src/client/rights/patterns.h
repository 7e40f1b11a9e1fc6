/* A list of patterns for keys or channels, each with the rights that it gives. */
#ifndef KV_CLIENT_RIGHTS_PATTERNS_H
#define KV_CLIENT_RIGHTS_PATTERNS_H

#include "kv/base/glob.h"
#include "kv/client/user.h"

struct pattern {
    struct bytes text; /* owned */
    unsigned rights; /* enum key_right; a channel has both */
    /* Most patterns are a name or a prefix. They need no glob, which is slower and much larger. */
    enum { PATTERN_NAME, PATTERN_PREFIX, PATTERN_GLOB } form;
    struct glob glob;
};

struct patterns {
    bool all; /* allkeys or allchannels; the list is then empty */
    struct buffer list; /* struct pattern */
};

void patterns_init(struct patterns *p, struct allocator *allocator);

/* Frees all patterns. The list can be used again. */
void patterns_reset(struct patterns *p, bool all);

static inline size_t patterns_count(const struct patterns *p)
{
    return buffer_size(&p->list) / sizeof(struct pattern);
}

static inline struct pattern *patterns_at(const struct patterns *p, size_t index)
{
    return (struct pattern *)(void *)p->list.data + index;
}

/* Finds a pattern by its text. NULL if there is none. */
struct pattern *patterns_find(const struct patterns *p, struct bytes text);

/* text: copied. These return false if out of memory. */
bool patterns_append(struct patterns *p, struct bytes text, unsigned rights);
bool patterns_copy(struct patterns *to, const struct patterns *from);

/* Merges the patterns that have the same text into the first one. Returns false if out of memory. */
bool patterns_merge_equal(struct patterns *p);

/* True if one pattern gives all these rights on the name. */
bool patterns_match(const struct patterns *p, struct bytes name, unsigned rights);

/* The same for every name. */
bool patterns_match_all(const struct patterns *p, unsigned rights);

/* True if the byte has a meaning in patterns. */
static inline bool pattern_is_special(uint8_t c)
{
    return c == '*' || c == '?' || c == '[' || c == '\\';
}

/* Returns the text before its first special byte. */
struct bytes pattern_plain_part(struct bytes text);

#endif
