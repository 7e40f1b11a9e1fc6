/* SORT: replies with the items of a list, a set or a sorted set in order, or writes them as a list. */
#include "../shared/collections.h"
#include "../shared/internal.h"
#include "kv/client/bulk.h"
#include "kv/client/session.h"
#include "kv/commands/table.h"
#include "kv/db/string.h"

#include <errno.h>
#include <stdlib.h>

/* BY with ALPHA needs copies of all strings that were changed in place. A sparse bitmap is much larger then. */
#define STRINGS_BYTES_MAX (256u << 20)

/* What BY and GET name: the key of a string, or a field of a hash. The item takes the place of the star. */
struct pattern {
    bool is_item; /* "#": the item itself */
    bool has_star; /* otherwise it finds nothing */
    struct bytes before, after; /* the star */
    struct bytes field; /* empty = a string */
};

struct item {
    struct bytes text;
    union {
        double number;
        struct bytes text; /* data NULL = BY has found nothing */
    } by; /* what it is sorted by */
    uint64_t place; /* keeps the order of equal ones */
};

struct sorting {
    struct command_call *call;
    bool descending, alpha;
    bool keeps_order; /* BY something without a star */
    bool has_by;
    struct pattern by;
    int64_t skipped, limit; /* limit: < 0 = none */
    struct bytes new_key; /* to be written; data NULL = reply */
    struct buffer gets; /* struct pattern */
    struct buffer key; /* from a pattern; has room for every key */
    struct buffer strings; /* struct buffer: the copies that db_string_peek() has made */
    uint64_t strings_bytes; /* of these copies */
    bool failed; /* a copy would not fit */
    struct item *items; /* those that were read; the reply has `count` of them from `first` on */
    uint64_t read, first, count;
    bool backwards; /* … or down from there */
};

/* --- the words --------------------------------------------------------------------------------- */

static const uint8_t *find_arrow(struct bytes text)
{
    for (size_t i = 0; i + 2 < text.size; i++) {
        if (text.data[i] == '-' && text.data[i + 1] == '>')
            return text.data + i;
    }
    return nullptr;
}

/* As in Redis, an arrow at the end belongs to the key. */
static struct pattern read_pattern(struct bytes text)
{
    struct pattern p = {.is_item = bytes_equal(text, bytes_text("#"))};
    const uint8_t *star = text.size == 0 ? nullptr : memchr(text.data, '*', text.size);
    if (star == nullptr)
        return p;
    size_t before = (size_t)(star - text.data);
    p.has_star = true;
    p.before = bytes_of(text.data, before);
    p.after = bytes_after(text, before + 1);
    const uint8_t *arrow = find_arrow(p.after);
    if (arrow != nullptr) {
        size_t size = (size_t)(arrow - p.after.data);
        p.field = bytes_after(p.after, size + 2);
        p.after.size = size;
    }
    return p;
}

/* Returns whether the user may read the keys that a pattern finds, or replies with an error. */
static bool may_use_patterns(struct command_call *call, const char *option)
{
    bool may =
        !call->session->is_sharded &&
        user_reads_all_keys_with(call->session->user, call->command, call->words, call->word_count);
    if (call->session->is_sharded)
        reply_error(call->reply, "%s option of SORT denied in Cluster mode.", option);
    else if (!may)
        reply_error(call->reply, "%s option of SORT denied due to insufficient ACL permissions.",
                    option);
    return may;
}

static bool read_by(struct sorting *s, struct bytes word)
{
    s->by = read_pattern(word);
    s->has_by = true;
    s->keeps_order = s->keeps_order || !s->by.has_star;
    return !s->by.has_star || may_use_patterns(s->call, "BY");
}

static bool read_get(struct sorting *s, struct bytes word)
{
    struct pattern get = read_pattern(word);
    buffer_append(&s->gets, bytes_of(&get, sizeof get));
    return may_use_patterns(s->call, "GET");
}

