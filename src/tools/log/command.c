/* `simple-kv log`: finds a history of each shard, prints the story of a key, and the rewind that undoes its last change. */
#include "../history/search.h"
#include "../rewind/places.h"
#include "../shared/namesakes.h"
#include "../shared/target.h"
#include "../shared/wall_clock.h"
#include "story.h"

#include <errno.h>
#include <stdlib.h>

/* The quoted pattern of such a key fits into a command. */
#define LOG_ADVISED_KEY_BYTES 1024u

static const char LOG_USAGE[] =
    "Usage: simple-kv log [OPTION]… [--] KEY\n"
    "\n"
    "Lists what clients saw in the key, and when. Ends with the rewind that brings\n"
    "its previous state back. Changes nothing. To read the history, it must run in\n"
    "a node's container or on its machine.\n"
    "\n"
    "Options:\n";

struct key_log {
    struct tool *tool;
    const char *key, *from;
    uint8_t database;
    struct places nodes;
    struct shard_map map; /* without shards if no node has shown one */
    const char *owner; /* the shard that has the key's slot now; "" = none, or unknown */
    struct story story;

    /* Of the place that is being read: */
    const struct place *place; /* NULL with --from */
    struct buffer text;
    struct story_state found;
    bool has_lines, has_span, has_expired;

    bool has_trace;
    bool has_read_owner; /* a history ends with the key's slot, or has no shards */
    bool lacks_shard; /* a shard with slots has no history here */
    struct story_state earlier; /* the newest one of all places */
    const struct place *earlier_place;
};

static int log_take_database(const struct flag_use *use)
{
    uint64_t number;
    if (!bytes_parse_u64(bytes_text(use->value), &number) || number >= REWIND_DATABASES)
        return tool_misused(use->tool, "log: --database takes a number from 0 to %u",
                            REWIND_DATABASES - 1);
    *(uint8_t *)use->target = (uint8_t)number;
    return 0;
}

static int log_take_source(const struct flag_use *use)
{
    const char **from = use->target;
    if (*from != nullptr || use->value[0] == '\0')
        return tool_misused(use->tool, "log: --from takes one directory");
    *from = use->value;
    return 0;
}

static const struct flag LOG_FLAGS[] = {
    FLAG_FIELD("--database N", struct key_log, database, log_take_database,
               "the database of the key (default: 0)"),
    FLAG_FIELD("--from DIRECTORY", struct key_log, from, log_take_source,
               "read this data directory or off-site copy"),
    FLAG_NODE("read only this node's history"), FLAGS_END};

/* --- one history ------------------------------------------------------------------------------ */

static void log_print_spans(struct key_log *l, const struct chain *c)
{
    const char *joint = " reaches";
    char time[WHEN_TEXT_BYTES];
    buffer_printf(&l->text, "The history of %s",
                  l->place != nullptr ? l->place->node->name : chain_name(c));
    if (l->place != nullptr && l->place->shard[0] != '\0')
        buffer_printf(&l->text, " in shard %s", l->place->shard);
    results_for_each (struct rewind_span, span, &c->rewind.spans) {
        const bool is_open = span->newest_ms == REWIND_LATEST;
        buffer_printf(&l->text, "%s from %s", joint, when_text(span->oldest_ms, time));
        buffer_printf(&l->text, " to %s",
                      is_open && l->place != nullptr && l->place->answers
                          ? "now"
                          : when_text(is_open ? c->rewind.ended_ms : span->newest_ms, time));
        joint = ", and";
    }
    buffer_append_text(&l->text, buffer_size(&c->rewind.spans) > 0 ? ".\n" : " has no state.\n");
    results_for_each (struct rewind_fault, fault, &c->rewind.faults)
        buffer_printf(&l->text, "It is incomplete: %s %s.\n", fault->name, fault->what);
}

/* A catch-up has only the last record of each key. */
static void log_print_restart(struct key_log *l, const struct rewind *r)
{
    uint64_t restarted_ms = 0;
    bool has_earlier_run = false, has_other_writer = false;
    results_for_each (struct rewind_source, source, &r->at_sources) {
        restarted_ms = source->is_last_run ? source->run_ms : restarted_ms;
        has_earlier_run |= source->run_ms != 0 && !source->is_last_run;
        has_other_writer |= source->run_ms == 0 && source->written != 0;
    }
    if (restarted_ms != 0 && has_earlier_run && has_other_writer)
        buffer_printf(&l->text,
                      "The node restarted at %s. Of writes that it missed, it may show only the "
                      "result.\n",
                      when_text(restarted_ms, (char[WHEN_TEXT_BYTES]){}));
}

static void log_on_end(struct story *s)
{
    struct key_log *l = container_of(s, struct key_log, story);
    const struct rewind *r = s->watcher.rewind;
    log_print_spans(l, container_of((struct rewind *)(uintptr_t)r, struct chain, rewind));
    log_print_restart(l, r);
    log_lines_print(&s->lines, r, &l->text);
    l->has_span |= !r->ends_broken || buffer_size(&r->spans) > 0;
    l->has_lines |= s->lines.count > 0;
    l->has_expired = s->lines.count > 0 ? s->has_expired : l->has_expired;
    if (s->earlier.can_return && s->earlier.rewind_ms > l->found.rewind_ms)
        l->found = s->earlier;
}

