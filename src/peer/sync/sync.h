/* What the files of the stream and of deltas share. */
#ifndef KV_PEER_SYNC_SYNC_H
#define KV_PEER_SYNC_SYNC_H

#include "kv/peer/merge.h"
#include "kv/peer/wire.h"

/* In the place of the origin, only at the receiver: the sender has sent the tombstone of an expired value. */
#define LIST_ORIGIN_EXPIRED 0u

/* Names a live record in a list, as sent. */
struct list_entry {
    uint64_t key_hash, origin, stamp;
    uint64_t since; /* record_since() */
};

/* Flags of DELTA_REQUEST. */
#define LINK_REQUEST_EMPTY 1u /* the receiver has no live record */
#define LINK_REQUEST_SCRUB 2u /* only the groups whose digests are in the request */

/* Flags of DELTA_BEGIN; see struct delta_in. */
#define LINK_BEGIN_CHECKED 1u
#define LINK_BEGIN_BEHIND  2u

/* True if this origin is the present run of a member, and has a link to this node. */
static inline bool run_is_linked(const struct mesh *mesh, uint64_t origin)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct link *l = mesh->members.list[i]->receiver;
        if (l != nullptr && l->origin == origin)
            return true;
    }
    return false;
}

/* sender.c */
link_handler link_on_stream;
/* gathers: the messages wait for the leader's next batch, unless other output leaves now. */
void link_sender_fill(struct link *l, bool gathers);
bool link_stream_has_more(const struct link *l);
void link_sender_tick(struct link *l, struct moment now);

/* delta_out.c */
link_handler link_on_delta_request;
/* Sends about one frame. entries: in and out: how many were read in this turn. */
void delta_out_step(struct link *l, uint32_t *entries);
void delta_out_end(struct link *l);

/* receiver.c */
link_handler link_on_gap, link_on_records, link_on_records_unfinished, link_on_ack_wanted,
    link_on_digest;
/* Notes that records before the live stream are missing. */
void link_open_gap(struct link *l);
/* Closes the gap before the live stream, after a delta has raised the vector. */
void link_close_gap(struct link *l);

/* merge.c */
/* Merges records, which must be in `run` unless it is NULL. Returns false if the link failed. */
bool link_merge_records(struct link *l, struct moment now, struct bytes from,
                        const struct link_run *run);
/* Returns the link that brings this origin's own stream, or the entries of this term, without a gap before it, or NULL. */
const struct link *link_stream_of(const struct mesh *mesh, uint64_t origin);
/* True if this node gets the records of this origin without a delta: over such a link, or from the tail of its own term. */
bool link_origin_flows(const struct mesh *mesh, uint64_t origin);

/* delta_in.c */
link_handler link_on_delta_begin, link_on_delta_records, link_on_delta_list, link_on_delta_mark,
    link_on_delta_parts, link_on_delta_end, link_on_digests_wanted;
void delta_in_init(struct link *l);
void delta_in_close(struct link *l);
/* Requests a delta, with the digests of some groups. A scrub is limited to these groups. */
void delta_in_ask(struct link *l, uint64_t mono_ms, bool scrub, uint32_t first, uint32_t groups);
/* Continues the checks, up to LINK_TURN_ENTRIES entries per turn. */
void delta_in_work(struct link *l);
/* Returns true if checks are left. No further frame is read before they are done. */
bool delta_in_has_work(const struct link *l);

/* compare.c */
/* Call it before the functions below, once the delta has sent and listed all that they compare. from: the first
 * byte of delta_in.seen that counts. */
void compare_sort(struct link *l, size_t from);
/* Compares a partition with what the delta has sent and listed of it, up to LINK_TURN_ENTRIES
 * entries per turn. listed: the sender has listed all live records that this node's vector covers.
 * Returns true at the end of the partition; until then, call it again. */
bool compare_partition(struct link *l, uint32_t partition, bool listed);
/* The same for the parts that delta_in.compare_cursor visits, up to the end of the last ones that are done. */
bool compare_parts(struct link *l);
/* Ends the comparison, even if it is not complete. */
void compare_end(struct link *l);

#endif
