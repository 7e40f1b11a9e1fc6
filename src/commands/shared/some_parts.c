/* Commands that reply with some of the parts of a key: random ones, or the next ones of a scan. */
#include "internal.h"
#include "kv/base/check.h"
#include "kv/base/glob.h"
#include "kv/client/clients.h"
#include "kv/data/replica.h"
#include "kv/data/scan.h"
#include "kv/db/elements.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* --- random parts -------------------------------------------------------------------------- */

struct part command_random_part(struct command_call *call, struct parts *parts)
{
    struct part part;
    struct parts_walk w =
        parts_walk(parts, random_below(&call->replica->random, parts_count(parts)));
    CHECK(parts_next(&w, &part));
    return part;
}

/* If fewer than one of so many parts is wanted, their ranks are drawn first. Otherwise the walk decides at each
 * part. */
#define SPARSE 16u

static int compare_ranks(const void *a, const void *b)
{
    uint64_t one, two;
    memcpy(&one, a, sizeof one);
    memcpy(&two, b, sizeof two);
    return (one < two) - (one > two);
}

/* Draws `count` different numbers below `bound`, in descending order. */
static void draw_ranks(struct random *r, uint64_t *ranks, uint64_t count, uint64_t bound)
{
    for (uint64_t known = 0; known < count;) {
        for (uint64_t i = known; i < count; i++)
            ranks[i] = random_below(r, bound);
        qsort(ranks, (size_t)count, sizeof ranks[0], compare_ranks);
        known = 1;
        for (uint64_t i = 1; i < count; i++) {
            if (ranks[i] != ranks[i - 1])
                ranks[known++] = ranks[i];
        }
    }
}

bool drawing_begin(struct drawing *d, struct command_call *call, struct parts *parts,
                   uint64_t count)
{
    uint64_t all = parts_count(parts);
    *d = (struct drawing){.random = &call->replica->random,
                          .parts = parts,
                          .walk = parts_walk(parts, 0),
                          .left = count < all ? count : all};
    if (d->left == 0 || d->left >= all / SPARSE)
        return true;
    d->ranks = allocator_alloc(call->replica->allocator, (size_t)d->left * sizeof d->ranks[0]);
    if (d->ranks == NULL) {
        reply_error(call->reply, "out of memory");
        return false;
    }
    draw_ranks(d->random, d->ranks, d->left, all);
    return true;
}

bool drawing_next(struct drawing *d, struct part *part)
{
    if (d->left == 0)
        return false;
    if (d->ranks != NULL)
        d->rank = d->ranks[d->left - 1];
    while (d->ranks == NULL && random_below(d->random, d->parts->count - d->rank) >= d->left)
        d->rank++;
    if (d->rank != d->walk.rank)
        d->walk = parts_walk(d->parts, d->rank);
    d->rank++;
    d->left--;
    return parts_next(&d->walk, part);
}

void drawing_end(struct drawing *d, struct command_call *call)
{
    allocator_free(call->replica->allocator, d->ranks);
}

static void random_repeated(struct command_call *call, struct parts *parts, uint64_t count,
                            const struct part_form *form)
{
    struct reply_mark begin = reply_mark(call->reply);
    reply_list(call->reply, count * form->elements);
    for (uint64_t i = 0; i < count; i++) {
        struct part part = command_random_part(call, parts);
        form->reply(call->reply, &part);
        if (command_refuse_endless_reply(call, &begin))
            return;
    }
}

static void random_different(struct command_call *call, struct parts *parts, uint64_t count,
                             const struct part_form *form)
{
    struct part part;
    struct drawing d;
    struct reply_mark begin = reply_mark(call->reply);
    if (drawing_begin(&d, call, parts, count)) {
        reply_list(call->reply, d.left * form->elements);
        while (drawing_next(&d, &part)) {
            form->reply(call->reply, &part);
            if (command_refuse_long_reply(call, &begin))
                break;
        }
    }
    drawing_end(&d, call);
}

void command_random_parts(struct command_call *call, struct parts *parts, int64_t count,
                          const struct part_form *form)
{
    uint64_t all = parts_count(parts);
    if (all == 0 || count == 0)
        reply_list(call->reply, 0);
    else if (count < 0)
        random_repeated(call, parts, 0 - (uint64_t)count, form);
    else
        random_different(call, parts, (uint64_t)count, form);
}

/* Reads the count and the option after it, or replies with an error. */
static bool read_count(struct command_call *call, const char *option, int64_t *count,
                       bool *with_values)
{
    *with_values = call->word_count == 4 && command_word_is(call, 3, option);
    if (!command_integer(call, 2, count))
        return false;
    if (*count == INT64_MIN)
        reply_error(call->reply,
                    "value is out of range, value must between %" PRId64 " and %" PRId64,
                    -INT64_MAX, INT64_MAX);
    else if (call->word_count > 3 && !*with_values)
        reply_error_syntax(call->reply);
    else if (*with_values && (*count < -INT64_MAX / 2 || *count > INT64_MAX / 2))
        reply_error(call->reply, "value is out of range");
    else
        return true;
    return false;
}

