/* The frame of a dump.rdb:
 *
 *     "REDIS0009"
 *     250, name, value               a fact about the file
 *     254, a length                  the database of the next keys
 *     [252, 8 bytes] type key value  a key, perhaps with its expiry in Unix ms
 *     255, 8 bytes                   the end, and the checksum of all bytes before the checksum */
#include "kv/rdb/write_file.h"

#include "write_basics.h"

#include "kv/rdb/crc64.h"

enum { MARK_FACT = 250, MARK_EXPIRY_MS = 252, MARK_DATABASE = 254, MARK_END = 255 };

void rdb_write_beginning(struct buffer *out)
{
    buffer_append_text(out, "REDIS0009");
}

void rdb_write_fact(struct buffer *out, const char *name, const char *value)
{
    rdb_put_byte(out, MARK_FACT);
    rdb_put_string(out, bytes_text(name));
    rdb_put_string(out, bytes_text(value));
}

void rdb_write_database(struct buffer *out, uint64_t database)
{
    rdb_put_byte(out, MARK_DATABASE);
    rdb_put_length(out, database);
}

void rdb_write_key(struct buffer *out, const struct record *key, uint8_t type, bool compresses)
{
    if (key->expires_ms != 0) {
        rdb_put_byte(out, MARK_EXPIRY_MS);
        rdb_put_fixed(out, key->expires_ms < INT64_MAX ? key->expires_ms : INT64_MAX, 8);
    }
    rdb_put_byte(out, type);
    rdb_put_value(out, key->key, compresses);
}

void rdb_write_end(struct buffer *out, uint64_t crc)
{
    uint8_t end = MARK_END;
    rdb_put_byte(out, end);
    rdb_put_fixed(out, crc64_add(crc, &end, 1), 8);
}
