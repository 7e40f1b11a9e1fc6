/* The timeline: a bounded list of recent events, for the status page, `INFO events` and the log.
 *
 * Each topic has its own limit, and repeats of an event share a few rows. So a flapping link or a regular flush does not
 * push out other events. */
#ifndef KV_SERVER_WEB_TIMELINE_H
#define KV_SERVER_WEB_TIMELINE_H

#include "kv/base/moment.h"

#include <stddef.h>

struct log;

#define TIMELINE_TOPIC_ROWS  20U
#define TIMELINE_REPEAT_ROWS 3U /* with one text; the oldest of them counts all earlier repeats */
#define TIMELINE_TEXT_BYTES  256U
#define TIMELINE_LINE_BYTES  (TIMELINE_TEXT_BYTES + 96U) /* a text with the numbers of its row */
#define TIMELINE_TIME_BYTES  32U
#define TIMELINE_ROWS        ((size_t)TIMELINE_TOPICS * TIMELINE_TOPIC_ROWS)

/* timeline_file.h stores these numbers. */
enum timeline_topic {
    TIMELINE_LEADER,
    TIMELINE_NODES,
    TIMELINE_FLUSHES,
    TIMELINE_RESTORES,
    TIMELINE_DISKS,
    TIMELINE_CLOCK,
    TIMELINE_MEMORY,
    TIMELINE_CRASHES,
    TIMELINE_FLUSH_AUTHORS,
    TIMELINE_USERS,
    TIMELINE_SETTINGS,
    TIMELINE_SLOTS,
    TIMELINE_TOPICS
};

struct timeline_event {
    enum timeline_topic topic;
    bool is_fault;
    bool is_logged; /* the log has a line of its own for it */
    uint64_t wall_ms; /* when it happened; 0 = now */
};

struct timeline_row {
    struct timeline_event event; /* the last of the repeats */
    int64_t mono_ms; /* orders the rows across steps of the clock; can be before the boot */
    uint64_t repeats, first_wall_ms;
    bool is_inherited; /* from an earlier run */
    char text[TIMELINE_TEXT_BYTES];
};

/* Begins zeroed. */
struct timeline {
    struct timeline_row rows[TIMELINE_ROWS + 1]; /* oldest first */
    uint32_t count;
    uint64_t changes;
    const struct log *log; /* borrowed; set it before the first event */
};

/* The text must contain no keys or values. */
[[gnu::format(printf, 4, 5)]] void timeline_add(struct timeline *t, struct moment now,
                                                struct timeline_event event, const char *format,
                                                ...);

/* Appends a row of an earlier run, before the first timeline_add(). row: changed, and copied. */
void timeline_inherit(struct timeline *t, struct moment started, struct timeline_row *row);

/* Writes the time in UTC, like the log, and returns `text`. */
const char *timeline_time(uint64_t wall_ms, char text[TIMELINE_TIME_BYTES]);

/* Writes a row as one line; "" if there is no such row. */
void timeline_describe(const struct timeline *t, size_t index, char *text, size_t size);

#endif
