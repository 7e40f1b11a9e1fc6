/* RESTORE on a shard: it stores only the keys that its clients will find, and counts the others. */
#ifndef KV_COMMANDS_TRANSFER_RESTORE_SLOTS_H
#define KV_COMMANDS_TRANSFER_RESTORE_SLOTS_H

#include "kv/client/backup_slots.h"

#define RESTORE_SLOTS_TEXT_BYTES 200u

struct clients;

/* Begins zeroed. */
struct restore_slots {
    struct backup_slots *backup; /* owned; NULL = the backup has no record about slots */
    uint64_t left_out; /* keys */
    bool is_counted; /* the current key */
};

void restore_slots_close(struct restore_slots *s, const struct clients *clients);

/* Returns why this node cannot tell now which keys it must store, or NULL. */
const char *restore_slots_refusal(const struct clients *clients);

/* Takes each record of the backup. is_new_key: as shown_follow() says. Returns 0 or -ENOMEM. */
int restore_slots_follow(struct restore_slots *s, const struct clients *clients,
                         const struct record *rec, bool is_new_key);

/* Returns true if the node must store this visible record of a key. */
bool restore_slots_admit(struct restore_slots *s, const struct clients *clients,
                         const struct record *rec);

/* After the last record: returns true, with the reason, if clients would miss keys of the backup. */
bool restore_slots_explain(const struct restore_slots *s, char text[RESTORE_SLOTS_TEXT_BYTES]);

#endif
