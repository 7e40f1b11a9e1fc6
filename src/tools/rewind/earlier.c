/* Gets the data of the wanted moment, from the histories or from a file, as one plain backup. */
#include "rewinding.h"

#include "../shared/target.h"

#include <inttypes.h>
#include <stdlib.h>

/* --- where the histories are ------------------------------------------------------------------ */

static int add_directories(struct rewinding *w)
{
    char command[TOOL_COMMAND_BYTES];
    const struct rewind_request *q = &w->request;
    for (size_t i = 0; i < q->from_count; i++) {
        if (places_are_forbidden(q->from[i]))
            return tool_fail(
                w->tool, STATUS_FAILED, "this user may not read %s; use sudo: %s", q->from[i],
                target_sudo_command(w->tool, places_first_answering(&w->nodes, nullptr) != nullptr,
                                    command));
        w->sources[w->source_count++] =
            (struct recall_place){.name = q->from[i], .directory = q->from[i]};
    }
    return 0;
}

static void add_nodes(struct rewinding *w, bool running)
{
    for (const struct place *p = w->nodes.all; p < w->nodes.all + w->nodes.count; p++) {
        const struct place *other = places_current_elsewhere(&w->nodes, p->shard);
        if (p->answers == running && p->directory[0] != '\0')
            w->sources[w->source_count++] =
                (struct recall_place){.name = p->node->name,
                                      .directory = p->directory,
                                      .shard = p->shard,
                                      .elsewhere = other != nullptr ? other->node->name : nullptr,
                                      .is_node = true,
                                      .lacks_majority = running && !p->is_current,
                                      .majority_lost_data = running && p->majority_lost_data};
    }
}

static int require_history(const struct rewinding *w, const char *shard)
{
    for (size_t i = 0; i < w->source_count; i++) {
        if (strcmp(w->sources[i].shard, shard) == 0)
            return 0;
    }
    places_explain_lack(&w->nodes, w->tool, shard);
    return tool_fail(w->tool, STATUS_FAILED,
                     "found no history%s%s. --from DIRECTORY names a data directory or a copy of a "
                     "history, and rewind FILE takes a backup",
                     shard[0] != '\0' ? " of shard " : "", shard);
}

/* A history can be read only on its machine. A listing goes on, and then suggests a command with -n. */
static int require_all_shards(struct rewinding *w)
{
    char shard[SHARD_NAME_BYTES + 1], command[TOOL_COMMAND_BYTES];
    if (!places_miss_shard(&w->nodes, w->tool, shard))
        return 0;
    const struct place *here = places_first_answering(&w->nodes, nullptr);
    if (w->request.when[0] == '\0') {
        tool_warn(w->tool, "this lacks shard %s; run it beside a node of each shard", shard);
        w->suggested_node = here->node->name;
        return 0;
    }
    const struct recall_command one = {.when = w->request.when, .node = here->node->name};
    return tool_fail(w->tool, STATUS_FAILED,
                     "found no history of shard %s, so this would rewind only a part of the keys. "
                     "If all shards run on this machine, list their nodes in KV_NODES. Otherwise "
                     "run rewind beside a node of each shard, with -n NODE. For shard %s:\n  %s",
                     shard, here->shard, request_command(&w->request, w->tool, &one, command));
}

int earlier_find(struct rewinding *w)
{
    const struct rewind_request *q = &w->request;
    bool needs_places = !q->is_file && q->from_count == 0;
    bool changes_cluster = q->when[0] != '\0' && q->output == nullptr;
    int status = needs_places || changes_cluster ? places_survey(&w->nodes, w->tool) : 0;
    if (status != 0 || q->is_file)
        return status;
    w->sources = calloc(w->nodes.count + q->from_count, sizeof *w->sources);
    if (w->sources == nullptr)
        return tool_fail(w->tool, STATUS_FAILED, "out of memory");
    if (!needs_places)
        return add_directories(w);
    add_nodes(w, true);
    add_nodes(w, false);
    for (size_t i = 0; i < w->nodes.count && status == 0; i++)
        status = w->nodes.all[i].answers ? require_history(w, w->nodes.all[i].shard) : 0;
    if (status != 0)
        return status;
    return w->source_count == 0 ? require_history(w, "") : require_all_shards(w);
}

/* --- reading them ----------------------------------------------------------------------------- */

static void print_suggestion(void *rewinding, const struct recall_command *command, FILE *out)
{
    const struct rewinding *w = rewinding;
    struct recall_command c = *command;
    bool is_for_shard = c.node == nullptr && c.shard != nullptr && c.shard[0] != '\0';
    const struct place *p = is_for_shard ? places_first_answering(&w->nodes, c.shard) : nullptr;
    c.node = p != nullptr ? p->node->name : c.node;
    fputs(request_command(&w->request, w->tool, &c, (char[TOOL_COMMAND_BYTES]){}), out);
}

