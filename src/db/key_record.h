/* Shared by the files of keys and strings: the records behind them. */
#ifndef KV_DB_KEY_RECORD_H
#define KV_DB_KEY_RECORD_H

#include "kv/data/replica.h"
#include "kv/db/string.h"

#define DB_NOTHING_WRITTEN_TEXT "out of memory; nothing was written"

static inline struct record db_new_record(const struct command_call *call, struct bytes name,
                                          struct bytes value, uint64_t expires_ms)
{
    return (struct record){
        .key = name, .value = value, .expires_ms = expires_ms, .database = call->database};
}

/* Returns true if parts change the string, so that inside.value is not all of it. */
static inline bool db_is_patched(const struct db_key *key)
{
    return key->inside.holds != RECORD_KEY && record_kinds[key->inside.holds].apply != nullptr;
}

/* db_delete() without the event. */
int db_delete_quietly(struct command_call *call, struct bytes name);

/* Writes the record of a key without checking the limits. If it has already expired, deletes the key instead. Returns
 * 0, or -ENOMEM with nothing changed. */
int db_put_record(struct command_call *call, struct record *rec);

/* The same for a record whose value may point into the store. Replies with an error. */
bool db_rewrite_record(struct command_call *call, struct record *rec);

/* Returns the piece that has the byte at `offset`, or would have it. Empty if there is none. */
struct bytes db_string_piece(struct db_string *s, uint64_t offset);

#endif