/* Prints its story. Returns false, with a message, if it cannot read the history. */
static bool log_read(struct key_log *l, const char *directory)
{
    struct tool *t = l->tool;
    const struct recall_place place = {.name = directory, .directory = directory};
    struct chains all = {.place = &place, .allocator = t->allocator, .watcher = &l->story.watcher};
    int error = -ENOENT;
    for (int i = 0; i < SEARCH_TRIES && error == -ENOENT; i++) {
        buffer_truncate(&l->text, 0);
        l->found = (struct story_state){};
        l->has_lines = l->has_span = false;
        error = chains_scan(&all, REWIND_LATEST, false);
    }
    chains_close(&all);
    if (error != 0 || l->story.has_failed || buffer_failed(&l->text)) {
        tool_warn(t, "%s", error != 0 ? all.reason : "out of memory");
        return false;
    }
    if (buffer_size(&l->text) > 0)
        fwrite(buffer_bytes(&l->text).data, buffer_size(&l->text), 1, stdout);
    fflush(stdout);
    l->has_trace |= l->has_lines;
    l->has_read_owner |= l->has_span && !l->story.is_away;
    if (l->found.rewind_ms > l->earlier.rewind_ms) {
        l->earlier = l->found;
        l->earlier_place = l->place;
    }
    return l->has_span;
}

/* --- the shards ------------------------------------------------------------------------------- */

/* The node that has run longest has missed the fewest writes. */
static uint64_t log_rank(const struct place *p)
{
    const uint64_t health = !p->answers ? 0 : !p->is_current ? 1 : p->disk_fails ? 2 : 3;
    return health << 48 | p->uptime_s;
}

/* Returns the next history of the shard, the best one first; NULL = none. */
static const struct place *log_next_place(const struct key_log *l, const char *shard,
                                          const struct place *after)
{
    const struct place *best = nullptr;
    for (const struct place *p = l->nodes.all; p < l->nodes.all + l->nodes.count; p++) {
        const bool is_used = after != nullptr && (log_rank(p) > log_rank(after) ||
                                                  (log_rank(p) == log_rank(after) && p <= after));
        if (p->directory[0] != '\0' && strcmp(p->shard, shard) == 0 && !is_used &&
            (best == nullptr || log_rank(p) > log_rank(best)))
            best = p;
    }
    return best;
}

/* Another node may still have what one history lacks. Returns false if none was read. */
static bool log_read_shard(struct key_log *l, const char *shard)
{
    const bool is_owner = strcmp(shard, l->owner) == 0;
    bool is_read = false;
    for (l->place = nullptr; (l->place = log_next_place(l, shard, l->place)) != nullptr;) {
        const struct place *p = l->place;
        if (!log_read(l, p->directory))
            continue;
        is_read = true;
        if (p->answers && (!p->is_current || p->disk_fails))
            tool_warn(l->tool, "this history may lack the latest writes, because %s %s",
                      p->node->name, p->disk_fails ? "cannot write to its disk" : "is not current");
        if (l->has_lines || !is_owner)
            break;
    }
    return is_read;
}

static void log_find_owner(struct key_log *l)
{
    const struct place *p = places_first_answering(&l->nodes, nullptr);
    struct remote r;
    l->owner = p != nullptr ? p->shard : "";
    if (l->owner[0] == '\0')
        return;
    tool_connect(l->tool, p->node, &r);
    if (remote_read_map(&r, &l->map)) {
        l->owner = l->map.shards[l->map.owners[shard_slot_of(bytes_text(l->key))]].name;
    } else {
        l->map.shard_count = 0;
        tool_warn(l->tool, "this reads only shard %s, because %s shows no map of the shards: %s",
                  p->shard, p->node->name, r.io.reason);
    }
    remote_close(&r);
}

static int log_refuse_unread(struct key_log *l)
{
    char hosts[UPSTREAM_TEXT_BYTES] = "";
    places_explain_lack(&l->nodes, l->tool, l->owner);
    for (const struct shard_node *n = l->map.nodes; n < l->map.nodes + l->map.node_count; n++) {
        if (l->map.shard_count > 0 && strcmp(l->map.shards[n->shard].name, l->owner) == 0)
            snprintf(hosts + strlen(hosts), sizeof hosts - strlen(hosts), " %.255s:%u", n->host,
                     (unsigned)n->port);
    }
    if (hosts[0] == '\0')
        return tool_fail(l->tool, STATUS_FAILED,
                         "found no history. --from DIRECTORY names a data directory or a copy of "
                         "a history");
    return tool_fail(l->tool, STATUS_FAILED,
                     "the key belongs to shard %s, whose history was not read. Run this command "
                     "beside one of its nodes, which have these leader ports:%s",
                     l->owner, hosts);
}

