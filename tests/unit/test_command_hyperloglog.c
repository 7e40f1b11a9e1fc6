/* PFADD, PFCOUNT and PFMERGE: what they write. tests/cluster/commands/test_hyperloglog.py
 * compares their replies with Redis. */
#include "client.h"
#include "peer.h"

CLIENT_TEST(hyperloglog_writes_nothing_unless_a_register_rises)
{
    struct pair *p = *state;
    pair_start(p, 0);
    const struct replica *r = &p->nodes[0].node->replica;
    assert_resp(p, "PFADD k a b c", ":1");
    assert_resp(p, "PFADD other b", ":1");
    uint64_t written = r->last_write;
    assert_resp(p, "PFADD k c a", ":0");
    assert_resp(p, "PFADD k", ":0");
    assert_resp(p, "PFMERGE k other missing", "+OK");
    assert_resp(p, "PFCOUNT k", ":3");
    assert_true(r->last_write == written);
}

CLIENT_TEST(hyperloglog_is_counted_again_only_after_a_change)
{
    struct pair *p = *state;
    pair_start(p, 0);
    const struct store *s = p->nodes[0].node->replica.store;
    assert_resp(p, "PFADD k a b c", ":1");
    assert_resp(p, "PFCOUNT k", ":3");
    uint64_t steps = store_steps(s);
    assert_resp(p, "PFCOUNT k", ":3");
    assert_int_equal(store_steps(s), steps);
    assert_resp(p, "PFADD k d", ":1");
    assert_resp(p, "PFCOUNT k", ":4");
    assert_resp(p, "SELECT 1", "+OK");
    assert_resp(p, "PFCOUNT k", ":0");
    assert_resp(p, "SELECT 0", "+OK");
    assert_resp(p, "PFCOUNT k", ":4");
    assert_resp(p, "DEL k", ":1");
    assert_resp(p, "PFCOUNT k", ":0");
}
