/* The command table: every command is found, counts its words, judges its keys, and has its help. */
#include "client.h"

#include "kv/client/command.h"
#include "kv/client/labels.h"
#include "kv/commands/table.h"

#include <errno.h>

/* The commands of the specification, and a right way to call each. */
static const char *const COMMANDS[][2] = {
    {"BACKUP", "BACKUP"},     {"BGSAVE", "BGSAVE"},     {"COUNT", "COUNT"},
    {"DEL", "DEL k"},         {"EXISTS", "EXISTS k"},   {"EXPIRE", "EXPIRE k 5"},
    {"FORGET", "FORGET b"},   {"GET", "GET k"},         {"HELP", "HELP"},
    {"INFO", "INFO"},         {"KEYS", "KEYS *"},       {"LASTSAVE", "LASTSAVE"},
    {"PEERS", "PEERS"},       {"PERSIST", "PERSIST k"}, {"PING", "PING"},
    {"QUIT", "QUIT"},         {"RESTORE", "RESTORE"},   {"SET", "SET k v"},
    {"SETEX", "SETEX k 5 v"}, {"SNAPSHOT", "SNAPSHOT"}, {"TTL", "TTL k"},
    {"WAIT", "WAIT 0 1"}};
#define COMMAND_COUNT (sizeof COMMANDS / sizeof COMMANDS[0])

static int set_up(void **state)
{
    int error = client_set_up(state);
    struct pair *p = *state;
    pair_start(p, 0);
    assert_non_null(
        members_add(&p->nodes[0].node->mesh.members, bytes_text("b"))); /* to be forgotten */
    return error;
}

#define COMMAND_TEST(name) TEST_WITH(name, set_up, pair_tear_down)

static bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

COMMAND_TEST(command_find_knows_every_command_in_any_case)
{
    struct command_index index;
    command_index_init(&index, command_tables);
    for (size_t i = 0; i < COMMAND_COUNT; i++) {
        char name[16];
        const struct command *command = command_find(&index, bytes_text(COMMANDS[i][0]));
        assert_non_null(command);
        assert_string_equal(command->name, COMMANDS[i][0]);
        for (size_t k = 0; k <= strlen(COMMANDS[i][0]); k++)
            name[k] = COMMANDS[i][0][k] == 0 || k % 2 == 0 ? COMMANDS[i][0][k]
                                                           : (char)(COMMANDS[i][0][k] | 0x20);
        assert_ptr_equal(command_find(&index, bytes_text(name)), command);
    }
}

COMMAND_TEST(command_find_knows_no_others)
{
    struct command_index index;
    command_index_init(&index, command_tables);
    static const char *const OTHERS[] = {
        "",     "GE",   "GETT",  "AAAA",
        "ZZZZ", "S ET", "GET\n", "a name that is far too long to be a command's"};
    for (size_t i = 0; i < sizeof OTHERS / sizeof OTHERS[0]; i++)
        assert_null(command_find(&index, bytes_text(OTHERS[i])));
    assert_null(command_find(&index, bytes_of("GET\0", 4)));
}

COMMAND_TEST(command_index_rename_to_nothing_leaves_all_other_commands)
{
    struct command_index index;
    command_index_init(&index, command_tables);
    assert_int_equal(command_index_rename(&index, bytes_text("GETT"), ""), -ENOENT);
    for (size_t left = index.count; left > 0; left--) {
        struct bytes name = bytes_text(index.sorted[left / 2]->name);
        assert_int_equal(command_index_rename(&index, name, ""), 0);
        assert_null(command_find(&index, name));
        assert_int_equal(index.count, left - 1);
        for (size_t i = 0; i < index.count; i++)
            assert_ptr_equal(command_find(&index, bytes_text(index.sorted[i]->name)),
                             index.sorted[i]);
    }
}

COMMAND_TEST(command_index_rename_can_swap_names_but_not_share_one)
{
    static const char SECRET[] = "A NAME THAT IS LONGER THAN THAT OF ANY COMMAND";
    struct command_index index;
    command_index_init(&index, command_tables);
    assert_int_equal(command_index_rename(&index, bytes_text("get"), SECRET), 0);
    assert_int_equal(command_index_rename(&index, bytes_text("set"), "GET"), 0);
    assert_null(command_find(&index, bytes_text("set")));
    assert_string_equal(command_find(&index, bytes_text("get"))->name, "SET");
    assert_ptr_equal(command_find(&index, bytes_text(SECRET)),
                     command_find_original(&index, bytes_text("get")));
    assert_int_equal(command_index_rename(&index, bytes_text("del"), "GET"), -EEXIST);
    assert_null(command_find(&index, bytes_text("del")));
    assert_string_equal(command_find(&index, bytes_text("get"))->name, "SET");
    assert_string_equal(command_find_original(&index, bytes_text("del"))->name, "DEL");
}

/* Those that end the connection or take it over, and those that a node in memory refuses. */
static bool ends_or_needs_a_disk(const char *name)
{
    static const char *const NAMES[] = {"BACKUP", "BGSAVE", "QUIT", "RESTORE", "SNAPSHOT"};
    for (size_t i = 0; i < sizeof NAMES / sizeof NAMES[0]; i++) {
        if (strcmp(NAMES[i], name) == 0)
            return true;
    }
    return false;
}

