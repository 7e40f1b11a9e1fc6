/* Turns the scans of chains into candidates. */
#include "search.h"

#include "../shared/tool.h"
#include "../shared/wall_clock.h"
#include "flushes.h"
#include "kv/data/stamp.h"

#include <errno.h>
#include <string.h>
#include <strings.h>
#include <time.h>

/* The files of nodes that stop together end so far apart. */
#define SEARCH_TOGETHER_MS 1000u

/* A node that works gets the writes of its peers sooner, even from another continent. */
#define SEARCH_LAG_MS 250u

/* Stamps that are further in the future come from a wrong clock. */
#define SEARCH_AHEAD_MS 10000u

const char *search_init(struct search *s, const struct recall_request *request)
{
    const char *when = request->when != nullptr ? request->when : "latest";
    *s = (struct search){.request = request,
                         .allocator = allocator_of_c_library(),
                         .now = {.wall_ms = wall_clock_ms(), .mono_ms = 1},
                         .wants_flush = strcasecmp(when, "before-flush") == 0,
                         .target_ms = REWIND_LATEST};
    if (s->wants_flush || strcasecmp(when, "latest") == 0 || strcasecmp(when, "now") == 0)
        return nullptr;
    return when_parse(when, s->now.wall_ms, &s->target_ms);
}

const char *search_when(const struct search *s, char text[WHEN_TEXT_BYTES])
{
    if (s->target_ms != REWIND_LATEST)
        return when_text(s->target_ms, text);
    snprintf(text, WHEN_TEXT_BYTES, "%s", s->wants_flush ? "before-flush" : "latest");
    return text;
}

static void search_forget_choice(struct search *s, struct shard_search *shard)
{
    allocator_free(&s->allocator, shard->offers);
    allocator_free(&s->allocator, shard->candidates);
    shard->offers = nullptr;
    shard->candidates = nullptr;
    shard->best = nullptr;
    shard->broken = nullptr;
    shard->candidate_count = shard->early_ms = 0;
    shard->verdict = VERDICT_NONE;
}

void search_close(struct search *s)
{
    while (s->shards != nullptr) {
        struct shard_search *shard = s->shards;
        s->shards = shard->next;
        search_forget_choice(s, shard);
        allocator_free(&s->allocator, shard);
    }
    for (size_t i = 0; s->trees != nullptr && i < s->request->place_count; i++)
        chains_close(&s->trees[i]);
    allocator_free(&s->allocator, s->trees);
    s->trees = nullptr;
    s->shard_count = 0;
}

static int search_fail(struct search *s, int error, const char *reason)
{
    s->reason = reason;
    return error;
}

/* --- the shards ---------------------------------------------------------------------------- */

static const char *shard_of_place(const struct recall_place *place)
{
    return place->shard != nullptr ? place->shard : "";
}

static const char *stated_shard(const struct chain *c)
{
    const char *name = shard_of_place(c->all->place);
    return name[0] != 0 ? name : c->rewind.shard;
}

/* A chain may end before its shard has stored a name. Returns "" if neither a relative nor the only shard gives one. */
static const char *guess_shard(const struct search *s, const struct chain *c)
{
    const char *only = "";
    bool are_several = false;
    for (size_t i = 0; i < s->request->place_count; i++) {
        for (const struct chain *other = s->trees[i].first; other != nullptr; other = other->next) {
            const char *name = stated_shard(other);
            if (name[0] == 0)
                continue;
            if (choice_are_related(&c->rewind.heard, &other->rewind.heard))
                return name;
            are_several |= only[0] != 0 && strcmp(only, name) != 0;
            only = name;
        }
    }
    return are_several ? "" : only;
}

