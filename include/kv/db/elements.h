/* The elements of a collection: the fields of a hash, the members of a set or a sorted set, the items of a list.
 * The entries of a stream are opened, counted and walked in the same way, but only stream.h writes them.
 *
 *     struct db_elements hash;
 *     struct db_element field;
 *     if (!db_elements_open(call, call->words[1], DB_HASH, &hash))
 *         return;
 *     if (db_elements_get(&hash, call->words[2], &field) && !db_elements_remove(&hash, &field))
 *         return;
 *
 * An open collection stays right across all writes of the command, and need not be closed. Elements and walks are valid
 * only until the next write, but a function that writes may be given an element that was just read. */
#ifndef KV_DB_ELEMENTS_H
#define KV_DB_ELEMENTS_H

#include "kv/data/listing.h"
#include "kv/db/key.h"

struct db_elements {
    struct command_call *call;
    struct bytes key; /* borrowed: a word of the call */
    enum db_type type;
    struct reply_mark begin; /* the reply so far: "out of memory" replaces what follows */
    struct {
        struct parts parts;
        uint64_t written_bytes; /* of the node, when `parts` was found */
        bool admitted, failed;
    } inside; /* only for src/db */
};

struct db_element {
    struct bytes name; /* of an item: only for the door, and only until another item is read */
    struct bytes value; /* of a field or an item */
    double score; /* of a member; 1 in a plain set */
};

/* Open a collection, or reply with an error. A missing key is an empty collection. db_elements_read() is for commands
 * that only read it, and counts a hit or a miss. */
bool db_elements_open(struct command_call *call, struct bytes key, enum db_type type,
                      struct db_elements *e);
bool db_elements_read(struct command_call *call, struct bytes key, enum db_type type,
                      struct db_elements *e);

/* --- get --------------------------------------------------------------------------------------- */

/* Returns true if the key exists. Only a stream can exist without elements. */
bool db_elements_exist(struct db_elements *e);

uint64_t db_elements_count(struct db_elements *e);

/* Finds a field or a member. False if there is none. With COMMAND_BY_NAME, the value is only valid until the next call. */
bool db_elements_get(struct db_elements *e, struct bytes name, struct db_element *element);

/* Finds one field of a hash that db_find() has just found. Never replies. lasting: the value must stay valid while other
 * fields are read, which can take longer. */
bool db_hash_get(struct command_call *call, const struct db_key *hash, struct bytes name,
                 bool lasting, struct bytes *value);

/* --- walk -------------------------------------------------------------------------------------- */

/* The rank of an element says how many come before it: in a sorted set by score and then by name, in a stream by id.
 * Hashes and sets have an arbitrary order, which is the same on all nodes. */
struct db_range {
    uint64_t first, end; /* the ranks first … end - 1 */
};

#define DB_ALL ((struct db_range){0, UINT64_MAX})

enum db_order {
    DB_FORWARD,
    DB_BACKWARD,
    DB_ANY_ORDER /* like DB_FORWARD, but a sorted set has the order of a plain one */
};

struct db_walk {
    uint64_t left; /* how many elements are still to come */
    struct {
        struct parts parts;
        struct parts_walk walk;
    } inside; /* only for src/db */
};

/* Returns the range between two indexes as clients give them: both are included, and -1 is the last element. */
struct db_range db_elements_between(struct db_elements *e, int64_t first, int64_t last);

/* Return how many members have a smaller score, or the same score and a smaller name; or no greater score. */
uint64_t db_zset_before(struct db_elements *e, double score, struct bytes name);
uint64_t db_zset_up_to(struct db_elements *e, double score);

/* Walks over the elements that exist in a range. The first one takes O(log n), and each further one O(1). */
struct db_walk db_elements_walk(struct db_elements *e, struct db_range range, enum db_order order);

/* Like a forward walk, but a small hash or set has the order of Redis. Use it to show the elements to a client.
 * room: need not be initialized; borrowed as long as the walk is used. */
struct db_walk db_elements_list(struct db_elements *e, struct db_range range, struct listing *room);

/* False at the end. */
bool db_elements_next(struct db_walk *w, struct db_element *element);

/* Like db_elements_next() until an item of a list has this value, but several times as fast. */
bool db_list_next_equal(struct db_walk *w, struct bytes value, struct db_element *item);

/* What db_elements_next_texts() reads of each element. Items have only values, and members only names. */
enum db_texts { DB_NAMES = PARTS_NAMES, DB_VALUES = PARTS_VALUES, DB_PAIRS = PARTS_PAIRS };
#define DB_TEXTS_MAX PARTS_TEXTS_MAX

/* Like db_elements_next(), but faster: reads several elements, which together have a few KiB at most, or one large
 * element. Returns how many texts it has read; 0 at the end. */
size_t db_elements_next_texts(struct db_walk *w, enum db_texts which,
                              struct bytes texts[DB_TEXTS_MAX]);

/* rank: less than the count. */
struct db_element db_elements_at(struct db_elements *e, uint64_t rank);

/* --- some of the elements ---------------------------------------------------------------------- */

/* Returns a random element. e: not empty. */
struct db_element db_elements_random(struct db_elements *e);

