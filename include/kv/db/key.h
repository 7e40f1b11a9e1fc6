/* Keys of any type: find, delete, expire and copy them.
 *
 * Every function of the door works in the database of the call. A function that "replies with an error" has done so if
 * it returns false or a negative number: the command then returns. The name of a key that is written must be a word of
 * the call or a copy, because a write can move what the store has returned. */
#ifndef KV_DB_KEY_H
#define KV_DB_KEY_H

#include "kv/client/command.h"
#include "kv/data/config.h"
#include "kv/data/kind.h"
#include "kv/data/record.h"

/* The number of a type is the kind of its elements: type_of_kind() returns its row. */
enum db_type {
    DB_STRING = RECORD_KEY, /* also a number, a bitmap or a HyperLogLog */
    DB_HASH = RECORD_FIELD,
    DB_SET = RECORD_MEMBER,
    DB_LIST = RECORD_ITEM,
    DB_ZSET = RECORD_SCORE,
    DB_STREAM = RECORD_XENTRY,
    DB_NONE = KINDS - 1 /* the key is missing */
};

/* A key as clients see it. Valid until the next write. string.h and elements.h read its content. */
struct db_key {
    struct bytes name; /* borrowed from the caller of db_find() */
    enum db_type type;
    uint64_t expires_ms; /* Unix ms, 0 = never */
    struct {
        struct bytes base;
        uint8_t holds;
    } inside; /* only for src/db: it saves a second search */
};

/* Why a command looks for a key. As in Redis, this decides what the node notes. */
enum db_purpose {
    DB_PEEK = 0, /* nothing */
    DB_INSPECT = 1, /* a hit or a miss (INFO): for EXISTS, TYPE, TTL and OBJECT */
    DB_CHANGE = 2, /* that the key was used (eviction, OBJECT IDLETIME): before a write */
    DB_READ = DB_INSPECT | DB_CHANGE /* both: the client gets the content */
};

/* Finds a key. If it is missing, returns false, and *key has the type DB_NONE and no expiry. */
bool db_find(const struct command_call *call, struct bytes name, enum db_purpose purpose,
             struct db_key *key);

/* Returns the reply of TYPE. */
const char *db_type_name(enum db_type type);

/* Replies with WRONGTYPE. type: what the key holds. */
void db_refuse_type(struct command_call *call, enum db_type type);

/* Returns true if the key is missing or has the type. Otherwise replies with an error. */
static inline bool db_check_type(struct command_call *call, const struct db_key *key,
                                 enum db_type type)
{
    if (key->type == type || key->type == DB_NONE)
        return true;
    db_refuse_type(call, key->type);
    return false;
}

/* Deletes a key, also if only other nodes have it so far, and sends the event `del`. Returns 1, 0 if there was no key,
 * or -ENOMEM after replying with an error. */
int db_delete(struct command_call *call, struct bytes name);

/* The same without the event. */
int db_delete_quietly(struct command_call *call, struct bytes name);

/* --- the node's limits and means ------------------------------------------------------------- */

/* Check a write against --max-value or --max-memory, or reply with an error. expires_ms: Unix ms, 0 = never. */
bool db_admits_value(struct command_call *call, uint64_t value_bytes);
bool db_admits_memory(struct command_call *call, struct bytes name, uint64_t value_bytes,
                      uint64_t expires_ms);

const struct node_config *db_config(const struct command_call *call);
struct allocator *db_allocator(const struct command_call *call);
struct random *db_random(const struct command_call *call);

/* Copies bytes of the store that must outlive a write, or replies with an error. The caller always closes the copy. */
bool db_keep(struct command_call *call, struct bytes bytes, struct buffer *copy);

/* --- old forms, which go when nothing calls them ---------------------------------------------- */

#define command_admits_value  db_admits_value
#define command_admits_memory db_admits_memory
#define command_copy          db_keep
#define command_delete        db_delete_quietly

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
