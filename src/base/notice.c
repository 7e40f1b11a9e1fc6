/* A bounded queue of notices. */
#include "kv/base/notice.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

void notice_add(struct notices *n, enum notice_level level, const char *format, ...)
{
    if (n->count == NOTICES_MAX) {
        n->dropped++;
        return;
    }
    struct notice *notice = &n->queue[(n->first + n->count++) % NOTICES_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(notice->text, sizeof notice->text, format, arguments);
    va_end(arguments);
    notice->level = level;
}

void notice_warn_once(struct notices *n, uint64_t mono_ms, const char *cause, const char *format,
                      ...)
{
    char text[NOTICE_TEXT_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    cause = cause == nullptr ? text : cause;
    for (uint32_t i = 0; i < NOTICE_REPEATS_MAX; i++) {
        const struct notice_repeat *r = &n->repeats[i];
        if (strcmp(r->cause, cause) == 0 && mono_ms - r->mono_ms < NOTICE_QUIET_MS)
            return;
    }
    struct notice_repeat *r = &n->repeats[n->repeats_next];
    n->repeats_next = (n->repeats_next + 1) % NOTICE_REPEATS_MAX;
    snprintf(r->cause, sizeof r->cause, "%s", cause);
    r->mono_ms = mono_ms;
    notice_add(n, NOTICE_WARN, "%s", text);
}

bool notice_take(struct notices *n, struct notice *out)
{
    if (n->count == 0) {
        if (n->dropped == 0)
            return false;
        out->level = NOTICE_WARN;
        snprintf(out->text, sizeof out->text, "%llu further events were not logged",
                 (unsigned long long)n->dropped);
        n->dropped = 0;
        return true;
    }
    *out = n->queue[n->first];
    n->first = (n->first + 1) % NOTICES_MAX;
    n->count--;
    return true;
}

void notice_join(char *text, size_t size, const char *sentence)
{
    size_t used = strlen(text);
    if (sentence[0] != '\0')
        snprintf(text + used, size - used, "%s%s", used == 0 ? "" : ". ", sentence);
}
