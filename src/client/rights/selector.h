/* A selector: commands, and the keys and channels on which they may run. */
#ifndef KV_CLIENT_RIGHTS_SELECTOR_H
#define KV_CLIENT_RIGHTS_SELECTOR_H

#include "command_set.h"
#include "patterns.h"
#include "rule_words.h"

struct selector {
    struct command_set commands;
    struct patterns keys, channels;
};

/* It allows nothing. */
void selector_init(struct selector *s, struct allocator *allocator);
void selector_close(struct selector *s);

/* to: initialized. Returns false if out of memory. */
bool selector_copy(struct selector *to, const struct selector *from);

/* rule: not empty. Returns NULL, or why it is refused. */
const char *selector_apply(struct selector *s, const struct command_index *commands,
                           struct bytes rule);

/* Appends its rules, as ACL LIST shows them. */
void selector_describe(const struct selector *s, struct buffer *out);
void selector_describe_part(const struct selector *s, enum selector_part part, struct buffer *out);

#endif
