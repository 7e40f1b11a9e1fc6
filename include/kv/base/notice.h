/* Notices: messages from the core to the operator. The server takes them and logs them. */
#ifndef KV_BASE_NOTICE_H
#define KV_BASE_NOTICE_H

#include <stddef.h>
#include <stdint.h>

#define NOTICE_TEXT_BYTES 320
/* Maximum notices in the queue. Further ones are dropped and counted. */
#define NOTICES_MAX 64

/* notice_warn_once() remembers this many warnings, and does not repeat them for this time. */
#define NOTICE_REPEATS_MAX 8u
#define NOTICE_QUIET_MS    60000u

enum notice_level { NOTICE_DEBUG, NOTICE_INFO, NOTICE_WARN };

struct notice {
    enum notice_level level;
    char text[NOTICE_TEXT_BYTES];
};

struct notice_repeat {
    char cause[NOTICE_TEXT_BYTES];
    uint64_t mono_ms;
};

struct notices {
    struct notice queue[NOTICES_MAX];
    uint32_t first, count;
    uint64_t dropped;
    struct notice_repeat repeats[NOTICE_REPEATS_MAX]; /* a ring */
    uint32_t repeats_next; /* index of the oldest */
};

/* Adds a notice. The text is one line: what happened, what it means, and what to do. */
[[gnu::format(printf, 3, 4)]] void notice_add(struct notices *n, enum notice_level level,
                                              const char *format, ...);

/* Adds a warning, unless one with the same cause was added less than NOTICE_QUIET_MS ago. Otherwise
 * a client or peer that is refused and tries again would flood the log. cause: NULL = the text. */
[[gnu::format(printf, 4, 5)]] void notice_warn_once(struct notices *n, uint64_t mono_ms,
                                                    const char *cause, const char *format, ...);

/* Takes the oldest notice. False if there is none. */
bool notice_take(struct notices *n, struct notice *out);

/* Appends a sentence to a text of sentences, as far as it fits. An empty one adds nothing. */
void notice_join(char *text, size_t size, const char *sentence);

#endif
