/* Commands that add and remove the entries of a stream. */
#include "kv/client/session.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/stream.h"

/* With ~, a trim removes entries in such steps, so that few calls must write the state. */
#define TRIM_STEP          100u
#define TRIM_LIMIT_DEFAULT 10000

/* With peers, the low bits of a sequence number name the node. Clients in JavaScript keep the number in a double. */
#define NODE_BITS    32u
#define SEQUENCE_END (UINT64_C(1) << 53)

struct options {
    enum { TRIM_NOTHING, TRIM_BY_LENGTH, TRIM_BY_ID } trim;
    bool roughly, has_limit, only_existing;
    int64_t length, limit;
    struct xid least;
    size_t id_at; /* of XADD */
    enum { GIVEN_NOTHING, GIVEN_MS, GIVEN_ALL } given;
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
                memchr(word.data, '-', word.size - 2) == NULL;
    o->given = open ? GIVEN_MS : GIVEN_ALL;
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
    return true;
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

/* Returns how many of the oldest entries a trim removes. excess: how many are beyond its threshold. */
static uint64_t trim_count(const struct options *o, uint64_t length, uint64_t excess)
{
    if (o->limit != 0 && excess > (uint64_t)o->limit)
        excess = (uint64_t)o->limit;
    return !o->roughly || excess == length ? excess : excess - excess % TRIM_STEP;
}

static uint64_t trim_count_by_length(const struct options *o, uint64_t length)
{
    return trim_count(o, length, length > (uint64_t)o->length ? length - (uint64_t)o->length : 0);
}

/* Returns how many entries it has removed, or -1 after replying with an error. */
static int64_t trim_stream(struct xstream *s, const struct options *o)
{
    uint64_t length = parts_count(&s->entries);
    uint64_t count = o->trim == TRIM_BY_ID ? trim_count(o, length, xstream_before(s, o->least))
                                           : trim_count_by_length(o, length);
    if (count == 0)
        return 0;
    struct xstate state = parts_xstate(&s->entries);
    struct parts_walk w = parts_walk(&s->entries, 0);
    struct buffer names;
    struct part entry;
    buffer_init(&names, s->call->replica->allocator);
    for (uint64_t i = 0; i < count && parts_next(&w, &entry); i++)
        copied_add(&names, entry.name);
    state.removed += count;
    if (!xstream_has_memory(s->call, &names) || !xstream_put_state(s, &state)) {
        buffer_close(&names);
        return -1;
    }
    if (!xstream_remove_all(s, RECORD_XENTRY, &names))
        return -1;
    command_notify(s->call, EVENT_STREAM, "xtrim", s->key);
    return (int64_t)count;
}

static void trim(struct command_call *call)
{
    struct options o = {.trim = TRIM_NOTHING};
    struct xstream s;
    if (!read_options(call, false, &o) || !xstream_open(&s, call, call->words[1]))
        return;
    int64_t removed = trim_stream(&s, &o);
    if (removed >= 0)
        reply_number(call->reply, removed);
}

/* --- adding ---------------------------------------------------------------------------------- */

/* Raises an id to the next one that no other node makes. Leaves it as it is if there is no such id. */
static struct xid own_id(const struct replica *r, struct xid least, bool keeps_ms)
{
    const uint64_t step = UINT64_C(1) << NODE_BITS;
    /* The highest bit keeps these ids apart from those of the leader port. */
    uint64_t node = hash_mix(r->origin, 0) % step | step / 2;
    uint64_t sequence = least.sequence - least.sequence % step + node;
    if (least.sequence < SEQUENCE_END && sequence < least.sequence)
        sequence += step;
    if (sequence < SEQUENCE_END)
        return (struct xid){least.ms, sequence};
    return keeps_ms || least.ms == UINT64_MAX ? least : (struct xid){least.ms + 1, node};
}

/* Chooses the id of a new entry, or replies with an error. */
static bool choose_id(struct xstream *s, const struct options *o, struct xid *id)
{
    struct command_call *call = s->call;
    struct xid next = parts_xstate(&s->entries).last;
    if (!xid_increment(&next))
        return refuse(call,
                      "The stream has exhausted the last possible ID, unable to add more items");
    *id = o->given == GIVEN_NOTHING ? (struct xid){call->now.wall_ms, 0} : o->id;
    if (xid_compare(*id, next) < 0) {
        if (o->given == GIVEN_ALL || (o->given == GIVEN_MS && id->ms < next.ms))
            return refuse(
                call,
                "The ID specified in XADD is equal or smaller than the target stream top item");
        *id = next;
    }
    if (o->given != GIVEN_ALL && call->replica->has_peers && !call->session->of_leader_port)
        *id = own_id(call->replica, *id, o->given == GIVEN_MS);
    return true;
}

/* Writes the words after the id as an entry, or replies with an error. */
static bool put_entry(struct xstream *s, const struct options *o, struct xid id)
{
    struct command_call *call = s->call;
    uint8_t at[XID_BYTES];
    struct bytes name = xid_write(id, at);
    struct buffer value;
    buffer_init(&value, call->replica->allocator);
    for (size_t i = o->id_at + 1; i < call->word_count; i++)
        xentry_append(&value, call->words[i]);
    if (o->given == GIVEN_NOTHING && call->replica->has_peers && call->session->of_leader_port)
        xentry_mark_movable(&value);
    bool written =
        xstream_has_memory(call, &value) && command_admits_part(call, name, buffer_bytes(&value)) &&
        command_admits_parts(call, s->key, PARTS_HEAD_BYTES + XID_BYTES + buffer_size(&value)) &&
        xstream_put(s, RECORD_XENTRY, name, buffer_bytes(&value));
    buffer_close(&value);
    return written;
}

static void add(struct command_call *call)
{
    struct options o = {.trim = TRIM_NOTHING};
    struct xstream s;
    struct xid id;
    if (!read_options(call, true, &o))
        return;
    if (o.id_at + 3 > call->word_count || (call->word_count - o.id_at) % 2 == 0) {
        command_refuse_arity(call);
        return;
    }
    if (o.given == GIVEN_ALL && xid_compare(o.id, XID_ZERO) == 0) {
        refuse(call, "The ID specified in XADD must be greater than 0-0");
        return;
    }
    if (!xstream_open(&s, call, call->words[1]))
        return;
    if (o.only_existing && !xstream_exists(&s)) {
        reply_missing(call->reply);
        return;
    }
    bool trims =
        o.trim == TRIM_BY_ID ||
        (o.trim == TRIM_BY_LENGTH && trim_count_by_length(&o, parts_count(&s.entries) + 1) > 0);
    if (!choose_id(&s, &o, &id) || !put_entry(&s, &o, id))
        return;
    command_notify(call, EVENT_STREAM, "xadd", s.key);
    if (!trims || (xstream_refresh(&s) && trim_stream(&s, &o) >= 0))
        reply_xid(call->reply, id);
}

/* --- XDEL and XSETID ------------------------------------------------------------------------- */

/* The state goes first: without its last entry, the stream would have no part, and lose its expiry. */
static bool delete_entry(struct xstream *s, struct xid id)
{
    uint8_t name[XID_BYTES];
    struct xstate state = parts_xstate(&s->entries);
    state.removed++;
    if (xid_compare(id, state.deleted) > 0)
        state.deleted = id;
    return xstream_put_state(s, &state) && xstream_remove(s, RECORD_XENTRY, xid_write(id, name)) &&
           xstream_refresh(s);
}

static void delete_entries(struct command_call *call)
{
    struct xstream s;
    struct part entry;
    int64_t deleted = 0;
    if (!xstream_open(&s, call, call->words[1]) || (xstream_exists(&s) && !xids_are_valid(call, 2)))
        return;
    for (size_t i = 2; i < call->word_count; i++) {
        struct xid id = XID_ZERO;
        if (!xid_parse(call->words[i], &id) || !xstream_find(&s, id, &entry))
            continue;
        if (!delete_entry(&s, id))
            return;
        deleted++;
    }
    if (deleted > 0)
        command_notify(call, EVENT_STREAM, "xdel", s.key);
    reply_number(call->reply, deleted);
}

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

static void set_id(struct command_call *call)
{
    struct xstate given = {.removed = 0};
    struct xstream s;
    int64_t added = -1;
    if (!read_state(call, &given, &added) || !xstream_open(&s, call, call->words[1]))
        return;
    struct xstate old = parts_xstate(&s.entries);
    uint64_t length = parts_count(&s.entries);
    given.removed = added < 0 ? old.removed : (uint64_t)added - length;
    if (xid_compare(given.deleted, XID_ZERO) == 0)
        given.deleted = old.deleted;
    if (!xstream_exists(&s)) {
        refuse(call, "no such key");
    } else if (length > 0 && xid_compare(given.last, parts_xid_at(&s.entries, length - 1)) < 0) {
        refuse(call, "The ID specified in XSETID is smaller than the target stream top item");
    } else if (added >= 0 && (uint64_t)added < length) {
        refuse(call,
               "The entries_added specified in XSETID is smaller than the target stream length");
    } else if (xstream_put_state(&s, &given)) {
        command_notify(call, EVENT_STREAM, "xsetid", s.key);
        reply_ok(call->reply);
    }
}

const struct command commands_xadd[] = {
    {"XADD", add, "stream", ACCESS_WRITE, .arity = -5, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST,
     .usage = "key [NOMKSTREAM] [MAXLEN|MINID [~] threshold [LIMIT number]] *|id field value "
              "[field value ...]",
     .summary = "add an entry to a stream; answers its id"},
    {"XTRIM", trim, "stream", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | SLOW, .usage = "key MAXLEN|MINID [~] threshold [LIMIT number]",
     .summary = "remove the oldest entries; answers how many"},
    {"XDEL", delete_entries, "stream", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST, .usage = "key id [id ...]",
     .summary = "remove entries; answers how many there were"},
    {"XSETID", set_id, "stream", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST, .usage = "key id [ENTRIESADDED number] [MAXDELETEDID id]",
     .summary = "set the last id of a stream"},
    {0},
};
