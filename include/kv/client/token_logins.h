/* The two stored users of a gateway token: token-ID-gateway and token-ID-app.
 *
 * Saved users return only into a cluster that has never had any, and these logins do not count. The table of users keeps no
 * trace of a deleted name. So while a cluster has had only such logins, each write of the table also writes their *roll*,
 * the cluster record "token-logins":
 *
 *     VERSION NAME NAME ...      the table's version, and all logins so far, also the deleted ones
 *
 * The roll counts only for that version. So it lapses for good if a table is written without it: one with another user, or
 * by a node up to 0.8.0. */
#ifndef KV_CLIENT_TOKEN_LOGINS_H
#define KV_CLIENT_TOKEN_LOGINS_H

#include "kv/base/buffer.h"
#include "kv/client/token_names.h"

#define TOKEN_GATEWAY_RULES "+gateway +info"

/* No rule can allow CONFIG SET without allowing it for requirepass. */
#define TOKEN_APP_RULES                                                                            \
    "~* &* +@all -@admin +config|get +client|list +client|unblock +role +lastsave "                \
    "+slowlog|get +slowlog|len +latency -latency|reset +module|list"

#define TOKEN_ROLL_RECORD    "token-logins"
#define TOKEN_ROLL_BYTES_MAX (16u << 10) /* about 390 tokens; a longer roll lapses */

struct store;

/* Returns the roll, borrowed as from cluster_records_find(). Empty if there is none, or if it has lapsed. */
struct bytes token_roll_get(const struct store *s);

bool token_roll_has(struct bytes roll, struct bytes name);

/* Makes the roll for a table that is about to be written. Returns false if the table gets none. roll: empty. */
bool token_roll_make(const struct store *s, uint64_t version, struct bytes table,
                     struct buffer *roll);

#endif
