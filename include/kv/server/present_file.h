/* The file of --members-file: the present members, which outlast the node's data directory. docs/internals/files.md has its
 * format. */
#ifndef KV_SERVER_PRESENT_FILE_H
#define KV_SERVER_PRESENT_FILE_H

#include "kv/base/buffer.h"
#include "kv/client/bus.h"
#include "kv/client/shard_map.h"
#include "kv/options/options.h"

#define PRESENT_FILE_BYTES_MAX (128u << 10)

/* With the NUL. A greeting of the bus has room for no more. */
#define PRESENT_ADDRESSES_BYTES 620u

/* A learnt shard without slots is dropped after this silence. One that has given its slots away is being removed, but a
 * single late probe must not drop it. */
#define PRESENT_SILENCE_MS         60000u
#define PRESENT_EMPTIED_SILENCE_MS 3000u

/* If --shards has no line for it, the shard is either learnt, or the operator has deleted its line. */
struct present_shard {
    char name[SHARD_NAME_BYTES + 1];
    uint64_t given; /* a hash of the addresses in --shards that these replace; 0 = it is learnt */
    uint64_t id; /* as in struct bus_announcement; 0 = unknown */
    char addresses[PRESENT_ADDRESSES_BYTES]; /* leader ports, with blanks between them */
    /* Of a learnt shard, and only in memory: */
    uint64_t heard_mono_ms; /* 0 = not looked at yet */
    bool has_had_slots;
};

/* A shard that `reshard --remove` has dropped. The node must also know that after it has lost its data. */
struct present_removal {
    char name[SHARD_NAME_BYTES + 1];
    uint64_t stamp; /* as in struct shard_removal */
    bool is_back; /* it has slots again, or a later shard has its name */
};

/* The options that the members replace. If one has changed since the file was written, an operator has edited it. */
struct present_given {
    uint64_t peers; /* a hash */
    uint64_t expect;
};

struct present_file {
    uint64_t owner; /* a hash of the options that tell this node from the others */
    struct present_given given;
    uint16_t count; /* for --bootstrap-expect; 0 = the node has not written the file yet */
    bool had_data; /* see kv/client/data_loss.h */
    size_t peer_count;
    struct options_address peers[OPTIONS_PEERS_MAX]; /* by their names, with this node */
    uint64_t past_slots; /* as in struct migration; 0 = unknown */
    uint32_t shard_count;
    struct present_shard shards[SHARDS_MAX];
    uint32_t removal_count;
    struct present_removal removals[SHARDS_MAX]; /* the latest last */
};

/* --- present_file.c --- */

/* Makes a file without members for these options. */
void present_file_init(struct present_file *f, const struct options *o);

struct present_given present_given_of(const struct options *o);

/* Returns false if the text is empty or damaged. f is undefined then. */
bool present_file_read(struct present_file *f, struct bytes text);
void present_file_put(const struct present_file *f, struct buffer *out);

/* Reads the file from the disk, and blocks. Returns NULL, or why it is of no use. */
const char *present_file_load(struct present_file *f, const char *path);

/* Sorts names as operators count: node9 comes before node10. */
int present_compare_names(const char *a, const char *b);

struct present_choice {
    bool is_own; /* the file is this node's */
    bool file_wins; /* over --peers */
    uint16_t expect; /* replaces --bootstrap-expect */
    bool may_begin; /* without data, the node may begin a cluster */
};

/* Decides which list counts. f: NULL = the file is missing or damaged. */
struct present_choice present_choose(const struct present_file *f, const struct options *o,
                                     bool is_writable);

/* --- present_shards.c. map: the text of the file of --shards --- */

/* Returns the addresses in the shard's line; empty if it has none. */
struct bytes present_mapped_addresses(struct bytes map, struct bytes shard);

/* Returns what replaces those; NULL if the file has nothing, or the operator has changed the line since. */
const char *present_shard_addresses(const struct present_file *f, struct bytes map,
                                    struct bytes shard);

/* Returns true if that has changed the file. Ignores a shard that the map lacks, and invalid addresses. */
bool present_note_shard(struct present_file *f, struct bytes map, struct bytes shard,
                        struct bytes addresses);

/* Appends the map with the present addresses. Slots and comments stay. */
void present_correct_map(const struct present_file *f, struct bytes map, struct buffer *out);

/* Notes a shard that the map lacks, and returns true if that has changed the file. A shard whose line was deleted stays out,
 * unless it has slots, or only new machines. */
bool present_learn_shard(struct present_file *f, struct bytes map, struct bytes shard,
                         struct bytes addresses, bool has_slots);

/* Appends a line without slots for each learnt shard. out: has the map. */
void present_add_learnt(const struct present_file *f, struct bytes map, struct buffer *out);

/* Lets a new line of the map replace a learnt shard. Returns true if that has changed the file. */
bool present_follow_map(struct present_file *f, struct bytes map);

/* Drops learnt shards without slots that are silent. Returns true if that has changed the file.
 * in_force: a stored map that the node trusts. */
bool present_drop_silent(struct present_file *f, const struct shard_map *in_force,
                         uint64_t mono_ms);

/* Call it after noting the shard's addresses. Returns true if that has changed the file. */
bool present_note_id(struct present_file *f, const struct bus_announcement *a);

/* True if the sender may be another cluster with the name of a known shard, such as a removed or lost one that has started
 * again. knows_slots: in_force is a stored map that the node trusts. */
bool present_is_namesake(const struct present_file *f, const struct shard_map *in_force,
                         bool knows_slots, const struct bus_announcement *a);

/* True if the shard's line has exactly the announced addresses, and no other machine of the shard runs. */
bool present_map_confirms(struct bytes map, const struct shard_map *in_force,
                          const struct bus_announcement *a);

/* Each returns true if it has changed the file. The first also forgets the shard's addresses. The second needs an id that
 * is later than the removal; UINT64_MAX is. */
bool present_note_removal(struct present_file *f, struct bytes shard, uint64_t stamp);
bool present_note_return(struct present_file *f, struct bytes shard, uint64_t id);

bool present_is_removed(const struct present_file *f, struct bytes shard);

/* Appends the map without the lines of removed shards. The first shard by name gets their slots, so equal maps stay equal. */
void present_drop_removed(const struct present_file *f, struct bytes map, struct buffer *out);

bool present_addresses_name(struct bytes addresses, const char *host);

#endif
