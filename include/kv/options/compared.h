/* The values of the options that the nodes compare: those with the scope COMPARED in options_table.h. */
#ifndef KV_OPTIONS_COMPARED_H
#define KV_OPTIONS_COMPARED_H

#include "kv/options/options.h"

/* The present value of an option that CONFIG SET can change. */
struct running_value {
    const void *field; /* of struct options; NULL ends a list */
    uint64_t number;
    const char *text; /* if not NULL, it replaces the number */
};

/* name: static. value: borrowed. */
typedef void compared_fn(void *user, const char *name, const char *value);

/* Calls `take` for each compared option. Equal values have equal texts; peers of other versions rely on their spelling.
 * Leaves out paths, because only the content of their files matters. */
void options_each_compared(const struct options *o, const struct running_value *running,
                           compared_fn *take, void *user);

#endif
