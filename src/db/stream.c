/* Reads and writes the entries and the state of a stream. */
#include "kv/db/stream.h"

#include "kv/data/replica.h"

bool xstream_open(struct xstream *s, struct command_call *call, struct bytes key)
{
    s->call = call;
    s->key = key;
    return xstream_refresh(s);
}

bool xstream_read(struct xstream *s, struct command_call *call, struct bytes key)
{
    s->call = call;
    s->key = key;
    return command_read_parts(call, key, RECORD_XENTRY, &s->entries);
}

bool xstream_refresh(struct xstream *s)
{
    return command_parts(s->call, s->key, RECORD_XENTRY, &s->entries);
}

uint64_t xstream_before(struct xstream *s, struct xid id)
{
    uint8_t name[XID_BYTES];
    return parts_before_name(&s->entries, xid_write(id, name));
}

uint64_t xstream_up_to(struct xstream *s, struct xid id)
{
    return xid_increment(&id) ? xstream_before(s, id) : parts_count(&s->entries);
}

bool xstream_find(const struct xstream *s, struct xid id, struct part *entry)
{
    uint8_t name[XID_BYTES];
    return parts_find(&s->entries, xid_write(id, name), entry);
}

/* --- writing --------------------------------------------------------------------------------- */

bool xstream_put(struct xstream *s, enum record_kind kind, struct bytes name, struct bytes value)
{
    return command_put_part(s->call, s->key, kind, name, value);
}

bool xstream_put_state(struct xstream *s, const struct xstate *state)
{
    uint8_t value[XSTATE_BYTES];
    return xstream_put(s, RECORD_XSTATE, bytes_text(""), xstate_write(state, value));
}

bool xstream_remove(struct xstream *s, enum record_kind kind, struct bytes name)
{
    struct record rec = {.key = s->key,
                         .part = name,
                         .database = s->call->database,
                         .tombstone = true,
                         .kind = (uint8_t)kind};
    if (replica_write_part(s->call->replica, s->call->now, &rec) == 0)
        return true;
    reply_error(s->call->reply, "out of memory; not everything was written");
    return false;
}

bool xstream_remove_all(struct xstream *s, enum record_kind kind, struct buffer *names)
{
    struct bytes rest = buffer_bytes(names), name;
    bool removed = xstream_has_memory(s->call, names);
    while (removed && copied_next(&rest, &name))
        removed = xstream_remove(s, kind, name);
    buffer_close(names);
    return removed;
}

bool xstream_has_memory(struct command_call *call, const struct buffer *b)
{
    if (buffer_failed(b))
        reply_error(call->reply, "out of memory");
    return !buffer_failed(b);
}

/* --- replies --------------------------------------------------------------------------------- */

void reply_xentry(struct reply *r, const struct part *entry)
{
    struct bytes rest = entry->value, text;
    uint64_t count = 0;
    while (xentry_next(&rest, &text))
        count++;
    reply_list(r, 2);
    reply_xid(r, xid_read(entry->name.data));
    reply_list(r, count);
    for (rest = entry->value; xentry_next(&rest, &text);)
        reply_value(r, text);
}

bool reply_xentries(struct command_call *call, struct parts_walk walk, uint64_t count,
                    const struct reply_mark *begin)
{
    struct part entry;
    reply_list(call->reply, count);
    for (; count > 0 && parts_next(&walk, &entry); count--) {
        reply_xentry(call->reply, &entry);
        if (begin != NULL && command_refuse_long_reply(call, begin))
            return false;
    }
    return true;
}
