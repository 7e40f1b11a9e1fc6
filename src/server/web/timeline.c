/* Keeps the rows in order, and within their limits. */
#include "timeline.h"

#include "kv/server/log.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

/* The records of one FLUSHALL can differ by so much. */
#define TIMELINE_SAME_MS 100U

static void timeline_insert(struct timeline *t, const struct timeline_row *row)
{
    uint32_t at = t->count++;
    for (; at > 0 && t->rows[at - 1].mono_ms > row->mono_ms; at--)
        t->rows[at] = t->rows[at - 1];
    t->rows[at] = *row;
}

static void timeline_remove(struct timeline *t, uint32_t at)
{
    t->count--;
    memmove(&t->rows[at], &t->rows[at + 1], (t->count - at) * sizeof t->rows[0]);
}

static void fold_repeats(struct timeline *t, const char *text)
{
    uint32_t found[TIMELINE_REPEAT_ROWS + 1];
    uint32_t count = 0;
    for (uint32_t i = 0; i < t->count && count <= TIMELINE_REPEAT_ROWS; i++) {
        if (strcmp(t->rows[i].text, text) == 0)
            found[count++] = i;
    }
    if (count <= TIMELINE_REPEAT_ROWS)
        return;
    t->rows[found[1]].repeats += t->rows[found[0]].repeats;
    t->rows[found[1]].first_wall_ms = t->rows[found[0]].first_wall_ms;
    timeline_remove(t, found[0]);
}

static void limit_topic(struct timeline *t, enum timeline_topic topic)
{
    uint32_t count = 0;
    for (uint32_t i = t->count; i-- > 0;) {
        if (t->rows[i].event.topic == topic && ++count > TIMELINE_TOPIC_ROWS)
            timeline_remove(t, i);
    }
}

/* Each start finds the last flushes and restores in the data again. */
static bool was_inherited(const struct timeline *t, const struct timeline_row *row)
{
    for (const struct timeline_row *old = t->rows; old < t->rows + t->count; old++) {
        if (old->is_inherited && strcmp(old->text, row->text) == 0 &&
            row->event.wall_ms <= old->event.wall_ms + TIMELINE_SAME_MS &&
            old->event.wall_ms <= row->event.wall_ms + TIMELINE_SAME_MS)
            return true;
    }
    return false;
}

static bool would_flood_log(const struct timeline *t, const struct timeline_row *row)
{
    uint32_t count = 0;
    for (const struct timeline_row *old = t->rows; old < t->rows + t->count; old++)
        count += !old->is_inherited && row->mono_ms - old->mono_ms < NOTICE_QUIET_MS &&
                 strcmp(old->text, row->text) == 0;
    return count >= TIMELINE_REPEAT_ROWS;
}

static void log_row(const struct timeline *t, const struct timeline_row *row, bool is_dated)
{
    char time[TIMELINE_TIME_BYTES];
    if (!row->event.is_logged && !would_flood_log(t, row))
        log_write(t->log, LOG_LEVEL_INFO, "event: %s%s%s", row->text, is_dated ? " at " : "",
                  is_dated ? timeline_time(row->event.wall_ms, time) : "");
}

void timeline_add(struct timeline *t, struct moment now, struct timeline_event event,
                  const char *format, ...)
{
    const bool is_dated = event.wall_ms != 0;
    if (!is_dated || event.wall_ms > now.wall_ms)
        event.wall_ms = now.wall_ms;
    const uint64_t age_ms = now.wall_ms - event.wall_ms;
    struct timeline_row row = {.event = event,
                               .mono_ms = (int64_t)now.mono_ms - (int64_t)age_ms,
                               .repeats = 1,
                               .first_wall_ms = event.wall_ms};
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(row.text, sizeof row.text, format, arguments);
    va_end(arguments);
    if (is_dated && was_inherited(t, &row))
        return;
    log_row(t, &row, is_dated);
    t->changes++;
    timeline_insert(t, &row);
    fold_repeats(t, row.text);
    limit_topic(t, event.topic);
}

void timeline_inherit(struct timeline *t, struct moment started, struct timeline_row *row)
{
    const uint64_t wall_ms = row->event.wall_ms;
    const uint64_t age_ms = started.wall_ms > wall_ms ? started.wall_ms - wall_ms : 0;
    row->mono_ms = (int64_t)started.mono_ms - (int64_t)age_ms;
    row->is_inherited = true;
    /* The rows keep their order even if the clock has jumped back between them. */
    for (uint32_t i = t->count; i > 0 && t->rows[i - 1].mono_ms > row->mono_ms; i--)
        t->rows[i - 1].mono_ms = row->mono_ms;
    timeline_insert(t, row);
    limit_topic(t, row->event.topic);
}

const char *timeline_time(uint64_t wall_ms, char text[TIMELINE_TIME_BYTES])
{
    const time_t seconds = (time_t)(wall_ms / 1000);
    struct tm day;
    if (gmtime_r(&seconds, &day) == nullptr ||
        strftime(text, TIMELINE_TIME_BYTES, "%F %T", &day) == 0)
        text[0] = '\0';
    return text;
}

void timeline_describe(const struct timeline *t, size_t index, char *text, size_t size)
{
    char time[TIMELINE_TIME_BYTES];
    char repeats[TIMELINE_TEXT_BYTES] = "";
    text[0] = '\0';
    if (index >= t->count)
        return;
    const struct timeline_row *row = &t->rows[index];
    if (row->repeats > 1)
        snprintf(repeats, sizeof repeats, " (%" PRIu64 " times since %s)", row->repeats,
                 timeline_time(row->first_wall_ms, time));
    snprintf(text, size, "%s UTC  %s%s", timeline_time(row->event.wall_ms, time), row->text,
             repeats);
}
