/* Bulk writes: decides whether a command that writes many records fits into the memory of every node.
 *
 * A request is whole or absent, so all its records wait in memory until it ends: for the journal, the log and the peers. Each record
 * repeats its key, so they can take many times the memory of the data. The limit is that of large.h: the container or machine of the
 * smallest node. Ask before the first write.
 *
 * The kernel says what the process uses now. That includes the command's reply and scratch memory, and the request's earlier writes. */
#ifndef KV_CLIENT_BULK_H
#define KV_CLIENT_BULK_H

#include "kv/client/command.h"

/* Less than this fits into the headroom of any node, and is not checked. */
#define BULK_SMALL_BYTES (UINT64_C(1) << 20)

#define BULK_USE_A_COUNT "use a smaller count, and repeat the command"

/* What a command is about to write. */
struct bulk {
    uint64_t records; /* written, tombstones included */
    uint64_t record_bytes; /* sum of their keys, part names and values */
    uint64_t tombstones; /* how many of the records delete a part */
    uint64_t removed_bytes; /* memory of what they replace or delete one by one */
    uint64_t added_bytes; /* new memory in the store, or for a reply that follows */
    uint64_t keys; /* how many of the records are those of whole keys */
    /* Further cells that come or go in keys that exist: new parts, and the entries of an index, such as that of scores. */
    uint64_t cells;
};

/* True if the write fits, beside what its request has written so far. Does not reply. Nearly free for small writes. */
bool bulk_fits(struct command_call *call, const struct bulk *b);

/* Replies with OOM. advice: how to do the job in steps. */
void bulk_refuse(struct command_call *call, const struct bulk *b, const char *advice);

/* Like bulk_fits(), but calls bulk_refuse() if it returns false. */
bool bulk_admits(struct command_call *call, const struct bulk *b, const char *advice);

/* The same for EXEC. b: the words of all its commands. */
bool bulk_admits_transaction(struct command_call *exec, const struct bulk *b);

/* True within a transaction that has written no more than its words have shown. The call's words are then not judged again. */
bool bulk_is_admitted(const struct command_call *call);

/* Within a script or transaction, before a command that may write: replies with OOM and returns false if the request must write no
 * more. Either its many small writes have filled the memory, or the transaction lacks a command that did not fit. */
bool bulk_admits_more(struct command_call *call);

/* Adds the records that the words of a well-formed call name, such as the members of SADD. */
void bulk_add_words(struct bulk *b, const struct command_call *call);

/* The commands of a transaction so far. */
struct bulk_queue {
    struct bulk all;
    struct bytes key; /* borrowed; of the last write */
    uint64_t string_bytes; /* that the transaction has written to this key */
};

/* Like bulk_add_words(), but also counts what adds up only over many commands. */
void bulk_add_queued(struct bulk_queue *q, const struct command_call *call);

struct mesh;

/* Returns the memory that the process of the smallest node may have. */
uint64_t bulk_lowest_process_limit(const struct mesh *mesh);

/* Notes that the call is refused, because a process lacks the memory. */
void bulk_count_refusal(struct command_call *call);

/* --- scratch memory: what a command needs on this node only, such as the members of a union --- */

/* Sets up clients->bulk.scratch, which fails if the process has no room for a large block. */
void bulk_init(struct clients *clients);

/* What qsort() allocates for each item of more than 32 bytes. It copies smaller ones. */
#define BULK_QSORT_BYTES (2 * sizeof(void *))

/* For memory from elsewhere, such as that of qsort(). False counts like a failure of that allocator. */
bool bulk_fits_scratch(struct clients *clients, uint64_t bytes);

/* Replies to a failed allocation: with OOM and advice, if the process had no room. */
void bulk_refuse_scratch(struct command_call *call);

#endif
