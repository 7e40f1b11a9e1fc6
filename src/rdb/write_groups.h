/* The part of the writer that knows the consumer groups of a stream. */
#ifndef KV_RDB_WRITE_GROUPS_H
#define KV_RDB_WRITE_GROUPS_H

#include "kv/rdb/write.h"

/* Copies a group, a consumer or a pending entry. They may come in any order. */
void rdb_writer_keep_group_part(struct rdb_written_stream *s, uint8_t kind, struct bytes name,
                                struct bytes value);

/* Appends all groups. If out of memory, buffer_failed(out) is true. */
void rdb_writer_put_groups(struct buffer *out, const struct rdb_written_stream *s,
                           unsigned version);

#endif
