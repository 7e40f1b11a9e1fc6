/* The errors have the texts of Redis 8.8, which differ between the commands. */
#include "field_words.h"

#include "kv/data/type.h"
#include "kv/db/fields.h"

#define UNKNOWN_WORD_BYTES 128u

static bool refuse_field_words(struct command_call *call, const char *text)
{
    reply_error(call->reply, "%s", text);
    return false;
}

static bool refuse_field_option(struct command_call *call, size_t index)
{
    struct bytes word = call->words[index];
    reply_error(call->reply, "unknown argument: %.*s",
                (int)(word.size < UNKNOWN_WORD_BYTES ? word.size : UNKNOWN_WORD_BYTES),
                (const char *)word.data);
    return false;
}

/* Returns the position of words[index] among the names, from 1; or 0. names: end with NULL. */
static unsigned find_field_option(const struct command_call *call, size_t index,
                                  const char *const *names)
{
    for (unsigned i = 0; names[i] != nullptr; i++) {
        if (command_word_is(call, index, names[i]))
            return i + 1;
    }
    return 0;
}

static bool read_field_time(struct command_call *call, size_t index, enum command_time time,
                            struct field_words *w)
{
    char name[COMMAND_FULL_NAME_BYTES];
    int64_t number, when_ms;
    if (command_parse_integer(call->words[index], &number) && number < 0)
        return refuse_field_words(call, "invalid expire time, must be >= 0");
    if (!command_time(call, index, time, &when_ms))
        return false;
    if (when_ms > config_delay_expiry(db_config(call), TYPE_DEADLINE_MS_MAX)) {
        reply_error(call->reply, "invalid expire time in '%s' command",
                    command_name(call->command, name));
        return false;
    }
    w->expires_ms = when_ms == 0 ? 1 : (uint64_t)when_ms;
    return true;
}

/* Reads the list whose FIELDS is words[index]. width: words for each field. */
static bool read_field_list(struct command_call *call, size_t index, size_t width,
                            const char *bad_count_text, struct field_words *w)
{
    int64_t count;
    if (w->first != 0)
        return refuse_field_words(call, "FIELDS keyword specified multiple times");
    if (index + 1 == call->word_count) {
        command_refuse_arity(call);
        return false;
    }
    if (!command_parse_integer(call->words[index + 1], &count) || count < 1 || count > INT32_MAX)
        return refuse_field_words(call, bad_count_text);
    w->first = index + 2;
    w->end = w->first + (size_t)count * width;
    return w->end <= call->word_count || refuse_field_words(call, "wrong number of arguments");
}

bool field_words_plain(struct command_call *call, struct field_words *w)
{
    int64_t count;
    *w = (struct field_words){.first = 4, .end = call->word_count};
    if (!command_word_is(call, 2, "FIELDS"))
        return refuse_field_words(
            call, "Mandatory argument FIELDS is missing or not at the right position");
    if (!command_parse_integer(call->words[3], &count) || count < 1)
        return refuse_field_words(call, "Number of fields must be a positive integer");
    return (uint64_t)count == w->end - w->first ||
           refuse_field_words(call, "The `numfields` parameter must match the number of arguments");
}

bool field_words_of_expire(struct command_call *call, enum command_time time, struct field_words *w)
{
    static const char *const conditions[] = {"NX", "XX", "GT", "LT", nullptr};
    bool conflict = false;
    *w = (struct field_words){};
    if (!read_field_time(call, 2, time, w))
        return false;
    for (size_t i = 3; i < call->word_count; i++) {
        if (command_word_is(call, i, "FIELDS")) {
            if (w->first == 0 && i + 2 >= call->word_count)
                return refuse_field_words(
                    call, "FIELDS requires at least numfields and one field argument");
            if (!read_field_list(call, i, 1, "Parameter `numFields` should be greater than 0", w))
                return false;
            i = w->end - 1;
            continue;
        }
        unsigned condition = find_field_option(call, i, conditions);
        if (condition == 0)
            return refuse_field_option(call, i);
        conflict = conflict || (w->condition != FIELD_ALWAYS && w->condition != condition);
        w->condition = (enum field_condition)condition;
    }
    if (w->first != 0 && conflict)
        return refuse_field_words(call, "Multiple condition flags specified");
    return w->first != 0 || refuse_field_words(call, "missing FIELDS argument");
}

/* Reads an option of HGETEX or HSETEX, and moves *index to its last word. */
static bool read_field_option(struct command_call *call, size_t *index, bool sets,
                              struct field_words *w)
{
    static const char *const times[] = {"EX", "PX", "EXAT", "PXAT",
                                        nullptr}; /* enum command_time */
    static const char *const conditions[] = {"FNX", "FXX", nullptr};
    const char *timeless = sets ? "KEEPTTL" : "PERSIST";
    unsigned time = find_field_option(call, *index, times);
    unsigned condition = sets ? find_field_option(call, *index, conditions) : 0;
    if (condition != 0) {
        if (w->condition != FIELD_ALWAYS)
            return refuse_field_words(call, "Only one of FXX or FNX arguments can be specified");
        w->condition = (enum field_condition)condition;
        return true;
    }
    if (time == 0 && !command_word_is(call, *index, timeless))
        return refuse_field_option(call, *index);
    if (w->expires_ms != 0 || w->persists || w->keeps) {
        reply_error(call->reply, "Only one of EX, PX, EXAT, PXAT or %s arguments can be specified",
                    timeless);
        return false;
    }
    if (time == 0) {
        w->keeps = sets;
        w->persists = !sets;
        return true;
    }
    if (++*index == call->word_count)
        return refuse_field_words(call, "missing expire time");
    return read_field_time(call, *index, (enum command_time)(time - 1), w);
}

bool field_words_with_options(struct command_call *call, bool sets, struct field_words *w)
{
    *w = (struct field_words){};
    for (size_t i = 2; i < call->word_count; i++) {
        if (command_word_is(call, i, "FIELDS")) {
            if (!read_field_list(call, i, sets ? 2 : 1, "invalid number of fields", w))
                return false;
            i = w->end - 1;
        } else if (!read_field_option(call, &i, sets, w)) {
            return false;
        }
    }
    return w->first != 0 || refuse_field_words(call, "missing FIELDS argument");
}

bool field_words_fit_reply(struct db_elements *hash, const struct field_words *w)
{
    struct db_element field;
    uint64_t bytes = 0;
    for (size_t i = w->first; i < w->end; i++) {
        db_fields_look_ahead(hash, i, (struct db_range){w->first, w->end}, 1);
        bytes += db_elements_get(hash, hash->call->words[i], &field) ? field.value.size : 0;
    }
    if (bytes <= command_reply_bytes_max(hash->call))
        return true;
    command_refuse_reply(hash->call);
    return false;
}
