/* Any bytes as the commands of an append-only file of Redis. They are read and rewritten; the targets of sessions run them. */
#include "input.h"

#include "kv/formats/aof_forms.h"
#include "kv/formats/aof_reader.h"

#include <errno.h>
#include <stdlib.h>

enum choice { ALLOCATION_FAILS = 1 };

/* The reader takes a megabyte at a time, and buffers double. */
#define BYTES_AT_MOST (8u << 20)

/* In memory of exactly their size, so that a word past the last one is noticed. */
static void rewrite(const struct resp_reader *command)
{
    const size_t given = resp_word_count(command);
    size_t count = given;
    CHECK(given > 0);
    struct bytes *words = malloc(given * sizeof *words);
    CHECK(words != nullptr);
    memcpy(words, resp_words(command), given * sizeof *words);
    aof_forms_rewrite(words, &count);
    CHECK(count > 0 && count <= given);
    for (size_t i = 0; i < count; i++)
        free(fuzz_copy(words[i]));
    free(words);
}

static void read_commands(struct aof_reader *r, struct bytes file)
{
    uint64_t next = 0;
    int more;
    while ((more = aof_reader_next(r)) > 0) {
        CHECK(r->offset >= next && r->offset < file.size && file.data[r->offset] == '*');
        next = r->offset + 1;
        rewrite(&r->command);
    }
    CHECK(more == 0 || more == -ENODATA || more == -EBADMSG || more == -ENOMEM);
    CHECK(r->offset >= next && r->offset <= file.size);
    CHECK(more == -ENOMEM || (more == 0) == (r->offset == file.size));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct failing_allocator heap;
    struct aof_reader reader;
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    failing_allocator_init(&heap);
    fuzz_limit(&heap, BYTES_AT_MOST);
    if ((in.choices & ALLOCATION_FAILS) != 0)
        failing_allocator_arm(&heap, 1 + random_below(&in.random, 4));
    uint8_t *copy = fuzz_copy(in.rest);
    FILE *file = fmemopen(copy, in.rest.size, "r");
    CHECK(file != nullptr);
    aof_reader_init(&reader, file, 0, &heap.allocator);
    read_commands(&reader, in.rest);
    aof_reader_close(&reader);
    fclose(file);
    free(copy);
    fuzz_check_released(&heap);
    return 0;
}
