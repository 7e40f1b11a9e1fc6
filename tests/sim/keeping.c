/* Invariant 50: what a node keeps as its history. This file also decides when its files are rewound. */
#include "keeping.h"

#include "pasts.h"
#include "stories.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/disk/history_names.h"

#include <errno.h>

#define REWIND_ONE_IN 64u /* turns */

/* So long may a node with a healthy disk take for the next step towards its bounds. */
#define PATIENCE_MS 6000u

/* A file of the history as it was first seen. */
struct kept_file {
    uint64_t path_hash, content_hash, size;
};

static bool keeps(const struct sim *s, const struct sim_node *n)
{
    return plan_uses(&s->plan, FEATURE_HISTORY) && n->keeps_disk;
}

static uint64_t draw(struct sim_node *n, uint64_t bound)
{
    return random_below(&n->history.random, bound);
}

void keeping_open(struct sim *s, struct sim_node *n)
{
    static const uint64_t times_ms[] = {4000, 20000, 3600000}, sizes[] = {0, 40u << 10, 400u << 10};
    if (!plan_uses(&s->plan, FEATURE_HISTORY))
        return;
    random_init(&n->history.random, hash_mix(s->plan.seed, 400 + n->index));
    n->disk.config.history_ms = times_ms[draw(n, 3)];
    n->disk.config.history_bytes = sizes[draw(n, 3)];
    buffer_init(&n->history.files, &s->plain);
    buffer_init(&n->history.flushes, &s->plain);
    pasts_open(s, n);
}

void keeping_close(struct sim *s, struct sim_node *n)
{
    if (!plan_uses(&s->plan, FEATURE_HISTORY))
        return;
    buffer_close(&n->history.files);
    buffer_close(&n->history.flushes);
    pasts_close(n);
}

void keeping_started(struct sim *s, struct sim_node *n)
{
    if (!keeps(s, n))
        return;
    kept_flushes_started(s, n);
    n->history.excess_ms = s->now_ms;
    n->history.synced = 0;
    n->history.earlier_skew_ms = n->history.skew_ms;
    n->history.chain_has_ended |= n->disk.storage->recovery.pass == RECOVERY_SALVAGE;
    pasts_started(s, n);
}

void keeping_linked(struct sim_node *n, int status)
{
    n->history.chain_has_ended = status != 0;
    n->history.link_has_failed |= status != 0;
}

void keeping_copied(struct sim *s, struct sim_node *n, const struct sim_node *from)
{
    if (!keeps(s, n))
        return;
    buffer_append(&n->history.pasts, buffer_bytes(&from->history.pasts));
    CHECK(vector_merge(&n->history.merged, &from->history.merged) == 0);
}

void keeping_void(struct sim *s, struct sim_node *n)
{
    if (!keeps(s, n))
        return;
    pasts_void(n);
    buffer_truncate(&n->history.files, 0);
    buffer_truncate(&n->history.flushes, 0);
    n->history.was_void = true;
}

/* --- the files ----------------------------------------------------------------------------- */

/* Leaves out the zeros at the end. */
static uint64_t hash_content(const struct memory_file *f)
{
    struct bytes content = memory_file_bytes(f);
    while (content.size > 0 && content.data[content.size - 1] == 0)
        content.size--;
    return hash_key(content);
}

/* A failed sync can lose the cut of a segment. A power cut then brings back the zeros after its end, and a start cuts them off.
 * A start also cuts off a last mark in which a bit has flipped, as soon as the disk takes writes. */
static bool is_unchanged(const struct kept_file *was, const struct kept_file *is,
                         const struct memory_file *f)
{
    if (is->size < f->flipped_end && f->flipped_end <= was->size)
        return true;
    return was->content_hash == is->content_hash && (was->size == is->size || f->lost_resize);
}

static void check_unchanged(struct sim *s, struct sim_node *n, const struct memory_disk *d)
{
    struct buffer *files = &n->history.files;
    for (uint32_t i = 0; i < d->link_count; i++) {
        const struct memory_link *l = &d->links[i];
        struct kept_file is = {hash_key(bytes_text(l->name)), hash_content(l->file),
                               l->file->now.size};
        const struct kept_file *was = (const void *)files->data;
        size_t left = buffer_size(files) / sizeof is;
        for (; left > 0 && was[left - 1].path_hash != is.path_hash; left--) {
        }
        if (left == 0)
            buffer_append(files, bytes_of(&is, sizeof is));
        else if (!is_unchanged(&was[left - 1], &is, l->file))
            sim_fail(s, 50, "%s has changed %s", n->name, l->name);
    }
}

