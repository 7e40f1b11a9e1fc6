/* Finds the options that make a call a claim. */
#include "kv/commands/claims.h"

#include "kv/client/keys.h"

/* names: separated by spaces. */
static bool claims_word_is_in(const struct command_call *call, size_t index, const char *names)
{
    for (struct bytes left = bytes_text(names); left.size > 0;) {
        if (bytes_equal_ignoring_case(call->words[index], bytes_take_word(&left)))
            return true;
    }
    return false;
}

static bool claims_find_word(const struct command_call *call, size_t first, const char *names)
{
    for (size_t i = first; i < call->word_count; i++) {
        if (claims_word_is_in(call, i, names))
            return true;
    }
    return false;
}

bool claims_always(const struct command_call *)
{
    return true;
}

bool claims_of_set(const struct command_call *call)
{
    const struct key_spec *keys = call->command->keys;
    const size_t first =
        keys->search == KEYS_FIXED ? 3 : keys_search(keys, call->words, call->word_count).end;
    for (size_t i = first; first != 0 && i < call->word_count; i++) {
        if (command_word_is(call, i, "NX") || command_word_is(call, i, "GET") ||
            command_word_is(call, i, "IFEQ") || command_word_is(call, i, "IFNE"))
            return true;
    }
    return false;
}

bool claims_of_delex(const struct command_call *call)
{
    return call->word_count > 2;
}

/* The options end at the first number: a member may be called NX. */
bool claims_of_zadd(const struct command_call *call)
{
    for (size_t i = 2; i < call->word_count; i++) {
        const struct bytes word = call->words[i];
        if (word.size == 0 || word.data[0] <= '9')
            return false;
        if (!claims_word_is_in(call, i, "XX CH INCR"))
            return claims_word_is_in(call, i, "NX GT LT");
    }
    return false;
}

/* Options may also follow the fields. */
bool claims_of_hsetex(const struct command_call *call)
{
    for (size_t i = 2; i < call->word_count; i++) {
        uint64_t fields = 0;
        if (command_word_is(call, i, "FNX"))
            return true;
        if (command_word_is(call, i, "FIELDS") && i + 1 < call->word_count &&
            bytes_parse_u64(call->words[i + 1], &fields) && fields < call->word_count)
            i += 1 + 2 * (size_t)fields;
    }
    return false;
}

bool claims_of_bitfield(const struct command_call *call)
{
    return claims_find_word(call, 2, "SET INCRBY");
}

/* RESTORE alone reads a backup, and has another row. */
bool claims_unless_replacing(const struct command_call *call)
{
    return !claims_find_word(call, (size_t)-call->command->arity, "REPLACE");
}

static bool claims_is_source(const struct command_call *call, size_t target)
{
    struct keys keys = keys_of_call(call);
    for (size_t i = keys_next(&keys); i != 0; i = keys_next(&keys)) {
        if (keys.spec[-1].use[0] == 'R' && bytes_equal(call->words[i], call->words[target]))
            return true;
    }
    return false;
}

bool claims_of_store(const struct command_call *call)
{
    struct keys keys = keys_of_call(call);
    for (size_t i = keys_next(&keys); i != 0; i = keys_next(&keys)) {
        if (strncmp(keys.spec[-1].use, "OW", 2) == 0 && claims_is_source(call, i))
            return true;
    }
    return false;
}

/* The options of XADD end at its id: a field may be called ACKED. */
bool claims_of_stream_removal(const struct command_call *call)
{
    if (strcmp(call->command->name, "XADD") != 0)
        return claims_find_word(call, strcmp(call->command->name, "XACKDEL") == 0 ? 3 : 2,
                                "ACKED DELREF");
    for (size_t i = 2; i + 1 < call->word_count; i++) {
        if (command_word_is(call, i, "MAXLEN") || command_word_is(call, i, "MINID") ||
            command_word_is(call, i, "LIMIT"))
            i += claims_word_is_in(call, i + 1, "~ =") ? 2 : 1;
        else if (!command_word_is(call, i, "NOMKSTREAM") && !command_word_is(call, i, "KEEPREF"))
            return command_word_is(call, i, "ACKED") || command_word_is(call, i, "DELREF");
    }
    return false;
}
