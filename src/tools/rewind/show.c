/* What a rewind says about its plan, asks, and says last. */
#include "rewinding.h"

#include "../shared/target.h"
#include "kv/client/backup_slots.h"

#include <inttypes.h>

#define WRITERS_WARNING "A write during the rewind may stay, or be overwritten without being saved."

static uint64_t whole_mebibytes(uint64_t bytes)
{
    return (bytes >> 20) + (bytes % (1u << 20) != 0);
}

static void object_to_some_shards(struct rewinding *w)
{
    char command[TOOL_COMMAND_BYTES];
    tool_fail(w->tool, STATUS_FAILED, "only some shards have this flush. Rewind them one by one:");
    for (const struct recall_shard *s = w->recall.shards;
         s < w->recall.shards + w->recall.shard_count; s++) {
        struct recall_command one = {
            .when = w->request.when, .node = s->place->name, .is_additional = true};
        if (s->fate == RECALL_REWOUND)
            tool_say("  %s", request_command(&w->request, w->tool, &one, command));
    }
}

static int object_to_slots(struct rewinding *w, const uint8_t missing[SHARD_SLOTS])
{
    if (w->is_for_all_shards && w->request.from_count == 0 && earlier_count(w, RECALL_SPARED) > 0) {
        object_to_some_shards(w);
        return STATUS_FAILED;
    }
    return tool_fail(
        w->tool, STATUS_FAILED,
        "the earlier data lacks the slots %s: it is of another shard, or from before a reshard. %s",
        backup_slots_text(missing, (char[BACKUP_SLOTS_TEXT_BYTES]){}),
        w->is_for_all_shards
            ? "Use the data of all shards; -n NODE rewinds only the shard of that node"
            : "Use the data of all shards, and name their nodes in KV_NODES, without -n");
}

/* The shards that have got the slots were not flushed, so they must not go back. A restore only adds to them. */
static void advise_on_moved_keys(const struct rewinding *w, const struct recall_shard *flushed)
{
    char file[TOOL_NAME_BYTES], command[TOOL_COMMAND_BYTES];
    struct rewind_request q = w->request;
    snprintf(file, sizeof file, "before-flush-%" PRIu64 ".backup", flushed->reached_ms);
    q.output = file;
    q.save = nullptr;
    q.only_tries = q.filter.keeps_new = q.filter.keeps_changed = false;
    const char *restore[] = {"restore", "--partial", file,
                             w->request.only_tries ? "--try" : nullptr, nullptr};
    struct recall_command c = {.when = q.when,
                               .node = flushed->place->is_node ? flushed->place->name : nullptr};
    tool_say("Slots of shard %s have moved since the flush. To bring all its keys to their present "
             "shards, and delete none:\n  %s",
             flushed->name, request_command(&q, w->tool, &c, command));
    tool_say("  %s", tool_command(w->tool, nullptr, restore, command));
}

/* way: what names another place. */
static void object_to_room(struct tool *t, const char *place, uint64_t needed, const struct room *r,
                           const char *way)
{
    steps_object(&t->steps, STATUS_FAILED, nullptr,
                 "no space left for %s: the rewind needs %" PRIu64 " MiB more, and %" PRIu64
                 " MiB are free; %s",
                 place, whole_mebibytes(needed), r->free_bytes >> 20, way);
}

int show_plan(struct rewinding *w, const struct rewind_facts *f, struct rewind_plan plan)
{
    struct tool *t = w->tool;
    if (plan.obstacles & REWIND_LACKS_SLOTS)
        return object_to_slots(w, f->changes->missing);
    target_tell(t, t->node);
    changes_print(w->comparison, stderr);
    flush_advise(w);
    if (f->changes->keys[FATE_OUTSIDE] > 0 && earlier_flushed_shard(w) != nullptr)
        advise_on_moved_keys(w, earlier_flushed_shard(w));
    if (plan.obstacles & REWIND_LEAVES_MOVED_KEYS)
        steps_object(&t->steps, STATUS_FAILED, nullptr,
                     "this would bring back only a part of the keys; use the commands above, or -n "
                     "%s for that part",
                     t->node->name);
    if (plan.obstacles & REWIND_NEEDS_YES)
        steps_object(&t->steps, STATUS_USAGE, nullptr,
                     "rewind writes over what the cluster holds now; --yes says that it may");
    if (plan.obstacles & REWIND_NEEDS_FORCE)
        steps_object(&t->steps, STATUS_FAILED, nullptr,
                     "this would delete keys (%" PRIu64
                     "), and leave almost none. If you mean that, add --force",
                     changes_deleted(f->changes));
    if (plan.obstacles & REWIND_LACKS_TEMPORARY_ROOM)
        object_to_room(t, tool_temporary_directory(), f->changes->bytes, &f->temporary,
                       "TMPDIR names another directory");
    if (plan.obstacles & REWIND_LACKS_SAVED_ROOM)
        object_to_room(t, w->saved, plan_saved_bytes(f), &f->saved,
                       "--save FILE names another place");
    if (plan.step == REWIND_WRITES)
        tool_say(WRITERS_WARNING);
    return tool_go_ahead(t);
}

bool show_question(const struct rewinding *w, enum rewind_step step)
{
    char question[2 * TARGET_TEXT_BYTES], target[TARGET_TEXT_BYTES], answer[TOOL_NAME_BYTES];
    target_describe(w->tool, w->tool->node, target);
    tool_say("The present data is saved first. If you can, stop your applications "
             "now. " WRITERS_WARNING);
    if (step == REWIND_ASKS) {
        snprintf(question, sizeof question, "This changes %s. Rewind?", target);
        return tool_agrees(question);
    }
    snprintf(question, sizeof question,
             "This deletes keys (%" PRIu64
             "), and leaves almost none in %s. To go on, type delete: ",
             changes_deleted(changes_summary(w->comparison)), target);
    tool_ask(question, answer, sizeof answer);
    return strcmp(answer, "delete") == 0;
}

static const char *undo_command(const struct rewinding *w, char out[TOOL_COMMAND_BYTES])
{
    const struct rewind_request q = flush_as_options(w);
    return request_undo_command(&q, w->tool, w->saved, out);
}

void show_writing(struct rewinding *w)
{
    const struct rewind_request *q = &w->request;
    char again[TOOL_COMMAND_BYTES], undo[TOOL_COMMAND_BYTES];
    if (w->job != nullptr) {
        tool_say("%s", w->job);
        tool_last_words(
            w->tool, "The rewind may be incomplete. Run the job again, with the time %s.", q->when);
    } else {
        tool_last_words(
            w->tool,
            "The rewind may be incomplete. To complete it, run:\n  %s\nTo undo the rewind: %s",
            request_command(q, w->tool,
                            &(struct recall_command){.when = q->when, .is_additional = true},
                            again),
            undo_command(w, undo));
    }
    tool_say("==> Writing the changes");
}

void show_complete(struct rewinding *w)
{
    char undo[TOOL_COMMAND_BYTES];
    if (w->job == nullptr && changes_undo_shrinks(changes_summary(w->comparison)))
        tool_say(
            "An undo would leave almost no keys. So it asks first, or needs --yes and --force.");
    if (w->job != nullptr)
        tool_last_words(w->tool, "%s", "");
    else
        tool_last_words(w->tool, "To undo the rewind: %s", undo_command(w, undo));
}
