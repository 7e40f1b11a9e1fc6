/* Pops from the first of several keys that has elements, or waits until one has. */
#include "popping.h"

#include "internal.h"
#include "kv/client/blocking.h"

/* --- words --------------------------------------------------------------------------------- */

bool popping_timeout(struct command_call *call, size_t index, uint64_t *timeout_ms)
{
    long double ms;
    if (!command_parse_float(call->words[index], &ms)) {
        reply_error(call->reply, "timeout is not a float or out of range");
        return false;
    }
    ms *= 1000;
    if (ms <= -1 || ms >= (long double)(INT64_MAX - (int64_t)call->now.wall_ms)) {
        reply_error(call->reply, ms < 0 ? "timeout is negative" : "timeout is out of range");
        return false;
    }
    *timeout_ms = ms <= 0 ? 0 : (uint64_t)ms;
    *timeout_ms += (long double)*timeout_ms < ms; /* rounds up */
    return true;
}

/* Reads the options after the end of LMPOP, or replies with an error. */
static bool read_pop_count(struct command_call *call, size_t index, uint64_t *count)
{
    int64_t number = 0;
    for (; index < call->word_count; index += 2) {
        if (number > 0 || index + 1 == call->word_count || !command_word_is(call, index, "COUNT")) {
            reply_error_syntax(call->reply);
            return false;
        }
        if (!command_parse_integer(call->words[index + 1], &number) || number <= 0) {
            reply_error(call->reply, "count should be greater than 0");
            return false;
        }
    }
    *count = number > 0 ? (uint64_t)number : 1;
    return true;
}

/* Reads the words of LMPOP and similar commands from words[index] on: numkeys key [key ...] LEFT|RIGHT
 * [COUNT count]. Returns the number of keys, or 0 after replying with an error. */
static size_t read_words(struct command_call *call, size_t index, struct popping *p)
{
    bool items = p->type == DB_LIST;
    int64_t keys;
    if (!command_parse_integer(call->words[index], &keys) || keys <= 0) {
        reply_error(call->reply, "numkeys should be greater than 0");
        return 0;
    }
    bool fits = (uint64_t)keys < call->word_count - index - 1;
    size_t end = fits ? index + 1 + (size_t)keys : index;
    p->last = command_word_is(call, end, items ? "RIGHT" : "MAX");
    if (!fits || (!p->last && !command_word_is(call, end, items ? "LEFT" : "MIN"))) {
        reply_error_syntax(call->reply);
        return 0;
    }
    return read_pop_count(call, end + 1, &p->count) ? (size_t)keys : 0;
}

/* --- popping ------------------------------------------------------------------------------- */

bool popping_from(struct command_call *call, struct bytes key, const struct popping *p)
{
    struct db_elements e;
    if (!db_elements_open(call, key, p->type, &e))
        return true;
    uint64_t all = db_elements_count(&e), count = p->count == 0 ? 1 : p->count;
    if (all > 0)
        p->pop(&e, p, count < all ? count : all);
    return all > 0;
}

/* timeout_index: 0 = the command does not wait. */
static void pop_from_first(struct command_call *call, struct popping p, const struct bytes *keys,
                           size_t key_count, size_t timeout_index)
{
    uint64_t timeout_ms = 0;
    p.with_key = true;
    if (timeout_index != 0 && !popping_timeout(call, timeout_index, &timeout_ms))
        return;
    for (size_t i = 0; i < key_count; i++) {
        if (popping_from(call, keys[i], &p))
            return;
    }
    if (timeout_index == 0 || call->in_exec)
        reply_missing_list(call->reply);
    else
        blocking_begin(call, (enum record_kind)p.type, keys, key_count, timeout_ms);
}

void popping_one_or_wait(struct command_call *call, struct popping p)
{
    pop_from_first(call, p, call->words + 1, call->word_count - 2, call->word_count - 1);
}

void popping_some(struct command_call *call, struct popping p, bool waits)
{
    size_t index = waits ? 2 : 1, key_count = read_words(call, index, &p);
    if (key_count > 0)
        pop_from_first(call, p, call->words + index + 1, key_count, index - 1);
}
