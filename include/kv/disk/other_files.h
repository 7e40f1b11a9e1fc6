/* Tells the files in a data directory that may be the operator's data from logs, settings, notes and checksums. */
#ifndef KV_DISK_OTHER_FILES_H
#define KV_DISK_OTHER_FILES_H

#include "kv/base/bytes.h"

#define OTHER_FILE_BEGINNING_BYTES 512u

/* True if the name alone says that a node cannot get keys from the file. */
bool other_file_is_harmless(const char *name);

/* True for a name such as dump.rdb. After a failed download, such a file is empty or has an error message. */
bool other_file_has_backup_name(const char *name);

/* True for JSON lines and commands, and for what is compressed or encrypted.
 * beginning: at least OTHER_FILE_BEGINNING_BYTES, or the whole file. */
bool other_file_may_have_keys(const char *name, struct bytes beginning);

#endif
