/* Chooses a backup for each slot of a restore. */
#include "routing.h"

#include <inttypes.h>
#include <stdlib.h>

/* Returns the shard that has all these slots; else the number of shards. */
static uint32_t only_owner(const struct routing *r, const uint8_t slots[SHARD_SLOTS])
{
    const uint8_t *first = memchr(slots, 1, SHARD_SLOTS);
    uint32_t owner = first == NULL ? r->map.shard_count : r->map.owners[first - slots];
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        owner = slots[slot] != 0 && r->map.owners[slot] != owner ? r->map.shard_count : owner;
    return owner;
}

static int compare_ages(const void *a, const void *b)
{
    const struct source *x = a, *y = b;
    if (x->current_stamp != y->current_stamp)
        return x->current_stamp > y->current_stamp ? 1 : -1;
    return (x->created_ms > y->created_ms) - (x->created_ms < y->created_ms);
}

static bool source_lacks(const struct source *s, const struct source *t)
{
    return age_lacks(&s->age, &s->slots, &t->age);
}

/* A file that lacks writes was current only until its own last write, whenever it was made. */
static void sort_sources(struct routing *r)
{
    struct source *end = r->sources + r->source_count;
    for (struct source *s = r->sources; s < end; s++) {
        bool is_behind = false;
        for (const struct source *t = r->sources; t < end && !is_behind; t++)
            is_behind = source_lacks(s, t);
        s->current_stamp =
            stamp_greater(age_last_write(&s->age), is_behind ? 0 : stamp_of_wall(s->created_ms));
    }
    qsort(r->sources, r->source_count, sizeof *r->sources, compare_ages);
    /* A file that names no slots has all keys of its cluster. */
    for (struct source *s = r->sources; s < end; s++) {
        for (const struct source *t = s + 1; t < end; t++)
            s->is_superseded |= !t->slots.are_named && age_is_related(&s->age, &t->age);
    }
}

/* Sets is_named[] for the shards of --shard. Returns true if there is this option. */
static bool find_named_shards(struct routing *r, bool is_named[SHARDS_MAX])
{
    bool is_given = false;
    for (char **word = r->options; *word != NULL && strcmp(*word, "--") != 0; word++) {
        if (strncmp(*word, "--shard=", 8) != 0)
            continue;
        uint32_t shard = shard_map_index(&r->map, bytes_text(*word + 8));
        if (shard == r->map.shard_count)
            steps_object(&r->steps, STATUS_USAGE, "--shard", "there is no shard %s", *word + 8);
        else
            is_named[shard] = is_given = true;
    }
    return is_given;
}

/* The newest file that names a slot has it. A file that names none gives the slots of its keys. */
static void choose_slots(struct routing *r)
{
    uint8_t covered[SHARD_SLOTS] = {0};
    bool are_named = true, is_named[SHARDS_MAX] = {0};
    for (struct source *s = r->sources + r->source_count; s-- > r->sources;) {
        are_named &= s->slots.are_named;
        if (s->is_superseded)
            memset(s->gives, 0, SHARD_SLOTS);
        for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
            s->gives[slot] &= covered[slot] ^ 1;
            covered[slot] |= s->gives[slot] & s->slots.are_named;
        }
    }
    bool only_some = find_named_shards(r, is_named);
    if (!only_some && are_named && !r->is_partial && only_owner(r, covered) == r->map.own)
        is_named[r->map.own] = only_some = true;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        r->wanted[slot] = !only_some || is_named[r->map.owners[slot]];
        r->missing[slot] = r->wanted[slot] && covered[slot] == 0;
        /* A joined file must not claim these slots: a rewind to it would delete their keys. */
        if (r->entrance == NULL && are_named && r->missing[slot])
            r->wanted[slot] = 0;
    }
    if (are_named && !r->is_partial && memchr(r->missing, 1, SHARD_SLOTS) != NULL)
        steps_object(&r->steps, STATUS_FAILED, NULL,
                     "no file has the slots %s. Add the backups that have them%s. To write only "
                     "what the files have, add --partial",
                     backup_slots_text(r->missing, (char[BACKUP_SLOTS_TEXT_BYTES]){0}),
                     !only_some && r->entrance != NULL ? ", or name one shard with --shard" : "");
}

