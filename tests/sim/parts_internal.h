/* What clients have written to keys with parts, and what follows from it for a client that reads. */
#ifndef PARTS_INTERNAL_H
#define PARTS_INTERNAL_H

#include "parts.h"

#include "kv/data/parts.h"

#define PARTS_DATABASE 1u /* of their own, so that FLUSHDB deletes no others */

/* Counters and hashes, and then the keys of newer seeds. */
enum part_key {
    KEY_COUNTER,
    KEY_HASH = 2,
    KEY_SET = 4,
    KEY_SORTED = 6,
    KEY_LIST = 8,
    KEY_QUEUE = 10, /* a list with pushes and pops only. Each item occurs once */
    KEY_MIXED =
        11, /* a set. But clients also write other types to it, so two nodes can do so at once */
    KEY_ALL = 12 /* what is about this number is about all keys */
};

#define FIELDS 3u

/* Clocks may differ by so much, and an expiry may seem early or late. */
#define CLOCKS_MS 5000u

/* What the command that wrote a record means for the parts of the key. */
enum part_way {
    WAY_ENDS, /* SET, DEL, FLUSHDB, RENAME: they end */
    WAY_KEEPS, /* EXPIRE, PERSIST: they stay */
    WAY_ADDS /* writes of parts: others end only if the key has expired */
};

/* What a client has written: struct record without what is borrowed. */
struct part_write {
    uint32_t key;
    uint64_t identity; /* of a share, that of what it counts is `of` */
    uint64_t of;
    uint64_t since, stamp, expires_ms;
    uint64_t begun; /* of an expiry part: expiry.h */
    uint64_t origin;
    int64_t number; /* the value; of a share, what this write has added; of scores, in tenths */
    enum part_way way;
    uint8_t kind;
    bool tombstone, share, first;
    bool maybe_lost; /* when its node ended, no other one had it */
    bool was_forced; /* a tombstone or an expiry that a node may have dropped unconfirmed */
};

struct part_writes {
    struct part_write *list; /* owned */
    uint32_t count, capacity;
    uint32_t pushed; /* the last item of the queue */
    unsigned excuses[KEY_ALL]; /* bits of enum excuse */
    /* parts_applications.c: */
    uint64_t session_used_ms, session_begun_ms;
    bool torn[4]; /* by application: a request has failed after its first write */
};

/* What a client may read. */
struct shown {
    bool sure; /* the node has all that decides */
    bool exists, may_exist;
    int64_t least, most; /* what the node's vector does not cover may be there, or not */
};

/* The keys of this run: from the first one, up to the end. */
uint32_t parts_first(const struct sim *s);
uint32_t parts_end(const struct sim *s);

const char *parts_name(uint32_t key);
enum record_kind parts_kind(uint32_t key);

/* --- parts_excuses.c ----------------------------------------------------------------------- */

/* Returns what has happened to the key so far: bits of enum excuse. */
unsigned parts_excuses(const struct sim *s, uint32_t key);

/* Call them after each turn of a node, before a client reads, and before a new write is checked. */
void parts_note_turn(struct sim *s, struct sim_node *n);
void parts_note_clock(struct sim *s, const struct sim_node *n);
void parts_note_write(struct sim *s, const struct sim_node *n, const struct part_write *w);

/* --- parts_writes.c ------------------------------------------------------------------------ */

void part_writes_add(struct part_writes *to, const struct part_write *w);

/* Reads what the node has of the keys. */
void part_writes_read(const struct sim_node *n, struct part_writes *to);

/* Reads what the node has written to the keys since the last call. */
void part_writes_read_new(struct sim *s, struct sim_node *n, struct part_writes *to);

/* Returns < 0 if `a` loses against `b`. */
int part_writes_compare(const struct part_write *a, const struct part_write *b);

/* Returns the least `since` of a part that outlives the expiry. The stamps may be ahead of the clock by which the key
 * expires. */
uint64_t part_writes_end(const struct part_write *base);

/* True if a client has replaced the expiry in time, with a write that no crash has taken. */
bool part_writes_is_renewed(const struct sim *s, const struct part_write *expiry);

/* Returns what a client of the node may read of a part. part: its identity, or that of the shares of a counter. */
struct shown part_writes_shown(const struct sim *s, const struct sim_node *n, uint32_t key,
                               uint64_t part);

/* Fails if the node should not have written this. */
void part_writes_check_new(struct sim *s, const struct sim_node *n, const struct part_write *w,
                           bool of_client);

/* The same for the tombstone of a key that the node has written without a command. */
void part_writes_check_own(struct sim *s, const struct sim_node *n, const struct part_write *w);

/* --- parts_commands.c ---------------------------------------------------------------------- */

struct order {
    char lines[128];
    enum part_way way;
    int64_t adds; /* with each share */
};

/* Draws what a client writes to the key. */
void part_command_draw(struct sim *s, struct order *o, uint32_t key, uint32_t field);

/* Runs the lines on the node, and notes what they write. Returns whether they have written something. */
bool parts_write(struct sim *s, struct sim_node *n, const struct order *o);

/* --- parts_applications.c ------------------------------------------------------------------ */

/* Checks the key of one application, and now and then sends a request of it to the node. */
void applications_step(struct sim *s, struct sim_node *n);

/* Checks all keys on all nodes. */
void applications_check(struct sim *s);

/* --- parts_order.c: lists, and the ranks of members ---------------------------------------- */

/* Finds the parts as a command does. False if the node is not ready to serve clients. */
bool parts_use_key(struct sim *s, struct sim_node *n, uint32_t key, struct parts *parts);

/* A client reads the whole list. reply: what is the same if another node has the same items in the same order. */
void parts_read_list(struct sim *s, struct sim_node *n, uint32_t key, char reply[32]);

/* Each member of the sorted set must have exactly one rank, in the order of the scores. */
void parts_check_ranks(struct sim *s, struct sim_node *n, uint32_t key);

/* The node has removed items from the queue. The client must have got them. */
void parts_check_popped(struct sim *s, const struct sim_node *n, const struct part_write *w,
                        const char *reply);

#endif
