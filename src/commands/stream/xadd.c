/* Commands that add entries to a stream, trim it, and set its last id. */
#include "kv/commands/table.h"
#include "streams.h"

/* With ~, a trim removes entries in steps of so many entries or bytes, as Redis does. So few calls must write the state. */
#define TRIM_STEP          100u
#define TRIM_STEP_BYTES    4096u
#define TRIM_LIMIT_DEFAULT 10000

struct options {
    enum { TRIM_NOTHING, TRIM_BY_LENGTH, TRIM_BY_ID } trim;
    bool roughly, has_limit, has_references, only_existing;
    enum db_references references;
    int64_t length, limit;
    struct xid least;
    size_t id_at; /* of XADD */
    enum db_id_given given;
    struct xid id;
};

/* --- words ----------------------------------------------------------------------------------- */

static bool refuse(struct command_call *call, const char *text)
{
    reply_error(call->reply, "%s", text);
    return false;
}

/* Reads MAXLEN or MINID at words[*at], and moves to its last word. */
static bool read_threshold(struct command_call *call, size_t *at, struct options *o)
{
    if (o->trim != TRIM_NOTHING)
        return refuse(call,
                      "syntax error, MAXLEN and MINID options at the same time are not compatible");
    o->trim = command_word_is(call, (*at)++, "MAXLEN") ? TRIM_BY_LENGTH : TRIM_BY_ID;
    if (*at + 1 < call->word_count) {
        o->roughly = command_word_is(call, *at, "~");
        *at += o->roughly || command_word_is(call, *at, "=");
    }
    if (o->trim == TRIM_BY_ID)
        return xid_of_word(call, call->words[*at], &o->least);
    return command_integer(call, *at, &o->length) &&
           (o->length >= 0 || refuse(call, "The MAXLEN argument must be >= 0."));
}

static bool read_id(struct command_call *call, struct bytes word, struct options *o)
{
    if (bytes_equal(word, bytes_text("*")))
        return true;
    bool open = word.size > 2 && memcmp(word.data + word.size - 2, "-*", 2) == 0 &&
                memchr(word.data, '-', word.size - 2) == nullptr;
    o->given = open ? DB_ID_MS : DB_ID_ALL;
    return xid_of_word(call, bytes_of(word.data, word.size - (open ? 2 : 0)), &o->id);
}

static bool options_fit(struct command_call *call, bool adds, struct options *o)
{
    if (o->limit != 0 && o->trim == TRIM_NOTHING)
        return refuse(call,
                      "syntax error, LIMIT cannot be used without specifying a trimming strategy");
    if (!adds && o->trim == TRIM_NOTHING)
        return refuse(call, "syntax error, XTRIM must be called with a trimming strategy");
    if (o->has_limit && !o->roughly)
        return refuse(call, "syntax error, LIMIT cannot be used without the special ~ option");
    if (!o->has_limit && o->roughly)
        o->limit = TRIM_LIMIT_DEFAULT;
    /* As in Redis, DELREF and ACKED do not trim in steps: ~ only sets their limit. */
    o->roughly = o->roughly && o->references == DB_KEEPREF;
    return o->references != DB_ACKED || !command_refuse_rmw(call);
}

/* Reads the options of XADD and its id, or those of XTRIM. Or replies with an error. */
static bool read_options(struct command_call *call, bool adds, struct options *o)
{
    size_t i = 2;
    for (; i < call->word_count; i++) {
        bool more = i + 1 < call->word_count, valid = true;
        if (more && (command_word_is(call, i, "MAXLEN") || command_word_is(call, i, "MINID"))) {
            valid = read_threshold(call, &i, o);
        } else if (more && command_word_is(call, i, "LIMIT")) {
            o->has_limit = true;
            valid = command_integer(call, ++i, &o->limit) &&
                    (o->limit >= 0 || refuse(call, "The LIMIT argument must be >= 0."));
        } else if (!o->has_references && xreferences_parse(call, i, &o->references)) {
            o->has_references = true;
        } else if (!adds) {
            reply_error_syntax(call->reply);
            valid = false;
        } else if (command_word_is(call, i, "NOMKSTREAM")) {
            o->only_existing = true;
        } else {
            break;
        }
        if (!valid)
            return false;
    }
    o->id_at = i;
    return (i == call->word_count || read_id(call, call->words[i], o)) &&
           options_fit(call, adds, o);
}