static bool has_steady_clocks(const struct sim *s)
{
    return !plan_has(&s->plan, FAULT_CLOCK) && s->plan.story == STORY_NONE;
}

/* True if the history has a file from before a base that covers all of --history. */
static bool has_needless_file(const struct sim_node *n)
{
    const struct memory_disk *d = &n->disk.memory;
    struct history_name base, other;
    for (uint32_t at = 0; at < d->link_count; at++) {
        const struct memory_link *l = &d->links[at];
        if (l->file->written_ms + n->disk.config.history_ms > d->wall_ms ||
            strstr(l->name, "base") == nullptr || !history_path_parse(&base, l->name))
            continue;
        for (uint32_t i = 0; i < d->link_count; i++) {
            if (d->links[i].file->name[0] == 0 && history_path_parse(&other, d->links[i].name) &&
                other.chain == base.chain && other.number < base.number)
                return true;
        }
    }
    return false;
}

/* A start also pins the files before a header that it cannot read. */
static bool may_pin_files(const struct sim *s, const struct sim_node *n)
{
    uint64_t flushed_ms = n->history.flushed_ms;
    return n->disk.trouble_ms != 0 || n->history.was_void ||
           (flushed_ms != 0 &&
            (!has_steady_clocks(s) || s->now_ms < flushed_ms + 2 * n->disk.config.history_ms));
}

/* Returns which bound the history exceeds, or NULL. */
static const char *excess_of(const struct sim *s, const struct sim_node *n)
{
    const struct memory_disk *d = &n->disk.memory;
    uint64_t bytes = memory_disk_history_bytes(d), capacity = d->dials.capacity_bytes;
    uint64_t pinned = may_pin_files(s, n) ? n->disk.storage->history.pinned_bytes : 0;
    bytes -= pinned < bytes ? pinned : bytes;
    if (n->disk.config.history_bytes != 0 && bytes > n->disk.config.history_bytes)
        return "is larger than --history-size";
    if (bytes > 0 && capacity != 0 &&
        memory_disk_used(d) + (capacity + d->dials.other_bytes) / 5 > capacity)
        return "does not give way on a filling disk";
    return has_steady_clocks(s) && has_needless_file(n) ? "is longer than --history" : nullptr;
}

static bool is_disk_reliable(const struct sim_node *n)
{
    const struct memory_dials *dials = &n->disk.memory.dials;
    return !n->disk.hangs && (dials->write_error_one_in | dials->read_error_one_in |
                              dials->request_error_one_in) == 0;
}

static void check_bounds(struct sim *s, struct sim_node *n)
{
    struct sim_history *h = &n->history;
    const struct memory_disk *d = &n->disk.memory;
    const char *excess = excess_of(s, n);
    bool was_paused = s->now_ms - h->looked_ms > 5 * SIM_TICK_MS;
    if (excess == nullptr || d->link_count < h->links || was_paused || !is_disk_reliable(n))
        h->excess_ms = s->now_ms;
    else if (s->now_ms - h->excess_ms > PATIENCE_MS)
        sim_fail(s, 50, "the history of %s %s", n->name, excess);
    if (has_steady_clocks(s) || s->plan.story == STORY_BASE)
        kept_flushes_check(s, n);
    h->links = d->link_count;
    h->looked_ms = s->now_ms;
}

static void check_refusal(struct sim *s, const struct sim_node *n)
{
    if (n->disk.storage->write_error == -ENOSPC && n->history.is_crowded_out && is_disk_reliable(n))
        sim_fail(s, 50, "%s refuses writes for which it would have room without its history",
                 n->name);
}

/* --- rewinds ------------------------------------------------------------------------------- */

/* Returns the time from which the node reports an unbroken history, or 0. After the end of a chain, time can be missing,
 * also before the next chain has a file. Of the files of earlier runs, the node knows only when its clock has written them,
 * and not their stamps. */
