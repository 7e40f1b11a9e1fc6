/* COMMAND: the table, in the shapes that Redis' clients read. */
#include "client.h"

CLIENT_TEST(command_info_has_the_shape_of_redis)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(
        p, "COMMAND INFO get nonsense",
        "*2\r\n*10\r\n$3\r\nget\r\n:2\r\n*2\r\n+readonly\r\n+fast\r\n:1\r\n:1\r\n:1\r\n*3\r\n"
        "+@read\r\n+@string\r\n+@fast\r\n*0\r\n*1\r\n*6\r\n$5\r\nflags\r\n*2\r\n+RO\r\n"
        "+access\r\n$12\r\nbegin_search\r\n*4\r\n$4\r\ntype\r\n$5\r\nindex\r\n$4\r\nspec\r\n"
        "*2\r\n$5\r\nindex\r\n:1\r\n$9\r\nfind_keys\r\n*4\r\n$4\r\ntype\r\n$5\r\nrange\r\n"
        "$4\r\nspec\r\n*6\r\n$7\r\nlastkey\r\n:0\r\n$7\r\nkeystep\r\n:1\r\n$5\r\nlimit\r\n"
        ":0\r\n*0\r\n$-1");
    client_send(p, "HELLO 3");
    assert_resp(p, "COMMAND INFO PING x",
                "*2\r\n*10\r\n$4\r\nping\r\n:-1\r\n~1\r\n+fast\r\n:0\r\n:0\r\n:0\r\n~2\r\n"
                "+@fast\r\n+@connection\r\n~2\r\n$25\r\nrequest_policy:all_shards\r\n"
                "$29\r\nresponse_policy:all_succeeded\r\n~0\r\n~0\r\n_");
}

CLIENT_TEST(command_docs_cut_the_usage_into_arguments)
{
    struct pair *p = *state;
    pair_start(p, 0);
    client_send(p, "HELLO 3");
    assert_resp(p, "COMMAND DOCS nonsense", "%0");
    const char *docs = client_send(p, "COMMAND DOCS del nonsense");
    assert_int_equal(strncmp(docs, "%1\r\n$3\r\ndel\r\n%5\r\n$7\r\nsummary\r\n", 30), 0);
    assert_non_null(strstr(
        docs, "$5\r\ngroup\r\n$7\r\ngeneric\r\n$10\r\ncomplexity\r\n"
              "$37\r\ndepends on the data and the arguments\r\n$9\r\narguments\r\n*2\r\n%3\r\n"
              "$4\r\nname\r\n$3\r\nkey\r\n$4\r\ntype\r\n$3\r\nkey\r\n$14\r\n"
              "key_spec_index\r\n:0\r\n%3\r\n$4\r\nname\r\n$7\r\nkey ...\r\n"
              "$4\r\ntype\r\n$6\r\nstring\r\n$5\r\nflags\r\n~1\r\n+optional"));
}

/* Replies that are announced wrongly would leave a client waiting, or out of step. */
CLIENT_TEST(command_tells_of_every_command)
{
    struct pair *p = *state;
    char count[32], text[64];
    pair_start(p, 0);
    const struct command_index *index = &p->nodes[0].node->clients.commands;
    snprintf(count, sizeof count, "%zu", index->count);
    assert_answer(p, "COMMAND COUNT", count);
    snprintf(text, sizeof text, "*%s\r\n*10\r\n", count);
    assert_int_equal(strncmp(client_send(p, "COMMAND"), text, strlen(text)), 0);
    size_t commands = 0;
    for (const char *at = client_send(p, "COMMAND INFO");
         (at = strstr(at, "\r\n*10\r\n")) != nullptr; at++)
        commands++;
    snprintf(text, sizeof text, "*%zu\r\n", commands);
    assert_int_equal(strncmp(client_send(p, "COMMAND LIST"), text, strlen(text)), 0);
    for (size_t i = 0; i < index->row_count; i++)
        commands -= index->rows[i].name != nullptr;
    assert_int_equal(commands, 0);
    client_send(p, "HELLO 3");
    snprintf(text, sizeof text, "%%%s\r\n", count);
    assert_int_equal(strncmp(client_send(p, "COMMAND DOCS"), text, strlen(text)), 0);
}

CLIENT_TEST(command_list_takes_filters)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "COMMAND LIST FILTERBY PATTERN P*NG", "1\nping");
    assert_answer(p, "COMMAND LIST FILTERBY ACLCAT transaction",
                  "5\ndiscard\nexec\nmulti\nunwatch\nwatch");
    assert_answer(p, "COMMAND LIST FILTERBY PATTERN module*",
                  "3\nmodule\nmodule|help\nmodule|list");
    assert_answer(p, "COMMAND LIST FILTERBY ACLCAT nonsense", "0");
    assert_answer(p, "COMMAND LIST FILTERBY MODULE x", "0");
    assert_answer(p, "COMMAND LIST FILTERBY x y", "ERROR syntax error");
    assert_answer(p, "COMMAND LIST x", "ERROR syntax error");
}
