/* Replies with ids and entries, and with the errors that several commands on streams have. */
#include "streams.h"

/* Formats by hand for speed: every entry of a reply runs this. */
void reply_xid(struct reply *r, struct xid id)
{
    uint8_t text[2 * BYTES_DIGITS_MAX + 1];
    size_t size = bytes_print_u64(id.ms, text);
    text[size++] = '-';
    size += bytes_print_u64(id.sequence, text + size);
    reply_value(r, bytes_of(text, size));
}

void reply_xentry(struct reply *r, const struct db_element *entry)
{
    struct bytes rest = entry->value, text;
    uint64_t count = 0;
    while (xentry_next(&rest, &text))
        count++;
    reply_list(r, 2);
    reply_xid(r, db_entry_id(entry));
    reply_list(r, count);
    for (rest = entry->value; xentry_next(&rest, &text);)
        reply_value(r, text);
}

bool reply_xentries(struct command_call *call, struct db_walk walk, const struct reply_mark *begin)
{
    struct db_element entry;
    reply_list(call->reply, walk.left);
    while (db_elements_next(&walk, &entry)) {
        reply_xentry(call->reply, &entry);
        if (begin != nullptr && command_refuse_long_reply(call, begin))
            return false;
    }
    return true;
}

bool xstream_has_memory(struct command_call *call, const struct buffer *b)
{
    if (buffer_failed(b))
        bulk_refuse_scratch(call);
    return !buffer_failed(b);
}

bool group_open(struct db_group *g, struct db_elements *s, struct command_call *call)
{
    if (!db_elements_read(call, call->words[1], DB_STREAM, s))
        return false;
    if (db_group_find(g, s, call->words[2]))
        return true;
    reply_coded_error(call->reply, "NOGROUP", "No such key '%.*s' or consumer group '%.*s'",
                      XQUOTED(s->key), XQUOTED(g->name));
    return false;
}

void group_refuse_missing(const struct db_group *g)
{
    reply_coded_error(g->stream->call->reply, "NOGROUP",
                      "No such consumer group '%.*s' for key name '%.*s'", XQUOTED(g->name),
                      XQUOTED(g->stream->key));
}