static int search_add_chain(struct search *s, struct chain *c, bool inexact)
{
    char name[SHARD_NAME_BYTES + 1];
    snprintf(name, sizeof name, "%.64s",
             stated_shard(c)[0] != 0 ? stated_shard(c) : guess_shard(s, c));
    struct shard_search **at = &s->shards;
    while (*at != nullptr && strcmp((*at)->name, name) < 0)
        at = &(*at)->next;
    if (*at == nullptr || strcmp((*at)->name, name) != 0) {
        struct shard_search *shard = allocator_zalloc(&s->allocator, sizeof *shard);
        if (shard == nullptr)
            return search_fail(s, -ENOMEM, "out of memory");
        *shard = (struct shard_search){.next = *at, .inexact = inexact, .verdict = VERDICT_NONE};
        memcpy(shard->name, name, sizeof name);
        *at = shard;
        s->shard_count++;
    }
    struct chain **end = &(*at)->chains;
    while (*end != nullptr)
        end = &(*end)->next_of_shard;
    *end = c;
    (*at)->chain_count++;
    return 0;
}

/* The copies of an empty replacement can have no name of a shard, and no relative. */
static void search_drop_empty_nameless(struct search *s)
{
    struct shard_search *first = s->shards;
    if (s->shard_count < 2 || first->name[0] != 0)
        return;
    shard_for_each_chain (c, first) {
        if (c->rewind.written != 0)
            return;
    }
    s->shards = first->next;
    s->shard_count--;
    allocator_free(&s->allocator, first);
}

static void search_find_flush(const struct search *s, struct shard_search *shard)
{
    const struct rewind_flush *f =
        s->wants_flush ? flushes_find_meant(shard) : flushes_find_at(shard, s->target_ms);
    shard->flush = f != nullptr ? *f : (struct rewind_flush){};
}

/* --- the places ---------------------------------------------------------------------------- */

static bool has_other_node(const struct search *s, const struct recall_place *place)
{
    for (const struct chains *t = s->trees; t < s->trees + s->request->place_count; t++) {
        if (place->is_node && t->first != nullptr &&
            strcmp(shard_of_place(t->place), shard_of_place(place)) == 0)
            return true;
    }
    return false;
}

/* Afterwards, a place that cannot be read has no chains, and a reason. */
static int search_scan_places(struct search *s, bool inexact)
{
    struct chains *end = s->trees + s->request->place_count;
    for (struct chains *t = s->trees; t < end; t++) {
        *t = (struct chains){.place = &s->request->places[t - s->trees], .allocator = s->allocator};
        if (s->wants_flush)
            t->flushes_of = s->request->databases;
        int error = -ENOENT;
        for (int i = 0; i < SEARCH_TRIES && error == -ENOENT; i++)
            error = chains_scan(t, s->target_ms, inexact);
        if (error != 0)
            chains_close(t);
        else
            t->reason[0] = 0;
    }
    for (struct chains *t = s->trees; t < end; t++) {
        if (t->reason[0] != 0 && !has_other_node(s, t->place))
            return search_fail(s, -EIO, t->reason);
        if (t->reason[0] != 0)
            tool_say("warning    the history of %s is left out: %s", t->place->name, t->reason);
    }
    return 0;
}

int search_scan(struct search *s, bool inexact)
{
    search_close(s);
    s->trees = allocator_zalloc(&s->allocator, s->request->place_count * sizeof *s->trees);
    if (s->trees == nullptr)
        return search_fail(s, -ENOMEM, "out of memory");
    int error = search_scan_places(s, inexact);
    for (size_t i = 0; i < s->request->place_count; i++) {
        for (struct chain *c = s->trees[i].first; c != nullptr && error == 0; c = c->next)
            error = search_add_chain(s, c, inexact);
    }
    search_drop_empty_nameless(s);
    for (struct shard_search *shard = s->shards; shard != nullptr; shard = shard->next)
        search_find_flush(s, shard);
    return error;
}

/* --- the candidates ------------------------------------------------------------------------ */

/* Returns REWIND_LATEST for latest. */
static uint64_t search_moment_ms(const struct search *s, const struct shard_search *shard)
{
    return shard->flush.origin != 0 ? shard->flush.ms : s->target_ms;
}

uint64_t search_wanted_ms(const struct search *s, const struct shard_search *shard)
{
    uint64_t ms = search_moment_ms(s, shard);
    return ms != REWIND_LATEST ? ms : shard->best->chain->rewind.ended_ms;
}

