/* The kinds of records, and a table of what is special about each. Code asks the table, and never compares the
 * numbers of kinds by size. */
#ifndef KV_DATA_KIND_H
#define KV_DATA_KIND_H

#include "kv/base/buffer.h"

#include <stdint.h>

/* What a record is about. Files and links contain these numbers. */
enum record_kind {
    RECORD_KEY = 0, /* the key itself */
    RECORD_COUNT = 1, /* what has been added to the value of the key; the part has no name */
    RECORD_FIELD = 2, /* of a hash */
    RECORD_MEMBER = 3, /* of a set; it has no value */
    RECORD_ITEM = 4, /* of a list; its name is its position: position.h */
    RECORD_SCORE = 5, /* a member of a sorted set; its value is its score: score.h */
    RECORD_EXPIRY = 6, /* of a key with parts: expiry.h. The part has no name */
    RECORD_PIECE = 7, /* of a long string that was changed in place: piece.h */
    RECORD_REGISTERS = 8, /* of a HyperLogLog: registers.h */
    RECORD_XSTATE = 9, /* what a Redis stream remembers. This and the next four: xstream.h */
    RECORD_XGROUP = 10,
    RECORD_XCONSUMER = 11,
    RECORD_XPENDING = 12,
    RECORD_XENTRY = 13,
    RECORD_RANK = 14, /* only inside the store: a member once more, in the order of the scores */
    RECORD_XOWNER = 15, /* the same for a pending entry, in the order of the consumers */
    RECORD_CLUSTER = 16 /* belongs to no key, and is in no cell: cluster_records.h */
};
#define RECORD_KIND_MAX RECORD_XENTRY

/* A cell of the store has four bits for its kind. */
#define KINDS 16u

/* How the writes of several nodes to one part are merged. */
enum kind_merge {
    KIND_NEWEST_WINS,
    KIND_INTEGERS_ADD, /* the newest value wins, and each node can add a share: tally.h */
    KIND_DOUBLES_ADD
};

struct kind {
    /* The oldest file format that has such records. 0 = the kind never leaves the store. */
    uint8_t format;
    /* The order of the kinds among the parts of a key, which is the same on all nodes. If two nodes have created a key
     * at once, the key holds what its last part says. */
    uint8_t place;
    uint8_t holds; /* what a key holds whose last part has this kind: enum record_kind */
    uint8_t merge; /* enum kind_merge */
    bool is_element; /* a key that holds this kind is a collection, and not a string */
    bool name_order; /* the parts are in the order of their names, and not of their hashes */
    bool is_sorted; /* the parts belong to a sorted set */
    bool wakes; /* clients can wait for such a part: db/changed.c */
    /* Checks a part from a disk or a peer. value: NULL for a tombstone. NULL = any name and value is valid. */
    bool (*is_valid)(struct bytes name, const struct bytes *value);
    /* If the part changes the string in the key's own record: makes this change in a copy of the string. */
    void (*apply)(struct buffer *string, struct bytes name, struct bytes value);
};

/* By enum record_kind. The row of an unknown kind is all zeros. */
extern const struct kind record_kinds[RECORD_CLUSTER + 1];

/* Returns what a key holds if it holds `held`, and gets a part of this kind. The store gets the same from its last cell,
 * which for a sorted set beside later kinds is a rank. */
static inline uint8_t kind_held_with(uint8_t held, uint8_t kind)
{
    const struct kind *had = &record_kinds[record_kinds[held].is_sorted ? RECORD_RANK : held];
    const struct kind *gets = &record_kinds[record_kinds[kind].is_sorted ? RECORD_RANK : kind];
    return gets->place > had->place ? gets->holds : held;
}

/* The place that RECORD_EXPIRY has left free. It lies before the entries of a stream, so these stay at the end of their
 * key, where adding is cheapest. */
#define KIND_PLACE_OF_XOWNER RECORD_EXPIRY

/* Returns a row that says how the parts at a place are ordered. */
static inline const struct kind *kind_at_place(uint64_t place)
{
    return &record_kinds[place == KIND_PLACE_OF_XOWNER ? RECORD_XOWNER : place];
}

#endif
