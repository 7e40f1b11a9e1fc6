/* Puts the node's setup (data/setup_records.h) into its backups and its history. The settings are in the file `members`
 * and the id in a file of its own, and off-site copies have neither file. */
#ifndef KV_CLIENT_SETUP_NOTES_H
#define KV_CLIENT_SETUP_NOTES_H

#include "kv/base/moment.h"

#include <stdint.h>

struct clients;
struct dump;

/* Lets a backup end with the setup. Call it after dump_begin(). clients: borrowed until dump_end().
 * with_users: also with the stored users. They have hashes of passwords, so no client may get this backup. */
void setup_notes_apply(struct dump *d, const struct clients *clients, bool with_users);

/* A leader or a lone node with a history keeps CLUSTER_RECORD_SETUP up to date, once it has keys or users.
 * seen: begins as 0; a digest of what was last compared. */
void setup_notes_turn(struct clients *clients, struct moment now, uint64_t *seen);

#endif
