/* Keeps a node from deleting its history to get back the room that a tool's temporary files take.
 * A lock lasts until the process ends. A failure is ignored: it must not stop a recovery. */
#ifndef KV_TOOLS_SHARED_HISTORY_LOCK_H
#define KV_TOOLS_SHARED_HISTORY_LOCK_H

#include "tool.h"

/* directory: DATA, DATA/history or DATA/history/CHAIN; "" = none. */
void history_lock_directory(struct tool *t, const char *directory);

/* Writes the node's data directory, or "" if CONFIG is turned off. */
void history_lock_ask_directory(struct remote *r, char told[PATH_MAX]);

/* Locks the directory that t->node names. */
void history_lock_node(struct tool *t);

/* Lets the history give way to a write that finds the disk full. Call it before a question, which may never get an answer, and
 * before writing keys: on a small disk, they fit only in the room of the history. */
void history_lock_weaken(const struct tool *t);

/* Undoes history_lock_weaken(). Call it before making more temporary files. */
void history_lock_tighten(const struct tool *t);

#endif
