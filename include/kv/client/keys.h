/* The keys of a call, as the command's row describes them. Rights, limits, waits, prefetching and COMMAND GETKEYS all
 * get the keys from here. */
#ifndef KV_CLIENT_KEYS_H
#define KV_CLIENT_KEYS_H

#include "kv/client/command.h"

/* Positions among the words of a call: from `first` up to, but without, `end`. */
struct key_range {
    size_t first, end;
};

/* A walk over the keys of a call. */
struct keys {
    const struct bytes *words; /* borrowed */
    size_t word_count;
    const struct key_spec *spec; /* the next one */
    struct key_range left; /* of the current one */
    size_t step;
};

/* Begins the walk. The call may be malformed: the walk never leaves its words. */
static inline struct keys keys_of(const struct command *c, const struct bytes *words, size_t count)
{
    const struct command *row = command_row(c, words, count);
    return (struct keys){
        .words = words, .word_count = count, .spec = (row != nullptr ? row : c)->keys};
}

static inline struct keys keys_of_call(const struct command_call *call)
{
    return keys_of(call->command, call->words, call->word_count);
}

/* Finds keys whose positions depend on other words. None if their number is wrong: the command refuses such a call. */
struct key_range keys_search(const struct key_spec *spec, const struct bytes *words, size_t count);

/* Returns the position of the next key, or 0 after the last. Inline: every command runs this. */
static inline size_t keys_next(struct keys *k)
{
    while (k->left.first >= k->left.end) {
        const struct key_spec *spec = k->spec;
        if (spec->search == KEYS_NONE)
            return 0;
        k->spec++;
        k->step = spec->step;
        if (spec->search != KEYS_FIXED) {
            k->left = keys_search(spec, k->words, k->word_count);
            continue;
        }
        size_t end = (size_t)(spec->last + 1) + (spec->last < 0 ? k->word_count : 0);
        k->left = (struct key_range){spec->first, end < k->word_count ? end : k->word_count};
    }
    k->left.first += k->step;
    return k->left.first - k->step;
}

/* Returns what a call does with the keys of `spec`, in the words of key_spec.use. For some commands, this depends on the
 * options. row: the one that has `spec`. */
const char *keys_use(const struct command *row, const struct key_spec *spec,
                     const struct bytes *words, size_t count);

/* Prefetches keys in batches. Call it before reading words[index], which must be a key. Skips the first batch, which
 * RESP sessions prefetch before the command runs. */
void keys_look_ahead(const struct command_call *call, size_t index);

#endif
