/* Commands on the deadlines of hash fields. */
#include "field_words.h"

#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/db/fields.h"

/* What most of the commands reply for each field. */
enum field_outcome {
    FIELD_MISSING = -2,
    FIELD_HAS_NO_DEADLINE = -1,
    FIELD_UNCHANGED = 0,
    FIELD_CHANGED = 1,
    FIELD_DELETED = 2
};

static void look_ahead_of(const struct db_elements *hash, const struct field_words *w, size_t index,
                          size_t step)
{
    db_fields_look_ahead(hash, index, (struct db_range){w->first, w->end}, step);
}

/* --- reading deadlines --------------------------------------------------------------------- */

/* Like Redis, rounds up. */
static void reply_deadlines(struct command_call *call, uint64_t base_ms, uint64_t unit_ms)
{
    struct db_elements hash;
    struct db_element field;
    struct field_words w;
    if (!db_elements_read(call, call->words[1], DB_HASH, &hash) || !field_words_plain(call, &w))
        return;
    reply_list(call->reply, w.end - w.first);
    for (size_t i = w.first; i < w.end; i++) {
        look_ahead_of(&hash, &w, i, 1);
        uint64_t deadline_ms = db_field_deadline(&hash, call->words[i]);
        if (deadline_ms != 0)
            reply_number(call->reply, (int64_t)((deadline_ms - base_ms + unit_ms - 1) / unit_ms));
        else if (db_elements_get(&hash, call->words[i], &field))
            reply_number(call->reply, FIELD_HAS_NO_DEADLINE);
        else
            reply_number(call->reply, FIELD_MISSING);
    }
}

static void cmd_httl(struct command_call *call)
{
    reply_deadlines(call, call->now.wall_ms, 1000);
}

static void cmd_hpttl(struct command_call *call)
{
    reply_deadlines(call, call->now.wall_ms, 1);
}

static void cmd_hexpiretime(struct command_call *call)
{
    reply_deadlines(call, 0, 1000);
}

static void cmd_hpexpiretime(struct command_call *call)
{
    reply_deadlines(call, 0, 1);
}

/* --- changing deadlines -------------------------------------------------------------------- */

static bool deletes_fields(const struct command_call *call, const struct field_words *w)
{
    return w->expires_ms != 0 && w->expires_ms <= call->now.wall_ms;
}

/* old_ms: 0 = none, which counts as later than any time. */
static bool deadline_may_change(const struct field_words *w, uint64_t old_ms)
{
    switch (w->condition) {
    case FIELD_NX:
        return old_ms == 0;
    case FIELD_XX:
        return old_ms != 0;
    case FIELD_GT:
        return old_ms != 0 && w->expires_ms > old_ms;
    case FIELD_LT:
        return old_ms == 0 || w->expires_ms < old_ms;
    default:
        return true;
    }
}

/* Returns what the words do to a field that exists. */
static enum field_outcome judge_field(struct db_elements *hash, const struct field_words *w,
                                      struct bytes name)
{
    bool depends = w->persists || w->condition != FIELD_ALWAYS;
    uint64_t old_ms = depends ? db_field_deadline(hash, name) : 0;
    if (w->persists)
        return old_ms == 0 ? FIELD_HAS_NO_DEADLINE : FIELD_CHANGED;
    if (w->expires_ms == 0 || !deadline_may_change(w, old_ms))
        return FIELD_UNCHANGED;
    return deletes_fields(hash->call, w) ? FIELD_DELETED : FIELD_CHANGED;
}

static void notify_of_deadlines(const struct command_call *call, const struct field_words *w)
{
    if (deletes_fields(call, w))
        command_notify_removal(call, EVENT_HASH, "hdel", call->words[1]);
    else
        command_notify(call, EVENT_HASH, w->persists ? "hpersist" : "hexpire", call->words[1]);
}

