/* Counts the fates of the keys, and describes them. */
#include "changes_internal.h"

#include "../history/recall.h"
#include "../shared/steps.h"
#include "kv/options/escape.h"

#include <inttypes.h>

#define EXAMPLE_BYTES 80u

static bool comes_before(const struct compared_key *a, const struct compared_key *b)
{
    if (b == nullptr || a->database != b->database)
        return b == nullptr || a->database < b->database;
    int order =
        memcmp(a->name, b->name, a->name_bytes < b->name_bytes ? a->name_bytes : b->name_bytes);
    return order != 0 ? order < 0 : a->name_bytes < b->name_bytes;
}

static void count_fate(struct fate_count *f, const struct compared_key *k)
{
    f->count++;
    for (size_t i = 0; i < CHANGES_EXAMPLES && k != nullptr; i++) {
        const struct compared_key *other = f->examples[i];
        if (comes_before(k, other)) {
            f->examples[i] = k;
            k = other;
        }
    }
}

void changes_count_fate(struct changes *c, const struct compared_key *k)
{
    struct changes_summary *s = &c->summary;
    bool is_library = k->database == CHANGES_LIBRARIES;
    count_fate(is_library ? &c->libraries[k->fate] : &c->keys[k->fate], k);
    s->keys[k->fate] += !is_library;
    s->matched += !is_library;
    s->libraries += is_library && (fate_copies(k->fate) || fate_deletes(k->fate));
    if (fate_copies(k->fate)) {
        s->bytes += k->file_bytes;
        c->has_copies[compared_copy(k)] = true;
        if (!is_library)
            c->copies[k->number] = (uint8_t)compared_copy(k);
    } else if (fate_deletes(k->fate)) {
        s->bytes += record_bytes(&(struct record){.key = compared_name(k)});
    }
}

const struct changes_summary *changes_summary(const struct changes *c)
{
    return &c->summary;
}

bool changes_shrink(const struct changes_summary *s)
{
    uint64_t staying = s->keys[FATE_REVERTS] + s->keys[FATE_EQUAL], deleted = changes_deleted(s);
    return deleted > 0 && steps_shrinks(staying + deleted, staying + s->keys[FATE_RETURNS]);
}

bool changes_undo_shrinks(const struct changes_summary *s)
{
    struct changes_summary back = *s;
    back.keys[FATE_RETURNS] = changes_deleted(s);
    back.keys[FATE_DELETED] = s->keys[FATE_RETURNS];
    back.keys[FATE_EXPIRES] = 0;
    back.keys[FATE_EQUAL] += s->keys[FATE_KEPT] + s->keys[FATE_RENEWED] + s->keys[FATE_CHANGED];
    return changes_shrink(&back);
}

static void print_fate(FILE *to, const char *what, const char *fate, const struct fate_count *f)
{
    char text[EXAMPLE_BYTES];
    fprintf(to, "%s %s: %" PRIu64, what, fate, f->count);
    for (size_t i = 0; i < CHANGES_EXAMPLES && f->examples[i] != nullptr; i++) {
        const struct compared_key *k = f->examples[i];
        escape_text(text, sizeof text, (const char *)k->name, k->name_bytes, ESCAPE_TEXT);
        fprintf(to, "%s\"%s\"", i == 0 ? " (" : ", ", text);
        if (k->database != 0 && k->database != CHANGES_LIBRARIES)
            fprintf(to, " in database %u", (unsigned)k->database);
    }
    fprintf(to, "%s)\n", f->count > CHANGES_EXAMPLES ? ", ..." : "");
}

void changes_print(const struct changes *c, FILE *to)
{
    static const char *const TEXTS[FATES] = {
        [FATE_RETURNS] = "that come back",
        [FATE_REVERTS] = "that get their earlier value",
        [FATE_DELETED] = "that are deleted, because they were created since",
        [FATE_EXPIRES] = "that are deleted, because their earlier expiry has passed",
        [FATE_KEPT] = "that were created since, and stay",
        [FATE_RENEWED] = "whose earlier expiry has passed, and that stay",
        [FATE_CHANGED] = "that were changed since, and stay",
        [FATE_UNFLUSHED] = "that differ, but stay as they are, because they were not flushed",
        [FATE_EQUAL] = "that are equal, and stay",
        [FATE_OUTSIDE] = "that are left out, because they belong to other shards"};
    for (size_t fate = 0; fate < FATES; fate++) {
        if (c->keys[fate].count > 0)
            print_fate(to, "Keys", TEXTS[fate], &c->keys[fate]);
    }
    for (size_t fate = 0; fate < FATES; fate++) {
        if (c->libraries[fate].count > 0 && fate != FATE_EQUAL)
            print_fate(to, "Libraries of functions", TEXTS[fate], &c->libraries[fate]);
    }
    if (c->pattern_count > 0 && c->summary.matched == 0)
        fprintf(to, "No key matches the pattern, neither now nor in the earlier data.\n");
    else if (c->databases.are_listed && c->summary.matched == 0)
        fprintf(to, "Database %s has no keys, neither now nor in the earlier data.\n",
                recall_databases_text(c->databases, (char[RECALL_DATABASES_BYTES]){}));
}
