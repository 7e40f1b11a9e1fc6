/* What depends on the clock. tests/cluster/commands/test_field_expiry.py compares the rest with Redis. */
#include "client.h"

CLIENT_TEST(field_times_count_from_now_and_round_up)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "HSETEX h EX 5 FIELDS 4 a 1 b 2 c 3 d 4", ":1");
    assert_resp(p, "HEXPIRE h 2 FIELDS 1 a", "*1\r\n:1");
    assert_resp(p, "HPEXPIRE h 1001 FIELDS 1 b", "*1\r\n:1");
    assert_resp(p, "HGETEX h PX 7 FIELDS 1 c", "*1\r\n$1\r\n3");
    assert_resp(p, "HPTTL h FIELDS 4 a b c d", "*4\r\n:2000\r\n:1001\r\n:7\r\n:5000");
    p->now.wall_ms += 7;
    assert_resp(p, "HTTL h FIELDS 4 a b c d", "*4\r\n:2\r\n:1\r\n:-2\r\n:5");
    assert_resp(p, "OBJECT ENCODING h", "$10\r\nlistpackex");
    assert_non_null(strstr(client_send(p, "INFO keyspace"), "subexpiry=1"));
}

CLIENT_TEST(field_that_is_due_is_missing_for_other_commands)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "HSETEX h PX 1 FIELDS 2 a 5 b 5", ":1");
    p->now.wall_ms += 1;
    assert_resp(p, "KEYS *", "*0");
    assert_resp(p, "RANDOMKEY", "$-1");
    assert_resp(p, "COPY h i", ":0");
    assert_resp(p, "HINCRBYFLOAT h a 1", "$1\r\n1");
    assert_resp(p, "HTTL h FIELDS 2 a b", "*2\r\n:-1\r\n:-2");
    assert_resp(p, "RPUSH l h", ":1");
    assert_resp(p, "SORT l BY nosort GET *->a GET *->b", "*2\r\n$1\r\n1\r\n$-1");
}