/* Replies for each field with its outcome, or with its value. */
static void change_deadlines(struct db_elements *hash, const struct field_words *w, bool values)
{
    struct command_call *call = hash->call;
    struct db_element field;
    bool changed = false;
    if (!db_fields_admit_deadlines(hash, (struct db_range){w->first, w->end}, values))
        return;
    reply_list(call->reply, w->end - w->first);
    for (size_t i = w->first; i < w->end; i++) {
        struct bytes name = call->words[i];
        look_ahead_of(hash, w, i, 1);
        if (w->expires_ms != 0 && !db_field_uncover(hash, name))
            return;
        bool found = db_elements_get(hash, name, &field);
        if (values && found)
            reply_value(call->reply, field.value);
        else if (values)
            reply_missing(call->reply);
        enum field_outcome outcome = found ? judge_field(hash, w, name) : FIELD_MISSING;
        if (!values)
            reply_number(call->reply, outcome);
        if ((outcome == FIELD_CHANGED && !db_field_expire(hash, name, w->expires_ms)) ||
            (outcome == FIELD_DELETED && !db_elements_remove(hash, &field)))
            return;
        changed = changed || outcome >= FIELD_CHANGED;
    }
    if (changed)
        notify_of_deadlines(call, w);
}

static void expire_fields(struct command_call *call, enum command_time time)
{
    struct db_elements hash;
    struct field_words w;
    if (db_elements_open(call, call->words[1], DB_HASH, &hash) &&
        field_words_of_expire(call, time, &w))
        change_deadlines(&hash, &w, false);
}

static void cmd_hexpire(struct command_call *call)
{
    expire_fields(call, COMMAND_SECONDS);
}

static void cmd_hpexpire(struct command_call *call)
{
    expire_fields(call, COMMAND_MILLISECONDS);
}

static void cmd_hexpireat(struct command_call *call)
{
    expire_fields(call, COMMAND_UNIX_SECONDS);
}

static void cmd_hpexpireat(struct command_call *call)
{
    expire_fields(call, COMMAND_UNIX_MILLISECONDS);
}

static void cmd_hpersist(struct command_call *call)
{
    struct db_elements hash;
    struct field_words w;
    if (!db_elements_open(call, call->words[1], DB_HASH, &hash) || !field_words_plain(call, &w))
        return;
    w.persists = true;
    change_deadlines(&hash, &w, false);
}

static void cmd_hgetex(struct command_call *call)
{
    struct db_elements hash;
    struct field_words w;
    if (db_elements_open(call, call->words[1], DB_HASH, &hash) &&
        field_words_with_options(call, false, &w) && field_words_fit_reply(&hash, &w))
        change_deadlines(&hash, &w, true);
}

/* --- HSETEX -------------------------------------------------------------------------------- */

static bool hsetex_applies(struct db_elements *hash, const struct field_words *w)
{
    struct db_element field;
    for (size_t i = w->first; i < w->end && w->condition != FIELD_ALWAYS; i += 2) {
        if (db_elements_get(hash, hash->call->words[i], &field) != (w->condition == FIELD_XX))
            return false;
    }
    return true;
}

static bool hsetex_delete(struct db_elements *hash, const struct field_words *w)
{
    struct db_element field;
    bool done = true;
    for (size_t i = w->first; done && i < w->end; i += 2) {
        struct bytes name = hash->call->words[i];
        done = db_elements_get(hash, name, &field) ? db_elements_remove(hash, &field)
                                                   : db_field_remove_due(hash, name);
    }
    return done;
}

static bool hsetex_put(struct db_elements *hash, const struct field_words *w)
{
    struct command_call *call = hash->call;
    size_t word_count = call->word_count;
    call->word_count = w->end; /* options may follow the fields */
    bool done = db_elements_admit(hash, w->first, 2);
    call->word_count = word_count;
    for (size_t i = w->first; done && i < w->end; i += 2) {
        look_ahead_of(hash, w, i, 2);
        done = db_field_put(hash, call->words[i], call->words[i + 1],
                            w->keeps ? db_field_deadline(hash, call->words[i]) : w->expires_ms);
    }
    return done;
}

static void cmd_hsetex(struct command_call *call)
{
    struct db_elements hash;
    struct field_words w;
    if (!field_words_with_options(call, true, &w) ||
        !db_elements_open(call, call->words[1], DB_HASH, &hash))
        return;
    if (!hsetex_applies(&hash, &w)) {
        reply_number(call->reply, 0);
        return;
    }
    if (!(deletes_fields(call, &w) ? hsetex_delete : hsetex_put)(&hash, &w))
        return;
    command_notify(call, EVENT_HASH, "hset", hash.key);
    if (w.expires_ms != 0)
        notify_of_deadlines(call, &w);
    reply_number(call->reply, 1);
}

