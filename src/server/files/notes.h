/* Reads and writes the small hidden files of the data directory. Both functions block. directory: a descriptor. */
#ifndef KV_SERVER_FILES_NOTES_H
#define KV_SERVER_FILES_NOTES_H

#include <stddef.h>

/* If the file is missing or too short, gives zeros and returns false. */
bool notes_read(int directory, const char *name, void *at, size_t size);

/* Overwrites and syncs the file. If it is smaller than a sector, a crash leaves the old bytes or the new ones.
 * Returns 0 or an error. */
int notes_write(int directory, const char *name, const void *at, size_t size);

#endif
