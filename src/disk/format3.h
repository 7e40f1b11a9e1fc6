/* Makes up for two faults in the files of 0.1.0 (format 3).
 *
 * Its journal does not say which tombstones the node has dropped. And its dropped vector can have the time of a future
 * expiry, for which all peers would refuse the node. */
#ifndef KV_DISK_FORMAT3_H
#define KV_DISK_FORMAT3_H

#include "kv/disk/storage.h"

/* Call before a record of format 3 is merged. A journal has only records that won. So if the tombstone of the key beats
 * this one, the node had dropped that tombstone. Drops it again. Returns 0 or -ENOMEM. */
[[nodiscard]] int format3_make_way(struct storage *s, const struct record *rec);

/* Call after all files were read. The record of a key that has expired can be back, and hide the parts of the key's next
 * life. Drops such records in one partition. Returns how many keys it has looked at. */
uint64_t format3_drop_again(struct storage *s, uint32_t partition);

/* Call after all files were read, in any format. Lowers stamps of the dropped vectors that lie in the future. Returns
 * true if there was one. */
bool format3_heal_dropped(struct storage *s);

#endif
