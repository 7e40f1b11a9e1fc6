/* The format of Redis: any bytes as a reply of DUMP, and as a dump.rdb that arrives in pieces. Every record that comes
 * out is one that a node accepts. */
#include "input.h"

#include "kv/data/position.h"
#include "kv/rdb/read_file.h"

#include <errno.h>
#include <stdlib.h>

enum choice { IS_FILE = 1, ALLOCATION_FAILS = 2 };

/* LZF's gain, the window of a file, and buffers that double. */
#define BYTES_FOR_EACH 1000u
#define BYTES_AT_LEAST (2u << 20)

static int take_record(void *, struct record *rec)
{
    static const uint8_t position[POSITION_BYTES];
    struct record decoded;
    rec->key = bytes_text("key");
    rec->stamp = rec->origin = 1;
    if (rec->kind == RECORD_ITEM)
        rec->part = bytes_of(position, sizeof position);
    size_t size = record_bytes(rec);
    uint8_t *at = malloc(size);
    CHECK(at != nullptr);
    record_encode(rec, at);
    CHECK(record_decode(&decoded, bytes_of(at, size)) == (int64_t)size);
    free(at);
    return 0;
}

static int64_t read_piece(void *context, uint8_t *at, size_t room)
{
    struct fuzz_input *in = context;
    size_t size = 0;
    if (in->rest.size == 0)
        return 0;
    uint8_t *piece = fuzz_piece(in, &size);
    CHECK(size > 0 && size <= room);
    memcpy(at, piece, size);
    free(piece);
    return (int64_t)size;
}

static void take_fact(void *, struct bytes name, struct bytes value)
{
    free(fuzz_copy(name));
    free(fuzz_copy(value));
}

static int take_key(void *, const struct rdb_key *key)
{
    CHECK(key->name.size <= RECORD_KEY_BYTES_MAX && key->expires_ms <= RECORD_EXPIRES_MAX);
    return 0;
}

static void take_lack(void *context, const struct rdb_key *key, const char *what, struct bytes name)
{
    CHECK(what != nullptr);
    take_fact(context, name, key == nullptr ? name : key->name);
}

static void read_as_file(struct fuzz_input *in, struct allocator *allocator)
{
    const uint64_t now_ms = 1000;
    const struct rdb_source source = {.read = read_piece, .context = in};
    const struct rdb_visitor visitor = {take_fact, take_key, {take_record}, take_lack, &now_ms};
    struct rdb_outcome outcome;
    size_t size = in->rest.size;
    int error = rdb_read_file(&source, &visitor, allocator, &outcome);
    CHECK(outcome.offset <= size && (outcome.why == nullptr) == (error == 0 || error == -ENOMEM));
}

static void read_as_payload(struct bytes bytes, struct allocator *allocator)
{
    const char *why;
    uint8_t *copy = fuzz_copy(bytes);
    struct bytes payload = bytes_of(copy, bytes.size);
    rdb_payload_is_intact(payload);
    int error = rdb_read_payload(payload, allocator, &(struct rdb_sink){take_record}, &why);
    CHECK(error == 0 || error == -EBADMSG || error == -ENOMEM ||
          ((error == -ENOTSUP || error == -E2BIG) && why != nullptr));
    free(copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct failing_allocator heap;
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    failing_allocator_init(&heap);
    fuzz_limit(&heap, BYTES_AT_LEAST + BYTES_FOR_EACH * size);
    if ((in.choices & ALLOCATION_FAILS) != 0)
        failing_allocator_arm(&heap, 1 + random_below(&in.random, 8));
    if ((in.choices & IS_FILE) != 0)
        read_as_file(&in, &heap.allocator);
    else
        read_as_payload(in.rest, &heap.allocator);
    fuzz_check_released(&heap);
    return 0;
}
