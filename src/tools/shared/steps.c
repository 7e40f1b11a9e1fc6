#include "steps.h"

#include "kv/base/fields.h"

#include "kv/options/escape.h"

#include <inttypes.h>
#include <stdarg.h>

#define LINE_BYTES 2560u

/* It is clearly a mistake to replace keys by none, or at least so many by less than a tenth of them. */
#define MANY_KEYS 100u

static void add_line(char lines[STEPS_TEXT_BYTES], const char *who, const char *text)
{
    char line[LINE_BYTES], shown[LINE_BYTES + 1];
    snprintf(line, sizeof line, "%s%s%s", who != nullptr ? who : "", who != nullptr ? ": " : "",
             text);
    escape_text(shown, LINE_BYTES, line, strlen(line), ESCAPE_TEXT);
    size_t used = strlen(lines), size = strlen(shown);
    memcpy(shown + size, "\n", 2);
    if (strstr(lines, shown) == nullptr && used + size + 2 <= STEPS_TEXT_BYTES)
        memcpy(lines + used, shown, size + 2);
}

int steps_object(struct steps *s, int status, const char *who, const char *format, ...)
{
    char text[LINE_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    add_line(s->obstacles, who, text);
    s->status = s->status != 0 ? s->status : status;
    return status;
}

void steps_add(struct steps *s, const struct steps *more)
{
    size_t used = strlen(s->obstacles);
    snprintf(s->obstacles + used, STEPS_TEXT_BYTES - used, "%s", more->obstacles);
    s->status = s->status != 0 ? s->status : more->status;
}

bool steps_take_failure(struct steps *s, const struct remote *r, const char *advice)
{
    if (r->status != 0 && advice != nullptr)
        steps_object(s, r->status, r->name, "%s (%s)", r->io.reason, advice);
    else if (r->status != 0)
        steps_object(s, r->status, r->name, "%s", r->io.reason);
    return r->status == 0;
}

bool steps_shrinks(uint64_t keys, uint64_t replacements)
{
    return replacements == 0 || (keys >= MANY_KEYS && replacements < keys / 10);
}

void steps_would_delete(struct steps *s, const struct deletion *d)
{
    char text[LINE_BYTES];
    if (d->keys == 0)
        return;
    if (steps_shrinks(d->keys, d->replacements)) {
        steps_object(s, STATUS_FAILED, d->who,
                     "it would lose its data (keys: %" PRIu64
                     "), and get almost none (keys: %" PRIu64 "). %s",
                     d->keys, d->replacements,
                     d->way != nullptr ? d->way
                                       : "Are FROM and TO swapped? If not, send it FLUSHALL first");
    } else if (!d->has_consent) {
        steps_object(s, STATUS_FAILED, d->who, "%s (keys: %" PRIu64 "). To delete them, add %s",
                     d->doubt != nullptr ? d->doubt : "it is not empty", d->keys, d->consent);
    } else {
        snprintf(text, sizeof text, "%s deletes its data (keys: %" PRIu64 ")", d->consent, d->keys);
        add_line(s->deletions, d->who, text);
    }
}

int steps_go_ahead(struct steps *s, FILE *messages)
{
    return steps_go_ahead_as(s, messages, "simple-kv");
}

int steps_go_ahead_as(struct steps *s, FILE *messages, const char *speaker)
{
    int status = s->status;
    for (struct bytes lines = bytes_text(status != 0 ? s->obstacles : s->deletions);
         lines.size > 0;) {
        struct bytes line = bytes_take_until(&lines, '\n');
        fprintf(messages, "%s%s%.*s\n", status != 0 ? speaker : "", status != 0 ? ": " : "",
                (int)line.size, line.data);
    }
    *s = (struct steps){};
    return status;
}

uint64_t steps_undo_ms(struct remote *node)
{
    uint64_t oldest_ms =
        fields_number(remote_try(node, "INFO simple-kv").text, "history_oldest_ms");
    uint64_t now_ms =
        fields_number(remote_try(node, "INFO server").text, "server_time_usec") / 1000;
    return oldest_ms != 0 && oldest_ms <= now_ms ? now_ms : 0;
}

bool steps_confirm(struct remote *node)
{
    return remote_run(node, "TRANSFER CONFIRM");
}
