/* Any bytes as the replies that a tool gets from a Redis or a node. They must mean the same wherever they are cut. */
#include "input.h"

#include "../../src/tools/shared/info_text.h"
#include "../../src/tools/shared/remote.h"

#include "kv/base/hash.h"

#include <stdlib.h>

/* What a tool asks for. */
enum choice { ANY, NESTED, INFO, TIME, SCAN, MAP, CHOICES };

/* A reply only claims its size. Memory must follow the bytes that have arrived. */
#define BYTES_AT_MOST (1u << 20)

/* In memory of exactly its size, so that a byte past its end is noticed. */
static uint64_t digest_info(struct bytes text)
{
    uint8_t *copy = fuzz_copy(text);
    struct bytes info = bytes_of(copy, text.size);
    uint64_t database, keys;
    uint64_t digest = info_text_reply_room(info) + info_text_has_mode(info, "cluster") +
                      info_text_count(info, "cmdstat_set") +
                      info_text_pair(fields_text(info, "db0"), "expires");
    while (info_text_take_database(&info, &database, &keys))
        digest = hash_mix(digest + database, keys);
    free(copy);
    return digest;
}

static uint64_t digest_reply(struct upstream_reply reply)
{
    return hash_mix(hash_key(reply.text) + reply.kind, (uint64_t)reply.number);
}

static uint64_t take_reply(struct remote *r, enum choice choice)
{
    static struct shard_map map;
    uint64_t cursor = 0;
    switch (choice) {
    case NESTED:
        return remote_try(r, "EXEC").kind;
    case INFO:
        remote_query(r, "INFO");
        return digest_info(buffer_bytes(&r->info));
    case TIME:
        return remote_time_ms(r);
    case SCAN:
        return (uint64_t)remote_scan(r, "SCAN", &cursor);
    case MAP:
        return remote_read_map(r, &map) ? map.version.slots : 0;
    default:
        return digest_reply(remote_read_any(r));
    }
}

/* The bytes before `cut` have already arrived. Returns a digest of all replies. */
static uint64_t read_replies(struct bytes all, size_t cut, enum choice choice)
{
    struct failing_allocator heap;
    struct remote r;
    char path[FUZZ_PATH_BYTES];
    uint64_t digest = 0;
    failing_allocator_init(&heap);
    fuzz_limit(&heap, BYTES_AT_MOST);
    FILE *file = fdopen(fuzz_file(bytes_after(all, cut), path), "r");
    CHECK(file != nullptr && fseek(file, 0, SEEK_SET) == 0);
    remote_init(&r, "fuzz", &heap.allocator);
    CHECK(upstream_attach(&r.io, file) == 0);
    buffer_append(&r.io.replies, bytes_of(all.data, cut));
    for (size_t replies = 0; r.status == 0; replies++) {
        CHECK(replies <= all.size);
        digest = hash_mix(digest, take_reply(&r, choice));
    }
    CHECK(r.io.reason[0] != '\0');
    remote_close(&r);
    CHECK(fclose(file) == 0);
    fuzz_check_released(&heap);
    return digest;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    enum choice choice = in.choices % CHOICES;
    size_t cut = random_below(&in.random, in.rest.size + 1);
    CHECK(read_replies(in.rest, 0, choice) == read_replies(in.rest, cut, choice));
    return 0;
}
