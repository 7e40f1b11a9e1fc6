/* Reads the cursor and the options of SCAN, HSCAN and similar commands. */
#include "internal.h"
#include "kv/data/type.h"

/* Default COUNT of SCAN. */
#define SCAN_COUNT_USUAL 10

/* Returns which kinds have the type that a word names. */
static unsigned kinds_of_type(const struct command_call *call, size_t index)
{
    unsigned kinds = 0;
    for (unsigned kind = 0; kind <= RECORD_KIND_MAX; kind++) {
        if (command_word_is(call, index, type_of_kind((uint8_t)kind)->name))
            kinds |= 1u << kind;
    }
    return kinds;
}

bool command_scan_options(struct command_call *call, size_t index, struct scan_options *o)
{
    bool of_keys = call->command->keys[0].search == KEYS_NONE; /* SCAN */
    o->count = SCAN_COUNT_USUAL;
    o->pattern = bytes_text("*");
    o->kinds = ~0u;
    o->only_names = false;
    for (size_t i = index; i < call->word_count; i++) {
        bool followed = i + 1 < call->word_count;
        if (followed && command_word_is(call, i, "COUNT")) {
            if (!command_integer(call, ++i, &o->count))
                return false;
            if (o->count >= 1)
                continue;
        } else if (followed && command_word_is(call, i, "MATCH")) {
            o->pattern = call->words[++i];
            continue;
        } else if (followed && of_keys && command_word_is(call, i, "TYPE")) {
            o->kinds = kinds_of_type(call, ++i);
            continue;
        } else if (command_word_is(call, i, "NOVALUES")) {
            o->only_names = true;
            if (strcmp(call->command->name, "HSCAN") == 0)
                continue;
            reply_error(call->reply, "NOVALUES option can only be used in HSCAN");
            return false;
        }
        reply_error_syntax(call->reply);
        return false;
    }
    return true;
}

bool command_scan_cursor(struct command_call *call, size_t index, struct scan_options *o)
{
    struct bytes word = call->words[index];
    bool has_plus = word.size > 0 && word.data[0] == '+'; /* Redis accepts it */
    o->cursor = 0; /* PHP programs begin with null, which arrives as an empty word */
    bool valid = word.size == 0 || bytes_parse_u64(bytes_after(word, has_plus), &o->cursor);
    if (!valid)
        reply_error(call->reply, "invalid cursor");
    return valid;
}