/* Only a data directory shows which branch the cluster is on now, and of several, only one that is in use. */
static bool shows_present(const struct shard_search *shard, const struct chain *c)
{
    size_t directories = 0;
    shard_for_each_chain (other, shard)
        directories += other->directory[0] != 0;
    return c->is_running || (c->directory[0] != 0 && directories == 1);
}

/* 0.5.0 does not mark every skew. The time of a flush comes from a listing, and is only its name. */
static bool guesses_time(const struct search *s, const struct shard_search *shard,
                         const struct rewind *r)
{
    return s->target_ms != REWIND_LATEST && shard->flush.origin == 0 &&
           (r->target_is_guess || r->ended_ms > wall_clock_ms() + SEARCH_AHEAD_MS);
}

static void search_add_offer(const struct search *s, struct shard_search *shard, struct offer o,
                             struct bytes sources)
{
    const struct chain *c = o.chain;
    uint64_t moment_ms = search_moment_ms(s, shard);
    bool is_latest = moment_ms == REWIND_LATEST;
    bool lacks_files = o.is_short || o.lacks_flush || (is_latest && c->rewind.ends_broken);
    if (!o.point.found || sources.size == 0)
        return;
    /* The choice compares stamps, which can be ahead of the clock. */
    uint64_t skew_ms = stamp_wall_ms(o.point.stamp) - o.point.stamp_ms;
    o.is_guess = guesses_time(s, shard, &c->rewind);
    shard->offers[shard->candidate_count] = o;
    shard->candidates[shard->candidate_count++] = (struct candidate){
        .sources = (const void *)sources.data,
        .source_count = sources.size / sizeof(struct rewind_source),
        .heard = &c->rewind.heard,
        .written = o.point.written,
        .moment_ms = skew_ms + (is_latest || o.is_short ? o.point.stamp_ms : moment_ms),
        .ended_ms = c->is_running ? UINT64_MAX : c->rewind.ended_ms,
        .is_exact = o.point.exact,
        .is_observer = is_latest ? shows_present(shard, c) : !o.is_short,
        .flaws = 16u * o.is_guess + 8u * lacks_files + 4u * !o.point.exact +
                 2u * (o.point.left_out > 0) + o.point.was_away + c->all->place->lacks_majority};
}

/* A chain without the flush counts, too: the flush may have been on the smaller side of a partition, or on a clone. */
static int search_offer_chain(struct search *s, struct shard_search *shard, struct chain *c)
{
    const struct rewind *r = &c->rewind;
    const struct rewind_flush *f = flushes_find_same(c, &shard->flush);
    uint64_t moment_ms = search_moment_ms(s, shard);
    if (f != nullptr && !f->before.found)
        return 0;
    if (f != nullptr) {
        struct bytes sources = bytes_after(buffer_bytes(&r->flush_sources), f->sources_at);
        search_add_offer(s, shard, (struct offer){.chain = c, .point = f->before},
                         bytes_of(sources.data, f->sources_bytes));
        return 0;
    }
    /* The stamps can be ahead of the clock of this machine. */
    bool is_short = moment_ms != REWIND_LATEST && moment_ms > r->ended_ms &&
                    (moment_ms > s->now.wall_ms || c->directory[0] == 0);
    int error =
        shard->flush.origin == 0 || is_short ? 0 : chain_scan(c, moment_ms - 1, shard->inexact);
    if (error != 0)
        return search_fail(s, error, c->all->reason);
    if (flushes_find_same(c, &shard->flush) != nullptr) /* it has just arrived */
        return search_fail(s, -ENOENT, "the files have changed while they were read");
    struct offer o = {.chain = c,
                      .point = r->at.found ? r->at : r->nearest,
                      .is_short = is_short || !r->at.found,
                      .lacks_flush = shard->flush.origin != 0};
    search_add_offer(s, shard, o, buffer_bytes(&r->at_sources));
    return 0;
}

/* --- the choice ---------------------------------------------------------------------------- */

