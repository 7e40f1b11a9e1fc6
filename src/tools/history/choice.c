/* Compares the writes of each candidate with the vectors of the others. Vectors also advance without writes, so they cannot be
 * compared with each other. */
#include "choice.h"

#include "kv/data/oplog.h"
#include "kv/data/restore_entry.h"
#include "kv/data/stamp.h"

#include <stdlib.h>

/* A node that has not heard of another one for so long was cut off from it. */
#define CHOICE_SILENCE_MS 1000u

/* A node that lags or dies can have so many ms of writes for itself. That makes it no side of a partition. */
#define CHOICE_LAG_MS 10000u

#define sources_for_each(each, candidate)                                                          \
    for (const struct rewind_source *each = (candidate)->sources;                                  \
         each < (candidate)->sources + (candidate)->source_count; each++)

/* Skips the replaced ones. */
#define candidates_for_each(each, field)                                                           \
    for (struct candidate *each = (field).first; each < (field).end; each++)                       \
        if (each->standing != STANDING_REPLACED)

struct contest {
    struct candidate *first, *end;
};

/* --- two candidates ------------------------------------------------------------------------ */

static int compare_origins(const void *origin, const void *source)
{
    uint64_t a = *(const uint64_t *)origin, b = ((const struct rewind_source *)source)->origin;
    return (a > b) - (a < b);
}

/* Returns zeros for an origin that the candidate does not know. */
static struct rewind_source source_of(const struct candidate *c, uint64_t origin)
{
    const struct rewind_source *s =
        bsearch(&origin, c->sources, c->source_count, sizeof *s, compare_origins);
    return s != nullptr ? *s : (struct rewind_source){};
}

static bool has_writes_of(const struct candidate *a, const struct candidate *b)
{
    sources_for_each (s, b) {
        if (s->written > source_of(a, s->origin).known)
            return false;
    }
    return true;
}

/* True if `a` lacks writes of `b` that were not merely in flight. */
static bool was_cut_off(const struct candidate *a, const struct candidate *b)
{
    uint64_t moment_ms = stamp_greater(a->moment_ms, b->moment_ms);
    sources_for_each (s, b) {
        uint64_t known = source_of(a, s->origin).known;
        if (s->written > known && stamp_wall_ms(known) + CHOICE_SILENCE_MS < moment_ms)
            return true;
    }
    return false;
}

/* True if `b` went on writing for long without `a`, or has started again without it. */
static bool lacks_much_of(const struct candidate *a, const struct candidate *b)
{
    sources_for_each (s, b) {
        if (stamp_wall_ms(s->written) >
            stamp_wall_ms(source_of(a, s->origin).known) + CHOICE_LAG_MS)
            return true;
    }
    return false;
}

static struct oplog_position log_of(const struct candidate *c)
{
    struct oplog_position at = {0, 0};
    sources_for_each (s, c)
        at = oplog_is_term(s->origin) ? (struct oplog_position){s->origin, s->known} : at;
    return at;
}

/* --- the traces of a fork ------------------------------------------------------------------ */

/* A term has only 20 random bits, so two clusters can have the same one. */
bool choice_are_related(const struct vector *a, const struct vector *b)
{
    for (uint32_t i = 0; i < a->count; i++) {
        const struct vector_entry *e = &a->entries[i];
        if (!restore_is_entry(e) && !oplog_is_term(e->origin) && vector_get(b, e->origin) != 0)
            return true;
    }
    return false;
}

/* A run writes to one disk. */
static bool are_of_one_disk(const struct candidate *a, const struct candidate *b)
{
    sources_for_each (s, a) {
        if (s->run_ms != 0 && source_of(b, s->origin).run_ms != 0)
            return true;
    }
    return false;
}

