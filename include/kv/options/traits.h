/* What `init` and `join` must know about each row of the options' table. */
#ifndef KV_OPTIONS_TRAITS_H
#define KV_OPTIONS_TRAITS_H

#include "kv/options/options.h"

struct option_traits {
    const char *name;
    const char *path; /* the value, borrowed from the options; NULL if the option takes no path */
    bool is_shared; /* by all nodes of a cluster */
    bool suits_gateway;
};

/* index: from 0. Returns false after the last row. */
bool options_traits(const struct options *o, size_t index, struct option_traits *out);

/* True if the option takes only numbers and fixed words, whose case does not matter. */
bool options_take_fixed_words(const char *name);

#endif
