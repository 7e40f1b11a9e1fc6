/* Recalls an earlier moment: chooses among all histories of some places, and makes a backup of that moment for each shard.
 * docs/internals/rewind.md has the rules.
 *
 * These functions print what they have chosen, their warnings, and the details of a refusal to standard error. The caller
 * prints `reason`, and decides only by the fields. */
#ifndef KV_TOOLS_HISTORY_RECALL_H
#define KV_TOOLS_HISTORY_RECALL_H

#include "kv/base/buffer.h"
#include "kv/client/shard_map.h"
#include "kv/disk/rewind.h"
#include "kv/tools/when.h"

#include <stdio.h>

#define RECALL_REASON_BYTES    1024u
#define RECALL_DATABASES_BYTES (REWIND_DATABASES * sizeof "255")

/* A data directory, or a tree of copies such as a bucket, which may have several shards. The texts are borrowed. */
struct recall_place {
    const char *name; /* of the node, or the directory as the user has typed it */
    const char *directory;
    const char *shard; /* of the node; NULL or "" = the history says it, if there is one */
    const char *elsewhere; /* a current node of its shard whose history is not here; NULL = none */
    bool is_node; /* -n picks it; otherwise --from does */
    bool lacks_majority; /* its node runs, but is not current */
    bool majority_lost_data; /* see tool_majority_lost_data() */
};

/* A rewind that a message suggests. It has the user's options, but for --yes and --force. */
struct recall_command {
    const char *when;
    const char *node; /* for -n, in place of the user's -n and --from; may be NULL */
    const char *const *
        from; /* in place of the user's --from; ends with NULL. NULL = as the user has given them */
    const char
        *shard; /* with `from`: only this one goes back; NULL or "" = as the user has asked */
    const char
        *options; /* in place of --match, --keep-new and --inexact; need no quotes. May be NULL */
    bool
        is_additional; /* it runs besides another rewind, and must not take the names of its files */
    bool only_adds; /* it deletes no keys */
};

struct recall_request {
    const struct recall_place *places; /* borrowed until recall_close(); the running nodes first */
    size_t place_count;
    struct tool *cluster; /* borrowed; its nodes show what a history lacks. NULL = ask none */
    const char *when; /* "before-flush", "latest", or what when_parse() reads */
    const char *shard; /* of -n: the others count only if they need no decision. NULL = all count */
    struct rewind_databases databases; /* before-flush means a flush of these */
    bool inexact; /* --inexact: the user accepts parts of requests, and an early end */
    bool can_consent; /* a question follows, or this is a --try */
    bool is_for_file; /* --output: the backup of a single shard need not name its slots */
    /* Prints a command that the user can paste, without indentation or newline. */
    void (*print_command)(void *owner, const struct recall_command *command, FILE *out);
    void *owner;
};

enum recall_fate {
    RECALL_REWOUND, /* it has a backup */
    RECALL_SPARED, /* before-flush or -n does not mean it, so it must stay as it is */
    RECALL_HAD_NO_SLOTS /* at that time: the keys of its present slots are in the backups of other shards */
};

/* A shard, or a cluster without shards. */
struct recall_shard {
    char name[SHARD_NAME_BYTES + 1]; /* "" = none */
    enum recall_fate fate;
    const struct recall_place *place; /* the chosen one; of a spared shard, the first one */
    /* The other fields are only for RECALL_REWOUND. */
    FILE *backup; /* owned; has no name, and is at its start */
    uint64_t reached_ms; /* of its newest write */
    uint64_t keys;
    bool names_slots; /* false: it is the only backup, and is of a cluster that had no shards */
    uint8_t slots[SHARD_SLOTS]; /* 1 = it has all keys of the slot. All are 1 unless names_slots */
    uint32_t user_count;
    struct buffer users; /* the stored users of that moment, as node_users_replace() takes them */
    struct buffer setup; /* of that moment: data/setup_records.h */
};

struct recall {
    struct allocator allocator;
    struct recall_shard *shards; /* owned; sorted by name */
    size_t shard_count, backup_count; /* after RECALL_DONE, there is at least one backup */
    char when[WHEN_TEXT_BYTES]; /* means the same moment in a later command, unlike "10m" */
    bool undoes_flush; /* `when` is before-flush */
    bool was_flushed[REWIND_DATABASES]; /* by the flush that follows the moment, or a later one */
    bool needs_consent; /* it is inexact or ends early, so --yes would need --inexact */
    char reason
        [RECALL_REASON_BYTES]; /* unless RECALL_DONE: one sentence, without a prefix or a period */
};

enum recall_outcome {
    RECALL_DONE,
    RECALL_REFUSED, /* the histories lack the moment, have forked, or need consent */
    RECALL_FAILED, /* a file cannot be read or written, or memory has run out */
    RECALL_MISUSED /* `when` is no time */
};

/* Makes the backups in TMPDIR. r: the caller's memory, which must not move; call recall_close() after each outcome. */
enum recall_outcome recall_moment(struct recall *r, const struct recall_request *request);
void recall_close(struct recall *r);

/* Writes the listed databases as --database takes them, such as "0,2". Returns `out`. */
const char *recall_databases_text(struct rewind_databases d, char out[RECALL_DATABASES_BYTES]);

/* Prints the times and flushes of each shard to standard output. Uses only the places of the request.
 *
 * has_flush  out: before-flush has something to undo
 * reason     out: as in struct recall */
enum recall_outcome recall_list(const struct recall_request *request, bool *has_flush,
                                char reason[RECALL_REASON_BYTES]);

#endif
