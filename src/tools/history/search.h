/* Searches places for a moment: scans their chains, sorts them by shard, and offers the states of each shard to choice.h. */
#ifndef KV_TOOLS_HISTORY_SEARCH_H
#define KV_TOOLS_HISTORY_SEARCH_H

#include "../shared/waiting.h"
#include "chains.h"
#include "choice.h"

/* A running node can remove a file between two looks. The functions then return -ENOENT, and the caller begins again. */
#define SEARCH_TRIES 20

#define shard_for_each_chain(each, shard)                                                          \
    for (struct chain *each = (shard)->chains; each != nullptr; each = each->next_of_shard)

/* What a candidate stands for. */
struct offer {
    struct chain *chain;
    struct rewind_point point;
    bool is_short; /* its files end before the wanted moment */
    bool lacks_flush; /* it has not got the one before which the rewind stops */
    bool
        is_guess; /* its node's clock was wrong, so the recovery point may be of another time than the wanted one */
};

/* The chains of a shard, or of a cluster without shards. */
struct shard_search {
    struct shard_search *next; /* in the order of the names */
    char name[SHARD_NAME_BYTES + 1]; /* "" = none */
    struct chain *chains; /* borrowed; the first one */
    size_t chain_count;
    struct rewind_flush flush; /* before which the rewind stops; its origin is 0 if there is none */
    bool inexact; /* as the chains were scanned */
    bool may_be_idle; /* the caller may set it: choose even if all files end before the moment */

    /* Set by search_choose(): */
    struct offer *offers; /* owned, like the candidates; both have the same indexes */
    struct candidate *candidates;
    size_t candidate_count;
    enum verdict verdict;
    const struct offer *best; /* NULL with VERDICT_NONE */
    const struct chain *broken; /* its missing or cut file hides later writes; NULL = none */
    uint64_t early_ms; /* by which `best` ends early; with `broken`, 0 = unknown */
};

struct search {
    const struct recall_request *request; /* borrowed */
    struct allocator allocator;
    struct moment now;
    bool wants_flush; /* before-flush */
    uint64_t target_ms; /* or REWIND_LATEST */
    struct chains *trees; /* owned; one for each place */
    struct shard_search *shards; /* owned */
    size_t shard_count;
    const char *reason; /* after an error; borrowed until the next call */
    /* For the caller that begins again: */
    unsigned tries;
    bool has_fallen_short; /* see reach.h */
    struct waiting map_wait;
};

/* Allocates nothing. Returns NULL, or what was expected in place of request->when, which may be NULL for a listing. */
const char *search_init(struct search *s, const struct recall_request *request);
void search_close(struct search *s);

/* Forgets all results, scans all places, and finds the flush of each shard. It skips a node whose files it cannot read, with
 * a warning, if its shard has another one. Returns 0 or an error. */
int search_scan(struct search *s, bool inexact);

/* Chooses the state of a shard. inexact: if the chains were scanned otherwise, they are scanned again. Returns 0 or an error. */
int search_choose(struct search *s, struct shard_search *shard, bool inexact);

/* Writes the wanted moment so that it means the same in a later command. Returns `text`. */
const char *search_when(const struct search *s, char text[WHEN_TEXT_BYTES]);

/* Returns the Unix ms of the flush or the target; for latest, the end of the best chain. */
uint64_t search_wanted_ms(const struct search *s, const struct shard_search *shard);

/* True if a history that is not here may have seconds of writes that the best state lacks. */
bool search_was_apart(const struct shard_search *shard);

/* True if the state lacks a write from well before the flush or the target. */
bool search_offer_lags(const struct search *s, const struct shard_search *shard,
                       const struct offer *o);

/* True if the best state lags, and a history that is not here may have what it lacks. */
bool search_has_stalled(const struct search *s, const struct shard_search *shard);

/* True if the best state before a flush lacks earlier writes of other requests. That needs the user's consent. */
static inline bool search_lacks_other_writes(const struct shard_search *shard)
{
    return shard->flush.origin != 0 && shard->best->point.other_writes > 0;
}

/* True if the best state needs the user's consent, because files are missing. */
static inline bool search_ends_early(const struct shard_search *shard)
{
    return shard->broken != nullptr || shard->early_ms > 0;
}

#endif
