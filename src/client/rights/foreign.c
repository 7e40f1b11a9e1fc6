/* The names that only other servers have. */
#include "foreign.h"

#include "rule_words.h"

static const char FOREIGN_CATEGORIES[] =
    "array bloom cms cuckoo json search tdigest timeseries topk";

static const char FOREIGN_COMMANDS[] =
    "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget "
    "armset arnext arop arring arscan arseek arset clusterscan commandlog debug "
    "digest increx migrate pfdebug pfselftest psync restore-asking trimslots vadd vcard "
    "vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim "
    "xcfgset xidmprecord xnack";

/* The commands of a module begin with its name and a dot. */
static const char FOREIGN_MODULES[] = "bf cf cms ft json tdigest topk ts";

/* SENTINEL has those of Redis Sentinel. */
static const struct {
    const char *command, *names;
} FOREIGN_SUBCOMMANDS[] = {
    {"client", "capa import-source"},
    {"cluster",
     "addslots addslotsrange bumpepoch cancelslotmigrations count-failure-reports countkeysinslot "
     "delslots delslotsrange failover flushslot flushslots forget getkeysinslot getslotmigrations "
     "help info keyslot links meet migrateslots migration myid myshardid nodes replicas replicate "
     "reset saveconfig set-config-epoch setslot shards slaves slot-stats slots syncslots"},
    {"commandlog", "get help len reset"},
    {"hotkeys", "get reset start stop"},
    {"latency", "graph"},
    {"module", "load loadex unload"},
    {"script", "show"},
    {"sentinel", "ckquorum config debug flushconfig info-cache is-master-down-by-addr monitor myid "
                 "pending-scripts remove reset set simulate-failure"}};

static bool is_listed(const char *list, struct bytes name)
{
    struct bytes rest = bytes_text(list), word;
    while ((word = bytes_take_word(&rest)).size > 0) {
        if (bytes_equal_ignoring_case(word, name))
            return true;
    }
    return false;
}

bool foreign_has_category(struct bytes name)
{
    return is_listed(FOREIGN_CATEGORIES, name);
}

bool foreign_has_command(struct bytes name)
{
    struct bytes rest = name, module = bytes_take_until(&rest, '.');
    if (rest.size == 0)
        return is_listed(FOREIGN_COMMANDS, name);
    return is_listed(FOREIGN_MODULES, module) && rule_is_one_word(rest) &&
           memchr(rest.data, '|', rest.size) == nullptr;
}

static const char *foreign_subcommands_of(struct bytes command)
{
    for (size_t i = 0; i < sizeof FOREIGN_SUBCOMMANDS / sizeof FOREIGN_SUBCOMMANDS[0]; i++) {
        if (bytes_equal_ignoring_case(command, bytes_text(FOREIGN_SUBCOMMANDS[i].command)))
            return FOREIGN_SUBCOMMANDS[i].names;
    }
    return "";
}

bool foreign_has_subcommand(struct bytes command, struct bytes name)
{
    return is_listed(foreign_subcommands_of(command), name);
}

bool foreign_has_subcommands(struct bytes command)
{
    return foreign_subcommands_of(command)[0] != 0;
}
