/* Chooses among the states that the histories of one shard offer for a moment. It reads no file and no clock.
 *
 * 1. If one candidate has the writes of all others, it is taken.
 * 2. Of the sides of a partition, the one with the newest committed entry of the leader is taken, or else the greater one.
 * 3. Otherwise the history has forked, and a person must choose.
 *
 * docs/internals/rewind.md says what tells a fork from a partition. */
#ifndef KV_TOOLS_HISTORY_CHOICE_H
#define KV_TOOLS_HISTORY_CHOICE_H

#include "kv/disk/rewind.h"

enum standing {
    STANDING_OPEN, /* only during the choice */
    STANDING_BEST, /* it is taken; after a refusal, it is one of the ends */
    STANDING_RIVAL, /* the best of another side, or another end: it has writes that the best one lacks */
    STANDING_COVERED, /* one of the above has its writes, except for those that were in flight */
    STANDING_REPLACED /* its branch had ended before the one of that moment began */
};

struct candidate {
    const struct rewind_source *sources; /* borrowed; at its recovery point */
    size_t source_count;
    const struct vector *heard; /* borrowed; by the end of its files */
    uint64_t written; /* the stamp of its newest record */
    uint64_t moment_ms; /* the wanted one, or an earlier one at which its files end */
    uint64_t ended_ms; /* of its files; UINT64_MAX = its node runs */
    bool is_exact; /* its vector covers its records */
    bool is_observer; /* it shows the wanted moment, and not only the end of a copy */
    unsigned flaws; /* decides between equal data: fewer are better */
    /* Set by choose_history(): */
    enum standing standing;
    bool is_behind; /* another one has all its writes, and more */
    bool is_repeated; /* another one is a later state of the same disk */
    size_t followers,
        exact_followers; /* the disks whose writes it has: but for those in flight, and all */
};

enum verdict {
    VERDICT_TAKEN,
    VERDICT_NONE, /* there is no candidate */
    VERDICT_TIED, /* a partition, or a fork that has left no trace: no side is clearly the greater one */
    VERDICT_FORKED, /* by a restart from a backup, a clone, or a rolled-back disk */
    VERDICT_STRANGERS /* the candidates are of clusters that have never met */
};

/* Gives each candidate its standing. Unless the verdict is VERDICT_NONE, exactly one is the best. Of equal ones, the first is. */
enum verdict choose_history(struct candidate *all, size_t count);

/* True if both vectors know one run of a node. */
bool choice_are_related(const struct vector *a, const struct vector *b);

#endif