static struct recall_request request_of_recall(struct rewinding *w)
{
    const struct rewind_request *q = &w->request;
    bool names_shard =
        w->tool->named != nullptr && w->nodes.count == 1 && w->nodes.all->shard[0] != '\0';
    bool has_cluster = w->nodes.count > 0 || getenv("KV_NODES") != nullptr;
    return (struct recall_request){.places = w->sources,
                                   .place_count = w->source_count,
                                   .cluster = has_cluster ? w->tool : nullptr,
                                   .when = q->when,
                                   .shard = names_shard ? w->nodes.all->shard : nullptr,
                                   .databases = q->filter.databases,
                                   .inexact = q->is_inexact,
                                   .can_consent =
                                       q->only_tries || (!q->agrees && q->output == nullptr),
                                   .is_for_file = q->output != nullptr && w->tool->named != nullptr,
                                   .print_command = print_suggestion,
                                   .owner = w};
}

int earlier_list(struct rewinding *w)
{
    struct recall_request request = request_of_recall(w);
    char reason[RECALL_REASON_BYTES];
    bool has_flush = false;
    if (recall_list(&request, &has_flush, reason) != RECALL_DONE)
        return tool_fail(w->tool, STATUS_FAILED, "%s", reason);
    struct recall_command next = {.node = w->suggested_node,
                                  .when = has_flush                   ? "before-flush"
                                          : w->request.from_count > 0 ? "latest"
                                                                      : "10m"};
    if (w->job == nullptr)
        printf("\n%s The command shows what would change, and asks:\n  %s\n",
               has_flush ? "Go back to before the flush, or name a time such as 10m or 14:15."
                         : "Name a time before the accident, such as 90s, 10m or 14:15.",
               request_command(&w->request, w->tool, &next, (char[TOOL_COMMAND_BYTES]){}));
    return 0;
}

static int join_shards(struct rewinding *w)
{
    struct input inputs[SHARDS_MAX] = {};
    char names[SHARDS_MAX][sizeof "the history of shard " + SHARD_NAME_BYTES];
    size_t count = 0;
    for (const struct recall_shard *s = w->recall.shards;
         s < w->recall.shards + w->recall.shard_count; s++) {
        if (s->fate != RECALL_REWOUND)
            continue;
        if (count == SHARDS_MAX)
            return tool_fail(w->tool, STATUS_FAILED, "the histories are of more than %u shards",
                             (unsigned)SHARDS_MAX);
        snprintf(names[count], sizeof *names, "the history of shard %s", s->name);
        inputs[count] = (struct input){.name = names[count], .file = s->backup};
        count++;
    }
    w->then = inputs[0].file;
    if (count == 1)
        return 0;
    int status = scratch_begin(&w->joined, w->tool, "the earlier data");
    w->then = w->joined.file;
    return status != 0 ? status
                       : scratch_end(&w->joined, w->tool,
                                     input_join(w->tool, inputs, count, true, w->joined.writer));
}

int earlier_make(struct rewinding *w, uint32_t databases)
{
    struct rewind_request *q = &w->request;
    if (q->is_file) {
        tool_say("==> Reading %s", q->when);
        int status =
            input_open(w->tool, q->when, &(struct unpacking){.databases = databases}, &w->given);
        w->then = w->given.file;
        if (status == 0)
            input_tell_made(w->tool, &w->given);
        return status;
    }
    struct recall_request request = request_of_recall(w);
    w->has_recall = true;
    enum recall_outcome outcome = recall_moment(&w->recall, &request);
    if (outcome == RECALL_MISUSED)
        return tool_misused(w->tool, "rewind %s", w->recall.reason);
    if (outcome != RECALL_DONE)
        return tool_fail(w->tool, STATUS_FAILED, "%s", w->recall.reason);
    /* A later command must mean the same data. */
    snprintf(q->when, sizeof q->when, "%s", w->recall.when);
    q->is_inexact |= w->recall.needs_consent;
    return join_shards(w);
}

size_t earlier_count(const struct rewinding *w, enum recall_fate fate)
{
    size_t count = 0;
    for (size_t i = 0; i < w->recall.shard_count; i++)
        count += w->recall.shards[i].fate == fate;
    return count;
}

const struct recall_shard *earlier_flushed_shard(const struct rewinding *w)
{
    const struct recall_shard *s = w->recall.shards;
    if (w->recall.backup_count != 1 || !w->recall.undoes_flush)
        return nullptr;
    while (s->fate != RECALL_REWOUND)
        s++;
    return s;
}

static void tell_comparing(FILE *messages, uint64_t done, uint64_t total)
{
    if (done < total)
        fprintf(messages, "    comparing the keys: %" PRIu64 "%%\n", 100 * done / total);
}

int earlier_compare(struct rewinding *w, FILE *present)
{
    const struct changes_filter filter = present != nullptr ? flush_narrow(w) : w->request.filter;
    changes_free(w->comparison);
    w->comparison = changes_new(&filter, stderr, tell_comparing);
    (void)fseeko(w->then, 0, SEEK_SET); /* a regular file, and flushed */
    return w->comparison != nullptr && changes_compare(w->comparison, present, w->then) == 0
               ? 0
               : STATUS_FAILED;
}

void earlier_close(struct rewinding *w)
{
    changes_free(w->comparison);
    scratch_close(&w->joined);
    saved_users_close(&w->saved_users);
    input_close(&w->given);
    if (w->has_recall)
        recall_close(&w->recall);
    free(w->lost.all);
    free(w->sources);
}
