/* Parses and formats option values.
 *
 * Text is NUL-terminated unless a length is given. Parsers return 0, or -EINVAL with their results
 * unchanged. They reject signs, spaces, overflow, and anything after the value. */
#ifndef KV_OPTIONS_VALUE_H
#define KV_OPTIONS_VALUE_H

#include <stddef.h>
#include <stdint.h>

#define VALUE_PREFIX_BYTES_MAX 128
#define VALUE_TEXT_BYTES_MAX   32 /* of a formatted size or time, with its NUL */

int value_parse_number(const char *text, uint64_t *out);

/* Parses a number of bytes, or a number with a unit: see bytes_parse_size(). */
int value_parse_size(const char *text, uint64_t *bytes);

/* Parses a number of milliseconds, or a number followed by ms, s, m, h or d. */
int value_parse_time(const char *text, uint64_t *ms);

/* Finds text in `choices`, such as "text|json". *index counts from 0. */
int value_parse_choice(const char *text, const char *choices, uint64_t *index);

/* Parses host:port. The host is a name, an IPv4 address, or an IPv6 address in brackets, which are
 * removed. The port is 1..65535. Returns -EINVAL also if the host is longer than 253 bytes, or does
 * not fit into host_bytes. */
int value_parse_address(const char *text, size_t text_bytes, char *host, size_t host_bytes,
                        uint16_t *port);

/* Parses srv:name, where name is that of SRV records. It must contain a dot: "srv:80" is a host with a
 * port. Returns -EINVAL also if the name does not fit. */
int value_parse_srv(const char *text, size_t text_bytes, char *name, size_t name_bytes);

/* True if text is etcd://host:port/prefix or etcds://host:port/prefix. The prefix has 1 to
 * VALUE_PREFIX_BYTES_MAX characters, see value_is_name(), and does not end with '/'. */
bool value_is_etcd(const char *text);

/* Parses a numeric IPv4 or IPv6 address. Removes the brackets of an IPv6 address, if it has any.
 * Returns -EINVAL also if the address does not fit into host_bytes. */
int value_parse_bind(const char *text, char *host, size_t host_bytes);

/* True if text has 1..bytes_max printable ASCII characters, without spaces and '='. */
bool value_is_name(const char *text, size_t bytes_max);

/* Returns the first line of a file without the byte order mark with which some editors begin it. */
const char *value_after_mark(const char *line);

/* Write the exact value in the largest unit possible, such as 64MiB or 1500ms. */
void value_format_size(char out[VALUE_TEXT_BYTES_MAX], uint64_t bytes);
void value_format_time(char out[VALUE_TEXT_BYTES_MAX], uint64_t ms);

#endif