#define FIELDS_USAGE "FIELDS numfields field [field ...]"

enum {
    READS_DEADLINES = READONLY | FAST | BY_NAME | DEADLINES,
    WRITES_DEADLINES = WRITE | READS_FIRST | FAST | BY_NAME | DEADLINES
};

const struct command commands_field_expiry[] = {
    {"HEXPIRE", cmd_hexpire, "hash", ACCESS_WRITE, .arity = -6, .keys = {KEY(1, "RW update")},
     .flags = WRITES_DEADLINES, .usage = "key seconds [NX|XX|GT|LT] " FIELDS_USAGE,
     .summary = "Lets hash fields expire after some seconds."},
    {"HPEXPIRE", cmd_hpexpire, "hash", ACCESS_WRITE, .arity = -6, .keys = {KEY(1, "RW update")},
     .flags = WRITES_DEADLINES, .usage = "key ms [NX|XX|GT|LT] " FIELDS_USAGE,
     .summary = "Lets hash fields expire after some milliseconds."},
    {"HEXPIREAT", cmd_hexpireat, "hash", ACCESS_WRITE, .arity = -6, .keys = {KEY(1, "RW update")},
     .flags = WRITES_DEADLINES, .usage = "key unix-seconds [NX|XX|GT|LT] " FIELDS_USAGE,
     .summary = "Lets hash fields expire at a Unix time in seconds."},
    {"HPEXPIREAT", cmd_hpexpireat, "hash", ACCESS_WRITE, .arity = -6, .keys = {KEY(1, "RW update")},
     .flags = WRITES_DEADLINES, .usage = "key unix-ms [NX|XX|GT|LT] " FIELDS_USAGE,
     .summary = "Lets hash fields expire at a Unix time in milliseconds."},
    {"HTTL", cmd_httl, "hash", ACCESS_READ, .arity = -5, .keys = {KEY(1, "RO access")},
     .flags = READS_DEADLINES, .usage = "key " FIELDS_USAGE,
     .summary = "Returns the seconds until hash fields expire."},
    {"HPTTL", cmd_hpttl, "hash", ACCESS_READ, .arity = -5, .keys = {KEY(1, "RO access")},
     .flags = READS_DEADLINES, .usage = "key " FIELDS_USAGE,
     .summary = "Returns the milliseconds until hash fields expire."},
    {"HEXPIRETIME", cmd_hexpiretime, "hash", ACCESS_READ, .arity = -5,
     .keys = {KEY(1, "RO access")}, .flags = READS_DEADLINES, .usage = "key " FIELDS_USAGE,
     .summary = "Returns the Unix time in seconds at which hash fields expire."},
    {"HPEXPIRETIME", cmd_hpexpiretime, "hash", ACCESS_READ, .arity = -5,
     .keys = {KEY(1, "RO access")}, .flags = READS_DEADLINES, .usage = "key " FIELDS_USAGE,
     .summary = "Returns the Unix time in milliseconds at which hash fields expire."},
    {"HPERSIST", cmd_hpersist, "hash", ACCESS_WRITE, .arity = -5, .keys = {KEY(1, "RW update")},
     .flags = WRITES_DEADLINES, .usage = "key " FIELDS_USAGE,
     .summary = "Removes the expiry of hash fields."},
    {"HGETEX", cmd_hgetex, "hash", ACCESS_WRITE, .arity = -5, .keys = {KEY(1, "RW access update")},
     .flags = WRITES_DEADLINES | LONG,
     .usage = "key [EX s|PX ms|EXAT s|PXAT ms|PERSIST] " FIELDS_USAGE,
     .summary = "Returns the values of hash fields, and sets or removes their expiry."},
    {"HSETEX", cmd_hsetex, "hash", ACCESS_WRITE, .arity = -6, .keys = {KEY(1, "RW update")},
     .flags = WRITES_DEADLINES | GROWS,
     .usage = "key [FNX|FXX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL] FIELDS numfields field value "
              "[field value ...]",
     .summary = "Sets fields of a hash, with one expiry for all.", .claims = claims_of_hsetex},
    {},
};
