/* Watches --offsite-file, whose time says when the last complete off-site copy began (docker/chart/files/offsite.sh).
 *
 * Off-site copies count as turned on while the file's directory exists. So a package or an image can always set the
 * option, and a copy that has never succeeded is reported, too. A thread asks the file system, which may be slow. */
#ifndef KV_SERVER_FILES_OFFSITE_H
#define KV_SERVER_FILES_OFFSITE_H

#include "kv/server/loop.h"

struct offsite {
    struct loop *loop; /* borrowed */
    uv_work_t work;
    bool is_looking; /* a thread uses `found` */
    struct node_offsite found;
    uint64_t due_mono_ms;
};

/* Keeps clients.offsite up to date. *o begins as zeros. */
void offsite_tick(struct offsite *o, struct loop *l, uint64_t now_mono_ms);

#endif
