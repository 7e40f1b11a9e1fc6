#include "payload.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

const char *payload_error_text(int error)
{
    return error == -EBADMSG ? "the backup is cut off or damaged" : strerror(-error);
}

struct payload *payload_new(struct tool *t, const struct input *inputs, size_t count)
{
    struct payload *c = calloc(1, sizeof *c + count * sizeof *c->sources);
    bool is_intact = true;
    if (c == nullptr) {
        steps_object(&t->steps, STATUS_FAILED, nullptr, "out of memory");
        return nullptr;
    }
    c->tool = t;
    c->plan.sources = c->sources;
    c->plan.source_count = count;
    for (size_t i = 0; i < count; i++) {
        c->sources[i].name = inputs[i].name;
        c->sources[i].file = inputs[i].file;
        int error = copy_survey(&c->sources[i], &t->allocator);
        if (error != 0)
            steps_object(&t->steps, STATUS_FAILED, inputs[i].name, "%s", payload_error_text(error));
        is_intact &= error == 0;
    }
    if (!is_intact)
        payload_free(c);
    return is_intact ? c : nullptr;
}

void payload_free(struct payload *c)
{
    for (size_t i = 0; c != nullptr && i < c->plan.source_count; i++) {
        c->sources[i].file = nullptr; /* it is the input's */
        copy_close(&c->sources[i]);
    }
    free(c);
}

/* --- the plan in words ------------------------------------------------------------------------ */

static void note_missing_slots(struct steps *steps, const struct plan *p)
{
    steps_object(steps, STATUS_FAILED, nullptr,
                 "no file has the slots %s. Add the backups that have them%s. To write only what "
                 "the files have, add --partial",
                 backup_slots_text(p->missing, (char[BACKUP_SLOTS_TEXT_BYTES]){}),
                 p->has_shards && !p->is_for_some_shards ? ", or name one shard with --shard" : "");
}

static void note_nothing_for_shard(struct steps *steps, const struct plan *p, const char *shard)
{
    steps_object(steps, STATUS_FAILED, nullptr,
                 p->map->shards[shard_map_index(p->map, bytes_text(shard))].slot_count == 0
                     ? "shard %s has no slots, so it can get no keys; name another one"
                     : "no file has keys of shard %s; give a backup that has them",
                 shard);
}

static void note_obstacle(struct steps *steps, const struct plan *p, const struct plan_obstacle *o)
{
    switch (o->fault) {
    case PLAN_NO_SUCH_SHARD:
        steps_object(steps, STATUS_USAGE, "--shard", "there is no shard %s", o->who);
        break;
    case PLAN_NOTHING_FOR_SHARD:
        note_nothing_for_shard(steps, p, o->who);
        break;
    case PLAN_AGES_DIFFER:
        steps_object(steps, STATUS_FAILED, o->who,
                     "it was made more than two days before %s. Give backups of the same day, or "
                     "add --partial",
                     o->other);
        break;
    case PLAN_DELETES:
        steps_object(steps, STATUS_FAILED, o->who, "it deletes keys; restore it alone");
        break;
    case PLAN_MISSING_SLOTS:
        note_missing_slots(steps, p);
        break;
    case PLAN_AFTER_LOSS:
        steps_object(
            steps, STATUS_FAILED, o->who,
            "it has %" PRIu64 " keys in slots for which newer files have only %" PRIu64
            ". If those are from after a loss, leave them out; otherwise leave out this file",
            o->keys, o->replacements);
        break;
    case PLAN_RIVALS:
        steps_object(steps, STATUS_FAILED, o->who,
                     "it has keys of several shards, and does not say which are its own; %s has "
                     "some of these slots, too. Restore this file alone first, and then the file "
                     "of each shard with --shard NAME",
                     o->other);
        break;
    case PLAN_APART:
        steps_object(steps, STATUS_FAILED, o->who,
                     "it lacks writes that %s has, but has later ones: their nodes were apart. "
                     "Leave out the files of one side",
                     o->other);
        break;
    case PLAN_STALER:
        steps_object(steps, STATUS_FAILED, o->who,
                     "it was made after %s, but has older data. If its node was cut off, leave it "
                     "out; otherwise leave out the other file",
                     o->other);
        break;
    case PLAN_SAME_SLOTS:
        steps_object(steps, STATUS_FAILED, o->who,
                     "it names no slots, and has keys in the same slots as %s. If both are of the "
                     "same data, leave out one; otherwise restore one after the other",
                     o->other);
        break;
    case PLAN_DATABASE:
        steps_object(steps, STATUS_FAILED, o->who,
                     "it has keys in database %u, but shards have only database 0 "
                     "(--skip-unsupported writes the rest)",
                     (unsigned)o->database);
        break;
    }
}