/* True if `a` has started from a backup of which `b` knows nothing, or has forgotten writes of its own earlier runs. */
static bool has_gone_back(const struct candidate *a, const struct candidate *b)
{
    sources_for_each (s, a) {
        struct rewind_source theirs = source_of(b, s->origin);
        if (restore_is_entry(&(struct vector_entry){s->origin, s->known})
                ? s->known != RESTORE_MERGED && theirs.known == 0
                : s->run_ms != 0 && !s->is_last_run && theirs.written > s->known)
            return true;
    }
    return false;
}

static bool has_other_entries(const struct candidate *a, const struct candidate *b)
{
    sources_for_each (s, a) {
        if (oplog_is_term(s->origin) && s->known > source_of(b, s->origin).known)
            return a->is_exact;
    }
    return false;
}

/* In a partition, only one side commits entries, and each disk is on one side. */
static bool show_fork(const struct candidate *a, const struct candidate *b)
{
    return !choice_are_related(a->heard, b->heard) || are_of_one_disk(a, b) ||
           has_gone_back(a, b) || has_gone_back(b, a) ||
           (has_other_entries(a, b) && has_other_entries(b, a));
}

/* --- all candidates ------------------------------------------------------------------------ */

static bool has_heard_of(const struct candidate *a, const struct candidate *b)
{
    sources_for_each (s, b) {
        if (!vector_covers(a->heard, s->origin, s->written))
            return false;
    }
    return true;
}

/* Whatever has kept them apart: if a node has got the writes of both later, they were one cluster. */
static bool have_met_again(struct contest all, const struct candidate *a, const struct candidate *b)
{
    candidates_for_each (c, all) {
        if (has_heard_of(c, a) && has_heard_of(c, b))
            return true;
    }
    return false;
}

static bool are_forked(struct contest all, const struct candidate *a, const struct candidate *b)
{
    return !has_writes_of(a, b) && !has_writes_of(b, a) && show_fork(a, b) &&
           !have_met_again(all, a, b);
}

/* Returns when `a` has begun its first run that `b` does not know; 0 = there is none. */
static uint64_t parted_ms(const struct candidate *a, const struct candidate *b)
{
    uint64_t ms = 0;
    sources_for_each (s, a) {
        if (s->run_ms != 0 && (ms == 0 || s->run_ms < ms) && vector_get(b->heard, s->origin) == 0)
            ms = s->run_ms;
    }
    return ms;
}

/* After a recovery, the files of the lost cluster stay for a while. They say nothing about a later moment. A clone that
 * has outlived its original does not replace it, though. */
static bool is_replaced(struct contest all, const struct candidate *old)
{
    bool has_successor = false;
    for (const struct candidate *c = all.first; c < all.end; c++) {
        if (!c->is_observer || c->ended_ms <= old->ended_ms || has_writes_of(c, old) ||
            !show_fork(c, old))
            continue;
        if (parted_ms(c, old) < old->ended_ms)
            return false;
        has_successor = true;
    }
    return has_successor;
}

static void count_followers(struct contest all)
{
    candidates_for_each (c, all) {
        candidates_for_each (other, all) {
            bool is_covered = other != c && has_writes_of(other, c);
            bool is_behind = is_covered && !has_writes_of(c, other);
            c->is_behind |= is_behind;
            c->is_repeated |= (is_behind || (is_covered && other < c)) && are_of_one_disk(c, other);
        }
    }
    candidates_for_each (c, all) {
        candidates_for_each (other, all) {
            c->followers += !other->is_repeated && !was_cut_off(c, other);
            c->exact_followers += !other->is_repeated && has_writes_of(c, other);
        }
    }
}

static bool is_better(const struct candidate *a, const struct candidate *b)
{
    if (a->is_behind != b->is_behind)
        return b->is_behind;
    /* An election adds an entry, but no data. */
    if (!has_writes_of(a, b) || !has_writes_of(b, a)) {
        if (!oplog_is_same(log_of(a), log_of(b)))
            return oplog_is_before(log_of(b), log_of(a));
        if (a->followers != b->followers)
            return a->followers > b->followers;
        if (a->exact_followers != b->exact_followers)
            return a->exact_followers > b->exact_followers;
    }
    return a->written != b->written ? a->written > b->written : a->flaws < b->flaws;
}

