/* Shared by the files that read the format of Redis.
 *
 * The first error stays in the reader. After it, every read returns zeros or nothing, so a caller needs to check
 * only in loops, and before it uses bytes. */
#ifndef KV_RDB_READ_INTERNAL_H
#define KV_RDB_READ_INTERNAL_H

#include "kv/base/buffer.h"
#include "kv/data/type.h"
#include "kv/rdb/read_file.h"

#define RDB_NUMBER_BYTES (1 + BYTES_DIGITS_MAX)

struct rdb_reader {
    struct allocator *allocator;
    const struct rdb_source *source; /* NULL = `rest` is all there is */
    struct buffer window; /* what was read from the source; ends with `rest` */
    struct bytes rest; /* not taken yet */
    uint64_t offset; /* of the window */
    uint64_t crc; /* of all bytes before the window */
    struct buffer unpacked; /* the last string, if it was compressed */
    uint8_t digits[RDB_NUMBER_BYTES]; /* the last string, if it was a number */
    struct buffer name, value; /* of the part that is being put together */
    uint64_t deadline_ms; /* of that part, if it is a field; 0 = none */

    bool valkey; /* Valkey and Redis give different meanings to some types */
    uint64_t now_ms; /* fields that have expired by then are left out */
    struct rdb_sink sink;
    uint64_t records; /* of this value */
    const char *lacks; /* what was left out of this value; NULL = nothing */
    bool too_large; /* … because it does not fit into a record */
    uint64_t module; /* the id of the module that this value belongs to; 0 = none */

    int error;
    const char *why; /* NULL if the source or the sink has failed */
};

/* read_input.c */
void rdb_reader_init(struct rdb_reader *r, struct allocator *allocator);
void rdb_reader_close(struct rdb_reader *r);
void rdb_fail(struct rdb_reader *r, int error, const char *why);
void rdb_malformed(struct rdb_reader *r);
/* Returns true if `rest` has that many bytes. The end of the input is no error. */
bool rdb_has(struct rdb_reader *r, size_t size);
/* The number and the checksum of the bytes that were taken from the source. */
uint64_t rdb_offset(const struct rdb_reader *r);
uint64_t rdb_checksum(const struct rdb_reader *r);
/* The bytes that these three return are borrowed until the next read. */
struct bytes rdb_take(struct rdb_reader *r, size_t size);
struct bytes rdb_take_string(struct rdb_reader *r);
struct bytes rdb_take_string_of_elements(struct rdb_reader *r);
/* Returns the size of a string, without unpacking it. */
size_t rdb_skip_string(struct rdb_reader *r);
/* Reads a string into a buffer, and returns the contents. */
struct bytes rdb_copy_string(struct rdb_reader *r, struct buffer *into);
/* Reads a little-endian number of 1 to 8 bytes. */
uint64_t rdb_take_fixed(struct rdb_reader *r, size_t size);
uint64_t rdb_take_length(struct rdb_reader *r);
void rdb_skip_lengths(struct rdb_reader *r, unsigned count);
/* Gives a record to the sink, unless there was an error. */
void rdb_emit(struct rdb_reader *r, enum record_kind kind, struct bytes part, struct bytes value);

uint64_t rdb_little_endian(struct bytes bytes);
uint64_t rdb_big_endian(struct bytes bytes);
/* Returns the value of a two's complement with 1 to 64 bits. */
int64_t rdb_signed(uint64_t number, size_t bits);
struct bytes rdb_print(int64_t number, uint8_t digits[RDB_NUMBER_BYTES]);

/* read_packed.c: the strings in which Redis keeps several elements. */
enum rdb_packing { RDB_LISTPACK, RDB_ZIPLIST, RDB_INTSET };

struct rdb_packed {
    struct rdb_reader *reader; /* gets the errors */
    enum rdb_packing packing;
    struct bytes rest;
    size_t width; /* of the numbers of an intset */
};

struct rdb_element {
    struct bytes text; /* can point to `digits` */
    uint8_t digits[RDB_NUMBER_BYTES];
};

/* Reads a string. No other read may follow while its elements are in use. */
struct rdb_packed rdb_take_packed(struct rdb_reader *r, enum rdb_packing packing);
/* False at the end, and after an error. */
bool rdb_packed_has_more(const struct rdb_packed *p);
/* Returns e->text. It is an error if there is no further element. */
struct bytes rdb_packed_next(struct rdb_packed *p, struct rdb_element *e);
int64_t rdb_packed_number(struct rdb_packed *p);

/* read_xstream.c. generation: 1 to 5, for the types 15, 19, 21, 26 and 27. */
void rdb_read_xstream(struct rdb_reader *r, unsigned generation);

/* read_value.c */
bool rdb_knows_type(const struct rdb_reader *r, uint8_t type);
/* type: a known one. */
void rdb_read_value(struct rdb_reader *r, uint8_t type);
/* Skips what a module has saved, after its id. */
void rdb_skip_module(struct rdb_reader *r);

#endif
