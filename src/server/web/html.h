/* Appends values to an HTML page: texts are escaped, and numbers have units. */
#ifndef KV_SERVER_WEB_HTML_H
#define KV_SERVER_WEB_HTML_H

#include "kv/base/buffer.h"

/* Appends a text from anywhere, for use between tags or within a quoted attribute. What is not
 * printable ASCII becomes '?': some characters of Unicode change how the text after them looks. */
void html_text(struct buffer *out, const char *text);
void html_bytes(struct buffer *out, struct bytes text);

/* Formats a text, cuts it to less than HTML_TEXT_BYTES, and escapes it. */
#define HTML_TEXT_BYTES 1024u
[[gnu::format(printf, 2, 3)]] void html_printf(struct buffer *out, const char *format, ...);

/* "12,345,678" */
void html_number(struct buffer *out, uint64_t number);

/* "85 µs", "1.2 ms", "12 s", "3 min", "5 h", "2 d" */
void html_duration(struct buffer *out, uint64_t us);

/* "just now", "3 min ago" */
void html_ago(struct buffer *out, uint64_t ms);

/* The same for a time of a wall clock, which may have been set back since. */
void html_since(struct buffer *out, uint64_t wall_ms, uint64_t now_wall_ms);

/* "512 B", "1.5 KiB", "23 MiB" */
void html_size(struct buffer *out, uint64_t bytes);

#endif
