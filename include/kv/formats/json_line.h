/* Reads a file of JSON lines, one line at a time. Gives up early on a line that cannot be one object, so that a wrong
 * file does not fill the memory. */
#ifndef KV_FORMATS_JSON_LINE_H
#define KV_FORMATS_JSON_LINE_H

#include "kv/base/buffer.h"

#include <stdio.h>

struct json_line_limits {
    size_t value_bytes; /* limits each string, and the line to eight times as much */
    uint64_t memory_bytes; /* that the line may take */
};

/* Replaces the contents of `line` by the next line that is not blank. The caller must still parse it.
 *
 * *number          in, out: of the last line that was read, from 1
 * *fault           out, with -EINVAL: what is wrong with the line; static
 * Returns          1; 0 at the end of the file; -EINVAL; -ENOMEM; or -EIO, with the reason in errno. */
int json_line_read(FILE *in, struct json_line_limits limits, struct buffer *line, uint64_t *number,
                   const char **fault);

#endif
