/* The report of --changes: for a person, and in its last line for a script. */
#include "changes_internal.h"

#include "../shared/steps.h"
#include "kv/options/escape.h"

#include <inttypes.h>

#define EXAMPLES      3u
#define EXAMPLE_BYTES 80u

struct fate_count {
    uint64_t count;
    const struct compared_key *examples[EXAMPLES]; /* the first by database and name */
};

static bool comes_before(const struct compared_key *a, const struct compared_key *b)
{
    if (b == NULL || a->database != b->database)
        return b == NULL || a->database < b->database;
    int order =
        memcmp(a->name, b->name, a->name_bytes < b->name_bytes ? a->name_bytes : b->name_bytes);
    return order != 0 ? order < 0 : a->name_bytes < b->name_bytes;
}

static void count_fate(struct fate_count *f, const struct compared_key *k)
{
    f->count++;
    for (size_t i = 0; i < EXAMPLES && k != NULL; i++) {
        const struct compared_key *other = f->examples[i];
        if (comes_before(k, other)) {
            f->examples[i] = k;
            k = other;
        }
    }
}

static void print_fate(FILE *to, const char *what, const char *fate, const struct fate_count *f)
{
    char text[EXAMPLE_BYTES];
    fprintf(to, "%s %s: %" PRIu64, what, fate, f->count);
    for (size_t i = 0; i < EXAMPLES && f->examples[i] != NULL; i++) {
        const struct compared_key *k = f->examples[i];
        escape_text(text, sizeof text, (const char *)k->name, k->name_bytes, ESCAPE_TEXT);
        fprintf(to, "%s\"%s\"", i == 0 ? " (" : ", ", text);
        if (k->database != 0 && k->database != CHANGES_LIBRARIES)
            fprintf(to, " in database %u", (unsigned)k->database);
    }
    fprintf(to, "%s)\n", f->count > EXAMPLES ? ", ..." : "");
}

static uint64_t count_changed(const struct fate_count f[FATES])
{
    return f[FATE_RETURNS].count + f[FATE_REVERTS].count + f[FATE_DELETED].count;
}

static void print_summary(FILE *to, const struct fate_count keys[FATES], uint64_t libraries,
                          uint64_t matched)
{
    uint64_t staying = keys[FATE_REVERTS].count + keys[FATE_EQUAL].count;
    uint64_t deleted = keys[FATE_DELETED].count;
    fprintf(to,
            "summary: changes=%" PRIu64 " returning=%" PRIu64 " reverted=%" PRIu64
            " deleted=%" PRIu64 " equal=%" PRIu64 " kept=%" PRIu64 " libraries=%" PRIu64
            " matched=%" PRIu64 " shrinks=%d\n",
            count_changed(keys) + libraries, keys[FATE_RETURNS].count, keys[FATE_REVERTS].count,
            deleted, keys[FATE_EQUAL].count, keys[FATE_KEPT].count, libraries, matched,
            deleted > 0 && steps_shrinks(staying + deleted, staying + keys[FATE_RETURNS].count));
}

void changes_print_report(const struct changes *c)
{
    static const char *const TEXTS[FATES] = {
        [FATE_RETURNS] = "that come back",
        [FATE_REVERTS] = "that get their earlier value",
        [FATE_DELETED] = "that are deleted, because they were created since",
        [FATE_KEPT] = "that were created since, and stay",
        [FATE_EQUAL] = "that are equal, and stay",
        [FATE_OUTSIDE] = "that are left out, because they belong to other shards"};
    struct fate_count keys[FATES] = {0}, libraries[FATES] = {0};
    FILE *to = c->x.messages;
    uint64_t matched = 0;
    for (size_t i = 0; i < c->capacity; i++) {
        const struct compared_key *k = c->table[i];
        if (k == NULL)
            continue;
        count_fate(k->database == CHANGES_LIBRARIES ? &libraries[k->fate] : &keys[k->fate], k);
        matched += k->database != CHANGES_LIBRARIES;
    }
    for (size_t fate = 0; fate < FATES; fate++) {
        if (keys[fate].count > 0)
            print_fate(to, "Keys", TEXTS[fate], &keys[fate]);
    }
    for (size_t fate = 0; fate < FATES; fate++) {
        if (libraries[fate].count > 0 && fate != FATE_EQUAL)
            print_fate(to, "Libraries of functions", TEXTS[fate], &libraries[fate]);
    }
    if (c->pattern_count > 0 && matched == 0)
        fprintf(to, "No key matches the pattern, neither now nor in the earlier data.\n");
    print_summary(to, keys, count_changed(libraries), matched);
}
