/* Derives the flags and categories of Redis from a row of the command table. */
#include "kv/client/labels.h"

#include "kv/base/check.h"

/* shown_flags() derives these flags. They replace the highest bits of a row, which have no labels. */
enum { NOT_FAST = 1 << 27, NO_AUTH = 1 << 28, MOVABLE_KEYS = 1 << 29, RUNS_SCRIPT = 1 << 30 };

const struct label LABELS_OF_FLAGS[] = {{"write", COMMAND_WRITE},
                                        {"readonly", COMMAND_READONLY},
                                        {"denyoom", COMMAND_GROWS},
                                        {"admin", COMMAND_ADMIN},
                                        {"pubsub", 0, "pubsub"},
                                        {"noscript", COMMAND_NO_SCRIPT},
                                        {"blocking", COMMAND_BLOCKS},
                                        {"loading", COMMAND_LOADING},
                                        {"stale", COMMAND_LOADING | RUNS_SCRIPT},
                                        {"skip_monitor", RUNS_SCRIPT},
                                        {"skip_slowlog"},
                                        {"fast", COMMAND_FAST},
                                        {"no_auth", NO_AUTH},
                                        {"no_mandatory_keys", RUNS_SCRIPT},
                                        {"no_async_loading"},
                                        {"no_multi", COMMAND_NO_MULTI},
                                        {"movablekeys", MOVABLE_KEYS},
                                        {"allow_busy", COMMAND_BUSY},
                                        {nullptr}};

const struct label LABELS_OF_CATEGORIES[] = {{"@keyspace", 0, "generic"},
                                             {"@read", COMMAND_READONLY},
                                             {"@write", COMMAND_WRITE},
                                             {"@set", 0, "set"},
                                             {"@sortedset", 0, "sorted-set"},
                                             {"@list", 0, "list"},
                                             {"@hash", 0, "hash"},
                                             {"@string", 0, "string"},
                                             {"@bitmap", 0, "bitmap"},
                                             {"@hyperloglog", 0, "hyperloglog"},
                                             {"@geo", 0, "geo"},
                                             {"@stream", 0, "stream"},
                                             {"@pubsub", 0, "pubsub"},
                                             {"@admin", COMMAND_ADMIN},
                                             {"@fast", COMMAND_FAST},
                                             {"@slow", NOT_FAST},
                                             {"@blocking", COMMAND_BLOCKS},
                                             {"@dangerous", COMMAND_ADMIN},
                                             {"@connection", 0, "connection"},
                                             {"@transaction", 0, "transactions"},
                                             {"@scripting", 0, "scripting"},
                                             {nullptr}};

static unsigned shown_flags(const struct command *c)
{
    unsigned flags =
        (c->flags & (NOT_FAST - 1)) | ((c->flags & COMMAND_FAST) == 0 ? NOT_FAST : 0u) |
        (c->access == ACCESS_ANYBODY ? NO_AUTH : 0u) | (command_runs_script(c) ? RUNS_SCRIPT : 0u);
    for (const struct key_spec *spec = c->keys; spec->search != KEYS_NONE; spec++)
        flags |= spec->search != KEYS_FIXED ? MOVABLE_KEYS : 0u;
    return flags;
}

/* Leaves out the corrections in the row's `info`. */
static bool label_is_derived(const struct label *label, const struct command *c)
{
    if (c->subcommands != nullptr && c->arity == -2) /* only its subcommands can run */
        return label->flag == NOT_FAST;
    bool helps = c->parent != nullptr && strcmp(c->name, "HELP") == 0;
    if (label->group != nullptr)
        return strcmp(c->group, label->group) == 0 && !(helps && strcmp(c->group, "pubsub") == 0);
    return ((helps ? COMMAND_LOADING | NOT_FAST : shown_flags(c)) & label->flag) != 0;
}

bool label_applies(const struct label *label, const struct command *c)
{
    struct bytes info = bytes_text(c->info != nullptr ? c->info : "");
    for (struct bytes word; (word = bytes_take_word(&info)).size > 0;) {
        if (bytes_equal(bytes_after(word, 1), bytes_text(label->name)))
            return word.data[0] == '+';
    }
    return label_is_derived(label, c);
}

/* Reads the `info` only once, because each node does this for all commands when it starts. */
uint32_t labels_categories_of(const struct command *c)
{
    struct bytes info = bytes_text(c->info != nullptr ? c->info : "");
    uint32_t bits = 0;
    for (size_t i = 0; c->name != nullptr && LABELS_OF_CATEGORIES[i].name != nullptr; i++)
        bits |= (uint32_t)label_is_derived(&LABELS_OF_CATEGORIES[i], c) << i;
    for (struct bytes word; c->name != nullptr && (word = bytes_take_word(&info)).size > 0;) {
        if (word.size < 2 || word.data[1] != '@')
            continue;
        const struct label *label = label_find_category(bytes_after(word, 2));
        CHECK(label != nullptr);
        const uint32_t bit = UINT32_C(1) << (label - LABELS_OF_CATEGORIES);
        bits = word.data[0] == '+' ? bits | bit : bits & ~bit;
    }
    return bits;
}

const struct label *label_find_category(struct bytes name)
{
    for (const struct label *label = LABELS_OF_CATEGORIES; label->name != nullptr; label++) {
        if (bytes_equal_ignoring_case(name, bytes_text(label->name + 1)))
            return label;
    }
    return nullptr;
}
