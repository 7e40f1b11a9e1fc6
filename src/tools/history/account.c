/* The sentences about a choice. No decision depends on them. */
#include "account.h"

#include "../shared/tool.h"
#include "listing.h"
#include "rewound.h"

#include <errno.h>
#include <inttypes.h>

/* Returns the name of the chain's node, or else its directory. */
static const char *account_name(const struct chain *c, char path[FILE_DISK_PATH_BYTES])
{
    const struct recall_place *place = c->all->place;
    return place->is_node && c->directory[0] != 0 ? place->name : chain_path(c, path);
}

static void account_print_command(const struct search *s, const char *indent,
                                  const struct recall_command *command)
{
    fputs(indent, stderr);
    s->request->print_command(s->request->owner, command, stderr);
    fputc('\n', stderr);
}

void account_command(const struct search *s, const char *indent, const struct chain *c,
                     struct recall_command command)
{
    char path[FILE_DISK_PATH_BYTES];
    const char *from[] = {chain_path(c, path), nullptr};
    if (c->all->place->is_node && c->directory[0] != 0)
        command.node = c->all->place->name;
    else
        command.from = from;
    account_print_command(s, indent, &command);
}

/* Returns what means this state if its chain is given alone. */
static const char *account_when(const struct search *s, const struct shard_search *shard,
                                const struct offer *o, char text[WHEN_TEXT_BYTES])
{
    if (o->is_short)
        return "latest";
    return o->lacks_flush ? when_text(shard->flush.ms - 1, text) : search_when(s, text);
}

/* --- a choice ------------------------------------------------------------------------------ */

void account_of_early_end(const struct search *s, const struct shard_search *shard)
{
    char path[FILE_DISK_PATH_BYTES], text[WHEN_TEXT_BYTES];
    const struct chain *c = shard->broken != nullptr ? shard->broken : shard->best->chain;
    const struct rewind_fault *last = nullptr;
    double early_s = (double)shard->early_ms / 1000;
    results_for_each (struct rewind_fault, f, &c->rewind.faults)
        last = f;
    if (shard->may_be_idle)
        tool_say("warning    this ends %.3f s early: the files of %s end at %s. Nothing is lost if "
                 "shard %s had no writes between, but they cannot show that",
                 early_s, account_name(c, path),
                 when_text(search_wanted_ms(s, shard) - shard->early_ms, text), shard->name);
    else if (shard->broken == nullptr)
        tool_say("warning    this ends %.3f s early: the files of %s end at %s, and those that go "
                 "further lack its writes",
                 early_s, account_name(c, path),
                 when_text(search_wanted_ms(s, shard) - shard->early_ms, text));
    else if (!c->rewind.ends_broken)
        tool_say("warning    this ends %.3f s early: the files of %s go on until %s, but have no "
                 "exact state. --inexact takes their last state",
                 early_s, account_name(c, path), when_text(c->rewind.ended_ms, text));
    else if (shard->early_ms > 0)
        tool_say("warning    this ends %.3f s early: the files of %s go on until %s, but one is "
                 "missing or damaged",
                 early_s, account_name(c, path), when_text(c->rewind.ended_ms, text));
    else
        tool_say("warning    this ends early, at %s: the last file of %s is incomplete, and may "
                 "have had a minute of writes",
                 when_text(shard->best->point.stamp_ms, text), account_name(c, path));
    if (shard->broken != nullptr && last != nullptr)
        tool_say("warning      %s %s", last->name, last->what);
}

