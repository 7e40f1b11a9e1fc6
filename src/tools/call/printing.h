/* Prints any reply: for a person, or for a script. */
#ifndef KV_TOOLS_CALL_PRINTING_H
#define KV_TOOLS_CALL_PRINTING_H

#include "../shared/remote.h"

/* Prints a reply to stdout, and reads its items from `r`, which gets any failure.
 *
 * is_for_person  numbers the items, names nil and empty values, and escapes control characters.
 *                false = each value as it is, followed by a newline; nil is an empty line. */
void printing_put_reply(struct remote *r, struct upstream_reply reply, bool is_for_person);

#endif
