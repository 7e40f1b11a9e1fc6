/* --import and --unpack: make a plain backup, as RESTORE takes it, of input that may be compressed with zstd or gzip.
 * Both take a dump.rdb. Any other input is JSON lines for --import, and a backup for --unpack. */
#ifndef KV_TOOLS_UNPACK_H
#define KV_TOOLS_UNPACK_H

#include "kv/options/options.h"

#include <stdio.h>

/* Returns the exit status. With 1, the output must not be used, and the last message says why.
 * is_dump: is set if the input is a dump.rdb; may be NULL. */
int unpack_run(FILE *in, FILE *out, FILE *messages, const struct options *o, bool *is_dump);

#endif
