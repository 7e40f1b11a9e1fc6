/* Shows a user to which moments a rewind can go. */
#include "listing.h"

#include "flushes.h"
#include "kv/options/escape.h"

#include <string.h>

static const char *listing_escaped(const char *name, char text[FILE_DISK_PATH_BYTES])
{
    escape_text(text, FILE_DISK_PATH_BYTES, name, strlen(name), ESCAPE_TEXT);
    return text;
}

void listing_print_flush(FILE *out, const struct rewind_flush *f, const char *remark)
{
    char text[WHEN_TEXT_BYTES];
    unsigned count = 0;
    for (unsigned i = 0; i < REWIND_DATABASES; i++)
        count += flush_has(f, i);
    fprintf(out, "flush      %s  database%s", when_text(f->ms, text), count > 1 ? "s" : "");
    for (unsigned i = 0, separator = ' '; i < REWIND_DATABASES; i++) {
        bool continues = i > 0 && flush_has(f, i - 1);
        if (!flush_has(f, i) || (continues && flush_has(f, i + 1)))
            continue;
        fprintf(out, "%c%u", continues ? '-' : (int)separator, i);
        separator = ',';
    }
    fprintf(out, "%s\n", remark);
}

static const char *flush_remark(const struct rewind_flush *f, const struct rewind_flush *meant)
{
    if (f->ended == 0 && !flush_is_hearsay(f))
        return "  (was empty)";
    if (!f->before.found)
        return "  (the history has no state before it)";
    if (flushes_are_same(f, meant))
        return "  (before-flush)";
    return flush_is_hearsay(f) ? "  (the node has got it late)" : "";
}

static void listing_print_chain(FILE *out, const struct chain *c, const struct rewind_flush *meant)
{
    const struct rewind *r = &c->rewind;
    char from[WHEN_TEXT_BYTES], to[WHEN_TEXT_BYTES];
    results_for_each (struct rewind_span, s, &r->spans) {
        bool is_last = s->newest_ms == REWIND_LATEST;
        fprintf(out, "history    %s to %s\n", when_text(s->oldest_ms, from),
                is_last && c->is_running ? "now"
                                         : when_text(is_last ? r->ended_ms : s->newest_ms, to));
    }
    if (buffer_size(&r->spans) == 0)
        fputs(r->has_inexact
                  ? "history    none that is exact; --inexact accepts parts of requests\n"
                  : "history    none\n",
              out);
    results_for_each (struct rewind_flush, f, &r->flushes)
        listing_print_flush(out, f, flush_remark(f, meant));
    results_for_each (struct rewind_fault, f, &r->faults)
        fprintf(out, "gap        %s %s\n", f->name, f->what);
}

bool listing_print(FILE *out, const struct shard_search *shard, const struct recall_place *only)
{
    const struct rewind_flush *meant = flushes_find_meant(shard);
    const struct recall_place *place = shard->chains->all->place;
    bool has_state = false, names_places = false;
    shard_for_each_chain (c, shard)
        names_places |= only == nullptr && c->all->place != place;
    place = nullptr;
    shard_for_each_chain (c, shard) {
        char name[FILE_DISK_PATH_BYTES];
        if (only != nullptr && c->all->place != only)
            continue;
        if (names_places && c->all->place != place)
            fprintf(out, "%s:\n", listing_escaped(c->all->place->name, name));
        place = c->all->place;
        if (c->all->first->next != nullptr)
            fprintf(out, "chain      %s\n", listing_escaped(chain_name(c), name));
        listing_print_chain(out, c, meant);
        has_state |= buffer_size(&c->rewind.spans) > 0;
    }
    return has_state;
}

void listing_print_directory(const char *path)
{
    struct recall_place place = {.name = path, .directory = path};
    struct recall_request request = {.places = &place, .place_count = 1};
    struct search s;
    search_init(&s, &request);
    if (search_scan(&s, false) == 0) {
        for (const struct shard_search *shard = s.shards; shard != nullptr; shard = shard->next)
            listing_print(stdout, shard, nullptr);
    } else {
        printf("history    unknown: %s\n", s.reason);
    }
    search_close(&s);
}

/* --- one node for each shard --------------------------------------------------------------- */

/* Returns 0 if the chain has no state, and else more, the better it shows what a rewind can do. */
static unsigned chain_merit(const struct chain *c, const struct rewind_flush *meant)
{
    const struct rewind_flush *f = flushes_find_same(c, meant);
    if (buffer_size(&c->rewind.spans) == 0)
        return 0;
    return 1u + 4u * (f != nullptr && f->before.found) +
           2u * (c->is_running && !c->all->place->lacks_majority);
}

/* Of equal ones, the longest history counts. */
static const struct recall_place *most_telling_node(const struct shard_search *shard)
{
    const struct rewind_flush *meant = flushes_find_meant(shard);
    const struct chain *best = shard->chains;
    shard_for_each_chain (c, shard) {
        unsigned merit = chain_merit(c, meant), least = chain_merit(best, meant);
        if (merit > least || (merit == least && c->rewind.begun_ms < best->rewind.begun_ms))
            best = c;
    }
    return best->all->place;
}

static bool listing_print_shard(const struct shard_search *shard, bool *has_flush)
{
    const struct rewind_flush *meant = flushes_find_meant(shard);
    const struct recall_place *node =
        shard->chains->all->place->is_node ? most_telling_node(shard) : nullptr;
    char name[FILE_DISK_PATH_BYTES];
    if (node != nullptr && shard->name[0] != 0)
        printf("The history of shard %s, on %s:\n", listing_escaped(shard->name, name), node->name);
    else if (node != nullptr)
        printf("The history of %s:\n", node->name);
    shard_for_each_chain (c, shard) {
        const struct rewind_flush *f = flushes_find_same(c, meant);
        *has_flush |= f != nullptr && f->before.found;
    }
    return listing_print(stdout, shard, node);
}

enum recall_outcome recall_list(const struct recall_request *request, bool *has_flush,
                                char reason[RECALL_REASON_BYTES])
{
    struct recall_request everything = {.places = request->places,
                                        .place_count = request->place_count};
    struct search s;
    search_init(&s, &everything);
    int error = search_scan(&s, true);
    bool has_state = *has_flush = false;
    for (struct shard_search *shard = s.shards; shard != nullptr && error == 0; shard = shard->next)
        has_state |= listing_print_shard(shard, has_flush);
    snprintf(reason, RECALL_REASON_BYTES, "%s",
             error != 0 ? s.reason : "found no history to which a rewind can go");
    search_close(&s);
    return error != 0 ? RECALL_FAILED : has_state ? RECALL_DONE : RECALL_REFUSED;
}
