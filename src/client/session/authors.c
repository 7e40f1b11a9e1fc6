#include "kv/client/authors.h"

#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/data/replica.h"

#include <stdarg.h>
#include <stdio.h>

#define AUTHOR_ADDRESS_BYTES 128u

/* Without the port, the repeats of a client with short connections are equal, and the timeline folds them. */
static void author_write_host(const struct session *s, char host[AUTHOR_ADDRESS_BYTES])
{
    char ours[AUTHOR_ADDRESS_BYTES];
    session_addresses(s, host, ours, sizeof ours);
    size_t end = strlen(host);
    while (end > 0 && host[end] != ':')
        end--;
    if (end > 0)
        host[end] = '\0';
}

static bool author_is_noted(const struct notices *n, const char *text)
{
    for (uint32_t i = 0; i < n->count; i++) {
        if (strcmp(n->queue[(n->first + i) % NOTICES_MAX].text, text) == 0)
            return true;
    }
    return false;
}

struct author author_of(const struct command_call *call)
{
    struct author a = {.notices = &call->replica->notices};
    const struct user *user = call->session->user;
    const struct bytes name = user != nullptr ? user->name : bytes_text("");
    char host[AUTHOR_ADDRESS_BYTES];
    author_write_host(call->session, host);
    snprintf(a.text, sizeof a.text, AUTHOR_PREFIX "%.*s\" at %s", AUTHOR_NAME(name),
             host[0] != '\0' ? host : "an unknown address");
    return a;
}

void author_note(struct author author, enum deed deed, const char *format, ...)
{
    struct notices *notices = author.notices;
    char text[NOTICE_TEXT_BYTES];
    va_list arguments;
    const int size = snprintf(text, sizeof text, "%c%s ", (char)deed, author.text);
    va_start(arguments, format);
    vsnprintf(text + size, sizeof text - (size_t)size, format, arguments);
    va_end(arguments);
    if (author_is_noted(notices, text))
        return;
    /* A pipeline of changes must leave room for flushes, and these for warnings. */
    if (notices->count >= (deed == DEED_FLUSH ? NOTICES_MAX * 3 / 4 : NOTICES_MAX / 2))
        notices->dropped++;
    else
        notice_add(notices, NOTICE_DEBUG, "%s", text);
}