void command_random(struct command_call *call, enum record_kind kind,
                    const struct random_forms *forms)
{
    struct parts parts;
    int64_t count = 0;
    bool with_values = false, one = call->word_count == 2;
    if ((!one && !read_count(call, forms->option, &count, &with_values)) ||
        !command_read_parts(call, call->words[1], kind, &parts))
        return;
    if (!one)
        command_random_parts(call, &parts, count,
                             !with_values                       ? &forms->names
                             : call->reply->form == REPLY_RESP3 ? &forms->nested
                                                                : &forms->pairs);
    else if (parts_count(&parts) > 0)
        reply_key(call->reply, command_random_part(call, &parts).name);
    else
        reply_missing(call->reply);
}

/* --- scans --------------------------------------------------------------------------------- */

/* Redis replies with all of a key that has so few parts, whatever COUNT is. Some clients rely on it. */
#define AT_ONCE_PARTS 512u

/* A step ends after so many bytes of names and values. */
#define STEP_BYTES (1u << 20)

/* What a step of a scan replies with. */
struct step {
    uint64_t first, end; /* ranks */
    uint64_t matches;
    uint64_t next; /* the cursor for the next step; 0 = the end */
};

/* glob: NULL = all. A longer name than globs are made for does not match. As in Redis, a star does not match an
 * empty name. */
static bool name_matches(const struct glob *glob, struct bytes name)
{
    if (glob == NULL)
        return true;
    if (name.size == 0)
        return buffer_size(&glob->elements) == 0;
    return name.size <= GLOB_TEXT_BYTES_MAX && glob_matches(glob, name);
}

/* Finds the parts of a step. Those with the same position stay together, because the cursor is a position. */
static struct step plan_step(struct parts *parts, const struct scan_options *o,
                             const struct glob *glob)
{
    /* Like Redis, begins anew with a cursor that is none of ours. */
    bool known = o->cursor >> PARTS_POSITION_BITS == 0;
    struct step step = {.first = known ? parts_rank(parts, o->cursor) : 0};
    struct parts_walk w = parts_walk(parts, step.first);
    struct part part;
    struct bytes last = {0};
    uint64_t bytes = 0,
             count = parts_count(parts) <= AT_ONCE_PARTS ? AT_ONCE_PARTS : (uint64_t)o->count;
    count = count < SCAN_LOOKS_MAX ? count : SCAN_LOOKS_MAX;
    for (step.end = step.first; parts_next(&w, &part); step.end++) {
        bool enough = step.end - step.first >= count || bytes > STEP_BYTES;
        if (enough && parts_position(parts->kind, part.name) != parts_position(parts->kind, last)) {
            step.next = parts_position(parts->kind, part.name);
            break;
        }
        last = part.name;
        if (name_matches(glob, part.name)) {
            step.matches++;
            bytes += part.name.size + part.value.size;
        }
    }
    return step;
}

static void scan_step_of_parts(struct command_call *call, struct parts *parts,
                               const struct scan_options *o, const struct glob *glob,
                               const struct part_form *form)
{
    char cursor[24];
    struct part part;
    struct step step = plan_step(parts, o, glob);
    struct parts_walk w = parts_walk(parts, step.first);
    snprintf(cursor, sizeof cursor, "%" PRIu64, step.next);
    reply_list(call->reply, 2);
    reply_value_text(call->reply, cursor);
    reply_list(call->reply, step.matches * form->elements);
    while (w.rank < step.end && parts_next(&w, &part)) {
        if (name_matches(glob, part.name))
            form->reply(call->reply, &part);
    }
}

void command_scan_parts(struct command_call *call, enum record_kind kind,
                        const struct part_form *form)
{
    struct scan_options o;
    struct parts parts;
    struct glob glob;
    if (!command_scan_cursor(call, 2, &o) ||
        !command_read_parts(call, call->words[1], kind, &parts))
        return;
    if (parts_count(&parts) == 0) { /* Redis does not look at the options then */
        o = (struct scan_options){.pattern = bytes_text("*")};
    } else if (!command_scan_options(call, 3, &o)) {
        return;
    }
    bool all = bytes_equal(o.pattern, bytes_text("*"));
    if (glob_init(&glob, o.pattern, false, call->replica->allocator))
        scan_step_of_parts(call, &parts, &o, all ? NULL : &glob, form);
    else
        reply_error(call->reply, "out of memory");
    glob_close(&glob);
}
