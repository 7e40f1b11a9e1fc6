/* The slots that a backup names: it has all keys that clients could find in them.
 *
 * The backup of a shard, or of all shards, begins with the record CLUSTER_RECORD_BACKUP_SLOTS. Its value is a line of runs
 * (shard_text.h) of the values 0 and 1.
 *
 * A backup of 0.4.0 has at most CLUSTER_RECORD_BACKUP_MAP, which does not say whose backup it is. If all its keys belong to
 * one shard of this map, it names the slots of that shard. Any other backup names no slots. */
#ifndef KV_CLIENT_BACKUP_SLOTS_H
#define KV_CLIENT_BACKUP_SLOTS_H

#include "kv/base/buffer.h"
#include "kv/client/shard_map.h"
#include "kv/data/record.h"

#define BACKUP_SLOTS_TEXT_BYTES 200u

/* Begins zeroed. It is too large for the stack. */
struct backup_slots {
    bool are_named;
    uint8_t named[SHARD_SLOTS]; /* 0 or 1; valid only if are_named */
    bool are_stated; /* by CLUSTER_RECORD_BACKUP_SLOTS, and not inferred from the keys */
    bool has_keys;
    struct shard_map map; /* of CLUSTER_RECORD_BACKUP_MAP, with its roles; else without shards */
};

/* Takes each record of a backup, in the order of the file. `are_named` and `named` are final after the last one. */
void backup_slots_note(struct backup_slots *s, const struct record *rec);

/* True for a record in a backup of 0.4.0 whose slot the shard has given away, or still expects. */
bool backup_slots_disown(const struct backup_slots *s, const struct record *rec);

/* True if this record is also a hidden copy of a hand-over. A key that came after those were deleted is none: it is a
 * stray, and may be the only copy. */
bool backup_slots_hide(const struct backup_slots *s, const struct record *rec);

/* True if the backup names exactly the slots of this shard. */
bool backup_slots_fit(const struct backup_slots *s, const struct shard_map *map, uint32_t shard);

/* Returns the record that names these slots, without a stamp. text: empty; gets the value. Check it for failure. */
struct record backup_slots_record(const uint8_t slots[SHARD_SLOTS], struct buffer *text);

/* Writes ranges such as "0-99,200-200", or "-" for none. If they do not fit, the text ends with "...". Returns `text`. */
const char *backup_slots_text(const uint8_t slots[SHARD_SLOTS], char text[BACKUP_SLOTS_TEXT_BYTES]);

#endif
