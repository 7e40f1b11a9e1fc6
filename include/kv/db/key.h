/* Helpers for commands on keys: times, reading and writing. */
#ifndef KV_DB_KEY_H
#define KV_DB_KEY_H

#include "kv/client/command.h"
#include "kv/data/record.h"

/* How a client gives a time: from now, or as Unix time. */
enum command_time {
    COMMAND_SECONDS,
    COMMAND_MILLISECONDS,
    COMMAND_UNIX_SECONDS,
    COMMAND_UNIX_MILLISECONDS
};

/* Reads a time from words[index], or replies with an error. *when_ms: Unix ms, past ones too. */
bool command_time(struct command_call *call, size_t index, enum command_time time,
                  int64_t *when_ms);

/* Reads the expiry of a value from words[index], or replies with an error. Times from now must be
 * positive; a Unix time may be in the past. *expires_ms: Unix ms, never 0. */
bool command_expiry(struct command_call *call, size_t index, enum command_time time,
                    uint64_t *expires_ms);

/* Reads the number of a database from words[index], or replies with an error. */
bool command_database(struct command_call *call, size_t index, uint8_t *database);

/* Checks a write against --max-value and --max-memory, or replies with an error.
 * expires_ms: Unix ms, 0 = never. */
bool command_admits(struct command_call *call, struct bytes key, uint64_t value_bytes,
                    uint64_t expires_ms);

/* The same for one of the limits: --max-value, or --max-memory. */
bool command_admits_value(struct command_call *call, uint64_t value_bytes);
bool command_admits_memory(struct command_call *call, struct bytes key, uint64_t value_bytes,
                           uint64_t expires_ms);

/* Writes a value without checking the limits. If it has already expired, deletes the key instead.
 * The bytes must not point into the store. Returns 0, or -ENOMEM with nothing changed. No reply. */
int command_put(struct command_call *call, struct bytes key, struct bytes value,
                uint64_t expires_ms);

/* The same as command_put, but replies with an error when out of memory. */
bool command_put_or_answer(struct command_call *call, struct bytes key, struct bytes value,
                           uint64_t expires_ms);

/* Writes a value within the limits, or replies with an error. The bytes must not point into the
 * store. */
bool command_write(struct command_call *call, struct bytes key, struct bytes value,
                   uint64_t expires_ms);

/* Changes only the expiry of words[1], or replies with an error. A SET or DEL on another node wins against
 * this, even if it was earlier. If the new expiry has passed, deletes the key instead. old: the key as clients
 * see it. */
bool command_change_expiry(struct command_call *call, const struct record *old,
                           uint64_t expires_ms);

/* Writes a value from the store with another key, or replies with an error. Copies the value first. Does not
 * check the limits. */
bool command_rewrite(struct command_call *call, struct bytes key, struct bytes value,
                     uint64_t expires_ms);

/* Returns the type of a key as TYPE tells it. rec: just found. */
const char *command_type(const struct record *rec);

/* Replies that the command cannot use such a key. rec: just found. */
void command_refuse_type(struct command_call *call, const struct record *rec);

/* Returns true if the key holds a string, or a counter. Otherwise replies with an error. rec: just found. */
static inline bool command_is_string(struct command_call *call, const struct record *rec)
{
    if (!record_is_collection(rec))
        return true;
    command_refuse_type(call, rec);
    return false;
}

/* Reads the string in words[1], to change it. If there is none, *old has no expiry, and an empty value without
 * an address. False after replying with an error, because the key holds something else. */
bool command_look_old(struct command_call *call, struct record *old);

/* Copies bytes of the store that must outlive a write, or replies with an error. The caller always
 * closes the copy. */
bool command_copy(struct command_call *call, struct bytes bytes, struct buffer *copy);

/* Deletes a key, also if only other nodes have it so far. Returns 1, 0 if there was none, or -ENOMEM after replying with an error. The key
 * must not point into the store. */
int command_delete(struct command_call *call, struct bytes key);

/* The functions below are the same as command_look, but also note what Redis notes of a command:
 *
 *                    a hit or a miss (INFO)   that the key was used (OBJECT IDLETIME)
 *   command_read     yes                      yes
 *   command_inspect  yes                      no   for EXISTS, TYPE, TTL and OBJECT
 *   command_use      no                       yes  for commands that may write
 */
bool command_read(const struct command_call *call, struct bytes key, struct record *rec);
bool command_inspect(const struct command_call *call, struct bytes key, struct record *rec);
bool command_use(const struct command_call *call, struct bytes key, struct record *rec);

#endif
