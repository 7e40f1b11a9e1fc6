/* The texts of the scripts that clients of the leader port have sent. All nodes keep them, so that the next leader has them.
 *
 * A node sends a script to its peers when a client brings it, and all of them when it links. A node compiles a copy only when
 * a client of the leader port calls it. Copies are not on the disk. */
#ifndef KV_PEER_SCRIPT_COPIES_H
#define KV_PEER_SCRIPT_COPIES_H

#include "kv/base/allocator.h"
#include "kv/base/bytes.h"

#include <uthash.h>

#define SCRIPT_COPY_SHA_BYTES 40u /* hexadecimal digits, in lower case */

/* A longer script is not copied. */
#define SCRIPT_COPY_BYTES_MAX (1u << 20)

/* The memory of a shelf. When it is full, its oldest copy goes. */
#define SCRIPT_SHELF_BYTES (4u << 20)

/* Some clients send a new text with each EVAL. That must not push out the scripts of SCRIPT LOAD. */
enum script_shelf { SCRIPT_SHELF_EVAL, SCRIPT_SHELF_LOAD, SCRIPT_SHELVES };

struct link;
struct mesh;

struct script_copy {
    UT_hash_handle hh; /* on its shelf, by id; the oldest is first */
    uint64_t id;
    enum script_shelf shelf;
    uint64_t added_at; /* script_copies.added of its shelf */
    char sha[SCRIPT_COPY_SHA_BYTES];
    size_t size;
    uint8_t text[];
};

struct script_copies {
    struct allocator *allocator;
    uint64_t
        flushes; /* how many the cluster has had. Copies from before the last one are ignored */
    struct script_copy *shelves[SCRIPT_SHELVES]; /* uthash heads */
    uint64_t bytes[SCRIPT_SHELVES], added[SCRIPT_SHELVES]; /* their memory: now, and ever */
};

/* Frees all copies. */
void script_copies_close(struct script_copies *copies);

/* Returns the first 64 bits of the SHA-1, which stand for the script in the state of a session. */
uint64_t script_copy_id(const char *sha);

/* Return NULL if there is no such copy. It is borrowed until the next change. */
const struct script_copy *script_copies_find(const struct script_copies *copies, uint64_t id);
const struct script_copy *script_copies_find_sha(const struct script_copies *copies,
                                                 const char *sha);

/* Makes the script the newest copy. text: may be that of its older copy. Returns NULL if out of memory. */
const struct script_copy *script_copies_keep(struct script_copies *copies, const char *sha,
                                             struct bytes text, enum script_shelf shelf);

/* Notes that a client has used the script. Keeps it, and sends it to the peers, if it is new or would soon go.
 * text: NULL = the client has sent only the SHA-1. */
void script_copies_use(struct mesh *mesh, const char *sha, const struct bytes *text,
                       enum script_shelf shelf);

/* SCRIPT FLUSH: all nodes forget their copies. */
void script_copies_flush(struct mesh *mesh);

/* Sends all copies on a link that this node has dialled, and that has just opened. */
void script_copies_begin(struct link *l);

#endif
