/* Parses requests of Redis clients: arrays and inline commands. docs/internals/wire.md specifies them. */
#ifndef KV_CLIENT_RESP_H
#define KV_CLIENT_RESP_H

#include "kv/base/buffer.h"

/* Reads commands one after another. Begins zeroed, with `words` initialised. */
struct resp_reader {
    struct buffer words; /* struct bytes: the words of all commands since resp_reset */
    size_t first; /* index of the current command's first word */
    uint64_t left; /* missing words of the current command; 0 = none begun */
    size_t at; /* bytes parsed of the current command */
    size_t needed; /* bytes of the current command needed to continue */
    char error[96]; /* a protocol error, in Redis' words */
};

struct resp_limits {
    uint64_t words_max; /* per command */
    uint64_t word_bytes_max; /* per word */
    uint64_t bytes_max; /* per command */
    bool stranger; /* the client has not logged in: the errors say so */
};

/* Reads the command at the front of `from`, or continues an incomplete one.
 *
 * from     begins with '*'. To continue a command, pass all its bytes again, and those after them.
 * Returns  the command's size; 0 if it is incomplete; -EBADMSG and reader->error; -ENOMEM
 *
 * The command's words begin at reader->first and point into `from`. An empty array has none. */
int64_t resp_read(struct resp_reader *reader, struct bytes from, const struct resp_limits *limits);

/* Forgets all commands, including an incomplete one. */
void resp_reset(struct resp_reader *reader);

/* Moves an incomplete command to `into`, without the commands before it. 0 or -ENOMEM. */
int resp_move(struct resp_reader *into, struct resp_reader *from);

static inline size_t resp_word_count(const struct resp_reader *reader)
{
    return buffer_size(&reader->words) / sizeof(struct bytes);
}
static inline struct bytes *resp_words(const struct resp_reader *reader)
{
    /* The buffer contains only struct bytes, so it is aligned. */
    return (struct bytes *)(void *)(uintptr_t)buffer_bytes(&reader->words).data;
}

/* Splits an inline command into words, with Redis' quoting: '…' with \', and "…" with \n \r \t \b
 * \a \xHH. Within "…", a backslash before any other byte is dropped.
 *
 * scratch  emptied first; grows to at most the line's size
 * reader   reset first; receives the words, which point into scratch
 * Returns  0; -EBADMSG for unbalanced quotes; -ENOMEM */
int resp_split_inline(struct bytes line, struct buffer *scratch, struct resp_reader *reader);

#endif