/* A shard that has lost its data goes on making periodic backups, which are then the newest. */
static void check_superseded(struct routing *r, const struct source *s)
{
    uint64_t older = 0, newer = 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        if (r->wanted[slot] == 0 || s->gives[slot] != 0 ||
            (s->slots.are_named && s->slots.named[slot] == 0))
            continue;
        older += s->keys[slot];
        for (const struct source *t = s + 1; t < r->sources + r->source_count; t++) {
            if (t->gives[slot] != 0 && t->keys[slot] > 0 &&
                (t->slots.are_named || !s->is_superseded || age_is_related(&s->age, &t->age)))
                newer += t->keys[slot];
        }
    }
    if (newer * 10 < older)
        steps_object(
            &r->steps, STATUS_FAILED, s->name,
            "it has %" PRIu64 " keys in slots for which newer files have only %" PRIu64
            ". If those are from after a loss, leave them out; otherwise leave out this file",
            older, newer);
}

static void check_rivals(struct routing *r, const struct source *s)
{
    const struct source *rival = pour_find_rival(s, r->sources, r->source_count, r->wanted);
    if (rival != NULL)
        steps_object(&r->steps, STATUS_FAILED, s->name,
                     "it has keys of several shards, and does not say which are its own; %s has "
                     "some of these slots, too. Restore this file alone first, and then the file "
                     "of each shard with --shard NAME",
                     rival->name);
}

static bool source_has(const struct source *s, uint32_t slot)
{
    return s->slots.are_named ? s->slots.named[slot] != 0 : s->keys[slot] > 0;
}

/* Objects if a newer file `t` is used, but cannot simply replace `s`, nor be added to it. */
static void check_pair(struct routing *r, const struct source *s, const struct source *t)
{
    bool replaces = false, overlaps = false, is_staler = false;
    /* If a shard was lost and restored, vectors cannot show that one of its old nodes still makes backups. */
    bool is_other_node = t->age.is_of_node && !age_is_related(&s->age, &t->age);
    uint64_t last = age_last_write(&t->age);
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        if (r->wanted[slot] == 0 || t->gives[slot] == 0)
            continue;
        replaces |= s->is_superseded || source_has(s, slot);
        is_staler |= is_other_node && t->slots.are_named && !s->is_superseded &&
                     source_has(s, slot) && s->keys[slot] > 0 && s->age.stamps[slot] > last;
        overlaps |= s->gives[slot] != 0 && s->keys[slot] > 0 && t->keys[slot] > 0;
    }
    if (replaces && source_lacks(t, s))
        steps_object(&r->steps, STATUS_FAILED, t->name,
                     "it lacks writes that %s has, but has later ones: their nodes were apart. "
                     "Leave out the files of one side",
                     s->name);
    else if (is_staler)
        steps_object(&r->steps, STATUS_FAILED, t->name,
                     "it was made after %s, but has older data. If its node was cut off, leave it "
                     "out; otherwise leave out the other file",
                     s->name);
    else if (overlaps)
        steps_object(&r->steps, STATUS_FAILED, t->name,
                     "it names no slots, and has keys in the same slots as %s. If both are of the "
                     "same data, leave out one; otherwise restore one after the other",
                     s->name);
}

/* Only the local port of a shard has other databases. They return to the shard that has the slots of their backup. */
static void aim_source(struct routing *r, struct source *s)
{
    check_superseded(r, s);
    check_rivals(r, s);
    for (const struct source *t = s + 1; t < r->sources + r->source_count; t++)
        check_pair(r, s, t);
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        s->gives[slot] &= r->wanted[slot];
    routing_concern_owners(r, s->gives);
    if (memchr(s->gives, 1, SHARD_SLOTS) == NULL &&
        (s->slots.are_named || s->is_superseded || s->database == 0))
        return;
    if (r->source_count > 1)
        fprintf(stderr, "using %s\n", s->name);
    uint32_t home = r->entrance == NULL  ? 0
                    : s->slots.are_named ? only_owner(r, s->slots.named)
                                         : r->map.shard_count;
    s->home = home < r->map.shard_count ? &r->sinks[home] : NULL;
    if (s->database != 0 && s->home == NULL && r->skips)
        fprintf(stderr, "%s: skipping all databases but 0\n", s->name);
    else if (s->database != 0 && s->home == NULL)
        steps_object(&r->steps, STATUS_FAILED, s->name,
                     "it has keys in database %u, but shards have only database 0 "
                     "(--skip-unsupported writes the rest)",
                     (unsigned)s->database);
}

void routing_choose_files(struct routing *r)
{
    sort_sources(r);
    choose_slots(r);
    for (size_t i = 0; i < r->source_count; i++)
        aim_source(r, &r->sources[i]);
}
