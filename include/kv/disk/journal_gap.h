/* The gap in the journal of a directory that was copied while its node ran.
 *
 * A tool such as tar reads one file after another. If the node goes on writing meanwhile, the copy lacks the end of a segment,
 * but has later entries. Everything before this gap is a state that the node had during the copy. So a start treats the gap as
 * a torn tail, although later marks call it synced.
 *
 * A missing file is no such gap, because it may have had writes from long before the copy. Nor is a gap in the part of the
 * journal that the snapshot relies on. */
#ifndef KV_DISK_JOURNAL_GAP_H
#define KV_DISK_JOURNAL_GAP_H

#include "kv/disk/storage.h"

/* For bytes that are missing in the file that the recovery reads. Returns the description of a gap if the disk may have one
 * there, otherwise `damage`. */
const char *journal_gap_in_entries(const struct storage *s, const char *damage);

/* The same for a header that is blank, or that begins after the end of the previous segment. */
const char *journal_gap_at_header(const struct storage *s, const char *damage);

/* True if the first damage has the description of a gap. */
bool journal_gap_is_found(const struct recovery *r);

#endif
