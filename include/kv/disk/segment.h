/* The format of segments, snapshots and backups.
 *
 * A file is a header, followed by entries. An entry is a record (record.h) or a mark. The byte at
 * offset 10 tells them apart: it is less than 0x80 in a record, and 0x80 in a mark.
 *
 * Header, 64 bytes:
 *
 *     offset  bytes
 *          0      8  "SIMPLEKV"
 *          8      4  format version, SEGMENT_VERSION
 *         12      4  kind: 1 segment, 2 snapshot, 3 backup
 *         16      8  number: of the segment, or of the first one that a snapshot does not cover
 *         24      8  position of the first byte of the same segment
 *         32      8  created, Unix ms
 *         40      8  origin of the run that wrote the file
 *         48      8  share_run (replica.h), only in a segment
 *         56      1  flags: 1 = a backup that may have changes (dump.h); 2 = is_unsharded; 4 = has_deletes;
 *                           8 = follows_flush; 16 is ignored
 *         57      3  flush_size; 0.6.0 and earlier wrote 0
 *         60      4  checksum: hash_checksum() of the 60 bytes before it
 *
 * Mark:
 *
 *     offset  bytes
 *          0      4  checksum: hash_checksum() of all that follows
 *          4      4  payload_bytes: how many follow the first 12 bytes
 *          8      2  0
 *         10      1  0x80
 *         11      1  type: 1 vector, 2 end, 3 vector and shift, 4 end of a run that stopped in order,
 *                          5 changes of a backup begin or end
 *         12      8  position of the mark's first byte
 *         20      8  synced: everything before this position was synced when the mark was written
 *         28      8  unconfirmed_stamp: greatest stamp of a tombstone dropped unconfirmed, made even; a reader ignores the lowest bit
 *         36      8  number of records in this file before the mark
 *        (44     32  shift (stamp.h): after (8), by (8) > 0, floor (8), origin (8); only type 3)
 *          …      …  vector (vector.h); in a segment only the changes since the last mark
 *          …      …  dropped vector; in a segment only the changes since the last mark
 *
 * A *position* counts the bytes of the journal since the data directory was created, headers
 * included, across all segments. In a snapshot or backup, it is the offset in the file.
 *
 * In a segment, records count only if an intact mark follows them. No mark stands within a request.
 *
 * The vector of a mark says what the node had merged when it wrote the mark. Recovery takes vectors
 * only from marks, never from records. An end mark completes a file: later bytes do not count.
 *
 * If a shift has an origin, a node up to 0.7.0 moved the stamps of its records here, and a reader must do the
 * same. If its origin is 0, it only records the node's skew.
 *
 * Segments are preallocated, and with --fsync always filled with zeros. So 12 zero bytes in place
 * of an entry are the end of the segment. */
#ifndef KV_DISK_SEGMENT_H
#define KV_DISK_SEGMENT_H

#include "kv/data/record.h"
#include "kv/data/stamp.h"
#include "kv/data/vector.h"

/* Older files can be read, too: 1 has no shifts, 2 only database 0 and no `since`, and 3 no drops. */
#define SEGMENT_VERSION      RECORD_FORMAT
#define SEGMENT_MAGIC        "SIMPLEKV"
#define SEGMENT_MAGIC_BYTES  8u
#define SEGMENT_HEADER_BYTES 64u

/* Size of the first part of an entry, which shows its kind. */
#define SEGMENT_PREFIX_BYTES 12u

enum segment_kind { SEGMENT_JOURNAL = 1, SEGMENT_SNAPSHOT = 2, SEGMENT_BACKUP = 3 };

struct segment_header {
    enum segment_kind kind;
    uint32_t version; /* as read; a new file always gets SEGMENT_VERSION */
    uint64_t number;
    uint64_t position;
    uint64_t created_ms;
    uint64_t origin;
    uint64_t share_run;
    bool may_have_changes;
    bool
        has_deletes; /* of a backup: RESTORE deletes each of its keys and libraries that has no value */
    bool is_unsharded; /* of a segment: the data has been served without --shards */
    bool follows_flush; /* of a segment: a flush has deleted keys during the one before it */
    uint32_t flush_size; /* with follows_flush: see segment_flush_size(); 0 = unknown */
};

/* Packs store_flushed_bytes() into 24 bits that keep the order: an exponent of 6 bits, and a mantissa of 18. */
uint32_t segment_flush_size(uint64_t bytes);

enum mark_type { MARK_VECTOR = 1, MARK_END = 2, MARK_SHIFT = 3, MARK_STOP = 4, MARK_CHANGES = 5 };

/* True if the mark completes its file. */
static inline bool mark_ends(enum mark_type type)
{
    return type == MARK_END || type == MARK_STOP;
}

/* What the node knows of a shift that has no origin. */
enum mark_skew {
    MARK_SKEW_UNSTATED, /* 0.5.0, or no journal: one of the next two */
    MARK_SKEW_MEASURED, /* its clock was set back */
    MARK_SKEW_ALLEGED, /* its stamps do not lead its clock, but that was ahead of a peer's */
    MARK_SKEW_FOUND /* its stamps led at its start, or it has adopted a peer's skew */
};

struct mark {
    enum mark_type type;
    enum mark_skew skew; /* only for MARK_SHIFT */
    uint64_t position;
    uint64_t synced;
    uint64_t unconfirmed_stamp;
    uint64_t records;
    struct stamp_shift shift; /* only for MARK_SHIFT */
    struct bytes vectors; /* both vectors, encoded; borrowed; see mark_vectors() */
};

enum entry_kind { ENTRY_RECORD, ENTRY_MARK, ENTRY_ZEROS };

struct segment_entry {
    enum entry_kind kind;
    struct record record; /* points into the decoded bytes */
    struct mark mark;
};

void segment_header_encode(const struct segment_header *h, uint8_t at[SEGMENT_HEADER_BYTES]);

/* Decodes the header at the front of `from`. Returns SEGMENT_HEADER_BYTES, 0 if `from` is shorter
 * than that, -EBADMSG if the header is damaged, or -EPROTONOSUPPORT if its version is unknown. */
int segment_header_decode(struct segment_header *h, struct bytes from);

/* Appends a mark with these two vectors; m->vectors is ignored. If out of memory, appends nothing,
 * and buffer_failed(out) is true. */
void mark_encode(const struct mark *m, const struct vector *vector, const struct vector *dropped,
                 struct buffer *out);

/* Decodes the vectors of a mark. Both must be initialised. Returns 0, -EBADMSG or -ENOMEM. */
[[nodiscard]] int mark_vectors(const struct mark *m, struct vector *vector, struct vector *dropped);

/* Decodes the entry at the front of `from`. Returns its size, 0 if `from` does not contain all of
 * it, or -EBADMSG if it is damaged. For zeros, returns SEGMENT_PREFIX_BYTES. */
int64_t segment_entry_decode(struct segment_entry *e, struct bytes from);

/* Returns the size of the entry at the front of `from` without verifying its checksum, so that the
 * caller can read all of it. Returns 0 if `from` is too short (RECORD_HEADER_BYTES always suffice),
 * or -EBADMSG if this cannot be an entry. */
int64_t segment_entry_claims(struct bytes from);

#endif
