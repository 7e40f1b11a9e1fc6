/* Helpers for commands on keys with parts, such as hashes. */
#ifndef KV_DB_ELEMENTS_H
#define KV_DB_ELEMENTS_H

#include "kv/client/command.h"
#include "kv/data/event_classes.h"
#include "kv/data/parts.h"
#include "kv/data/position.h"

/* Finds the parts of a key: none if it is missing. Replies with an error if the key holds something else. The
 * parts are valid until the next write. */
bool command_parts(struct command_call *call, struct bytes key, enum record_kind kind,
                   struct parts *parts);

/* The same, and counts a hit or a miss: for commands that only read. */
bool command_read_parts(struct command_call *call, struct bytes key, enum record_kind kind,
                        struct parts *parts);

/* Check what command_put_part() will write, or reply with an error. A command checks all of its parts before it
 * writes the first one: each by itself, and then the size of all together, with PARTS_HEAD_BYTES for each. */
bool command_admits_part(struct command_call *call, struct bytes name, struct bytes value);
bool command_admits_parts(struct command_call *call, struct bytes key, uint64_t bytes);

/* The functions below write one part, or reply with an error and return false. The bytes must not point into
 * the store. command_put_part() does not check the limits. */
bool command_put_part(struct command_call *call, struct bytes key, enum record_kind kind,
                      struct bytes name, struct bytes value);

/* Adds to a part, or to the value of the key itself (RECORD_COUNT). So increments on several nodes add up. The
 * caller has checked that it is a number, and that the sum fits. */
bool command_add_to_part(struct command_call *call, struct bytes key, enum record_kind kind,
                         struct bytes name, int64_t delta);

/* The same for the score of a member of a sorted set. */
bool command_add_to_score(struct command_call *call, struct bytes key, struct bytes member,
                          double delta);

/* Adds an item at an end of a list. */
bool command_push(struct command_call *call, struct bytes key, enum position_end end,
                  struct bytes value);

/* Inserts an item before the one with this rank; with the count as its rank, at the end. list: of the key. */
bool command_insert(struct command_call *call, struct bytes key, struct parts *list, uint64_t rank,
                    struct bytes value);

/* Removes a part that is there. With the last one, the key goes. */
bool command_remove_part(struct command_call *call, struct bytes key, enum record_kind kind,
                         struct bytes name);

/* Ends what the key holds, so that the parts that the command writes next begin a new life. */
bool command_begin_parts(struct command_call *call, struct bytes key);

/* Writes parts of words[1], which words[2] and those after it name. If a limit refuses one, writes none.
 *
 * parts    from command_parts()
 * step     2 = a value follows each name; 1 = the parts have no values
 * Returns  how many parts are new, or -1 after replying with an error */
int64_t command_put_words(struct command_call *call, struct parts *parts, size_t step);

/* Removes the parts of words[1] that words[2] and those after it name. Replies how many there were, or with an
 * error. If there were any, sends the event. */
void command_remove_words(struct command_call *call, enum record_kind kind, enum event_class class,
                          const char *event);

/* Deletes the key in which a command was to store its result, because that is empty. Or replies with an error. */
bool command_store_nothing(struct command_call *call, struct bytes key);

/* --- copies of names and values, which must outlive a write ---------------------------------- */

void copied_add(struct buffer *copy, struct bytes name);

/* Takes the next one, borrowed. False at the end. */
bool copied_next(struct bytes *copy, struct bytes *name);

/* --- all parts ----------------------------------------------------------------------------- */

/* Adds all parts to a list that has begun at the mark, or replies with an error. */
void command_all_parts(struct command_call *call, struct parts *parts,
                       const struct reply_mark *begin,
                       void (*reply)(struct reply *r, const struct part *part));

/* --- some of the parts: some_parts.c ------------------------------------------------------- */

/* How a reply shows a part. */
struct part_form {
    void (*reply)(struct reply *r, const struct part *part);
    unsigned elements; /* that it adds to the list */
};

/* Replies with random parts, or with an error. count: of different ones; negative = they may repeat. */
void command_random_parts(struct command_call *call, struct parts *parts, int64_t count,
                          const struct part_form *form);

/* Returns a random part. parts: not empty. */
struct part command_random_part(struct command_call *call, struct parts *parts);

/* How HRANDFIELD and ZRANDMEMBER reply. */
struct random_forms {
    const char *option; /* to have the values, too */
    struct part_form names, pairs;
    struct part_form nested; /* pairs in RESP3 */
};

/* Runs them: key [count [option]]. */
void command_random(struct command_call *call, enum record_kind kind,
                    const struct random_forms *forms);

/* Draws different parts at random. They come in their order. */
struct drawing {
    struct random *random;
    struct parts *parts;
    struct parts_walk walk;
    uint64_t rank; /* after the last one that was drawn */
    uint64_t left; /* how many are still to be drawn */
    uint64_t *ranks; /* of these, in descending order; NULL = the walk decides at each part */
};

/* Begins to draw `count` parts, or all if there are fewer. Replies with an error if out of memory. Call
 * drawing_end() even then. */
bool drawing_begin(struct drawing *d, struct command_call *call, struct parts *parts,
                   uint64_t count);

/* False at the end. */
bool drawing_next(struct drawing *d, struct part *part);
void drawing_end(struct drawing *d, struct command_call *call);

/* Runs HSCAN and similar commands: key cursor [MATCH glob] [COUNT number]. */
void command_scan_parts(struct command_call *call, enum record_kind kind,
                        const struct part_form *form);

#endif