COMMAND_TEST(command_run_takes_every_command_with_the_right_words)
{
    struct pair *p = *state;
    for (size_t i = 0; i < COMMAND_COUNT; i++) {
        if (!ends_or_needs_a_disk(COMMANDS[i][0]))
            assert_false(starts_with(pair_command(p, 0, COMMANDS[i][1]), "ERROR"));
    }
    assert_string_equal(pair_command(p, 0, "QUIT"), "+OK");
}

/* Everything that shows or changes data has to wait for it. */
COMMAND_TEST(command_run_answers_loading_but_to_what_tells_of_the_node)
{
    struct pair *p = *state;
    static const char *const TAKEN[] = {"FORGET", "HELP", "INFO", "PEERS", "QUIT"};
    struct node *n = p->nodes[0].node;
    for (int refilling = 0; refilling <= 1; refilling++) {
        n->replica.joining = true;
        n->replica.loading = !refilling;
        n->replica.refilling = refilling;
        for (size_t i = 0; i < COMMAND_COUNT; i++) {
            bool taken = false;
            for (size_t k = 0; k < sizeof TAKEN / sizeof TAKEN[0]; k++)
                taken = taken || strcmp(COMMANDS[i][0], TAKEN[k]) == 0;
            p->nodes[0].session.closing = false; /* a refused RESTORE ends the connection */
            if (strcmp(COMMANDS[i][0], "QUIT") != 0)
                assert_int_equal(
                    starts_with(pair_command(p, 0, COMMANDS[i][1]), "ERROR LOADING this node"),
                    !taken);
        }
    }
    assert_int_equal(store_live_count(n->replica.store), 0);
    assert_string_equal(pair_command(p, 0, "QUIT"), "+OK");
    n->replica.joining = n->replica.loading = n->replica.refilling = false;
}

COMMAND_TEST(command_run_tells_the_usage_when_words_are_missing_or_too_many)
{
    struct pair *p = *state;
    static const char *const WRONG[] = {
        "COUNT x", "DEL",       "EXISTS",  "EXPIRE k", "GET",         "GET k l", "HELP a b",
        "KEYS",    "KEYS a b",  "PEERS x", "PERSIST",  "PERSIST k l", "SET",     "SET k",
        "SETEX k", "SETEX k 5", "TTL",     "TTL k l",  "WAIT",        "WAIT 1",  "WAIT 1 2 3"};
    for (size_t i = 0; i < sizeof WRONG / sizeof WRONG[0]; i++) {
        char expected[64];
        int name_bytes = (int)strcspn(WRONG[i], " ");
        snprintf(expected, sizeof expected, "ERROR wrong number of words for %.*s; usage: %.*s",
                 name_bytes, WRONG[i], name_bytes, WRONG[i]);
        const char *reply = pair_command(p, 0, WRONG[i]);
        if (!starts_with(reply, expected))
            fail_msg("%s: %s", WRONG[i], reply);
    }
    assert_false(p->nodes[0].session.closing);
}

COMMAND_TEST(command_run_names_what_it_does_not_know)
{
    struct pair *p = *state;
    assert_string_equal(pair_command(p, 0, "FROB a b"),
                        "ERROR unknown command 'FROB'; HELP lists the commands");
    char line[300];
    memset(line, 'x', sizeof line - 1);
    line[sizeof line - 1] = 0;
    assert_true(strlen(pair_command(p, 0, line)) < 120);
}

COMMAND_TEST(command_run_counts_commands)
{
    struct pair *p = *state;
    uint64_t before = p->nodes[0].node->replica.counters.commands;
    pair_command(p, 0, "PING\n\n  \nNOSUCH\nGET");
    assert_int_equal(p->nodes[0].node->replica.counters.commands - before, 3);
}

COMMAND_TEST(command_help_has_a_line_for_every_command)
{
    struct pair *p = *state;
    char reply[32768], start[16];
    size_t count = p->nodes[0].node->clients.commands.count;
    snprintf(reply, sizeof reply, "%s", pair_command(p, 0, "HELP"));
    assert_int_equal(strtol(reply, nullptr, 10), count);
    size_t lines = 0;
    for (const char *at = reply; (at = strchr(at, '\n')) != nullptr; at++)
        lines++;
    assert_int_equal(lines, count);
    for (size_t i = 0; i < COMMAND_COUNT; i++) {
        snprintf(start, sizeof start, "\n%s ", COMMANDS[i][0]);
        assert_non_null(strstr(reply, start));
    }
}

COMMAND_TEST(command_help_of_one_command_is_one_line)
{
    struct pair *p = *state;
    assert_true(starts_with(pair_command(p, 0, "HELP setex"),
                            "1\nSETEX         key seconds value               Sets the value of a "
                            "key, with an expiry in seconds."));
    assert_string_equal(pair_command(p, 0, "HELP nosuch"),
                        "ERROR no such command; HELP lists the commands");
}

TEST(command_has_a_bit_for_each_category_that_applies)
{
    static struct command_index index;
    command_index_init(&index, command_tables);
    for (const struct command *c = index.rows; c < index.rows + index.row_count; c++) {
        for (size_t i = 0; LABELS_OF_CATEGORIES[i].name != nullptr; i++)
            assert_int_equal(c->categories >> i & 1,
                             c->name != nullptr && label_applies(&LABELS_OF_CATEGORIES[i], c));
    }
}
