/* A plain model of one database of Redis, for the commands that clients of the leader port send. It shares no code with
 * the commands or the store. All values are numbers, and so are the names of fields and members. */
#ifndef LEADER_MODEL_H
#define LEADER_MODEL_H

#include "kv/base/buffer.h"
#include "kv/data/xstream.h"

#define MODEL_KEYS  11u
#define MODEL_CELLS 96u
#define MODEL_WORDS 12u /* of a command */

extern const char *const model_keys[MODEL_KEYS];

/* A string, or an element of a key. */
struct model_cell {
    uint32_t key;
    struct xid name; /* of an entry. Fields and members use only `ms` */
    int64_t value;
    uint64_t deadline_ms; /* of a field; 0 = none */
};

/* For model_call.gone. Only one hash has deadlines. */
static inline uint32_t model_field_bit(const struct model_cell *field)
{
    return 1u << (MODEL_KEYS + field->name.ms);
}

/* All zero = empty. */
struct model {
    uint64_t expires_ms[MODEL_KEYS]; /* 0 = never */
    uint32_t changes[MODEL_KEYS];
    uint32_t additions[MODEL_KEYS]; /* of cells */
    struct xid last_id; /* of the one stream */
    int64_t version; /* what the one function returns; 0 = there is none */
    uint32_t count;
    struct model_cell cells[MODEL_CELLS]; /* oldest first */
};

/* One request on a model. */
struct model_call {
    struct model *model;
    uint64_t now_ms;
    uint32_t gone; /* bits: keys, and then fields, that have expired whatever now_ms says */
    struct xid id; /* for XADD. It must be greater than the last one */
    struct buffer *reply; /* gets strings, numbers and "nil", each followed by a space */
};

/* commands: parted by ';', with words that are parted by ' '. TRANSFER and UNLOCK stand for scripts, LIBRARY for
 * FUNCTION LOAD, and PAD for a large write to another key. A command that would wait replies as after its timeout. */
void model_run(struct model_call *call, const char *commands);

/* Returns a number that changes if and only if a WATCH of the key must abort EXEC. */
uint32_t model_watch(const struct model_call *call, const char *key);

/* Counts the writes of the key, even if it has expired since. */
uint32_t model_changes(const struct model *m, const char *key);

#endif
