/* What the node has refused its clients: the entries of ACL LOG, and the counts of INFO. */
#ifndef KV_CLIENT_DENIALS_H
#define KV_CLIENT_DENIALS_H

#include "kv/base/list.h"
#include "kv/client/access.h"

/* As in Redis, a refusal is added to an equal one among the newest entries, unless that one is older than a minute. */
#define DENIALS_FOLD_ENTRIES 10u
#define DENIALS_FOLD_MS      60000u

/* A longer key, channel, user name or description of a client is cut. */
#define DENIALS_TEXT_BYTES_MAX 1024u

/* One allocation holds the struct and its texts. */
struct denial_entry {
    struct list all; /* in denials.entries */
    uint64_t id; /* counts from 0 */
    uint64_t count;
    uint64_t created_ms, updated_ms; /* Unix time */
    uint64_t updated_mono_ms;
    enum access_refusal reason;
    enum denial_context context;
    struct bytes object, user_name;
    struct bytes client; /* the last one that was refused, as CLIENT LIST shows it */
    uint8_t texts[];
};

struct denials {
    struct allocator *allocator; /* borrowed */
    struct list entries; /* struct denial_entry, newest first */
    uint64_t length;
    uint64_t next_id;
    uint64_t counts[ACCESS_REFUSES_LOGIN + 1]; /* by reason */
    /* Appends the line of CLIENT LIST for d->session. The node sets it. */
    void (*describe)(const struct denial *d, struct buffer *out);
};

void denials_init(struct denials *log, struct allocator *allocator);

/* Counts a refusal, and logs it unless memory is short. Then keeps `length_max` entries. */
void denials_add(struct denials *log, const struct denial *d, uint64_t length_max);

/* Keeps only the newest entries. Does not change the counts. */
void denials_shorten(struct denials *log, uint64_t length);

#endif
