/* The flags and categories that Redis gives to commands. They follow from the rows of the command table. */
#ifndef KV_CLIENT_LABELS_H
#define KV_CLIENT_LABELS_H

#include "kv/client/command.h"

/* A command has a label if the command has this flag, or is of this group, unless its `info` says otherwise. */
struct label {
    const char *name; /* NULL ends a list */
    unsigned flag;
    const char *group;
};

/* Both lists have the order of Redis. The names of categories begin with @. */
extern const struct label LABELS_OF_FLAGS[];
extern const struct label LABELS_OF_CATEGORIES[];

/* c: a row of a command index. */
bool label_applies(const struct label *label, const struct command *c);

/* Returns a bit for each category that applies. The row that ends a table has none. */
uint32_t labels_categories_of(const struct command *c);

/* Finds a category by its name without the @, in any case. NULL if there is none. */
const struct label *label_find_category(struct bytes name);

#endif
