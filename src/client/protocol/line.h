/* The line protocol: splits bytes into lines and words. docs/reference/line-protocol.md specifies it. */
#ifndef KV_CLIENT_PROTOCOL_LINE_H
#define KV_CLIENT_PROTOCOL_LINE_H

#include "kv/base/buffer.h"

/* Maximum words in a line. */
#define LINE_WORDS_MAX 1024u

/* rest_index of commands that have no word for the rest of the line. */
#define LINE_NO_REST 0u

/* Finds the line at the front of `from`. It ends with \n or \r\n.
 *
 * searched  bytes at the front that are known to contain no \n
 * Returns   the bytes consumed, and *line without its end; 0 if the line is incomplete */
size_t line_next(struct bytes from, size_t searched, struct bytes *line);

/* Returns `from` without a final \r. For the last line of the input, which may have no \n. */
struct bytes line_last(struct bytes from);

/* Returns the first word, empty for a blank line. */
struct bytes line_first_word(struct bytes line);

/* Collects the second word of each complete line: usually a key, so good enough for prefetching.
 * Returns the number of words, at most `max`. They are borrowed from `from`. */
size_t line_second_words(struct bytes from, struct bytes *words, size_t max);

/* Splits a line into words at spaces and tabs.
 *
 * A word that begins with " is a quoted string, with the escapes \" \\ \xHH. So is one that begins
 * with ', whose only escape is \'. Elsewhere in a word, a quote is an ordinary byte. The word at rest_index
 * (if not LINE_NO_REST) is everything after the single space that follows the previous word. It is
 * taken literally and may be empty.
 *
 * words    room for LINE_WORDS_MAX; they point into the line, quoted ones into scratch
 * scratch  emptied first; grows to at most the line's size
 * Returns  the number of words; -E2BIG if there are more than LINE_WORDS_MAX; -EBADMSG for a
 *          malformed quoted string; -EILSEQ if quotes within words enclose a space, as in x='a b',
 *          which was hardly meant as two words; -ENOMEM */
int line_split(struct bytes line, size_t rest_index, struct bytes *words, struct buffer *scratch);

bool line_has_control_bytes(struct bytes word);

/* Returns the value of a hexadecimal digit, or -1 for any other byte. */
int line_hex_digit(uint8_t c);

/* Appends a key, quoted if a request would need quotes. */
void line_append_key(struct buffer *out, struct bytes key);

#endif
