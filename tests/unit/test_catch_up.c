/* A node that catches up gets each record once. */
#include "situation.h"
#include "unit.h"

#include "kv/peer/catch_up.h"

#define WRITER 99u /* of the records that the delta of RECEIVER_DELTA brings */

static void link_writer(struct fixture *f)
{
    f->node->replica.config.leader_timeout_ms = 2000;
    f->has_other = true;
    peer_open(&f->other, f->node, f->pair.now, LINK_RECEIVER);
    f->other.name = "writer";
    f->other.origin = WRITER;
    peer_hello(&f->other, nullptr, 0);
}

TEST(catch_up_asks_the_writer_only_for_what_follows_the_delta)
{
    struct fixture f;
    struct frame_reader payload;
    situation_open(&f, RECEIVER_DELTA);
    link_writer(&f);
    peer_delta_begin(&f.x, 0, &f.x.link.vector);
    assert_false(peer_take_until(&f.other, FRAME_STREAM, &payload));
    peer_delta_finish(&f.x);
    assert_true(peer_take_until(&f.other, FRAME_STREAM, &payload));
    assert_int_equal(frame_read_u64(&payload), vector_get(&f.x.link.vector, WRITER));
    situation_close(&f);
}

TEST(catch_up_does_not_let_the_writer_wait_for_a_silent_delta)
{
    struct fixture f;
    situation_open(&f, RECEIVER_DELTA);
    link_writer(&f);
    assert_int_equal(f.other.link.state, LINK_HOLD);
    f.pair.now.mono_ms += f.node->replica.config.leader_timeout_ms;
    catch_up(&f.node->mesh, f.pair.now);
    assert_int_equal(f.other.link.state, LINK_LIVE);
    situation_close(&f);
}

TEST(catch_up_scrubs_only_when_the_streams_have_caught_up)
{
    struct fixture f;
    struct frame_reader payload;
    uint8_t digests[8 * STORE_GROUPS] = {1};
    struct vector_entry ahead = {WRITER, stamp_of_wall(LINK_AHEAD_MS)};
    situation_open(&f, RECEIVER_LIVE);
    link_writer(&f);
    peer_heartbeat(&f.x, &(struct vector){.entries = &ahead, .count = 1});
    buffer_append(peer_begin(&f.x), bytes_of(digests, sizeof digests));
    peer_send(&f.x, FRAME_DIGEST);
    assert_false(peer_take_until(&f.x, FRAME_DELTA_REQUEST, &payload));
    peer_records(&f.other, 0, ahead.stamp / 2, nullptr, 0);
    assert_true(peer_take_until(&f.x, FRAME_DELTA_REQUEST, &payload));
    situation_close(&f);
}
