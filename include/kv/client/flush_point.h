/* Gives `rewind before-flush` a recovery point just before the request that flushes: docs/internals/rewind.md, "Flushes".
 *
 * A rewind can stop only at a mark of the journal, and the log can have a mark only between two entries. */
#ifndef KV_CLIENT_FLUSH_POINT_H
#define KV_CLIENT_FLUSH_POINT_H

struct command_call;

/* For a request that will flush, before its first command runs. On the leader port, ends the entry that has the earlier requests. */
void flush_point_begin_request(const struct command_call *call);

/* Call it just before the records of a flush are written. It may write a cluster record. If it fails, the flush still runs,
 * and a rewind says which writes it leaves out. */
void flush_point_make(const struct command_call *call);

#endif
