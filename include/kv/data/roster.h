/* The roster: the voters of the leader port, as an entry of the log names them. docs/internals/voters.md has the rules.
 *
 * A roster has two sets of voters. They differ only during a change (Raft's joint consensus).
 *
 * A roster is encoded as its rows, and an identity as its id (8) and its names. A name is its size (1) and its bytes.
 *
 *     offset  bytes   of a row
 *          0      1  flags: 1 votes in the old set, 2 votes in the new set; above these two bits, enum roster_exit
 *          1     16  the ids in the old and in the new set
 *         17      8  run
 *         25         name */
#ifndef KV_DATA_ROSTER_H
#define KV_DATA_ROSTER_H

#include "kv/base/buffer.h"

#define ROSTER_NAME_BYTES 64u /* without NUL */
#define ROSTER_ROWS_MAX   160u /* all members, and some that have left */
#define ROSTER_ROW_BYTES  25u /* without the name */
#define ROSTER_BYTES_MAX  (ROSTER_ROWS_MAX * (ROSTER_ROW_BYTES + 1 + ROSTER_NAME_BYTES))

#define IDENTITY_NAMES_MAX 5u
#define IDENTITY_BYTES_MAX (8 + IDENTITY_NAMES_MAX * (1 + ROSTER_NAME_BYTES))

enum roster_set { ROSTER_OLD, ROSTER_NEW, ROSTER_SETS };

/* Why the cluster no longer waits for a name. */
enum roster_exit { ROSTER_STAYS, ROSTER_FORGOTTEN, ROSTER_RENAMED };

struct roster_row {
    uint64_t ids[ROSTER_SETS]; /* 0 = none: a founder counts only in a unanimous quorum */
    uint64_t run; /* the origin of the run that was forgotten; 0 = unknown */
    enum roster_exit exit;
    bool votes[ROSTER_SETS];
    char name[ROSTER_NAME_BYTES + 1];
};

struct roster {
    uint32_t count; /* 0 = no voters are known */
    struct roster_row rows[ROSTER_ROWS_MAX]; /* oldest first */
};

/* Who a node is. The node draws a new id whenever it may have lost a promise or an entry. */
struct identity {
    uint64_t id;
    uint32_t name_count;
    char names[IDENTITY_NAMES_MAX][ROSTER_NAME_BYTES + 1]; /* its own, then earlier ones */
};

/* True if the bytes can be the name of a node or of a cluster. */
bool roster_name_is_valid(struct bytes name);

/* Returns the row with this name, or NULL. */
const struct roster_row *roster_find(const struct roster *roster, const char *name);

/* Returns the row of the voter that the node is, or that it replaces; NULL = there is none. */
const struct roster_row *roster_seat_of(const struct roster *roster, enum roster_set set,
                                        const struct identity *who);

/* True if both sets have the node with its id. */
bool roster_has_voter(const struct roster *roster, const struct identity *who);

uint32_t roster_size(const struct roster *roster, enum roster_set set);
bool roster_is_joint(const struct roster *roster);
bool roster_is_equal(const struct roster *a, const struct roster *b);

/* These change only the new set. If the roster is full, its oldest row without a vote goes; if there is none, they do nothing. */
void roster_admit(struct roster *roster, const char *name, uint64_t id);
void roster_remove(struct roster *roster, const char *name, enum roster_exit exit, uint64_t run);

/* Completes a change: the new set replaces the old one. */
void roster_settle(struct roster *roster);

/* Return the bytes written. to: ROSTER_BYTES_MAX, or IDENTITY_BYTES_MAX. */
size_t roster_encode(const struct roster *roster, uint8_t *to);
size_t identity_encode(const struct identity *who, uint8_t *to);

/* Return false if the bytes are malformed. No bytes are a roster without rows. */
bool roster_decode(struct roster *roster, struct bytes from);
bool roster_is_valid(struct bytes encoded);
bool identity_decode(struct identity *who, struct bytes from);

/* Gives the node another name, and keeps the earlier ones. */
void identity_rename(struct identity *who, const char *name);

#endif
