/* Makes the backup of a shard show what its clients see: the backup names the slots of the shard (backup_slots.h), and
 * omits the hidden copies of a hand-over. If the shard gains or loses slots meanwhile, the backup fails. */
#ifndef KV_CLIENT_SHARD_VIEW_H
#define KV_CLIENT_SHARD_VIEW_H

struct clients;
struct dump;

/* Call it after dump_begin(). Does nothing on a node without --shards. clients: borrowed until dump_end(). */
void shard_view_apply(struct dump *d, const struct clients *clients);

#endif
