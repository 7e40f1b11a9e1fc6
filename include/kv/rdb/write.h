/* Writes the value of one key in the format of Redis, for a dump.rdb or for DUMP.
 *
 * The format states the number of elements before them. So the writer collects a whole value in memory. It uses the
 * plain types: every server loads them, and packs small keys again. */
#ifndef KV_RDB_WRITE_H
#define KV_RDB_WRITE_H

#include "kv/base/buffer.h"
#include "kv/data/type.h"
#include "kv/data/xstream.h"

/* Redis 6.2 loads nothing newer. Its streams lack the greatest deleted id, and the numbers of added and read entries. */
#define RDB_WRITE_VERSION_6_2 9u
#define RDB_WRITE_VERSION_7_0 10u

/* The types of a hash with deadlines. Redis has its own from 7.4 on, and Valkey from 9.0 on. Neither reads the other. */
#define RDB_DEADLINES_OF_REDIS  24
#define RDB_DEADLINES_OF_VALKEY 22

/* What a writer keeps of a stream. */
struct rdb_written_stream {
    struct buffer node; /* the entries that are not in the body yet, as elements of a listpack */
    struct buffer master; /* the value of the node's first entry */
    struct xid master_id, first_id, last_id;
    uint64_t node_entries, node_elements, length;
    struct xstate state;
    /* A field or value has one of three sizes that newer servers write in another way, and cannot read in the old one. */
    size_t disputed_bytes; /* 0 = none has */
    struct buffer group_parts; /* groups, consumers and pending entries */
    size_t group_part_count;
};

struct rdb_writer {
    const struct type *type;
    struct buffer head, body; /* after rdb_writer_finish(), the value is one after the other */
    uint64_t count; /* of elements in the body, or of a stream's nodes */
    size_t last_at, last_name_at, last_name_bytes; /* the last element in the body */
    struct buffer deadlines; /* 8 bytes for each field, up to the last one that has a deadline */
    bool for_valkey;
    bool compresses; /* LZF needs up to 512 KiB of stack, so this is not for commands */
    struct rdb_written_stream stream;
};

/* Allocates nothing. */
void rdb_writer_init(struct rdb_writer *w, struct allocator *allocator);
void rdb_writer_close(struct rdb_writer *w);

/* Forgets the value, to begin the next one. It is an empty string then. */
void rdb_writer_reset(struct rdb_writer *w);

/* Adds a valid element, or a whole string with RECORD_KEY. The bytes are copied.
 *
 * Items and the entries of a stream must come in their order. A field or a member of a sorted set replaces the element
 * just before it if that has the same name. A string, or an element of another type, replaces all before it. */
void rdb_writer_add(struct rdb_writer *w, uint8_t kind, struct bytes name, struct bytes value);

/* Gives a deadline to the field that was just added. expires_ms: Unix ms, 0 = none. */
void rdb_writer_expire_field(struct rdb_writer *w, uint64_t expires_ms);

/* Completes `head` and `body`. version: one of the two above. Returns the type byte, or -ENOMEM if any allocation for
 * this value has failed. */
int rdb_writer_finish(struct rdb_writer *w, unsigned version);

/* Appends the reply of DUMP: the type, the value, the version and a checksum. Calls rdb_writer_finish(). If out of
 * memory, buffer_failed(out) is true. out: empty. */
void rdb_writer_payload(struct rdb_writer *w, struct buffer *out);

/* Rewrites a reply of DUMP of the type RDB_DEADLINES_OF_REDIS. False if it is damaged, or if out of memory. out: empty. */
bool rdb_payload_for_valkey(struct bytes payload, struct buffer *out);

#endif
