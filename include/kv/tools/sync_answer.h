/* The process of a converter (kv/server/converter.h): turns a backup into the answer to SYNC, or into the node's dump. */
#ifndef KV_TOOLS_SYNC_ANSWER_H
#define KV_TOOLS_SYNC_ANSWER_H

#include <stdio.h>

/* Writes "$SIZE\r\n" and a dump.rdb, or an error of RESP. Keeps the backup and the dump in temporary files.
 *
 * directory  for these files, unless TMPDIR is set; "" = /tmp
 * Returns    the exit status. */
int sync_answer_run(FILE *in, FILE *out, const char *directory, bool compresses);

/* Replaces the files that the last five arguments of the process name. Writes one line: "+" and the new names of the dump and
 * the append-only files that it has kept, if any, with "/" between them; or "-" and a reason.
 * If Redis would refuse the dump, a warning follows the line. Returns the exit status. */
int sync_answer_save(FILE *in, FILE *out, char *const *arguments, bool compresses);

#endif
