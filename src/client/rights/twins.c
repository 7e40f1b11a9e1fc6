/* Which of our commands stand in for which commands of Redis. */
#include "twins.h"

#include "kv/client/labels.h"
#include "rule_words.h"

/* Our other commands have no original. ACL STORED and TRANSFER USERS check the rights of ACL themselves, and the RESTORE of
 * a backup needs both BACKUP and RESTORE. */
static const struct {
    const char *name, *originals;
} TWINS[] = {
    {"backup", "sync psync"},
    {"count", "dbsize"},
    {"forget", "cluster|forget"},
    {"help", "command|docs"},
    {"peers", "info"},
    {"reshard", "cluster|setslot cluster|addslots cluster|delslots migrate client|pause"},
    {"sentinel|failover", "failover cluster|failover"},
    {"snapshot", "save bgsave bgrewriteaof"},
    {"transfer|fence", "client|pause"},
    {"transfer|fill", "flushall flushdb function|flush replicaof slaveof client|pause"},
    {"transfer|open", "flushall flushdb function|flush client|unpause"},
    {"transfer|status", "info"},
    {"transfer|switch", "client|kill"},
};

/* name: "command" or "command|subcommand". Returns NULL if it has no row of its own. */
static const struct command *row_of_name(const struct command_index *commands, struct bytes name)
{
    struct bytes word = name, parent = bytes_take_until(&word, '|');
    const struct command *row = command_find_original(commands, parent.size > 0 ? parent : name);
    if (row == nullptr || parent.size == 0)
        return row;
    return row->subcommands == nullptr ? nullptr : subcommand_find(row, word);
}

/* True if the rule, without its sign, is this name or that of its command. */
static bool rule_names(struct bytes rule, struct bytes name)
{
    return bytes_equal(rule, name) || bytes_equal(rule, bytes_take_until(&name, '|'));
}

static bool rules_allow_by_name(struct bytes rules, struct bytes name)
{
    for (struct bytes rule; (rule = bytes_take_word(&rules)).size > 0;) {
        if (rule.data[0] == '+' && rule_names(bytes_after(rule, 1), name))
            return true;
    }
    return false;
}

/* True if the last rule about the command forbids it. row: has its categories. */
static bool rules_forbid(struct bytes rules, struct bytes name, const struct command *row)
{
    bool forbid = false;
    for (struct bytes rule; (rule = bytes_take_word(&rules)).size > 0;) {
        const struct label *category =
            rule.data[1] == '@' ? label_find_category(bytes_after(rule, 2)) : nullptr;
        if (category != nullptr ? (row->categories >> (category - LABELS_OF_CATEGORIES) & 1) != 0
                                : rule_names(bytes_after(rule, 1), name))
            forbid = rule.data[0] == '-';
    }
    return forbid;
}

bool twins_find_barred(struct bytes rules, const struct command_index *commands,
                       uint64_t barred[(COMMAND_COUNT_MAX + 63) / 64])
{
    bool found = false;
    memset(barred, 0, (COMMAND_COUNT_MAX + 63) / 64 * sizeof *barred);
    if (rules.size == 0 || memchr(rules.data, '-', rules.size) == nullptr)
        return false;
    for (size_t i = 0; i < sizeof TWINS / sizeof TWINS[0]; i++) {
        struct bytes name = bytes_text(TWINS[i].name), originals = bytes_text(TWINS[i].originals);
        const struct command *twin = row_of_name(commands, name);
        if (twin == nullptr || rules_allow_by_name(rules, name))
            continue;
        for (struct bytes original; (original = bytes_take_word(&originals)).size > 0;) {
            const struct command *row = row_of_name(commands, original);
            if (!rules_forbid(rules, original, row != nullptr ? row : twin))
                continue;
            barred[twin->number / 64] |= UINT64_C(1) << twin->number % 64;
            found = true;
        }
    }
    return found;
}

/* With these, the tools only find the shards, and back up or restore their keys. */
bool twins_spare(const struct command *row, const struct bytes *first)
{
    return strcmp(row->name, "RESHARD") == 0 &&
           (first == nullptr || rule_is(*first, "MAP") || rule_is(*first, "RUN"));
}
