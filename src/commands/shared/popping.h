/* Runs the commands that pop from the first of several lists or sorted sets, and that can wait for an element. */
#ifndef KV_COMMANDS_SHARED_POPPING_H
#define KV_COMMANDS_SHARED_POPPING_H

#include "kv/db/elements.h"

/* Which elements go, and how the reply shows them. */
struct popping {
    enum db_type type;
    /* Removes `count` elements, at least one, and replies with them or with an error. */
    void (*pop)(struct db_elements *e, const struct popping *p, uint64_t count);
    bool last; /* from the right end, or the greatest scores */
    bool with_key; /* the reply begins with the key */
    uint64_t count; /* at most so many, in a list; 0 = one, without a list */
};

/* Pops from one key, or replies with an error. Returns false without a reply if the key is missing. */
bool popping_from(struct command_call *call, struct bytes key, const struct popping *p);

/* Runs BLPOP and similar commands: key [key ...] timeout. */
void popping_one_or_wait(struct command_call *call, struct popping p);

/* Runs LMPOP and ZMPOP; or, if the command waits, BLMPOP and BZMPOP. */
void popping_some(struct command_call *call, struct popping p, bool waits);

/* Reads a timeout in seconds, or replies with an error. */
bool popping_timeout(struct command_call *call, size_t index, uint64_t *timeout_ms);

#endif