/* Returns when the files end that follow the recovery point without a gap. */
static uint64_t offer_end_ms(const struct offer *o)
{
    uint64_t point_ms = o->point.stamp_ms, end_ms = point_ms;
    results_for_each (struct rewind_span, span, &o->chain->rewind.spans) {
        if (span->oldest_ms <= point_ms)
            end_ms = span->newest_ms;
    }
    return end_ms != REWIND_LATEST ? end_ms : o->chain->rewind.ended_ms;
}

static void search_find_early_end(const struct search *s, struct shard_search *shard)
{
    const struct offer *best = shard->best;
    uint64_t moment_ms = search_moment_ms(s, shard), end_ms = offer_end_ms(best);
    if (best->is_short && end_ms + SEARCH_TOGETHER_MS < moment_ms)
        shard->early_ms = moment_ms - end_ms;
    if (moment_ms != REWIND_LATEST)
        return;
    shard_for_each_chain (c, shard) {
        const struct rewind *r = &c->rewind;
        bool has_later_writes = !best->chain->is_running && r->written > best->point.written;
        bool is_passed_over = r->has_inexact && !r->at.found && best->chain->directory[0] == 0;
        if (!(r->ends_broken || is_passed_over) || (c != best->chain && !has_later_writes))
            continue;
        uint64_t early_ms = r->ended_ms > end_ms ? r->ended_ms - end_ms : 0;
        if (shard->broken == nullptr || early_ms > shard->early_ms) {
            shard->broken = c;
            shard->early_ms = early_ms;
        }
    }
}

bool search_was_apart(const struct shard_search *shard)
{
    for (size_t i = 0; i < shard->candidate_count; i++) {
        if (!rewind_point_is_in_doubt(&shard->offers[i].point))
            return false;
    }
    return shard->candidate_count == 1 || shard->best->chain->all->place->elsewhere != nullptr;
}

bool search_offer_lags(const struct search *s, const struct shard_search *shard,
                       const struct offer *o)
{
    uint64_t moment_ms = search_moment_ms(s, shard);
    return moment_ms != REWIND_LATEST && o->point.lacked != 0 &&
           o->point.lacked_ms + SEARCH_LAG_MS <= moment_ms;
}

bool search_has_stalled(const struct search *s, const struct shard_search *shard)
{
    size_t witnesses = 0;
    for (size_t i = 0; i < shard->candidate_count; i++)
        witnesses += !shard->offers[i].is_short;
    return search_offer_lags(s, shard, shard->best) &&
           (witnesses <= 1 || shard->best->chain->all->place->elsewhere != nullptr);
}

static int search_scan_again(struct search *s, struct shard_search *shard, bool inexact)
{
    shard->inexact = inexact;
    shard_for_each_chain (c, shard) {
        int error = chain_scan(c, s->target_ms, inexact);
        if (error != 0)
            return search_fail(s, error, c->all->reason);
    }
    return 0;
}

int search_choose(struct search *s, struct shard_search *shard, bool inexact)
{
    search_forget_choice(s, shard);
    if (s->wants_flush && shard->flush.origin == 0)
        return 0;
    shard->offers = allocator_zalloc(&s->allocator, shard->chain_count * sizeof *shard->offers);
    shard->candidates =
        allocator_zalloc(&s->allocator, shard->chain_count * sizeof *shard->candidates);
    if (shard->offers == nullptr || shard->candidates == nullptr)
        return search_fail(s, -ENOMEM, "out of memory");
    int error = inexact != shard->inexact ? search_scan_again(s, shard, inexact) : 0;
    shard_for_each_chain (c, shard)
        error = error != 0 ? error : search_offer_chain(s, shard, c);
    bool has_moment = shard->may_be_idle && shard->candidate_count > 0;
    for (size_t i = 0; i < shard->candidate_count; i++)
        has_moment |= !shard->offers[i].is_short && !shard->offers[i].lacks_flush;
    if (error != 0 || !has_moment)
        return error;
    shard->verdict = choose_history(shard->candidates, shard->candidate_count);
    for (size_t i = 0; i < shard->candidate_count; i++) {
        if (shard->candidates[i].standing == STANDING_BEST)
            shard->best = &shard->offers[i];
    }
    search_find_early_end(s, shard);
    return 0;
}
