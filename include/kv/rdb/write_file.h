/* Writes what a dump.rdb has around its values. Redis from 6.2 on and Valkey load the file. */
#ifndef KV_RDB_WRITE_FILE_H
#define KV_RDB_WRITE_FILE_H

#include "kv/base/buffer.h"
#include "kv/data/record.h"

/* Each function appends to `out`. The caller takes the bytes from there, and keeps the checksum of the whole file. */
void rdb_write_beginning(struct buffer *out);

/* A fact about the file. Facts come before the keys. */
void rdb_write_fact(struct buffer *out, const char *name, const char *value);

/* The keys that follow are in this database. A file can return to a database. */
void rdb_write_database(struct buffer *out, uint64_t database);

/* Appends what comes before a value. key: only its name and expiry are used. type: from rdb_writer_finish(). */
void rdb_write_key(struct buffer *out, const struct record *key, uint8_t type, bool compresses);

/* crc: of all bytes of the file so far. */
void rdb_write_end(struct buffer *out, uint64_t crc);

#endif
