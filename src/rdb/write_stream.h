/* The part of the writer that knows streams. */
#ifndef KV_RDB_WRITE_STREAM_H
#define KV_RDB_WRITE_STREAM_H

#include "kv/rdb/write.h"

void rdb_writer_add_to_stream(struct rdb_writer *w, uint8_t kind, struct bytes name,
                              struct bytes value);
/* Appends the last node to the body, and all that follows the nodes. Out of memory, the body has failed. */
void rdb_writer_finish_stream(struct rdb_writer *w, unsigned version);

#endif
