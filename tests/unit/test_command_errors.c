/* Replies that must hold whatever the input shows and whatever memory is there. */
#include "client.h"

#include "../../src/client/protocol/line.h"

TEST(an_error_is_one_line_whatever_it_shows)
{
    static const char *const lines[] = {"\"a\\x0ab\"", "EXPIRE k \"1\\x0aOK\"",
                                        "SETEX k \"1\\x0aOK\" v"};
    struct pair p;
    pair_open(&p, 1);
    pair_start(&p, 0);
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        const char *reply = pair_command(&p, 0, lines[i]);
        if (strncmp(reply, "ERROR ", 6) != 0 || strchr(reply, '\n') != nullptr)
            fail_msg("%s was answered: %s", lines[i], reply);
    }
    pair_close(&p);
}

/* Returns whether an allocation failed; the reply was then the whole one, or an error, or none. */
static bool check_text(const char *command, uint64_t n)
{
    struct pair p;
    char whole[4096];
    pair_open(&p, 1);
    pair_start(&p, 0);
    mesh_add_peer(&p.nodes[0].node->mesh, bytes_text("host"), 80);
    snprintf(whole, sizeof whole, "%s", pair_command(&p, 0, command));
    buffer_reserve(session_output(&p.nodes[0].session), 1u << 16);
    failing_allocator_arm(&p.allocator, n);
    session_read(&p.nodes[0].session, p.now, bytes_text(command));
    session_read(&p.nodes[0].session, p.now, bytes_text("\n"));
    bool failed = failing_allocator_disarm(&p.allocator);
    const char *reply = pair_replies(&p, 0);
    if (!p.nodes[0].session.failed && strncmp(reply, "ERROR ", 6) != 0)
        assert_int_equal(strtoul(reply, nullptr, 10), strtoul(whole, nullptr, 10));
    pair_close(&p);
    return failed;
}

TEST(a_text_without_memory_is_not_cut_short_in_silence)
{
    static const char *const commands[] = {"INFO", "HELP", "PEERS"};
    for (size_t i = 0; i < 3; i++) {
        for (uint64_t n = 1; check_text(commands[i], n); n++) {
        }
    }
}

/* Every allocation in turn fails: then a command answers so and changes nothing. Returns whether one
 * has failed. */
static bool check_without_memory(const char *words, uint64_t n)
{
    struct pair p;
    pair_open(&p, 1);
    p.nodes[0].peers = 0;
    pair_start(&p, 0);
    client_send(&p, "SET k 1");
    buffer_reserve(session_output(&p.nodes[0].session), 4096);
    char array[256];
    snprintf(array, sizeof array, "%s\r\n", words); /* inline: client_send itself needs memory */
    failing_allocator_arm(&p.allocator, n);
    session_read(&p.nodes[0].session, p.now, bytes_text(array));
    bool failed = failing_allocator_disarm(&p.allocator);
    bool refused = strstr(pair_replies(&p, 0), "out of memory") != nullptr;
    if (!p.nodes[0].session.failed) {
        struct record rec;
        assert_true(!failed || refused);
        bool same = store_find(p.nodes[0].node->replica.store, bytes_text("k"), &rec) &&
                    bytes_equal(rec.value, bytes_text("1")) && rec.expires_ms == 0;
        assert_int_equal(same, refused);
    }
    pair_close(&p);
    return failed;
}

TEST(without_memory_nothing_changes)
{
    static const char *const commands[] = {"APPEND k a-longer-value-than-there-was",
                                           "SETRANGE k 50 x",
                                           "EXPIRE k 10",
                                           "GETSET k a-longer-value-than-there-was",
                                           "GETDEL k",
                                           "GETEX k EX 10",
                                           "SET k a-longer-value-than-there-was GET",
                                           "RENAME k another",
                                           "INCRBYFLOAT k 1e100",
                                           "SETBIT k 5000 1",
                                           "BITOP NOT k k",
                                           "BITFIELD k GET u8 0 SET u8 5000 1"};
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        uint64_t n = 1;
        while (check_without_memory(commands[i], n))
            n++;
        assert_true(n > 1);
    }
}