/* Draws different elements at random. */
struct db_drawing {
    uint64_t left; /* how many are still to be drawn */
    struct {
        struct db_elements *elements;
        struct db_walk walk; /* goes on after the last one that was drawn */
        uint64_t *ranks; /* of the others, descending; NULL = the walk decides at each element */
    } inside; /* only for src/db */
};

/* Begins to draw `count` elements, or all if there are fewer. Replies with an error if out of memory. Call
 * db_drawing_end() even then. room: as for db_elements_list(). */
bool db_drawing_begin(struct db_drawing *d, struct db_elements *e, uint64_t count,
                      struct listing *room);
bool db_drawing_next(struct db_drawing *d, struct db_element *element);
void db_drawing_end(struct db_drawing *d);

struct glob;

/* One step of HSCAN and similar commands. A cursor is valid on every node, whatever is written between the steps. */
struct db_elements_scan {
    uint64_t cursor; /* where the step begins; out: where the next one does. 0 = both ends */
    uint64_t count; /* about how many elements the step looks at */
    const struct glob *glob; /* for the names; NULL = all */
    uint64_t matches; /* out: how many elements db_elements_scan_next() will return */
    struct db_walk walk; /* only for src/db, like the next field */
    uint64_t least_position; /* the walk skips the elements before it */
};

/* room: as for db_elements_list(). */
void db_elements_scan_begin(struct db_elements_scan *s, struct db_elements *e,
                            struct listing *room);
bool db_elements_scan_next(struct db_elements_scan *s, struct db_element *element);

/* --- put and add ------------------------------------------------------------------------------- */

/* All functions below check --max-value and --max-memory. If they return false or -1, they have replied with an error.
 * They send no events. */

enum db_end { DB_RIGHT, DB_LEFT };

/* Checks the limits for several elements at once, so that a command writes all or none. Later writes through `e` are not
 * checked again. The elements are in words[first], words[first + step] and so on; a field's value follows its name. */
bool db_elements_admit(struct db_elements *e, size_t first, size_t step);

/* Sets a field, adds a member to a plain set, or replaces the item that has this name. */
bool db_elements_put(struct db_elements *e, struct bytes name, struct bytes value);

/* The same for all words from words[first] on: names and values of fields, or members. Returns how many are new. */
int64_t db_elements_put_words(struct db_elements *e, size_t first);

/* Pushes all words from words[first] on. */
bool db_list_push_words(struct db_elements *e, size_t first, enum db_end end);

/* Inserts an item, which then has this rank. rank: at most the count. */
bool db_list_insert(struct db_elements *e, uint64_t rank, struct bytes value);

/* Adds a member to a sorted set, or changes its score. old: from db_elements_get(); NULL = it is new. */
bool db_zset_put(struct db_elements *e, struct bytes name, double score,
                 const struct db_element *old);

/* Add to a field or a score; a missing one is 0. Unlike a get and a put, these lose no increment on another node. */
bool db_hash_add(struct db_elements *e, struct bytes name, int64_t delta, int64_t *sum);
bool db_zset_add(struct db_elements *e, struct bytes name, double delta,
                 const struct db_element *old,
                 double *sum); /* old: see db_zset_put(); name: not in the store */

/* --- remove ------------------------------------------------------------------------------------ */

/* Before many elements are removed one by one, these check that their records fit into memory: client/bulk.h. The elements are those of a
 * walk, those of db_copies_add(), or so many items with one value. */
bool db_elements_admit_removal(struct db_elements *e, struct db_walk w);
bool db_elements_admit_removal_of_copies(struct db_elements *e, const struct buffer *copies);
bool db_list_admits_removal(struct db_elements *e, uint64_t count, struct bytes value);

/* Removes an element that was just read. With the last one, the key goes. */
bool db_elements_remove(struct db_elements *e, const struct db_element *element);

/* The same for an item that the client gets. The node warns the operator if a client of a peer gets it, too. */
bool db_list_take(struct db_elements *e, const struct db_element *item);

/* The same for all items of a range, if the memory allows it. Otherwise replaces the reply by OOM. range: within the count. */
bool db_list_take_range(struct db_elements *e, struct db_range range);

/* Removes the elements of a range, in this order. range: within the count. */
bool db_elements_remove_range(struct db_elements *e, struct db_range range, enum db_order order);

/* Removes the items of a list that are outside of the range. kept: within the count. */
bool db_list_keep(struct db_elements *e, struct db_range kept);

/* Moves an item that was just read to an end of a list, which may be the same one. Or moves a member to another plain
 * set, even if the memory is full. */
bool db_elements_move(struct db_elements *from, const struct db_element *element,
                      struct db_elements *to, enum db_end end);

/* --- many elements, which must outlive a write ------------------------------------------------- */

/* Appends a copy of a member or an item to a buffer. score: only counts for a sorted set. */
void db_copies_add(struct buffer *copies, struct bytes text, double score);

/* Removes the members that were copied. They must exist. copies: taken; may have failed. */
bool db_elements_remove_copies(struct db_elements *e, struct buffer *copies);

/* Replaces a key of any type by a new set, sorted set or list. Without copies, deletes the key like db_delete(). Returns
 * the number of elements. copies: taken; may have failed. */
int64_t db_elements_store(struct command_call *call, struct bytes key, enum db_type type,
                          struct buffer *copies);

#endif
