/* Finds the memos of one guest or channel in the leader's log, so that a ticket need not read all of it. */
#ifndef KV_CLIENT_LEADER_PORT_MEMO_INDEX_H
#define KV_CLIENT_LEADER_PORT_MEMO_INDEX_H

#include "kv/client/clients.h"
#include "kv/data/memos.h"

/* Searches may look at so many memos in a tick. */
#define MEMO_INDEX_TICK_WORK (1u << 20)

/* So many copied bytes count as one memo. */
#define MEMO_INDEX_WORK_BYTES 64u

/* The key of all messages. Authors and receipts have their id as the key, and a message also has the hash of its channel. */
#define MEMO_INDEX_MESSAGES UINT64_C(0)

/* A memo that a search has found. */
struct memo_match {
    struct memo memo; /* borrowed until the log changes */
    uint64_t term; /* of its entry */
};

/* Goes from the newest memo to the oldest. */
struct memo_search {
    struct clients *clients;
    struct oplog_position after;
    uint32_t next;
};

/* Brings the index up to date. Returns OBSTACLE_NONE if this leader's log has all memos after the position; otherwise
 * OBSTACLE_NO_ROOM, OBSTACLE_DOUBT, or OBSTACLE_MESSAGE if it lacks only messages. */
enum obstacle memo_index_cover(struct clients *clients, struct oplog_position after);

/* Only brings the index of this leader up to date. False if out of memory. */
bool memo_index_update(struct clients *clients);

/* The index must be up to date. The search finds the memos of sealed entries after the position: all of them if it is covered.
 * Some can have other keys. */
struct memo_search memo_index_search(struct clients *clients, uint64_t key,
                                     struct oplog_position after);
bool memo_index_next(struct memo_search *search, struct memo_match *match);

#endif