/* The slot may have been on any shard. Its present one comes last. */
static int log_read_nodes(struct key_log *l)
{
    int status = places_survey(&l->nodes, l->tool);
    if (status != 0)
        return status;
    log_find_owner(l);
    for (const struct shard *s = l->map.shards; s < l->map.shards + l->map.shard_count; s++) {
        if (strcmp(s->name, l->owner) != 0 && !log_read_shard(l, s->name))
            l->lacks_shard = true;
    }
    if (!log_read_shard(l, l->owner))
        return log_refuse_unread(l);
    if (l->lacks_shard && l->tool->named == nullptr)
        tool_say("The histories of some other shards are not here. They have the key's past only "
                 "if its slot has moved to shard %s.",
                 l->owner);
    return 0;
}

static int log_read_directory(struct key_log *l)
{
    char command[TOOL_COMMAND_BYTES];
    if (places_are_forbidden(l->from))
        return tool_fail(l->tool, STATUS_FAILED, "this user may not read %s; use sudo: %s", l->from,
                         target_sudo_command(l->tool, false, command));
    return log_read(l, l->from)
               ? 0
               : tool_fail(l->tool, STATUS_FAILED, "found no history in %s", l->from);
}

/* --- the way back ----------------------------------------------------------------------------- */

/* Writes the pattern that matches only this key. It does not look like an option. */
static void log_write_pattern(const char *key, char *pattern)
{
    for (const char *at = key; *at != '\0'; at++) {
        if (strchr("*?[]\\", *at) != nullptr || (at == key && *at == '-'))
            *pattern++ = '\\';
        *pattern++ = *at;
    }
    *pattern = '\0';
}

static void log_print_rewind(const struct key_log *l)
{
    struct tool *t = l->tool;
    const struct place *p = l->earlier_place;
    char time[WHEN_TEXT_BYTES], database[sizeof "255"], pattern[2 * LOG_ADVISED_KEY_BYTES + 1];
    char command[TOOL_COMMAND_BYTES];
    if (l->has_expired)
        puts("\nA rewind cannot bring back what has expired.");
    else if (!l->earlier.can_return && l->story.changes > 1)
        puts("\nNo recovery point has an earlier state that a rewind can bring back.");
    if (!l->earlier.can_return)
        return;
    printf("\nTo bring back the state of %s", when_text(l->earlier.begun_ms, time));
    when_text(l->earlier.rewind_ms, time);
    if (l->key[0] == '\0' || strlen(l->key) > LOG_ADVISED_KEY_BYTES) {
        printf(", rewind to '%s', with a --match that fits this key.\n", time);
        return;
    }
    log_write_pattern(l->key, pattern);
    snprintf(database, sizeof database, "%u", l->database);
    const char *words[] = {"rewind",
                           time,
                           "--database",
                           database,
                           "--match",
                           pattern,
                           l->from != nullptr ? "--from" : nullptr,
                           l->from,
                           nullptr};
    const bool needs_node = p != nullptr && p->answers && (l->earlier.is_local || l->lacks_shard);
    struct tool_node unique;
    const struct tool_node *node =
        namesakes_name_uniquely(t, needs_node ? p->node : t->named, &unique);
    printf(":\n  %s\n", tool_command(t, node, words, command));
}

static int log_run(struct key_log *l)
{
    struct tool *t = l->tool;
    int status = flags_read(t, l);
    if (status != 0)
        return status;
    for (char **word = t->words; *word != nullptr && !t->has_dashes; word++) {
        if (**word == '-')
            return tool_unknown_word(t, *word);
    }
    if (t->words[0] == nullptr || t->words[1] != nullptr)
        return tool_misused(t, "log takes one key");
    l->key = t->words[0];
    story_init(&l->story, &t->allocator, bytes_text(l->key), l->database, wall_clock_ms());
    l->story.on_end = log_on_end;
    buffer_init(&l->text, &t->allocator);
    status = l->from != nullptr ? log_read_directory(l) : log_read_nodes(l);
    if (status == 0 && !l->has_trace && !l->has_read_owner)
        status = tool_fail(t, STATUS_FAILED,
                           "the key belongs to shard %s, whose history was not read. Run this "
                           "command beside one of its nodes, or with a copy of its history",
                           l->story.owner);
    if (status == 0 && !l->has_trace)
        status = tool_fail(t, STATUS_FAILED, "these times have no trace of the key in database %u",
                           l->database);
    if (status == 0)
        log_print_rewind(l);
    if (status == 0 && (fflush(stdout) != 0 || ferror(stdout)))
        status = tool_fail(t, STATUS_FAILED, "cannot write to standard output");
    buffer_close(&l->text);
    story_close(&l->story);
    places_close(&l->nodes);
    return status;
}

static int run_log(struct tool *t)
{
    struct key_log *l = calloc(1, sizeof *l);
    if (l == nullptr)
        return tool_fail(t, STATUS_FAILED, "out of memory");
    l->tool = t;
    const int status = log_run(l);
    free(l);
    return status;
}

const struct subcommand log_subcommand = {.name = "log",
                                          .summary = "show what has happened to a key",
                                          .usage = LOG_USAGE,
                                          .flags = LOG_FLAGS,
                                          .dash_operands = DASH_ANY,
                                          .may_need_no_node = true,
                                          .holds_data = true,
                                          .run = run_log};
