/* Reads a value as people write it in a file or an environment variable.
 *
 *     data-dir = "/srv/my kv"   # the fast disk */
#ifndef KV_OPTIONS_WRITTEN_H
#define KV_OPTIONS_WRITTEN_H

#include "options_table.h"

/* Finds the value without the blanks and quotes around it, and without a comment after it. A
 * comment begins with a '#' after a blank.
 *
 * reason   set if text is invalid, or can be read in two ways: what is wrong, and what would be
 *          right.
 * Returns  a copy, which the caller must free(); NULL after an error. */
char *written_value(const struct option *option, const char *text, const char **reason);

#endif