/* Gives the best open candidate this standing, and closes those of its side. Returns it, or NULL if none is open. */
static struct candidate *take_side(struct contest all, enum standing standing)
{
    struct candidate *best = nullptr;
    candidates_for_each (c, all) {
        if (c->standing == STANDING_OPEN && (best == nullptr || is_better(c, best)))
            best = c;
    }
    if (best == nullptr)
        return nullptr;
    best->standing = standing;
    candidates_for_each (c, all) {
        if (c->standing == STANDING_OPEN && !was_cut_off(best, c) && !are_forked(all, best, c))
            c->standing = STANDING_COVERED;
    }
    return best;
}

/* Counts the disks whose writes `a` has, and `b` has not. */
static size_t size_of_side(struct contest all, const struct candidate *a, const struct candidate *b)
{
    size_t count = 0;
    candidates_for_each (c, all)
        count += !c->is_repeated && !was_cut_off(a, c) && was_cut_off(b, c);
    return count;
}

/* Counts the nodes that `a` was linked with at its end, in runs that `b` has never heard of; and `a` itself. */
static size_t count_linked_nodes(const struct candidate *a, const struct candidate *b)
{
    uint64_t end_ms = 0;
    size_t count = 1;
    sources_for_each (s, a)
        end_ms = stamp_greater(end_ms, stamp_wall_ms(s->known));
    sources_for_each (s, a) {
        count += s->run_ms == 0 && !oplog_is_term(s->origin) &&
                 stamp_wall_ms(s->known) + CHOICE_SILENCE_MS >= end_ms &&
                 vector_get(b->heard, s->origin) == 0;
    }
    return count;
}

/* It takes a majority to commit. So if the side with the older log has as many disks, the newer log may be that of a clone. */
static bool wins_clearly(struct contest all, const struct candidate *best,
                         const struct candidate *rival)
{
    size_t ours = size_of_side(all, best, rival), theirs = size_of_side(all, rival, best);
    size_t linked = count_linked_nodes(rival, best); /* not every node has a copy */
    bool is_greater = ours > theirs || (theirs < 2 && oplog_is_before(log_of(rival), log_of(best)));
    bool is_matched = linked >= 2 && linked >= ours && linked >= count_linked_nodes(best, rival);
    return (is_greater && !is_matched) || !lacks_much_of(best, rival) ||
           have_met_again(all, best, rival);
}

static enum verdict judge_rivals(struct contest all, const struct candidate *best)
{
    enum verdict verdict = VERDICT_TAKEN;
    candidates_for_each (a, all) {
        if (verdict == VERDICT_TAKEN && a->standing == STANDING_RIVAL &&
            !wins_clearly(all, best, a))
            verdict = VERDICT_TIED;
        candidates_for_each (b, all) {
            if (b < a && verdict != VERDICT_STRANGERS && are_forked(all, a, b))
                verdict =
                    choice_are_related(a->heard, b->heard) ? VERDICT_FORKED : VERDICT_STRANGERS;
        }
    }
    return verdict;
}

enum verdict choose_history(struct candidate *all, size_t count)
{
    if (count == 0)
        return VERDICT_NONE;
    struct contest contest = {all, all + count};
    for (struct candidate *c = all; c < contest.end; c++) {
        c->standing = is_replaced(contest, c) ? STANDING_REPLACED : STANDING_OPEN;
        c->is_behind = c->is_repeated = false;
        c->followers = c->exact_followers = 0;
    }
    count_followers(contest);
    const struct candidate *best = take_side(contest, STANDING_BEST);
    bool has_rival = false;
    while (take_side(contest, STANDING_RIVAL) != nullptr)
        has_rival = true;
    return has_rival ? judge_rivals(contest, best) : VERDICT_TAKEN;
}