/* Reads the option at *at, and moves it to the next one. Replies with an error if it is wrong. */
static bool read_option(struct sorting *s, size_t *at)
{
    struct command_call *call = s->call;
    size_t i = *at, left = call->word_count - i - 1;
    bool writes = (call->command->flags & COMMAND_WRITE) != 0;
    *at += 1;
    if (command_word_is(call, i, "ASC") || command_word_is(call, i, "DESC")) {
        s->descending = command_word_is(call, i, "DESC");
        return true;
    }
    if (command_word_is(call, i, "ALPHA")) {
        s->alpha = true;
        return true;
    }
    *at += 1;
    if (left >= 1 && writes && command_word_is(call, i, "STORE")) {
        s->new_key = call->words[i + 1];
        return true;
    }
    if (left >= 1 && command_word_is(call, i, "BY"))
        return read_by(s, call->words[i + 1]);
    if (left >= 1 && command_word_is(call, i, "GET"))
        return read_get(s, call->words[i + 1]);
    *at += 1;
    if (left >= 2 && command_word_is(call, i, "LIMIT"))
        return command_integer(call, i + 1, &s->skipped) && command_integer(call, i + 2, &s->limit);
    reply_error_syntax(call->reply);
    return false;
}

static bool read_options(struct sorting *s)
{
    struct command_call *call = s->call;
    for (size_t i = 2; i < call->word_count;) {
        if (!read_option(s, &i))
            return false;
    }
    buffer_reserve(&s->key, RECORD_KEY_BYTES_MAX);
    if (buffer_failed(&s->key) || buffer_failed(&s->gets)) {
        reply_error(call->reply, "out of memory");
        return false;
    }
    return s->new_key.data == nullptr || !command_refuse_rmw(call);
}

/* --- patterns ---------------------------------------------------------------------------------- */

static struct bytes with_address(struct bytes value)
{
    return value.data == nullptr ? bytes_text("") : value;
}

static void free_strings(struct sorting *s)
{
    struct buffer copy;
    for (struct bytes rest = buffer_bytes(&s->strings); rest.size > 0;
         rest = bytes_after(rest, sizeof copy)) {
        memcpy(&copy, rest.data, sizeof copy);
        buffer_close(&copy);
    }
    buffer_truncate(&s->strings, 0);
    s->strings_bytes = 0;
}

/* The string is valid until free_strings(). */
static struct bytes whole_string(struct sorting *s, const struct db_key *key)
{
    struct buffer copy;
    s->failed = s->failed || buffer_reserve(&s->strings, sizeof copy) == nullptr;
    if (s->failed)
        return bytes_of(nullptr, 0);
    struct bytes whole = db_string_peek(s->call, key, &copy);
    if (copy.capacity > 0)
        buffer_append(&s->strings, bytes_of(&copy, sizeof copy));
    s->failed = buffer_failed(&copy) || (copy.capacity > 0 && s->strings_bytes > STRINGS_BYTES_MAX);
    s->strings_bytes += copy.capacity;
    return with_address(whole);
}

/* Returns what the pattern finds for an item. data NULL = nothing. */
static struct bytes find_value(struct sorting *s, const struct pattern *p, struct bytes item)
{
    struct db_key key;
    struct bytes value;
    if (p->is_item)
        return with_address(item);
    if (!p->has_star)
        return bytes_of(nullptr, 0);
    size_t size = p->before.size + item.size + p->after.size;
    if (size == 0 || size > RECORD_KEY_BYTES_MAX)
        return bytes_of(nullptr, 0);
    buffer_truncate(&s->key, 0);
    buffer_append(&s->key, p->before);
    buffer_append(&s->key, item);
    buffer_append(&s->key, p->after);
    db_find(s->call, buffer_bytes(&s->key), DB_READ, &key);
    if (p->field.size == 0 && key.type == DB_STRING)
        return whole_string(s, &key);
    /* ALPHA keeps the values until all are read. */
    if (p->field.size > 0 && key.type == DB_HASH &&
        db_hash_get(s->call, &key, p->field, s->alpha, &value))
        return with_address(value);
    return bytes_of(nullptr, 0);
}

/* --- the items --------------------------------------------------------------------------------- */

/* Decides which items the reply has, when they are in order. */
static void set_range(struct sorting *s, uint64_t all)
{
    uint64_t skipped = s->skipped < 0 ? 0 : (uint64_t)s->skipped;
    s->first = skipped < all ? skipped : all;
    s->count = all - s->first;
    if (s->limit >= 0 && (uint64_t)s->limit < s->count)
        s->count = (uint64_t)s->limit;
}

