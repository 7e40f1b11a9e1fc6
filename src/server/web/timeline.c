/* Keeps the rows in order, and within their limits. */
#include "timeline.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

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

void timeline_add(struct timeline *t, struct moment now, struct timeline_event event,
                  const char *format, ...)
{
    if (event.wall_ms == 0 || event.wall_ms > now.wall_ms)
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
    timeline_insert(t, &row);
    fold_repeats(t, row.text);
    limit_topic(t, event.topic);
}
