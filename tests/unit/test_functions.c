/* Functions, when memory is short. tests/cluster/commands/test_functions.py compares their replies with Redis. */
#include "client.h"

#define CODE "#!lua name=a\\nredis.register_function('f', function() return 7 end)"

static void fail_each_allocation_of(const char *request)
{
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        void *state = nullptr;
        client_set_up(&state);
        struct pair *p = state;
        struct session *session = &p->nodes[0].session;
        pair_start(p, 0);
        assert_resp(p, "EVAL return(1) 0", ":1");
        assert_answer(p, "FUNCTION LOAD \"" CODE "\"", "$1\r\na\r");
        failing_allocator_arm(&p->allocator, n);
        session_read(session, p->now, bytes_text(request));
        failed = failing_allocator_disarm(&p->allocator);
        session_close(session);
        session_init(session, &p->nodes[0].node->clients);
        assert_resp(p, "FCALL f 0", ":7");
        assert_resp(p, "EVAL return(math.abs(-1)) 0", ":1");
        pair_tear_down(&state);
    }
}

TEST(functions_work_after_any_failed_allocation)
{
    unit_skip_in_valgrind();
    fail_each_allocation_of("FCALL f 0\r\nSCRIPT FLUSH\r\n");
    fail_each_allocation_of("FUNCTION LOAD REPLACE \"" CODE "\"\r\nFUNCTION LIST\r\n");
}

CLIENT_TEST(functions_are_not_loaded_into_a_full_node)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "SET k v", "+OK");
    p->nodes[0].node->replica.config.max_memory_bytes = 1;
    assert_non_null(strstr(pair_command(p, 0, "FUNCTION LOAD \"" CODE "\""), "-OOM"));
}
