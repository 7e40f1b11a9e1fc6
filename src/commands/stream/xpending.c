/* Commands that list and acknowledge the pending entries of a group. */
#include "kv/commands/table.h"
#include "streams.h"

static void cmd_xack(struct command_call *call)
{
    struct db_elements s;
    struct db_group g;
    struct xpending pending;
    int64_t count = 0;
    if (!db_elements_open(call, call->words[1], DB_STREAM, &s))
        return;
    bool found = db_group_find(&g, &s, call->words[2]);
    if (found && !xids_are_valid(call, 3, call->word_count))
        return;
    for (size_t i = 3; found && i < call->word_count; i++) {
        struct xid id = XID_ZERO;
        if (!xid_parse(call->words[i], &id) || !db_pending_get(&g, id, &pending))
            continue;
        if (!db_pending_remove(&g, id))
            return;
        count++;
    }
    reply_number(call->reply, count);
}

/* --- XPENDING -------------------------------------------------------------------------------- */

static void reply_summary(struct reply *r, const struct db_owners *owners)
{
    reply_list(r, 4);
    reply_number(r, (int64_t)owners->pending);
    if (owners->pending == 0) {
        reply_missing(r);
        reply_missing(r);
        reply_missing_list(r);
        return;
    }
    reply_xid(r, owners->first);
    reply_xid(r, owners->last);
    reply_list(r, owners->count);
    for (size_t i = 0; i < owners->count; i++) {
        uint8_t digits[BYTES_DIGITS_MAX];
        reply_list(r, 2);
        reply_value(r, owners->sorted[i].name);
        reply_value(r, bytes_of(digits, bytes_print_u64(owners->sorted[i].pending, digits)));
    }
}

struct filter {
    struct xid start, end;
    int64_t idle_ms, count;
    const struct bytes *consumer; /* NULL = all */
};

static bool read_filter(struct command_call *call, struct filter *f)
{
    size_t count = call->word_count;
    bool fits = count >= 6 && count <= 9, has_idle = fits && command_word_is(call, 3, "IDLE");
    size_t at = has_idle ? 5 : 3;
    if (has_idle && !command_integer(call, 4, &f->idle_ms))
        return false;
    if (!fits || at + 3 > count) {
        reply_error_syntax(call->reply);
        return false;
    }
    f->consumer = at + 3 < count ? &call->words[at + 3] : nullptr;
    return command_integer(call, at + 2, &f->count) &&
           xid_of_start(call, call->words[at], &f->start) &&
           xid_of_end(call, call->words[at + 1], &f->end);
}

/* False at the end. */
static bool next_match(const struct command_call *call, struct db_walk *w, const struct filter *f,
                       struct xid *id, struct xpending *pending)
{
    while (db_pending_next(w, id, pending) && xid_compare(*id, f->end) <= 0) {
        if (xidle_ms(call, pending->delivered_ms) >= f->idle_ms)
            return true;
    }
    return false;
}

static void reply_matches(struct command_call *call, const struct db_group *g,
                          const struct filter *f)
{
    struct reply_mark begin = reply_mark(call->reply);
    struct db_walk w;
    struct xpending pending;
    struct xid id;
    int64_t count = 0;
    w = db_pending_walk(g, f->consumer, f->start);
    while (count < f->count && next_match(call, &w, f, &id, &pending))
        count++;
    reply_list(call->reply, (uint64_t)count);
    w = db_pending_walk(g, f->consumer, f->start);
    for (; count > 0 && next_match(call, &w, f, &id, &pending); count--) {
        reply_list(call->reply, 4);
        reply_xid(call->reply, id);
        reply_value(call->reply, pending.consumer);
        reply_number(call->reply, xidle_ms(call, pending.delivered_ms));
        reply_number(call->reply, (int64_t)pending.deliveries);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

static void cmd_xpending(struct command_call *call)
{
    struct filter f = {.consumer = nullptr};
    struct db_elements s;
    struct db_group g;
    struct db_owners owners;
    if ((call->word_count > 3 && !read_filter(call, &f)) || !group_open(&g, &s, call))
        return;
    if (call->word_count > 3) {
        reply_matches(call, &g, &f);
        return;
    }
    if (db_owners_count(&owners, &g))
        reply_summary(call->reply, &owners);
    buffer_close(&owners.memory);
}

const struct command commands_xpending[] = {
    {"XACK", cmd_xack, "stream", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | FAST, .usage = "key group id [id ...]",
     .summary = "Acknowledges stream entries, and returns how many were pending."},
    {"XPENDING", cmd_xpending, "stream", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key group [[IDLE ms] start end number [consumer]]",
     .summary = "Returns the entries that a group has delivered, but that are not acknowledged."},
    {},
};
