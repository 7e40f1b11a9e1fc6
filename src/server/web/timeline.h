/* The timeline: a bounded list of recent events, for the status page.
 *
 * Each topic has its own limit, and repeats of an event share a few rows. So a flapping link or a regular flush does not
 * push out other events. */
#ifndef KV_SERVER_WEB_TIMELINE_H
#define KV_SERVER_WEB_TIMELINE_H

#include "kv/base/moment.h"

#include <stdbool.h>

#define TIMELINE_TOPIC_ROWS  20U
#define TIMELINE_REPEAT_ROWS 3U /* with one text; the oldest of them counts all earlier repeats */
#define TIMELINE_TEXT_BYTES  256U

enum timeline_topic {
    TIMELINE_LEADER,
    TIMELINE_NODES,
    TIMELINE_FLUSHES,
    TIMELINE_RESTORES,
    TIMELINE_DISKS,
    TIMELINE_CLOCK,
    TIMELINE_TOPICS
};

struct timeline_event {
    enum timeline_topic topic;
    bool is_fault;
    uint64_t wall_ms; /* when it happened; 0 = now */
};

struct timeline_row {
    struct timeline_event event; /* the last of the repeats */
    int64_t mono_ms; /* orders the rows across steps of the clock; can be before the boot */
    uint64_t repeats, first_wall_ms;
    char text[TIMELINE_TEXT_BYTES];
};

/* Begins zeroed. */
struct timeline {
    struct timeline_row rows[TIMELINE_TOPICS * TIMELINE_TOPIC_ROWS + 1]; /* oldest first */
    uint32_t count;
};

/* The text must contain no keys or values. */
__attribute__((format(printf, 4, 5))) void timeline_add(struct timeline *t, struct moment now,
                                                        struct timeline_event event,
                                                        const char *format, ...);

#endif