void payload_plan(struct payload *c, const struct shard_map *map, bool has_shards,
                  const struct delivery_wishes *wishes)
{
    struct plan *p = &c->plan;
    p->map = map;
    p->has_shards = has_shards;
    p->wishes = *wishes;
    plan_make(p);
    for (struct source *s = c->sources; s < c->sources + p->source_count; s++) {
        uint32_t home = plan_home(p, s);
        s->home = home < map->shard_count ? &c->sinks[home] : nullptr;
        if (plan_uses(s) && p->source_count > 1)
            tool_say("using %s", s->name);
        if (plan_uses(s) && s->database != 0 && s->home == nullptr && wishes->skips_unsupported)
            tool_say("%s: skipping all databases but 0", s->name);
    }
    for (size_t i = 0; i < p->obstacle_count; i++)
        note_obstacle(&c->tool->steps, p, &p->obstacles[i]);
}

/* --- the keys --------------------------------------------------------------------------------- */

int payload_copy(struct payload *c, FILE *const *streams, bool is_repeated)
{
    const struct plan *p = &c->plan;
    struct allocator *allocator = &c->tool->allocator;
    uint64_t created_ms = c->sources[p->source_count - 1].created_ms;
    int error = 0;
    for (uint32_t i = 0; i < p->map->shard_count; i++) {
        c->sinks[i].is_quiet = is_repeated;
        c->sinks[i].has_deletes = c->sources->has_deletes;
        int begun = copy_begin(&c->sinks[i], streams[i], p->wanted, created_ms, allocator);
        error = error != 0 ? error : begun;
    }
    for (size_t i = 0; i < p->source_count && error == 0; i++)
        error = copy_slots(&c->sources[i], p->map->owners, c->sinks, allocator);
    for (uint32_t i = 0; i < p->map->shard_count; i++)
        error = copy_end(&c->sinks[i], error);
    return error;
}

static int write_joined(struct payload *c, FILE *out)
{
    int error = payload_copy(c, &out, false);
    if (error == 0 && fflush(out) != 0)
        error = -errno;
    if (error != 0 && ferror(out) && out != stdout)
        return tool_cannot_copy(c->tool, "the keys", -error, "; nothing was written");
    return error == 0 ? 0
                      : tool_fail(c->tool, STATUS_FAILED, "cannot copy the keys: %s",
                                  payload_error_text(error));
}

int input_join(struct tool *t, const struct input *inputs, size_t count, bool is_partial, FILE *out)
{
    struct shard_map *whole = calloc(1, sizeof *whole);
    if (whole == nullptr)
        return tool_fail(t, STATUS_FAILED, "out of memory");
    shard_map_init_whole(whole, "-");
    struct payload *c = payload_new(t, inputs, count);
    if (c != nullptr)
        payload_plan(c, whole, false, &(struct delivery_wishes){.is_partial = is_partial});
    if (t->steps.status != 0)
        steps_object(&t->steps, STATUS_FAILED, nullptr, "nothing was written");
    int status = tool_go_ahead(t);
    if (status == 0 && c != nullptr)
        status = write_joined(c, out);
    payload_free(c);
    free(whole);
    return status;
}