/* --- trimming -------------------------------------------------------------------------------- */

static bool fills_a_step(struct db_elements *s, struct db_range range)
{
    struct db_walk w = db_stream_walk_ids(s, range);
    struct db_element entry;
    uint64_t bytes = 0;
    while (bytes < TRIM_STEP_BYTES && db_elements_next(&w, &entry))
        bytes += entry.value.size;
    return bytes >= TRIM_STEP_BYTES;
}

static uint64_t excess_by_length(const struct options *o, uint64_t length)
{
    return length > (uint64_t)o->length ? length - (uint64_t)o->length : 0;
}

/* Returns how many entries a trim removes at most. */
static uint64_t trim_count(struct db_elements *s, const struct options *o)
{
    uint64_t length = db_elements_count(s);
    uint64_t excess =
        o->trim == TRIM_BY_ID ? db_stream_before(s, o->least) : excess_by_length(o, length);
    if (o->limit != 0 && excess > (uint64_t)o->limit)
        excess = (uint64_t)o->limit;
    if (!o->roughly || excess == length)
        return excess;
    struct db_range rest = {excess - excess % TRIM_STEP, excess};
    return fills_a_step(s, rest) ? excess : rest.first;
}

/* Returns false if XADD need not trim at this length. To measure a step, it must read all entries of the step. So it does
 * this only when their number has doubled. */
static bool trim_is_due(const struct options *o, uint64_t length)
{
    uint64_t excess = excess_by_length(o, length);
    if (o->trim == TRIM_BY_ID)
        return true;
    return excess > 0 &&
           (!o->roughly || excess >= TRIM_STEP || excess == length || (excess & (excess - 1)) == 0);
}

/* For each entry that ACKED keeps, it removes a later one. */
static struct db_trim trim_of(struct db_elements *s, const struct options *o)
{
    struct db_trim trim = {.most = trim_count(s, o), .references = o->references};
    if (trim.most > 0)
        trim.end = o->trim == TRIM_BY_ID ? db_stream_before(s, o->least) : db_elements_count(s);
    return trim;
}

/* XADD asks before it adds its entry, which makes the trim only a step longer. */
static bool admits_trim(struct db_elements *s, const struct options *o)
{
    struct db_trim trim = trim_of(s, o);
    return db_stream_admits_trim(s, &trim);
}

/* Returns how many entries it has removed, or -1 after replying with an error. */
static int64_t trim_stream(struct db_elements *s, const struct options *o)
{
    struct db_trim trim = trim_of(s, o);
    int64_t removed = trim.most == 0 ? 0 : db_stream_trim(s, &trim);
    if (removed > 0)
        command_notify(s->call, EVENT_STREAM, "xtrim", s->key);
    return removed;
}

static void cmd_xtrim(struct command_call *call)
{
    struct options o = {.trim = TRIM_NOTHING};
    struct db_elements s;
    if (!read_options(call, false, &o) || !db_elements_open(call, call->words[1], DB_STREAM, &s))
        return;
    int64_t removed = admits_trim(&s, &o) ? trim_stream(&s, &o) : -1;
    if (removed >= 0)
        reply_number(call->reply, removed);
}

/* --- adding ---------------------------------------------------------------------------------- */