/* Reads the items of a range, or replies with an error if out of memory. */
static bool read_items(struct sorting *s, struct db_elements *e, struct db_range range,
                       enum db_order order)
{
    struct db_element element;
    struct listing room;
    struct db_walk w =
        e->type == DB_SET ? db_elements_list(e, range, &room) : db_elements_walk(e, range, order);
    uint64_t count = w.left;
    if (count == 0)
        return true;
    size_t item_bytes = sizeof s->items[0] + (s->keeps_order ? 0 : BULK_QSORT_BYTES);
    s->items =
        count > SIZE_MAX / item_bytes || !bulk_fits_scratch(s->call->clients, count * item_bytes)
            ? nullptr
            : allocator_alloc(db_allocator(s->call), count * sizeof s->items[0]);
    if (s->items == nullptr) {
        bulk_refuse_scratch(s->call);
        return false;
    }
    for (; db_elements_next(&w, &element); s->read++)
        s->items[s->read] =
            (struct item){.text = e->type == DB_LIST ? element.value : element.name};
    return true;
}

/* Reads only the items of the reply, in their own order. */
static bool read_in_order(struct sorting *s, struct db_elements *e)
{
    bool back = s->descending && e->type != DB_SET; /* as in Redis */
    uint64_t first = back ? db_elements_count(e) - s->first - s->count : s->first;
    s->first = 0;
    return read_items(s, e, (struct db_range){first, first + s->count},
                      back ? DB_BACKWARD : DB_FORWARD);
}

/* --- sorting ----------------------------------------------------------------------------------- */

static int compare_places(const struct item *a, const struct item *b)
{
    return (a->place > b->place) - (a->place < b->place);
}

static int compare_numbers(const void *first, const void *second)
{
    const struct item *a = first, *b = second;
    if (a->by.number != b->by.number)
        return a->by.number < b->by.number ? -1 : 1;
    int order = bytes_compare(a->text, b->text);
    return order != 0 ? order : compare_places(a, b);
}

static int compare_texts(const void *first, const void *second)
{
    const struct item *a = first, *b = second;
    bool has_a = a->by.text.data != nullptr, has_b = b->by.text.data != nullptr;
    int order = has_a && has_b ? bytes_compare(a->by.text, b->by.text) : has_a - has_b;
    return order != 0 ? order : compare_places(a, b);
}

/* Finds what each item is sorted by. Returns false if one is no number. */
static bool weigh(struct sorting *s)
{
    bool valid = true;
    for (uint64_t i = 0; i < s->read; i++) {
        struct item *item = &s->items[i];
        struct bytes by = s->has_by ? find_value(s, &s->by, item->text) : with_address(item->text);
        item->place = s->descending ? s->read - i : i;
        if (s->alpha)
            item->by.text = by;
        else if (by.data != nullptr &&
                 (!command_parse_bound(by, &item->by.number) || errno == ERANGE))
            valid = false;
        if (!s->alpha)
            free_strings(s);
    }
    return valid;
}

/* Sorts all items, or replies with an error. */
static bool sort_items(struct sorting *s, struct db_elements *e)
{
    if (!read_items(s, e, DB_ALL, DB_ANY_ORDER))
        return false;
    if (!weigh(s) || s->failed) {
        reply_error(s->call->reply, s->failed
                                        ? "out of memory"
                                        : "One or more scores can't be converted into double");
        return false;
    }
    if (s->read > 0)
        qsort(s->items, (size_t)s->read, sizeof s->items[0],
              s->alpha ? compare_texts : compare_numbers);
    s->backwards = s->descending;
    return true;
}

/* --- the result -------------------------------------------------------------------------------- */

static const struct item *result_at(const struct sorting *s, uint64_t index)
{
    index += s->first;
    return &s->items[s->backwards ? s->read - 1 - index : index];
}