void account_of_absence(const struct search *s, const struct shard_search *shard)
{
    const struct rewind_point *point = &shard->best->point;
    const struct chain *c = shard->best->chain;
    const char *other = c->all->place->elsewhere;
    char path[FILE_DISK_PATH_BYTES], text[WHEN_TEXT_BYTES];
    if (point->was_apart) {
        tool_say("warning    %s was down, full or cut off then, and may lack what other nodes "
                 "wrote after %s. For these writes, run this on the machine of %s",
                 account_name(c, path), when_text(point->written_ms, text),
                 other != nullptr ? other : "another node");
        return;
    }
    tool_say("warning    %s was cut off from another node from %s until after the flush. If "
             "clients wrote on that node's local port then, this lacks their writes, and cannot "
             "count them. For these writes, run this on that node's machine",
             account_name(c, path), when_text(point->unseen_ms, text));
    if (search_lacks_other_writes(shard))
        account_of_left_out(s, shard);
}

void account_of_left_out(const struct search *s, const struct shard_search *shard)
{
    const struct rewind_point *point = &shard->best->point;
    uint64_t wanted_ms = search_wanted_ms(s, shard), reached_ms = point->written_ms;
    bool is_flush = shard->flush.origin != 0;
    uint64_t count = is_flush ? point->other_writes : point->left_out;
    if (count == 0) {
        if (point->lacked != 0)
            tool_say("The writes of the flush's own MULTI or script do not come back.");
        return;
    }
    tool_say("warning    this is %.3f s early, and lacks %" PRIu64 " earlier %s%s: the node has "
             "no exact state between; another node%s may come closer",
             wanted_ms > reached_ms ? (double)(wanted_ms - reached_ms) / 1000 : 0, count,
             is_flush ? "write" : "record", count == 1 ? "" : "s",
             shard->inexact || !shard->best->chain->rewind.has_inexact ? "" : " or --inexact");
    const char *other = shard->best->chain->all->place->elsewhere;
    if (other != nullptr && search_has_stalled(s, shard))
        tool_say("warning    for these writes, run this on the machine of %s", other);
}

void account_of_guess(const struct shard_search *shard)
{
    char path[FILE_DISK_PATH_BYTES];
    tool_say("warning    the clock of %s was wrong, so this state may be from another time, by as "
             "much as that error. Only before-flush needs no clock",
             account_name(shard->best->chain, path));
}

static void account_of_point(const struct search *s, const struct shard_search *shard)
{
    const struct rewind_point *point = &shard->best->point;
    const struct chain *c = shard->best->chain;
    uint64_t wanted_ms = search_wanted_ms(s, shard);
    bool is_flush = shard->flush.origin != 0;
    bool was_apart = search_was_apart(shard);
    char text[WHEN_TEXT_BYTES];
    if (shard->best->is_guess)
        account_of_guess(shard);
    if (was_apart)
        account_of_absence(s, shard);
    if (search_ends_early(shard))
        account_of_early_end(s, shard);
    else if (point->left_out > 0 && !was_apart)
        account_of_left_out(s, shard);
    if (point->was_away && !was_apart)
        tool_say("warning    the node %s; another node may have later writes",
                 is_flush ? "has got the flush late" : "was not running at that time");
    if (!c->is_running && wanted_ms > c->rewind.ended_ms && !search_ends_early(shard))
        tool_say("warning    the node is not running; its files end at %s",
                 when_text(c->rewind.ended_ms, text));
    results_for_each (struct rewind_fault, f, &c->rewind.faults) {
        if (s->target_ms == REWIND_LATEST && f->position >= point->position && shard->broken != c)
            tool_say("warning    %s %s, so later writes or flushes may be unknown", f->name,
                     f->what);
    }
    if (c->all->place->majority_lost_data)
        tool_say("warning    %s " TOOL_MAJORITY_LOST_DATA, c->all->place->name);
    if (c->all->place->lacks_majority)
        tool_say(
            "warning    %s does not reach a majority of the nodes, so it may lack their writes",
            c->all->place->name);
}