static uint64_t reported_oldest_ms(const struct sim_node *n)
{
    const struct memory_disk *d = &n->disk.memory;
    uint64_t oldest_ms = n->disk.storage->history.oldest_ms;
    struct history_name first, other;
    if (n->disk.storage->marked_ahead && n->disk.storage->marked_skew_ms == 0)
        return 0; /* while peers allege a skew, all times are guesses */
    for (uint32_t i = 0; i < d->link_count; i++) {
        CHECK(history_path_parse(&first, d->links[0].name) &&
              history_path_parse(&other, d->links[i].name));
        if (first.chain != other.chain || n->history.chain_has_ended)
            return 0;
    }
    return oldest_ms == 0 ? 0 : oldest_ms + n->history.earlier_skew_ms;
}

/* Returns the oldest time that a rewind must reach: what the node reports, and --history if nothing stood in its way. */
static uint64_t oldest_owed_ms(struct sim *s, struct sim_node *n)
{
    const struct storage_config *c = &n->disk.config;
    uint64_t reported_ms = reported_oldest_ms(n), now_ms = sim_now(s, n).wall_ms;
    size_t count;
    uint64_t first_ms = pasts_of(n, &count)->expired_ms + PATIENCE_MS;
    bool is_free = c->history_bytes == 0 && n->disk.trouble_ms == 0 && !n->history.was_void &&
                   !n->history.link_has_failed && has_steady_clocks(s);
    uint64_t wanted_ms = stamp_greater(now_ms - c->history_ms + PATIENCE_MS, first_ms);
    return is_free && (reported_ms == 0 || reported_ms > wanted_ms) ? wanted_ms : reported_ms;
}

static void rewind_after_power_cut(struct sim *s, struct sim_node *n)
{
    struct memory_disk copy;
    memory_disk_init(&copy, hash_mix(s->plan.seed, s->events));
    memory_disk_copy(&copy, &n->disk.memory);
    memory_disk_crash(&copy, MEMORY_POWER_CUT);
    check_unchanged(s, n, &copy);
    rewinds_check(s, n, &(struct rewound){.disk = &copy, .position = n->history.synced});
    memory_disk_close(&copy);
}

static void damage_history(struct sim_node *n, struct memory_disk *d)
{
    struct memory_link link = d->links[draw(n, d->link_count)];
    if (draw(n, 2) == 0 && memory_file_used(link.file) > 0)
        memory_file_flip(link.file, draw(n, memory_file_used(link.file) * 8));
    else
        memory_disk_lose(d, link.name);
}

/* A rewind may then be refused, but it must not be wrong. */
static void rewind_with_gap(struct sim *s, struct sim_node *n)
{
    struct memory_disk copy;
    memory_disk_init(&copy, hash_mix(s->plan.seed, s->events));
    memory_disk_copy(&copy, &n->disk.memory);
    memory_disk_crash(&copy, MEMORY_KILL);
    if (copy.link_count > 0) /* the crash can finish the removal of the last file */
        damage_history(n, &copy);
    rewinds_check(s, n,
                  &(struct rewound){.disk = &copy, .position = n->history.synced, .has_gap = true});
    memory_disk_close(&copy);
}

void keeping_look(struct sim *s, struct sim_node *n)
{
    if (!keeps(s, n))
        return;
    const struct storage *storage = n->disk.storage;
    struct memory_disk *d = &n->disk.memory;
    n->history.synced = storage->synced;
    check_refusal(s, n);
    kept_flushes_note(s, n);
    if (s->now_ms - n->history.looked_ms >= SIM_TICK_MS)
        check_bounds(s, n);
    if (draw(n, s->healing ? 8 * REWIND_ONE_IN : REWIND_ONE_IN) != 0)
        return;
    check_unchanged(s, n, d);
    uint64_t way = draw(n, 4);
    if (way == 0)
        rewind_after_power_cut(s, n);
    else if (way == 1 && d->link_count > 0)
        rewind_with_gap(s, n);
    else
        rewinds_check(s, n,
                      &(struct rewound){.disk = d,
                                        .position = storage->current.start + storage->current.bytes,
                                        .oldest_ms = oldest_owed_ms(s, n)});
}

void keeping_stopped(struct sim *s, struct sim_node *n)
{
    if (!keeps(s, n))
        return;
    check_unchanged(s, n, &n->disk.memory);
    rewinds_check(s, n, &(struct rewound){.disk = &n->disk.memory, .position = n->history.synced});
}
