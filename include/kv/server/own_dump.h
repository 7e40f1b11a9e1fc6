/* The dump.rdb that a node writes into its data directory. All functions block.
 *
 * The node replaces only the dump that it has written last. Any other file of this name may be the only copy of its
 * keys, even a dump that the node has read: the node or its cluster may have left some out. Such a file is kept as
 * NAME.NUMBER.kept. To know its own dump, the node notes the last bytes, which are a checksum, in OWN_DUMP_NOTE.
 *
 * A new dump has no name until it is complete, so a kill leaves nothing. If the file system cannot do that, the name is
 * OWN_DUMP_UNFINISHED from the beginning. Nodes in memory only can share a directory, so the writer locks the file. */
#ifndef KV_SERVER_OWN_DUMP_H
#define KV_SERVER_OWN_DUMP_H

#include <stdio.h>

#define OWN_DUMP_NOTE       ".dump-checksum"
#define OWN_DUMP_UNFINISHED ".dump-unfinished"
#define OWN_DUMP_NAME_BYTES 300u

/* An empty file beside the dump of a node in memory only: the node has had peers, which may have deleted keys of the dump. */
#define OWN_DUMP_HAD_PEERS ".had-peers"

struct own_dump {
    int directory;
    FILE *file; /* the caller writes the dump into it */
    bool is_named; /* the file is OWN_DUMP_UNFINISHED */
    char kept[OWN_DUMP_NAME_BYTES]; /* the new name of the file that was in the way; "" = none */
};

/* Returns 0 or an error. Call own_dump_close() even then. */
int own_dump_create(struct own_dump *d, const char *directory);

/* Syncs the file, and gives it the name atomically. Returns 0 or an error. */
int own_dump_publish(struct own_dump *d, const char *name);

/* Removes the file, unless it was published. */
void own_dump_close(struct own_dump *d);

/* At a start: removes the file of a save that was killed, or completes its notes. Ignores errors.
 * is_alone: a lock keeps other nodes out of the directory. */
void own_dump_tidy(const char *directory, const char *name, bool is_alone);

/* True if the file is the dump that the node has written last. directory: a descriptor. */
bool own_dump_is(int directory, const char *name);

/* Lets the next save overwrite the present dump. Ignores errors. */
void own_dump_adopt(int directory, const char *name);

/* Creates or removes OWN_DUMP_HAD_PEERS. Returns 0 or an error. */
int own_dump_note_peers(const char *directory, bool had_peers);

/* True if the directory has OWN_DUMP_HAD_PEERS. */
bool own_dump_had_peers(const char *directory);

/* Makes the next save keep the present dump, even if the node has written it. */
void own_dump_disown(const char *directory);

#endif
