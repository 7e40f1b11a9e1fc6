/* What the parts of the disk in memory share. Private to memory_*.c. */
#ifndef MEMORY_DISK_INTERNAL_H
#define MEMORY_DISK_INTERNAL_H

#include "memory_disk.h"

/* Returned, as of realloc; the program ends when there is none. */
void *must_resize(void *pointer, size_t size);

/* memory_disk.c: frees the file if it has no name and no handle. */
void free_if_unused(struct memory_disk *d, struct memory_file *f);

/* memory_links.c */
struct memory_link *find_link(const struct memory_disk *d, const char *path);
void add_link(struct memory_disk *d, const char *path, struct memory_file *f, bool synced);
void remove_link(struct memory_disk *d, struct memory_link *l);
/* Syncs the folder in which this path is. */
void sync_links(struct memory_disk *d, const char *path);
void lose_unsynced_links(struct memory_disk *d, enum memory_crash how);
int list_links(const struct memory_disk *d, struct buffer *files);

/* memory_file.c */
void content_resize(struct memory_content *c, uint64_t size);
void content_write(struct memory_content *c, uint64_t offset, const uint8_t *bytes, size_t size);
void content_copy(struct memory_content *into, const struct memory_content *from);
/* At most `size` bytes. Returns how many. */
size_t content_read(const struct memory_content *c, uint64_t offset, uint8_t *at, size_t size);

/* Changes of what the process sees, noted as not synced. */
void change_size(struct memory_file *f, uint64_t size);
void change_bytes(struct memory_file *f, uint64_t offset, const uint8_t *bytes, size_t size);
/* Notes one. Its bytes are taken. */
void add_change(struct memory_file *f, struct memory_change change);

/* The first `count` changes are synced; or forgotten, and what the process sees stays; or chance decides which
 * have come to be. */
void sync_changes(struct memory_file *f, uint32_t count);
void drop_changes(struct memory_file *f, uint32_t count);
void settle_changes(struct memory_file *f, uint32_t count, struct random *r);

#endif
