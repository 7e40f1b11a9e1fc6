/* Replies of commands, independent of the protocol. See docs/reference/line-protocol.md for the format of lines.
 *
 * A command gives one reply: an element, a list or a map. For a list, call reply_list with the
 * number of elements, and then add each element, which may be a list itself. In the line protocol,
 * a list begins with the number of lines that follow, and nested lists are flattened. */
#ifndef KV_CLIENT_REPLY_H
#define KV_CLIENT_REPLY_H

#include "kv/base/buffer.h"

/* --- counts of the errors that clients get, by their codes, for INFO errorstats ---------------- */

/* Half of them for the codes of scripts. Errors with further ones would not be counted. */
#define ERROR_CODES_MAX  64u
#define ERROR_CODE_BYTES 16u

struct error_count {
    char code[ERROR_CODE_BYTES]; /* such as "ERR" */
    uint64_t count;
};

struct error_counts {
    struct error_count list[ERROR_CODES_MAX]; /* sorted by code */
    size_t used;
};

/* Counts an error. text: begins with its code. */
void error_counts_add(struct error_counts *counts, const char *text);

/* Returns the number of all errors. */
uint64_t error_counts_sum(const struct error_counts *counts);

/* --- replies -------------------------------------------------------------------------------- */

enum reply_form { REPLY_LINE, REPLY_RESP2, REPLY_RESP3 };

/* Maximum depth of nested lists. */
#define REPLY_DEPTH_MAX 8u

/* By default, a reply may be larger than this only if the node has much data. */
#define REPLY_LARGE_BYTES (64u << 20)

/* The reply of one command. */
struct reply {
    struct buffer *out; /* borrowed; remembers a failed allocation */
    enum reply_form form;
    uint32_t depth; /* open lists; line protocol only */
    uint64_t left[REPLY_DEPTH_MAX]; /* missing elements of each open list */
    uint64_t lines; /* lines so far in the outermost list */
    size_t begun; /* start of the outermost list in `out` */
    struct error_counts *counts; /* borrowed; NULL = errors are not counted */
    uint32_t errors; /* error replies so far */
    uint32_t errors_counted; /* errors already counted in the statistics */
    bool returns; /* the request ended with \r\n: the replies to PING and QUIT do, too */
};

/* Starts a reply. out: borrowed. For speed, leaves the fields unset that only lists use. */
static inline void reply_init(struct reply *r, struct buffer *out, enum reply_form form)
{
    r->out = out;
    r->form = form;
    r->depth = 0;
    r->counts = nullptr;
    r->errors = r->errors_counted = 0;
    r->returns = false;
}

void reply_ok(struct reply *r);

/* Replies with a status, such as a type: +text in RESP, a plain line otherwise. */
void reply_status(struct reply *r, const char *text);
/* The same as reply_status, with `known` for RESP and `people` for the line protocol. */
void reply_known_status(struct reply *r, const char *known, const char *people);
void reply_pong(struct reply *r);
void reply_goodbye(struct reply *r); /* to QUIT */

void reply_value(struct reply *r, struct bytes value);
/* The same as reply_value() for each, but faster. */
void reply_values(struct reply *r, const struct bytes *values, size_t count);
void reply_value_text(struct reply *r, const char *text);
/* Write what comes before and after a value of this size; the caller appends the value between
 * them. Not for elements of a list. */
void reply_begin_value(struct reply *r, uint64_t size);
void reply_end_value(struct reply *r);
/* Replies with a key. The line protocol quotes it if necessary. */
void reply_key(struct reply *r, struct bytes key);

void reply_missing(struct reply *r); /* no such value */
void reply_missing_list(struct reply *r); /* no list: a watched key has changed */
void reply_number(struct reply *r, int64_t number);

/* Replies with a number that need not be whole: a double in RESP3, otherwise a value. */
void reply_double(struct reply *r, double number);
/* The same, with the digits that the caller has printed. */
void reply_digits(struct reply *r, struct bytes digits);

/* Starts a list. The caller then adds `count` elements. */
void reply_list(struct reply *r, uint64_t count);
void reply_set(struct reply *r, uint64_t count); /* without an order: a set in RESP3 */
void reply_push(struct reply *r, uint64_t count); /* for subscribers: a push in RESP3 */
/* Starts a map of `count` pairs. The caller then adds each name and its value. */
void reply_map(struct reply *r, uint64_t count);

/* Replies with a text of several lines, each ended by \n. */
void reply_text(struct reply *r, struct bytes lines);

/* The same as reply_text, but RESP clients get \r\n at the end of each line, as in Redis' INFO. */
void reply_info(struct reply *r, struct bytes lines);

/* A position in the reply. */
struct reply_mark {
    struct reply reply;
    size_t size;
};

struct reply_mark reply_mark(const struct reply *r);

/* Removes what was replied since the mark, so that an error can take its place. */
void reply_take_back(struct reply *r, const struct reply_mark *mark);

/* Replies with an error that says what was wrong and what would be right. Control bytes that would
 * break the line are replaced. */
[[gnu::format(printf, 2, 3)]] void reply_error(struct reply *r, const char *format, ...);

/* The same as reply_error, for errors that Redis clients recognise by their text. RESP clients get
 * `known`, with its code ("WRONGTYPE Operation …"), and the line protocol gets the format. */
[[gnu::format(printf, 3, 4)]] void reply_known_error(struct reply *r, const char *known,
                                                     const char *format, ...);

/* The same as reply_error, with another code than ERR, such as "OOM". Only RESP has codes. */
[[gnu::format(printf, 3, 4)]] void reply_coded_error(struct reply *r, const char *code,
                                                     const char *format, ...);

void reply_error_syntax(struct reply *r);
void reply_error_not_integer(struct reply *r);

#endif