/* Calls `add` for each value of the result. Stops if it returns false. data NULL = there is none. */
static bool each_value(struct sorting *s, void *context,
                       bool (*add)(struct sorting *s, void *context, struct bytes value))
{
    struct bytes gets = buffer_bytes(&s->gets);
    struct pattern get;
    for (uint64_t i = 0; i < s->count; i++) {
        struct bytes item = result_at(s, i)->text;
        if (gets.size == 0 && !add(s, context, with_address(item)))
            return false;
        for (struct bytes rest = gets; rest.size > 0; rest = bytes_after(rest, sizeof get)) {
            memcpy(&get, rest.data, sizeof get);
            free_strings(s);
            struct bytes value = find_value(s, &get, item);
            if (s->failed || !add(s, context, value))
                return false;
        }
    }
    return true;
}

static uint64_t value_count(const struct sorting *s)
{
    uint64_t gets = buffer_size(&s->gets) / sizeof(struct pattern);
    return s->count * (gets == 0 ? 1 : gets);
}

static bool add_to_reply(struct sorting *s, void *context, struct bytes value)
{
    if (value.data != nullptr)
        reply_value(s->call->reply, value);
    else
        reply_missing(s->call->reply);
    return !command_refuse_long_reply(s->call, context);
}

static void reply_result(struct sorting *s)
{
    struct reply_mark begin = reply_mark(s->call->reply);
    reply_list(s->call->reply, value_count(s));
    if (!each_value(s, &begin, add_to_reply) && s->failed) {
        reply_take_back(s->call->reply, &begin);
        reply_error(s->call->reply, "out of memory");
    }
}

static bool add_to_copies(struct sorting *, void *context, struct bytes value)
{
    db_copies_add(context, value, 0);
    return !buffer_failed(context);
}

static void store_result(struct sorting *s)
{
    struct buffer copies;
    buffer_init(&copies, db_allocator(s->call));
    copies.failed = !each_value(s, &copies, add_to_copies);
    allocator_free(db_allocator(s->call), s->items); /* makes room for the write */
    s->items = nullptr;
    command_store(s->call, s->new_key, DB_LIST, &copies, "sortstore");
}

/* --- the command ------------------------------------------------------------------------------- */

static bool find_result(struct sorting *s)
{
    struct db_key key;
    struct db_elements e;
    db_find(s->call, s->call->words[1], DB_PEEK, &key);
    if (!db_elements_read(s->call, key.name,
                          key.type == DB_SET || key.type == DB_ZSET ? key.type : DB_LIST, &e))
        return false;
    set_range(s, db_elements_count(&e));
    /* As in Redis, scripts and lists get the members of a set in an order that is always the same. */
    if (s->keeps_order && e.type == DB_SET && (s->call->in_exec || s->new_key.data != nullptr)) {
        s->keeps_order = s->has_by = false;
        s->alpha = true;
    }
    return s->keeps_order ? read_in_order(s, &e) : sort_items(s, &e);
}

static void cmd_sort(struct command_call *call)
{
    struct allocator *allocator = db_allocator(call);
    struct sorting s = {.call = call, .limit = -1};
    buffer_init(&s.gets, allocator);
    buffer_init(&s.key, allocator);
    buffer_init(&s.strings, allocator);
    if (read_options(&s) && find_result(&s)) {
        if (s.new_key.data != nullptr)
            store_result(&s);
        else
            reply_result(&s);
    }
    allocator_free(allocator, s.items);
    free_strings(&s);
    buffer_close(&s.strings);
    buffer_close(&s.gets);
    buffer_close(&s.key);
}

const struct command commands_sort[] = {
    {"SORT", cmd_sort, "generic", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RO access"), KEYS_OF_PATTERNS("RO access"),
              KEY_AFTER("STORE", 2, "OW update")},
     .flags = WRITE | GROWS | SLOW | LONG,
     .usage = "key [BY pattern] [LIMIT first count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE "
              "new-key]",
     .summary = "Sorts a list, a set or a sorted set, and returns or stores the result.",
     .info = "+@set +@sortedset +@list +@dangerous -@keyspace", .claims = claims_of_store},
    {"SORT_RO", cmd_sort, "generic", ACCESS_READ, .arity = -2,
     .keys = {KEY(1, "RO access"), KEYS_OF_PATTERNS("RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key [BY pattern] [LIMIT first count] [GET pattern ...] [ASC|DESC] [ALPHA]",
     .summary = "Sorts a list, a set or a sorted set, and returns the result.",
     .info = "+@set +@sortedset +@list +@dangerous -@keyspace"},
    {},
};
