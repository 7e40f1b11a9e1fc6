/* What the times of a file, and the ends of a segment, say about where it comes from. All functions block. */
#ifndef KV_SERVER_FILES_FILE_FACTS_H
#define KV_SERVER_FILES_FILE_FACTS_H

#include "kv/disk/segment.h"

struct file_facts {
    uint64_t inode, bytes;
    uint64_t born_ns; /* 0 = the file system does not know */
    uint64_t written_ns, changed_ns; /* mtime and ctime */
};

enum file_facts_end {
    FILE_FACTS_OPEN, /* the node has crashed in this segment, or was still writing it */
    FILE_FACTS_ENDED, /* the next segment has begun */
    FILE_FACTS_STOPPED /* the node has stopped cleanly */
};

/* Returns false, and zeros, after an error. */
bool file_facts_read(struct file_facts *f, int directory, const char *path);

/* True if a tool has created the file, and has given it the mtime of its source, as tar, rsync -a and cp -a do. */
bool file_facts_is_put(const struct file_facts *f);

/* Returns false if the file does not begin with an intact header. */
bool file_facts_header(struct segment_header *header, int directory, const char *path);

/* True if the entries of a segment reach this offset, at which a mark or its header has ended. */
bool file_facts_reaches(int directory, const char *path, uint64_t offset);

/* Says with which mark a segment ends. */
enum file_facts_end file_facts_end(const struct file_facts *f, int directory, const char *path);

#endif