static void cmd_xadd(struct command_call *call)
{
    struct options o = {.trim = TRIM_NOTHING};
    struct db_elements s;
    if (!read_options(call, true, &o))
        return;
    if (o.id_at + 3 > call->word_count || (call->word_count - o.id_at) % 2 == 0) {
        command_refuse_arity(call);
        return;
    }
    if (o.given == DB_ID_ALL && xid_compare(o.id, XID_ZERO) == 0) {
        refuse(call, "The ID specified in XADD must be greater than 0-0");
        return;
    }
    if (!db_elements_open(call, call->words[1], DB_STREAM, &s))
        return;
    if (o.only_existing && !db_elements_exist(&s)) {
        reply_missing(call->reply);
        return;
    }
    bool trims = o.trim != TRIM_NOTHING && trim_is_due(&o, db_elements_count(&s) + 1);
    if ((trims && !admits_trim(&s, &o)) || !db_stream_add(&s, o.given, &o.id, o.id_at + 1))
        return;
    command_notify(call, EVENT_STREAM, "xadd", s.key);
    if (!trims || trim_stream(&s, &o) >= 0)
        reply_xid(call->reply, o.id);
}

/* --- XSETID ---------------------------------------------------------------------------------- */

/* Reads the words of XSETID, or replies with an error. */
static bool read_state(struct command_call *call, struct xstate *given, int64_t *added)
{
    bool valid = xid_of_word(call, call->words[2], &given->last);
    for (size_t i = 3; valid && i < call->word_count; i += 2) {
        bool more = i + 1 < call->word_count;
        if (more && command_word_is(call, i, "ENTRIESADDED")) {
            valid = command_integer(call, i + 1, added) &&
                    (*added >= 0 || refuse(call, "entries_added must be positive"));
        } else if (more && command_word_is(call, i, "MAXDELETEDID")) {
            valid = xid_of_word(call, call->words[i + 1], &given->deleted) &&
                    (xid_compare(given->last, given->deleted) >= 0 ||
                     refuse(call, "The ID specified in XSETID is smaller than the provided "
                                  "max_deleted_entry_id"));
        } else {
            reply_error_syntax(call->reply);
            valid = false;
        }
    }
    return valid;
}

static void cmd_xsetid(struct command_call *call)
{
    struct xstate given = {.removed = 0};
    struct db_elements s;
    int64_t added = -1;
    if (!read_state(call, &given, &added) || !db_elements_open(call, call->words[1], DB_STREAM, &s))
        return;
    struct xstate old = db_stream_state(&s);
    uint64_t length = db_elements_count(&s);
    given.removed = added < 0 ? old.removed : (uint64_t)added - length;
    if (xid_compare(given.deleted, XID_ZERO) == 0)
        given.deleted = old.deleted;
    if (!db_elements_exist(&s)) {
        refuse(call, "no such key");
    } else if (xid_compare(given.last, old.deleted) < 0) {
        refuse(call, "The ID specified in XSETID is smaller than current max_deleted_entry_id");
    } else if (db_stream_up_to(&s, given.last) < length) {
        refuse(call, "The ID specified in XSETID is smaller than the target stream top item");
    } else if (added >= 0 && (uint64_t)added < length) {
        refuse(call,
               "The entries_added specified in XSETID is smaller than the target stream length");
    } else if (db_stream_put_state(&s, &given)) {
        command_notify(call, EVENT_STREAM, "xsetid", s.key);
        reply_ok(call->reply);
    }
}

const struct command commands_xadd[] = {
    {"XADD", cmd_xadd, "stream", ACCESS_WRITE, .arity = -5, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST,
     .usage = "key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [MAXLEN|MINID [~] threshold [LIMIT number]] "
              "*|id field value [field value ...]",
     .summary = "Adds an entry to a stream, and returns its ID.",
     .claims = claims_of_stream_removal},
    {"XTRIM", cmd_xtrim, "stream", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | SLOW,
     .usage = "key MAXLEN|MINID [~] threshold [LIMIT number] [KEEPREF|DELREF|ACKED]",
     .summary = "Removes the oldest entries of a stream, and returns their number.",
     .claims = claims_of_stream_removal},
    {"XSETID", cmd_xsetid, "stream", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST, .usage = "key id [ENTRIESADDED number] [MAXDELETEDID id]",
     .summary = "Sets the last ID of a stream."},
    {},
};
