/* Commands that delete the entries of a stream by their ids. */
#include "kv/commands/table.h"
#include "streams.h"

static void cmd_xdel(struct command_call *call)
{
    struct db_elements s;
    int64_t deleted = 0;
    if (!db_elements_open(call, call->words[1], DB_STREAM, &s) ||
        (db_elements_exist(&s) && !xids_are_valid(call, 2, call->word_count)))
        return;
    for (size_t i = 2; i < call->word_count; i++) {
        struct xid id = XID_ZERO;
        int removed = xid_parse(call->words[i], &id) ? db_stream_remove(&s, id) : 0;
        if (removed < 0)
            return;
        deleted += removed;
    }
    if (deleted > 0)
        command_notify(call, EVENT_STREAM, "xdel", s.key);
    reply_number(call->reply, deleted);
}

/* --- XDELEX and XACKDEL ---------------------------------------------------------------------- */

/* The reply for one id. After XDEL_FAILED, an error has replaced the whole reply. */
enum xdel_outcome { XDEL_MISSING = -1, XDEL_FAILED = 0, XDEL_DELETED = 1, XDEL_STILL_NEEDED = 2 };

struct xdeletion {
    struct db_elements stream;
    enum db_references references;
    size_t first, end; /* of the words with ids */
    bool has_deleted;
};

bool xreferences_parse(const struct command_call *call, size_t index,
                       enum db_references *references)
{
    if (command_word_is(call, index, "KEEPREF"))
        *references = DB_KEEPREF;
    else if (command_word_is(call, index, "DELREF"))
        *references = DB_DELREF;
    else if (command_word_is(call, index, "ACKED"))
        *references = DB_ACKED;
    else
        return false;
    return true;
}

/* Reads the number after IDS, or replies with an error. */
static bool read_id_count(struct command_call *call, size_t index, struct xdeletion *d)
{
    int64_t count = 0;
    if (!command_parse_integer(call->words[index], &count) || count < 1) {
        reply_error(call->reply, "Number of IDs must be a positive integer");
        return false;
    }
    if ((uint64_t)count >= call->word_count - index) {
        reply_error(call->reply, "The `numids` parameter must match the number of arguments");
        return false;
    }
    d->first = index + 1;
    d->end = d->first + (size_t)count;
    return true;
}

/* Opens the stream and reads the words from words[at] on, or replies with an error. The arity leaves no valid call without IDS. */
static bool open_deletion(struct command_call *call, size_t at, struct xdeletion *d)
{
    bool has_references = false;
    *d = (struct xdeletion){.references = DB_KEEPREF};
    if (!db_elements_open(call, call->words[1], DB_STREAM, &d->stream))
        return false;
    while (at < call->word_count) {
        if (!has_references && xreferences_parse(call, at, &d->references)) {
            has_references = true;
            at++;
        } else if (at + 1 < call->word_count && command_word_is(call, at, "IDS")) {
            if (!read_id_count(call, at + 1, d))
                return false;
            at = d->end;
        } else {
            reply_error_syntax(call->reply);
            return false;
        }
    }
    return d->references != DB_ACKED || !command_refuse_rmw(call);
}

static enum xdel_outcome delete_entry(struct xdeletion *d, struct xid id)
{
    struct db_elements *s = &d->stream;
    if (d->references == DB_ACKED &&
        (xid_compare(id, db_groups_delivered(s)) > 0 || db_groups_have_pending(s, id)))
        return XDEL_STILL_NEEDED;
    if (d->references == DB_DELREF && !db_groups_remove_pending(s, id))
        return XDEL_FAILED;
    int removed = db_stream_remove(s, id);
    if (removed <= 0)
        return removed == 0 ? XDEL_MISSING : XDEL_FAILED;
    d->has_deleted = true;
    return XDEL_DELETED;
}

/* As in Redis, an id counts as missing if it is not pending, whether or not its entry exists. */
static enum xdel_outcome acknowledge_and_delete(struct xdeletion *d, const struct db_group *g,
                                                struct xid id)
{
    struct xpending pending;
    if (!db_pending_get(g, id, &pending))
        return XDEL_MISSING;
    enum xdel_outcome outcome = db_pending_remove(g, id) ? delete_entry(d, id) : XDEL_FAILED;
    return outcome == XDEL_MISSING ? XDEL_DELETED : outcome;
}

/* The gate has counted the entries, but not the pending entries that go with them. */
static bool deletion_fits(struct xdeletion *d, bool acknowledges)
{
    struct bulk b = {};
    uint64_t groups = d->references == DB_DELREF ? db_group_count(&d->stream) : acknowledges;
    uint64_t pending = groups * (d->end - d->first);
    if (pending <= 1)
        return true;
    bulk_add_words(&b, d->stream.call);
    db_pending_count_removals(&b, &d->stream, pending);
    return bulk_admits(d->stream.call, &b, "name fewer entries at a time");
}

/* found: the stream and the group exist. g: the group that acknowledges, or NULL. */
static void delete_entries(struct xdeletion *d, bool found, const struct db_group *g)
{
    struct command_call *call = d->stream.call;
    if (found && (!xids_are_valid(call, d->first, d->end) || !deletion_fits(d, g != nullptr)))
        return;
    reply_list(call->reply, d->end - d->first);
    for (size_t i = d->first; i < d->end; i++) {
        struct xid id = XID_ZERO;
        enum xdel_outcome outcome = XDEL_MISSING;
        if (found && xid_parse(call->words[i], &id))
            outcome = g != nullptr ? acknowledge_and_delete(d, g, id) : delete_entry(d, id);
        if (outcome == XDEL_FAILED)
            return;
        reply_number(call->reply, outcome);
    }
    if (d->has_deleted)
        command_notify(call, EVENT_STREAM, "xdel", d->stream.key);
}

static void cmd_xdelex(struct command_call *call)
{
    struct xdeletion d;
    if (open_deletion(call, 2, &d))
        delete_entries(&d, db_elements_exist(&d.stream), nullptr);
}

static void cmd_xackdel(struct command_call *call)
{
    struct xdeletion d;
    struct db_group g;
    if (open_deletion(call, 3, &d))
        delete_entries(&d, db_group_find(&g, &d.stream, call->words[2]), &g);
}

const struct command commands_xdel[] = {
    {"XDEL", cmd_xdel, "stream", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST, .usage = "key id [id ...]",
     .summary = "Deletes stream entries, and returns how many existed."},
    {"XDELEX", cmd_xdelex, "stream", ACCESS_WRITE, .arity = -5, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST, .usage = "key [KEEPREF|DELREF|ACKED] IDS number id [id ...]",
     .summary = "Deletes stream entries, optionally only if all groups have acknowledged them.",
     .claims = claims_of_stream_removal},
    {"XACKDEL", cmd_xackdel, "stream", ACCESS_WRITE, .arity = -6,
     .keys = {KEY(1, "RW update delete")}, .flags = WRITE | FAST,
     .usage = "key group [KEEPREF|DELREF|ACKED] IDS number id [id ...]",
     .summary = "Acknowledges pending stream entries, and deletes them.",
     .claims = claims_of_stream_removal},
    {},
};
