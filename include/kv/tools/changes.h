/* --changes PRESENT [--match PATTERN]… [--keep-new]: compares two backups, and writes what makes the data of PRESENT equal
 * to that of the backup on standard input ("then").
 *
 * The result is a backup with deletes (segment.h) for RESTORE. It has only the keys and libraries that differ. With --match,
 * it has only keys that match one of the patterns. With --keep-new, it deletes nothing that "then" lacks.
 *
 * The messages are lines `progress DONE TOTAL`, a report for a person, and a last line for scripts:
 *
 *     summary: changes=N returning=N reverted=N deleted=N equal=N kept=N libraries=N matched=N shrinks=0|1
 *
 * `shrinks` says that almost none of the compared keys would be left. */
#ifndef KV_TOOLS_CHANGES_H
#define KV_TOOLS_CHANGES_H

#include <stdio.h>

/* arguments: those after --changes, up to a NULL. Returns the exit status: 0, 1 after a failure, or 2 for wrong arguments. */
int changes_run(char **arguments, FILE *then, FILE *out, FILE *messages);

#endif
