/* Round trips, and the timeouts that they need. */
#include "situation.h"
#include "unit.h"

#include "kv/leader/regions.h"

static void carry(struct peer *x, const struct distance *from, uint64_t sent_ms,
                  struct distance *to, uint64_t arrived_ms)
{
    buffer_truncate(&x->frame, 0);
    distance_put(from, sent_ms, &x->frame);
    distance_read(to, arrived_ms, &(struct frame_reader){.rest = buffer_bytes(&x->frame)});
}

/* The peer has another clock, and sends its heartbeat 700 ms after it has got one. */
static void exchange(struct peer *x, uint64_t round_trip_ms, unsigned times)
{
    struct distance other = {};
    for (unsigned i = 0; i < times; i++) {
        carry(x, &x->link.distance, x->now.mono_ms, &other, 65000);
        x->now.mono_ms += 700 + round_trip_ms;
        carry(x, &other, 65700, &x->link.distance, x->now.mono_ms);
    }
}

TEST(distance_is_the_least_recent_sample_and_load_makes_no_peer_far)
{
    struct fixture f;
    situation_open(&f, SENDER_LIVE);
    exchange(&f.x, 120, 100);
    exchange(&f.x, 3000, DISTANCE_SLOTS - 1);
    assert_int_equal(distance_round_trip_ms(f.x.link.member), 120);
    exchange(&f.x, 3000, 1);
    assert_int_equal(distance_round_trip_ms(f.x.link.member), 3000);
    assert_false(distance_is_far(f.x.link.member));
    situation_close(&f);
}

TEST(distance_is_known_from_the_handshake_but_only_heartbeats_cause_a_warning)
{
    struct fixture f;
    struct short_timeout found[REGIONS_TIMEOUTS];
    situation_open(&f, SENDER_HELLO);
    struct node_config *config = &f.node->replica.config;
    config->min_acks = 1;
    config->ack_timeout_ms = 1000;
    f.x.now.mono_ms += 400;
    peer_hello(&f.x, nullptr, 0);
    assert_true(distance_is_far(f.x.link.member));
    assert_int_equal(regions_short_timeouts(&f.node->mesh, found), 0);
    exchange(&f.x, 400, 2);
    assert_int_equal(regions_short_timeouts(&f.node->mesh, found), 1);
    assert_string_equal(found[0].option, "--ack-timeout");
    config->ack_timeout_ms = found[0].needed_ms;
    assert_int_equal(regions_short_timeouts(&f.node->mesh, found), 0);
    situation_close(&f);
}
