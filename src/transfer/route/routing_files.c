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
    return (x->created_ms > y->created_ms) - (x->created_ms < y->created_ms);
}

/* The newest file that names a slot has it. A file that names none is written over the older ones. */
static void choose_slots(struct routing *r)
{
    uint8_t covered[SHARD_SLOTS] = {0};
    bool are_named = true;
    qsort(r->sources, r->source_count, sizeof *r->sources, compare_ages);
    for (struct source *s = r->sources + r->source_count; s-- > r->sources;) {
        are_named &= s->slots.are_named;
        for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
            s->gives[slot] &= covered[slot] ^ 1;
            covered[slot] |= s->gives[slot] & s->slots.are_named;
        }
    }
    uint32_t only =
        r->only != NULL ? shard_map_index(&r->map, bytes_text(r->only)) : r->map.shard_count;
    if (r->only != NULL && only == r->map.shard_count)
        steps_object(&r->steps, STATUS_USAGE, "--shard", "there is no shard %s", r->only);
    if (r->only == NULL && are_named && !r->is_partial && only_owner(r, covered) == r->map.own)
        only = r->map.own;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        r->wanted[slot] = only == r->map.shard_count || r->map.owners[slot] == only;
        r->missing[slot] = r->wanted[slot] && covered[slot] == 0;
    }
    if (are_named && !r->is_partial && memchr(r->missing, 1, SHARD_SLOTS) != NULL)
        steps_object(&r->steps, STATUS_FAILED, NULL,
                     "no file has the slots %s. Add the backups that have them%s. To write only "
                     "what the files have, add --partial",
                     backup_slots_text(r->missing, (char[BACKUP_SLOTS_TEXT_BYTES]){0}),
                     only == r->map.shard_count && r->entrance != NULL
                         ? ", or name one shard with --shard"
                         : "");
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
        for (const struct source *t = s + 1; t < r->sources + r->source_count; t++)
            newer += t->gives[slot] != 0 ? t->keys[slot] : 0;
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

/* Only the local port of a shard has other databases. They return to the shard that has the slots of their backup. */
static void aim_source(struct routing *r, struct source *s)
{
    check_superseded(r, s);
    check_rivals(r, s);
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        s->gives[slot] &= r->wanted[slot];
    routing_concern_owners(r, s->gives);
    if (s->slots.are_named && memchr(s->gives, 1, SHARD_SLOTS) == NULL)
        return;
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
    choose_slots(r);
    for (size_t i = 0; i < r->source_count; i++)
        aim_source(r, &r->sources[i]);
}
