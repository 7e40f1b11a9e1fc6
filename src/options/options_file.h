/* Reads the configuration file, an INI file.
 *
 *     [simple-kv]                   ; optional; other sections are errors
 *     name  = node1                 ; a comment, also in quotes
 *     port  = 8080                  # another one: see written.h
 *     peers = kv-node2:8080,
 *             kv-node3:8080         ; an indented line without '=' continues the value */
#ifndef KV_OPTIONS_OPTIONS_FILE_H
#define KV_OPTIONS_OPTIONS_FILE_H

#include <stddef.h>

#define OPTIONS_FILE_SECTION        "simple-kv"
#define OPTIONS_FILE_LINE_BYTES_MAX 190 /* with \n and NUL at most inih's INI_MAX_LINE */

/* Receives one setting. All text is borrowed for the call. The value may still have quotes around
 * it and a comment with '#' after it.
 *
 * line       counts from 1.
 * continues  true if the value continues the previous setting, which had the same key.
 * Returns    0, or a negative number to stop reading. */
typedef int options_file_set(void *user, int line, const char *key, const char *value,
                             bool continues);

/* Calls `set` for each setting in the file, in order, until the first error.
 *
 * error     written on -EBADMSG only: one line "PATH:LINE: reason", not escaped.
 * Returns   0, -EBADMSG if a line or section is invalid, -ECANCELED if `set` returned an error, or
 *           another negative errno if the file cannot be read. */
int options_file_read(const char *path, options_file_set *set, void *user, char *error,
                      size_t error_bytes);

#endif