/* Returns a chain of an earlier or later cluster, or of a branch that this one has replaced; NULL = none. */
static const struct chain *find_other_cluster(const struct shard_search *shard)
{
    const struct chain *best = shard->best->chain;
    for (size_t i = 0; i < shard->candidate_count; i++) {
        if (shard->candidates[i].standing == STANDING_REPLACED)
            return shard->offers[i].chain;
    }
    shard_for_each_chain (c, shard) {
        if (c != best && buffer_size(&c->rewind.spans) > 0 &&
            !choice_are_related(&best->rewind.heard, &c->rewind.heard))
            return c;
    }
    return nullptr;
}

void account_of_choice(const struct search *s, const struct shard_search *shard)
{
    const struct chain *best = shard->best->chain, *other = find_other_cluster(shard);
    char text[WHEN_TEXT_BYTES], own[FILE_DISK_PATH_BYTES], path[FILE_DISK_PATH_BYTES];
    tool_say("reached    %s", when_text(shard->best->point.written_ms, text));
    if (s->target_ms != REWIND_LATEST)
        tool_say("target     %s", when_text(s->target_ms, text));
    if (shard->flush.origin != 0)
        listing_print_flush(stderr, &shard->flush, "");
    if (best->all->first->next != nullptr)
        tool_say("chain      %s", chain_name(best));
    account_of_point(s, shard);
    if (other != nullptr)
        tool_say("warning    %s is of an earlier or later cluster; for its data, give its folder",
                 chain_name(other));
    for (size_t i = 0; i < shard->candidate_count; i++) {
        const struct chain *c = shard->offers[i].chain;
        if (shard->candidates[i].standing != STANDING_RIVAL)
            continue;
        const struct offer *o = &shard->offers[i];
        bool lacks_writes = rewind_point_is_in_doubt(&o->point) || search_offer_lags(s, shard, o) ||
                            (shard->flush.origin != 0 && o->point.other_writes > 0);
        tool_say("warning    %s was cut off from %s, and had writes that this rewind lacks. To get "
                 "such keys afterwards:",
                 account_name(c, path), account_name(best, own));
        account_command(
            s, "warning      ", c,
            (struct recall_command){.when = account_when(s, shard, &shard->offers[i], text),
                                    .shard = shard->name,
                                    .options = lacks_writes ? "--inexact --match PATTERN"
                                                            : "--match PATTERN",
                                    .is_additional = true,
                                    .only_adds = true});
    }
}

/* --- refusals ------------------------------------------------------------------------------ */

void account_of_lack(const struct search *s, const struct shard_search *shard,
                     char reason[RECALL_REASON_BYTES])
{
    char text[WHEN_TEXT_BYTES];
    if (shard != nullptr)
        listing_print(stderr, shard, nullptr);
    if (shard != nullptr && shard->flush.origin != 0)
        snprintf(
            reason, RECALL_REASON_BYTES,
            "the history has no exact state before the flush of %s; try another node, or a backup",
            when_text(shard->flush.ms, text));
    else if (s->wants_flush && s->request->databases.are_listed)
        snprintf(reason, RECALL_REASON_BYTES,
                 "the history has no flush of database %s that deleted anything; give another "
                 "database, or a time",
                 recall_databases_text(s->request->databases, (char[RECALL_DATABASES_BYTES]){}));
    else if (s->wants_flush)
        snprintf(reason, RECALL_REASON_BYTES,
                 "the history has no flush that deleted anything; give a time, or use a backup if "
                 "the flush was before this range");
    else if (s->target_ms == REWIND_LATEST)
        snprintf(reason, RECALL_REASON_BYTES,
                 "the history has no exact state; try another node, or --inexact");
    else
        snprintf(reason, RECALL_REASON_BYTES,
                 "%s is outside the history; give a time in its range, or latest",
                 when_text(s->target_ms, text));
}

static bool is_an_end(const struct candidate *c)
{
    return c->standing == STANDING_BEST || c->standing == STANDING_RIVAL;
}

/* Returns the chain of another shard that goes with `picked`: the chosen one, or the only end of the same time. NULL = the
 * next run must look at all its chains again. */
