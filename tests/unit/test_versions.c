/* Nodes of an old and a new version in one cluster: no node gets a record that its version cannot store. */
#include "pair.h"
#include "peer.h"
#include "unit.h"

#include <inttypes.h>

static const char OLDER[] =
    "ERROR peer runs simple-kv 0.1.0, which cannot store the empty key, streams or HyperLogLogs: "
    "upgrade it, or send FORGET peer";

static void link_peer(struct pair *p, struct peer *x, enum link_role role, bool is_older)
{
    peer_open(x, p->nodes[0].node, p->now, role);
    x->format = is_older ? 3 : RECORD_FORMAT;
    x->origin += is_older;
    peer_hello(x, NULL, 0);
}

static void assert_begins(const char *text, const char *begin)
{
    if (strncmp(text, begin, strlen(begin)) != 0)
        fail_msg("'%s' does not begin with '%s'", text, begin);
}

PAIR_TEST(1, versions_what_an_older_member_cannot_store_is_not_written)
{
    static const char *const WRITES[] = {
        "RENAME k \"\"",     "COPY k \"\"",        "SET \"\" v",
        "INCR \"\"",         "DEL \"\"",           "MSET a 1 \"\" 2",
        "HSET \"\" f v",     "SMOVE s \"\" m",     "LMOVE l \"\" LEFT LEFT",
        "SORT l STORE \"\"", "SUNIONSTORE \"\" s", "ZUNIONSTORE \"\" 1 s",
        "BITOP NOT \"\" k"};
    struct pair *p = *state;
    struct peer x;
    pair_start(p, 0);
    assert_string_equal(pair_command(p, 0, "SET k v"), "OK");
    pair_command(p, 0, "SADD s m\nRPUSH l 1");
    link_peer(p, &x, LINK_RECEIVER, true);
    for (size_t i = 0; i < sizeof WRITES / sizeof WRITES[0]; i++)
        assert_begins(pair_command(p, 0, WRITES[i]), OLDER);
    assert_non_null(
        strstr(pair_command(p, 0, "EVAL \"return redis.call('SET', '', 'v')\" 0"), OLDER + 6));
    assert_string_equal(pair_command(p, 0, "EXISTS \"\""), "0");
    assert_string_equal(pair_command(p, 0, "MULTI"), "OK");
    assert_begins(pair_command(p, 0, "SET \"\" v"), OLDER);
    assert_non_null(strstr(pair_command(p, 0, "EXEC"), "discarded"));
    assert_true(store_format(p->nodes[0].node->replica.store) <= 3);
    assert_int_not_equal(x.link.state, LINK_CLOSED);
    assert_string_equal(pair_command(p, 0, "SET k w"), "OK");
    peer_close(&x);
}

PAIR_TEST(1, versions_an_older_member_counts_until_it_is_upgraded_or_forgotten)
{
    struct pair *p = *state;
    for (int forgotten = 0; forgotten < 2; forgotten++) {
        struct peer x;
        pair_start(p, 0);
        link_peer(p, &x, LINK_RECEIVER, true);
        peer_close(&x);
        pair_run(p, 2000);
        assert_begins(pair_command(p, 0, "SET \"\" v"), OLDER);
        if (forgotten) {
            assert_string_equal(pair_command(p, 0, "FORGET peer"), "OK");
        } else {
            x.now = p->now;
            link_peer(p, &x, LINK_RECEIVER, false);
            assert_int_not_equal(x.link.state, LINK_CLOSED);
        }
        assert_string_equal(pair_command(p, 0, "SET \"\" v"), "OK");
        peer_close(&x);
        pair_stop(p, 0);
    }
}

/* Its vector would cover the records that it cannot get. */
PAIR_TEST(1, versions_an_older_node_is_refused_if_it_could_not_store_all_records)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "SET \"\" v");
    pair_command(p, 0, "DEL \"\""); /* a tombstone is a record, too */
    for (int role = 0; role < 2; role++) {
        struct frame_reader payload;
        struct peer x;
        link_peer(p, &x, role == 0 ? LINK_RECEIVER : LINK_SENDER, true);
        assert_int_equal(x.link.state, LINK_CLOSED);
        assert_true(peer_take_until(&x, FRAME_REFUSED, &payload));
        assert_int_equal(frame_read_u16(&payload), REFUSED_VERSION);
        assert_bytes_are(
            frame_read_text(&payload),
            "peer runs simple-kv 0.1.0, which cannot store all records that a has: upgrade peer");
        peer_close(&x);
        link_peer(p, &x, role == 0 ? LINK_RECEIVER : LINK_SENDER, false);
        assert_int_not_equal(x.link.state, LINK_CLOSED);
        peer_close(&x);
        pair_run(p, 2000);
    }
}

/* Another node has accepted it without knowing the older one. */
PAIR_TEST(2, versions_a_link_to_an_older_node_ends_before_it_brings_such_a_record)
{
    struct pair *p = *state;
    for (int role = 0; role < 2; role++) {
        struct frame_reader payload;
        struct peer x;
        pair_start_all(p);
        pair_run(p, 3000);
        link_peer(p, &x, role == 0 ? LINK_RECEIVER : LINK_SENDER, true);
        if (role == 1)
            peer_number(&x, FRAME_STREAM, 0);
        assert_string_equal(pair_command(p, 1, "SET \"\" v"), "OK");
        pair_settle(p);
        assert_int_not_equal(x.link.state, LINK_CLOSED);
        buffer_size(link_output(&x.link, p->now));
        assert_int_equal(x.link.state, LINK_CLOSED);
        for (enum frame_type type; (type = peer_take(&x, &payload)) != FRAME_REFUSED;)
            assert_true(type != 0 && type != FRAME_RECORDS && type != FRAME_DELTA_RECORDS);
        peer_close(&x);
        pair_stop(p, 0);
        pair_stop(p, 1);
    }
}

PAIR_TEST(1, versions_an_expiry_has_format_3_while_a_member_is_older)
{
    struct pair *p = *state;
    struct peer x;
    pair_start(p, 0);
    link_peer(p, &x, LINK_RECEIVER, true);
    peer_close(&x);
    const struct store *s = p->nodes[0].node->replica.store;
    pair_command(p, 0, "HSET h f 1\nINCR n\nEXPIRE h 100\nEXPIRE n 100\nINCR n");
    assert_string_equal(pair_command(p, 0, "TTL h\nHGET h f\nTTL n\nGET n"), "100\n1\n100\n2");
    assert_string_equal(pair_command(p, 0, "HDEL h f\nHSET h g 1\nTTL h"), "1\n1\n-1");
    assert_int_equal(store_format(s), 3);
    assert_string_equal(pair_command(p, 0, "FORGET peer\nEXPIRE n 200\nTTL n"), "OK\n1\n200");
    assert_int_equal(store_format(s), 4);
}

PAIR_TEST(1, versions_before_0_1_0_are_refused)
{
    struct pair *p = *state;
    struct peer x;
    pair_start(p, 0);
    peer_open(&x, p->nodes[0].node, p->now, LINK_RECEIVER);
    x.format = 2;
    peer_hello(&x, NULL, 0);
    bool refused = x.link.state == LINK_CLOSED && strstr(x.link.reason, "before 0.1.0") != NULL;
    peer_close(&x);
    assert_true(refused);
}
