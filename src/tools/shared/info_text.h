/* Reads the values in replies of INFO and PEERS that have a structure of their own. */
#ifndef KV_TOOLS_SHARED_INFO_TEXT_H
#define KV_TOOLS_SHARED_INFO_TEXT_H

#include "kv/base/fields.h"

/* Returns the first number of a field such as "cmdstat_get:calls=12,usec=30"; 0 if there is none. */
uint64_t info_text_count(struct bytes info, const char *field);

/* Returns a number of a value such as "keys=12,expires=3"; 0 if there is none. */
uint64_t info_text_pair(struct bytes pairs, const char *name);

/* Returns the value of a word such as "state=live" in a line of PEERS; empty if there is none. */
struct bytes info_text_word(struct bytes line, const char *name);
bool info_text_word_is(struct bytes line, const char *name, const char *value);

/* True if a value such as "node1,node2" has this name. */
bool info_text_lists(struct bytes names, struct bytes name);

/* Copies a value as a string, and cuts it if it does not fit. */
void info_text_copy(struct bytes value, char *out, size_t out_bytes);

/* mode: "standalone", "cluster" or "sentinel". */
bool info_text_has_mode(struct bytes info, const char *mode);

/* Takes the lines up to the next one such as "db0:keys=12,expires=0". False if there is none. */
bool info_text_take_database(struct bytes *info, uint64_t *database, uint64_t *keys);

/* Returns how many bytes of values a tool may request at once. Unread replies count for the maxmemory of Redis, which
 * evicts keys to make room for them. */
uint64_t info_text_reply_room(struct bytes info);

/* Values that a tool requests at once if the server does not say how large they are. */
#define INFO_TEXT_UNKNOWN_VALUES 4u

#endif
