/* When a node that stands in for a Redis writes its dump.rdb, and how that went. server/files/rdb_saver.h does the work.
 *
 * One save runs at a time. Saves are numbered from 1, so that a caller can wait for one that begins after its request. */
#ifndef KV_CLIENT_RDB_SAVES_H
#define KV_CLIENT_RDB_SAVES_H

#include "kv/base/moment.h"
#include "kv/data/oplog.h"

#define RDB_SAVES_RULES_BYTES 256u

/* After a failure, the rules wait so long: each try may fill the disk that the journal needs. */
#define RDB_SAVES_RETRY_MS 60000u

struct replica;

enum rdb_at_stop { RDB_STOP_BY_RULES, RDB_STOP_SAVE, RDB_STOP_NOSAVE };

/* Begins zeroed. The server sets the first three fields. */
struct rdb_saves {
    const char *directory; /* borrowed; NULL = the node has none */
    const char *name; /* of the file, borrowed; NULL = the node writes no dump */
    char rules[RDB_SAVES_RULES_BYTES]; /* Redis' setting `save`: pairs of seconds and changes */
    enum rdb_at_stop at_stop;
    /* "yes" or "no" from CONFIG SET appendonly, until CONFIG REWRITE has stored it; or NULL. It decides only whether a start
     * loads a dump. */
    const char *append_only;
    uint64_t wanted, begun, ended, succeeded; /* the number of the last such save */
    uint64_t dump_wanted; /* once this save has ended, saves skip the dump */
    uint64_t count; /* of successful saves */
    struct oplog_position needed; /* the wanted save must have the log up to here */
    uint64_t wanted_mono_ms, begun_mono_ms;
    uint64_t ended_mono_ms; /* of the last save that was no rewrite; 0 = none */
    uint64_t took_ms; /* of the last successful save */
    uint64_t last_s; /* Unix time at which the file was written; 0 = unknown */
    uint64_t saved_records; /* replica.changed_records that the file has */
    const char *warning; /* why Redis would refuse the file, borrowed; NULL = no reason is known */
    bool dump_has_failed; /* in the last save that was no rewrite */
    bool may_be_old; /* the file may lack writes of an earlier run */
};

/* Asks for a save, and returns its number. Without a dump returns 0, which has ended and succeeded. */
uint64_t rdb_saves_ask(struct rdb_saves *s, struct moment now, struct oplog_position needed);

/* The same for a rewrite: a save of only the append-only files. It shares a wanted save that has not begun. */
uint64_t rdb_saves_ask_rewrite(struct rdb_saves *s, struct moment now,
                               struct oplog_position needed);

/* Counts a save that could not begin as failed. If another one is under way, its result counts instead. */
void rdb_saves_note_failure(struct rdb_saves *s, struct moment now);

/* True if a rule asks for a save now. */
bool rdb_saves_is_due(const struct rdb_saves *s, const struct replica *r, struct moment now);

/* True if the text fits into `rules`, and has only pairs of numbers. */
bool rdb_saves_are_rules(struct bytes text);

/* Returns the number of changes that the file lacks. */
uint64_t rdb_saves_changes(const struct rdb_saves *s, const struct replica *r);

#endif
