/* Writes the lines that MONITOR shows, in the form of Redis. */
#include "kv/client/monitor.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/pubsub.h"
#include "kv/data/replica.h"

#include <inttypes.h>

bool monitor_begin(struct session *s)
{
    struct subscriber *subscriber = pubsub_subscriber(s);
    if (subscriber != nullptr && !monitor_is_on(s)) {
        list_push_back(&s->clients->monitors, &subscriber->monitoring);
        s->clients->observers++;
    }
    return subscriber != nullptr;
}

bool monitor_is_on(const struct session *s)
{
    return s->subscriber != nullptr && !list_is_empty(&s->subscriber->monitoring);
}

static void append_quoted(struct buffer *line, struct bytes word)
{
    static const char special[] = "\\\"\n\r\t\a\b", letters[] = "\\\"nrtab";
    buffer_append(line, bytes_text(" \""));
    for (size_t i = 0; i < word.size; i++) {
        const char *found = memchr(special, word.data[i], sizeof special - 1);
        if (found != nullptr)
            buffer_printf(line, "\\%c", letters[found - special]);
        else if (word.data[i] < ' ' || word.data[i] > '~')
            buffer_printf(line, "\\x%02x", word.data[i]);
        else
            buffer_append(line, bytes_of(word.data + i, 1));
    }
    buffer_append(line, bytes_text("\""));
}

/* Appends the line, and a NUL. */
static void describe(struct buffer *line, const struct command_call *call)
{
    char theirs[64] = "lua", ours[64];
    const char *name = call->command->name; /* after rename-command, the first word differs */
    bool secret = strcmp(name, "AUTH") == 0 || strcmp(name, "HELLO") == 0;
    if (!call->in_script)
        session_addresses(call->session, theirs, ours, sizeof ours);
    buffer_printf(line, "%" PRIu64 ".%03u000 [%u %s]", call->now.wall_ms / 1000,
                  (unsigned)(call->now.wall_ms % 1000), call->session->database, theirs);
    for (size_t i = 0; i < call->word_count; i++)
        append_quoted(line, secret && i > 0 ? bytes_text("(redacted)") : call->words[i]);
    buffer_append(line, bytes_of("", 1));
}

static void send_line(struct session *s, struct moment now, const struct buffer *line)
{
    struct buffer text;
    struct reply reply;
    buffer_init(&text, s->clients->replica->allocator);
    reply_init(&reply, &text, s->form);
    if (!buffer_failed(line))
        reply_status(&reply, (const char *)buffer_bytes(line).data);
    pubsub_send(s, now, buffer_failed(line) ? line : &text);
    buffer_close(&text);
}

void monitor_show(const struct command_call *call)
{
    struct buffer line;
    const struct command *row = command_row_of(call);
    if ((row->flags & COMMAND_ADMIN) != 0 ||
        (row->parent != nullptr && row->access == ACCESS_ADMIN))
        return;
    buffer_init(&line, call->replica->allocator);
    describe(&line, call);
    list_for_each (item, &call->clients->monitors) {
        struct session *s = container_of(item, struct subscriber, monitoring)->session;
        if (s != call->session && s != call->session->caller)
            send_line(s, call->now, &line);
    }
    buffer_close(&line);
}