static const struct chain *find_companion(const struct shard_search *other,
                                          const struct rewind *picked)
{
    const struct chain *found = nullptr;
    size_t count = 0;
    if (other->verdict == VERDICT_TAKEN)
        return other->best->chain;
    for (size_t i = 0; i < other->candidate_count; i++) {
        const struct chain *c = other->offers[i].chain;
        if (is_an_end(&other->candidates[i]) && c->rewind.begun_ms <= picked->ended_ms &&
            picked->begun_ms <= c->rewind.ended_ms) {
            found = c;
            count++;
        }
    }
    return count == 1 ? found : nullptr;
}

/* With folders of several shards, a moment needs them all. A flush is one shard's own. */
static int account_pick(struct search *s, const struct shard_search *shard, const struct offer *o)
{
    char text[WHEN_TEXT_BYTES];
    if (s->shard_count == 1 || s->wants_flush || o->chain->all->place->is_node) {
        account_command(
            s, "             ", o->chain,
            (struct recall_command){.when = account_when(s, shard, o, text),
                                    .shard = s->shard_count > 1 ? shard->name : nullptr});
        return 0;
    }
    char(*paths)[FILE_DISK_PATH_BYTES] =
        allocator_zalloc(&s->allocator, SHARDS_MAX * sizeof *paths);
    const char *from[SHARDS_MAX + 1] = {};
    size_t count = 0;
    if (paths == nullptr)
        return -ENOMEM;
    for (const struct shard_search *each = s->shards; each != nullptr; each = each->next) {
        const struct chain *only =
            each == shard ? o->chain : find_companion(each, &o->chain->rewind);
        shard_for_each_chain (c, each) {
            if ((only == nullptr || c == only) && count < SHARDS_MAX) {
                from[count] = chain_path(c, paths[count]);
                count++;
            }
        }
    }
    account_print_command(s, "             ",
                          &(struct recall_command){.when = search_when(s, text), .from = from});
    allocator_free(&s->allocator, paths);
    return 0;
}

static const char *fork_reason(enum verdict verdict)
{
    if (verdict == VERDICT_STRANGERS)
        return "the histories are of different shards or clusters, as after a loss of all disks";
    if (verdict == VERDICT_FORKED)
        return "the history has forked, as after a restart from a backup, a clone or a rolled-back "
               "disk";
    return "the nodes were apart, and neither side is clearly the greater one";
}

int account_of_fork(struct search *s, const struct shard_search *shard,
                    char reason[RECALL_REASON_BYTES])
{
    char path[FILE_DISK_PATH_BYTES], text[WHEN_TEXT_BYTES];
    for (size_t i = 0; i < shard->candidate_count; i++) {
        const struct offer *o = &shard->offers[i];
        uint64_t keys, end_ms = shard->candidates[i].moment_ms;
        if (!is_an_end(&shard->candidates[i]))
            continue;
        s->reason = o->chain->all->reason;
        int error = rewound_count(o->chain, &o->point, s->now, &keys);
        if (error != 0)
            return error;
        tool_say("history    %s ends at '%s', with %" PRIu64 " key%s. To take it:",
                 account_name(o->chain, path), when_text(end_ms, text), keys, keys == 1 ? "" : "s");
        s->reason = "out of memory";
        if ((error = account_pick(s, shard, o)) != 0)
            return error;
    }
    snprintf(reason, RECALL_REASON_BYTES, "%s; choose one of the commands above",
             fork_reason(shard->verdict));
    return 0;
}

const char *recall_databases_text(struct rewind_databases d, char out[RECALL_DATABASES_BYTES])
{
    size_t used = 0;
    out[0] = '\0';
    for (unsigned i = 0; i < REWIND_DATABASES && d.are_listed; i++) {
        if (rewind_databases_have(d, i))
            used += (size_t)snprintf(out + used, RECALL_DATABASES_BYTES - used, "%s%u",
                                     used > 0 ? "," : "", i);
    }
    return out;
}
