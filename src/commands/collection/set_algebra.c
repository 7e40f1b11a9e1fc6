/* Commands on several sets: intersections, unions and differences. */
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/commands/parts.h"
#include "kv/commands/table.h"
#include "kv/commands/values.h"
#include "kv/data/replica.h"
#include "merging.h"

#include <stdlib.h>

enum operation { UNION, DIFFERENCE, INTERSECTION };

struct sources {
    struct merged *list;
    size_t count;
    struct merging merging;
};

/* --- the sets ------------------------------------------------------------------------------ */

static void close_sources(struct command_call *call, struct sources *s)
{
    allocator_free(call->replica->allocator, s->list);
    merging_end(&s->merging, call->replica->allocator);
}

/* Finds the sets of `count` keys, or replies with an error. Call close_sources() even then. */
static bool find_sources(struct command_call *call, size_t first, size_t count, struct sources *s)
{
    struct allocator *allocator = call->replica->allocator;
    *s = (struct sources){.list = allocator_zalloc(allocator, count * sizeof *s->list),
                          .count = count};
    if (!merging_init(&s->merging, allocator, count) || s->list == NULL) {
        reply_error(call->reply, "out of memory");
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        if (!command_read_parts(call, call->words[first + i], RECORD_MEMBER, &s->list[i].parts))
            return false;
        parts_count(&s->list[i].parts);
    }
    return true;
}

static int compare_sizes(const void *a, const void *b)
{
    const struct merged *one = a, *two = b;
    return (one->parts.count > two->parts.count) - (one->parts.count < two->parts.count);
}

/* --- finding each member in the other sets --------------------------------------------------- */

static void add_found(struct buffer *found, struct bytes name)
{
    buffer_append(found, bytes_of(&name, sizeof name));
}

static size_t found_count(const struct buffer *found)
{
    return buffer_size(found) / sizeof(struct bytes);
}

/* Adds the members of the first set that all others have. The smallest one must be the first. limit: 0 = none. */
static void intersect(const struct sources *s, uint64_t limit, struct buffer *found)
{
    struct part member, other;
    struct parts_walk w = parts_walk(&s->list[0].parts, 0);
    while (parts_next(&w, &member) && !buffer_failed(found)) {
        size_t i = 1;
        while (i < s->count && parts_find(&s->list[i].parts, member.name, &other))
            i++;
        if (i == s->count)
            add_found(found, member.name);
        if (limit > 0 && found_count(found) == limit)
            return;
    }
}

/* Adds the members of the first set that no other one has. */
static void subtract(const struct sources *s, struct buffer *found)
{
    struct part member, other;
    struct parts_walk w = parts_walk(&s->list[0].parts, 0);
    while (parts_next(&w, &member) && !buffer_failed(found)) {
        size_t i = s->count - 1;
        while (i > 0 && !parts_find(&s->list[i].parts, member.name, &other))
            i--;
        if (i == 0)
            add_found(found, member.name);
    }
}

/* --- merging the sets ------------------------------------------------------------------------ */

/* Adds the members that any set has; or those that only the first one has. Of equal members, that of the first set
 * comes last. So it is known then whether another set has it. */
static void merge(struct sources *s, bool only_first, struct buffer *found)
{
    struct merged *next;
    struct bytes last = {0};
    for (size_t i = 0; i < s->count; i++) {
        s->list[i].number = s->count - i;
        merging_add(&s->merging, &s->list[i]);
    }
    for (bool begins = true; (next = merging_next(&s->merging)) != NULL && !buffer_failed(found);
         begins = false) {
        struct bytes name = next->member.name;
        if ((begins || !bytes_equal(name, last)) && (next == s->list || !only_first))
            add_found(found, name);
        last = name;
    }
}

/* --- operations ------------------------------------------------------------------------------ */

/* Returns whether to merge the sets, instead of looking for each member of the first set in all others. */
static bool merges(const struct sources *s)
{
    uint64_t all = 0;
    for (size_t i = 0; i < s->count; i++)
        all += s->list[i].parts.count;
    return s->list[0].parts.count * s->count / 2 > all;
}

/* Collects the members of the result: struct bytes, valid until the next write. Replies with an error if out of
 * memory. */
static bool operate(struct command_call *call, struct sources *s, enum operation operation,
                    uint64_t limit, struct buffer *found)
{
    if (operation == INTERSECTION) {
        qsort(s->list, s->count, sizeof s->list[0], compare_sizes);
        intersect(s, limit, found);
    } else if (operation == DIFFERENCE && !merges(s)) {
        subtract(s, found);
    } else {
        merge(s, operation == DIFFERENCE, found);
    }
    if (buffer_failed(found))
        reply_error(call->reply, "out of memory");
    return !buffer_failed(found);
}

