/* Reads and prints the names of modes, stories, faults and features. */
#include "names.h"

#include "parts.h"
#include "stories.h"

#include <string.h>

const char *const mode_names[PARTS_KINDS + 1] = {
    [PARTS_NONE] = "strings",      [PARTS_HASHES] = "hashes",
    [PARTS_SETS] = "sets",         [PARTS_APPLICATIONS] = "applications",
    [PARTS_BANK] = "bank",         [PARTS_LEADER] = "leader",
    [PARTS_VISITS] = "visits",     [PARTS_CACHE] = "cache",
    [PARTS_LIVES] = "lives",       [PARTS_WINDOWS] = "windows",
    [PARTS_OPERATOR] = "operator", [PARTS_FIELDS] = "fields",
    [PARTS_USERS] = "users",       [PARTS_LEADER_FIELDS] = "leader-fields",
    [PARTS_FAILOVER] = "failover", [PARTS_TRIMS] = "trims",
    [PARTS_QUEUES] = "queues",     [PARTS_SHARDS] = "shards",
    [PARTS_CLUSTERS] = "clusters", [PARTS_CACHE_KEYS] = "cache-keys"};

const char *const story_names[STORY_COUNT + 1] = {
    "none",     "overtaken", "third", "late",   "forced",  "walked", "ahead",        "behind",
    "together", "confirmed", "share", "hidden", "image",   "reborn", "applications", "orphan",
    "search",   "part",      "first", "types",  "witness", "hollow", "base"};

#define FAULT_TEXT(name, text) text,
const char *const fault_names[FAULT_COUNT + 1] = {FAULTS(FAULT_TEXT)};

const char *const feature_names[FEATURE_COUNT + 1] = {
    "compaction", "compression", "history", "time",     "splits",
    "slowness",   "exports",     "events",  "tracking", "retries"};
const char *const omission_names[] = {"contact-reports", "missed-members", nullptr};

bool names_find(const char *option, const char *const *names, const char *name, uint32_t *place)
{
    for (*place = 0; names[*place] != nullptr; ++*place) {
        if (strcmp(names[*place], name) == 0)
            return true;
    }
    fprintf(stderr, "%s \"%s\": expected one of ", option, name);
    names_print(stderr, names, UINT32_MAX, ", ");
    fputs("\n", stderr);
    return false;
}

bool names_find_list(const char *option, const char *const *names, char *list, uint32_t *bits)
{
    uint32_t place;
    *bits = 0;
    if (strcmp(list, "none") == 0)
        return true;
    for (const char *name = strtok(list, ","); name != nullptr; name = strtok(nullptr, ",")) {
        if (!names_find(option, names, name, &place))
            return false;
        *bits |= 1u << place;
    }
    return true;
}

void names_print(FILE *to, const char *const *names, uint32_t bits, const char *between)
{
    const char *before = "";
    for (uint32_t i = 0; names[i] != nullptr; i++) {
        if ((bits & (1u << i)) == 0)
            continue;
        fprintf(to, "%s%s", before, names[i]);
        before = between;
    }
    fputs(bits == 0 ? "none" : "", to);
}
