/* Writes the records of a backup as new keys of this node, or into the trial. A failure sets RESTORE_FAILED. */
#ifndef KV_COMMANDS_TRANSFER_RESTORE_KEYS_H
#define KV_COMMANDS_TRANSFER_RESTORE_KEYS_H

#include "restore.h"

/* Adds the text to `reason`. */
[[gnu::format(printf, 2, 3)]] void restore_fail(struct restore *b, const char *format, ...);

/* Fails the restore if a write has returned an error. */
void restore_check_write(struct restore *b, int error);

/* Fails a restore. A trial notes the obstacle, and goes on. */
void restore_object(struct restore *b, const char *text);

/* Tells the peers that a restore runs (unfinished_restore.h). Returns 0 or a negative errno. */
int restore_note_running(struct restore *b, struct moment now);

/* Takes the next record of a flat backup. read: borrowed. */
void restore_write_record(struct restore *b, struct moment now, const struct record *read);

/* Call it after each step, so that an interruption leaves no key without its expiry. */
void restore_write_owed_expiry(struct restore *b, struct moment now);

/* After the last record, finishes its key, and writes the libraries. False if the key has failed. */
bool restore_write_rest(struct restore *b, struct moment now);

#endif