static void reply_found(struct command_call *call, const struct buffer *found)
{
    struct bytes rest = buffer_bytes(found), name;
    struct reply_mark begin = reply_mark(call->reply);
    reply_set(call->reply, found_count(found));
    for (; rest.size > 0; rest = bytes_after(rest, sizeof name)) {
        memcpy(&name, rest.data, sizeof name);
        reply_key(call->reply, name);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

/* Writes the members as a new set in words[1], or replies with an error. */
static bool write_set(struct command_call *call, const struct buffer *found)
{
    struct buffer copy;
    struct bytes key = call->words[1], rest, name;
    buffer_init(&copy, call->replica->allocator);
    for (rest = buffer_bytes(found); rest.size > 0; rest = bytes_after(rest, sizeof name)) {
        memcpy(&name, rest.data, sizeof name);
        copied_add(&copy, name);
    }
    if (buffer_failed(&copy))
        reply_error(call->reply, "out of memory; nothing was written");
    rest = buffer_bytes(&copy);
    bool written =
        !buffer_failed(&copy) &&
        command_admits_parts(call, key, rest.size + found_count(found) * PARTS_HEAD_BYTES) &&
        command_begin_parts(call, key);
    while (written && copied_next(&rest, &name))
        written = command_put_part(call, key, RECORD_MEMBER, name, bytes_of(NULL, 0));
    buffer_close(&copy);
    return written;
}

static void store_found(struct command_call *call, const struct buffer *found)
{
    bool written =
        found_count(found) > 0 ? write_set(call, found) : command_delete(call, call->words[1]) >= 0;
    if (written)
        reply_number(call->reply, (int64_t)found_count(found));
}

static void reply_count(struct command_call *call, const struct buffer *found)
{
    reply_number(call->reply, (int64_t)found_count(found));
}

/* Which sets a command combines, and what it does with the result. */
struct combination {
    enum operation operation;
    void (*finish)(struct command_call *call, const struct buffer *found);
    size_t first, count; /* the words with the keys */
    uint64_t limit;
};

static void combine(struct command_call *call, const struct combination *c)
{
    struct sources s;
    struct buffer found;
    buffer_init(&found, call->replica->allocator);
    if (find_sources(call, c->first, c->count, &s) &&
        operate(call, &s, c->operation, c->limit, &found))
        c->finish(call, &found);
    buffer_close(&found);
    close_sources(call, &s);
}

static void combine_and_reply(struct command_call *call, enum operation operation)
{
    combine(call, &(struct combination){operation, reply_found, 1, call->word_count - 1, 0});
}

static void combine_and_store(struct command_call *call, enum operation operation)
{
    combine(call, &(struct combination){operation, store_found, 2, call->word_count - 2, 0});
}

/* --- commands -------------------------------------------------------------------------------- */

static void get_intersection(struct command_call *call)
{
    combine_and_reply(call, INTERSECTION);
}

static void get_union(struct command_call *call)
{
    combine_and_reply(call, UNION);
}

static void get_difference(struct command_call *call)
{
    combine_and_reply(call, DIFFERENCE);
}

static void store_intersection(struct command_call *call)
{
    combine_and_store(call, INTERSECTION);
}

static void store_union(struct command_call *call)
{
    combine_and_store(call, UNION);
}

static void store_difference(struct command_call *call)
{
    combine_and_store(call, DIFFERENCE);
}

/* Reads the numbers of SINTERCARD, or replies with an error. limit: 0 = none. */
static bool read_intersection(struct command_call *call, int64_t *keys, int64_t *limit)
{
    *limit = 0;
    if (!command_parse_integer(call->words[1], keys) || *keys < 1) {
        reply_error(call->reply, "numkeys should be greater than 0");
        return false;
    }
    if ((uint64_t)*keys > call->word_count - 2) {
        reply_error(call->reply, "Number of keys can't be greater than number of args");
        return false;
    }
    for (size_t i = 2 + (size_t)*keys; i < call->word_count; i += 2) {
        if (!command_word_is(call, i, "LIMIT") || i + 1 == call->word_count) {
            reply_error_syntax(call->reply);
            return false;
        }
        if (!command_parse_integer(call->words[i + 1], limit) || *limit < 0) {
            reply_error(call->reply, "LIMIT can't be negative");
            return false;
        }
    }
    return true;
}

static void count_intersection(struct command_call *call)
{
    int64_t keys, limit;
    if (read_intersection(call, &keys, &limit))
        combine(call,
                &(struct combination){INTERSECTION, reply_count, 2, (size_t)keys, (uint64_t)limit});
}

#define READ  (COMMAND_READONLY | COMMAND_SLOW)
#define LONG  (READ | COMMAND_LONG)
#define STORE (COMMAND_WRITE | COMMAND_SLOW | COMMAND_READS_FIRST | COMMAND_GROWS)

const struct command commands_set_algebra[] = {
    {"SINTER", get_intersection, ACCESS_READ, -2, 1, -1, 1, LONG, 0, "set", "key [key ...]",
     "the members that all of these sets have"},
    {"SINTERCARD", count_intersection, ACCESS_READ, -3, 0, 0, 0, READ, 0, "set",
     "numkeys key [key ...] [LIMIT number]",
     "how many members all of these sets have; stops counting at the limit", .key_number = 1},
    {"SINTERSTORE", store_intersection, ACCESS_WRITE, -3, 1, -1, 1, STORE, 0, "set",
     "new-key key [key ...]", "write the result of SINTER as a set; answers its size"},
    {"SUNION", get_union, ACCESS_READ, -2, 1, -1, 1, LONG, 0, "set", "key [key ...]",
     "the members that any of these sets has"},
    {"SUNIONSTORE", store_union, ACCESS_WRITE, -3, 1, -1, 1, STORE, 0, "set",
     "new-key key [key ...]", "write the result of SUNION as a set; answers its size"},
    {"SDIFF", get_difference, ACCESS_READ, -2, 1, -1, 1, LONG, 0, "set", "key [key ...]",
     "the members of the first set that no other one has"},
    {"SDIFFSTORE", store_difference, ACCESS_WRITE, -3, 1, -1, 1, STORE, 0, "set",
     "new-key key [key ...]", "write the result of SDIFF as a set; answers its size"},
    {0},
};
