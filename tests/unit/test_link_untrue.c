/* Well-formed frames with wrong content close the link: odd names, records of other nodes, holes in the
 * stream, deltas that were not requested. */
#include "situation.h"
#include "unit.h"

#define FAR_STAMP (STAMP_MAX + 1)

/* --- handshakes ---------------------------------------------------------------------------- */

static void assert_handshake_refused(const char *name, const char *cluster, const char *host,
                                     uint64_t origin)
{
    struct fixture f;
    situation_open(&f, RECEIVER_HELLO);
    f.x.name = name;
    f.x.cluster = cluster;
    f.x.host = host;
    f.x.origin = origin;
    peer_hello(&f.x, nullptr, 0);
    situation_assert_ended(&f, "malformed handshake");
    situation_close(&f);
}

TEST(link_ends_at_a_handshake_with_odd_names)
{
    static const char *const NAMES[] = {
        "",
        "with space",
        "line\nend",
        "nul\x01",
        "equal=sign",
        "\xc3\xa4",
        "a-name-that-is-far-too-long-for-a-member-of-any-cluster-of-this-sort"};
    for (size_t i = 0; i < sizeof NAMES / sizeof NAMES[0]; i++) {
        assert_handshake_refused(NAMES[i], "test", "", 5);
        assert_handshake_refused("peer", NAMES[i], "", 5);
    }
    assert_handshake_refused("peer", "test", "with space", 5);
    assert_handshake_refused("peer", "test", "line\nend", 5);
    assert_handshake_refused("peer", "test", "", 0);
}

TEST(link_ends_at_members_with_odd_names)
{
    static const char *const NAMES[] = {"", "with space", "line\nend"};
    static const char *const HOSTS[] = {"with space", "line\nend", "\x1b[2J", "\r", "\x7f"};
    for (size_t i = 0; i < 8; i++) {
        struct fixture f;
        situation_open(&f, RECEIVER_LIVE);
        peer_members(&f.x, i < 3 ? NAMES[i] : "m", i < 3 ? "host" : HOSTS[i - 3], 1);
        situation_assert_ended(&f, "malformed frame of type 4");
        assert_null(members_find(&f.node->mesh.members, bytes_text("m")));
        situation_close(&f);
    }
}

/* --- records ------------------------------------------------------------------------------- */

TEST(link_ends_at_records_that_are_not_of_the_stream)
{
    for (int i = 0; i < 5; i++) {
        struct fixture f;
        situation_open(&f, RECEIVER_LIVE);
        struct record rec = {
            .key = bytes_text("k"), .value = bytes_text("v"), .stamp = 15, .origin = f.x.origin};
        peer_records(&f.x, 0, 10, nullptr, 0);
        uint64_t after = 10, through = 20;
        switch (i) {
        case 0:
            rec.origin = 1234;
            break;
        case 1:
            rec.stamp = 10;
            break;
        case 2:
            rec.stamp = 21;
            break;
        case 3:
            through = 9;
            break;
        default:
            through = FAR_STAMP;
        }
        peer_records(&f.x, after, through, &rec, 1);
        situation_assert_ended(&f, "");
        assert_int_equal(vector_get(&f.node->replica.vector, f.x.origin), 10);
        assert_int_equal(store_live_count(f.node->replica.store), 0);
        situation_close(&f);
    }
}

/* Without records, only the range shows the error. After a gap, the node would note it as pending. */
TEST(link_ends_at_a_range_of_the_stream_that_goes_back)
{
    for (int has_gap = 0; has_gap <= 1; has_gap++) {
        struct fixture f;
        situation_open(&f, has_gap ? RECEIVER_DELTA : RECEIVER_LIVE);
        peer_records(&f.x, 300, 200, nullptr, 0);
        situation_assert_ended(&f, "malformed frame");
        situation_close(&f);
    }
}

TEST(link_ends_at_a_hole_in_the_stream)
{
    struct fixture f;
    situation_open(&f, RECEIVER_LIVE);
    peer_records(&f.x, 0, 10, nullptr, 0);
    peer_records(&f.x, 11, 20, nullptr, 0);
    situation_assert_ended(&f, "its stream has a hole");
    situation_close(&f);
    situation_open(&f, RECEIVER_DELTA);
    peer_records(&f.x, 200, 300, nullptr, 0);
    peer_records(&f.x, 300, 400, nullptr, 0);
    assert_int_equal(f.x.link.state, LINK_LIVE);
    peer_records(&f.x, 401, 500, nullptr, 0);
    situation_assert_ended(&f, "its stream has a hole");
    assert_int_equal(vector_get(&f.node->replica.vector, f.x.origin), 0);
    situation_close(&f);
}

TEST(link_ends_at_a_stamp_that_no_clock_can_reach)
{
    struct vector vector;
    for (int i = 0; i < 4; i++) {
        struct fixture f;
        situation_open(&f, i < 2 ? RECEIVER_LIVE : RECEIVER_DELTA);
        vector_init(&vector, &f.pair.allocator.allocator);
        assert_int_equal(vector_advance(&vector, 5, UINT64_MAX), 0);
        struct record rec = {.key = bytes_text("k"), .stamp = FAR_STAMP, .origin = f.x.origin};
        if (i == 0)
            peer_records(&f.x, 0, STAMP_MAX, &rec, 1);
        else if (i == 1)
            peer_heartbeat(&f.x, &vector);
        else if (i == 2)
            peer_delta_begin(&f.x, 0, &vector);
        else
            peer_delta_begin(&f.x, 0, nullptr);
        if (i == 3)
            peer_delta_records(&f.x, &rec, 1);
        situation_assert_ended(&f, "");
        assert_string_equal(pair_command(&f.pair, 0, "SET k v"), "OK");
        vector_close(&vector);
        situation_close(&f);
    }
}

TEST(link_ends_at_a_record_from_further_ahead_than_clocks_may_differ)
{
    for (int i = 0; i < 4; i++) {
        struct fixture f;
        situation_open(&f, i < 2 ? RECEIVER_LIVE : RECEIVER_DELTA);
        uint64_t wall_ms =
            f.pair.now.wall_ms + f.node->replica.config.max_clock_drift_ms + (i % 2 == 0 ? 0 : 1);
        struct record rec = {
            .key = bytes_text("k"), .stamp = wall_ms << STAMP_COUNTER_BITS, .origin = f.x.origin};
        if (i < 2) {
            peer_records(&f.x, 0, rec.stamp, &rec, 1);
        } else {
            peer_delta_begin(&f.x, 0, nullptr);
            peer_delta_records(&f.x, &rec, 1);
        }
        if (i % 2 == 0)
            assert_int_equal(f.x.link.state, LINK_LIVE);
        else
            situation_assert_ended(&f, "ahead of a's");
        assert_int_equal(f.node->replica.counters.records_received, i % 2 == 0);
        situation_close(&f);
    }
}

TEST(link_ends_at_a_delta_that_makes_no_sense)
{
    for (int i = 0; i < 4; i++) {
        struct fixture f;
        situation_open(&f, RECEIVER_DELTA);
        peer_delta_begin(&f.x, 0, nullptr);
        peer_mark(&f.x, 7);
        assert_int_equal(f.x.link.state, LINK_LIVE);
        if (i == 0)
            peer_mark(&f.x, 7);
        else if (i == 1)
            peer_mark(&f.x, STORE_PARTITIONS + 1);
        else if (i == 2)
            peer_delta_begin(&f.x, 0, nullptr);
        else
            peer_mark(&f.x, 0);
        situation_assert_ended(&f, "");
        situation_close(&f);
    }
}

static void end_delta(struct peer *x, uint64_t unconfirmed_stamp, size_t vector_bytes)
{
    struct buffer *out = peer_begin(x);
    frame_put_u64(out, unconfirmed_stamp);
    frame_put_u32(out, 1);
    for (size_t i = 0; i < vector_bytes; i++)
        buffer_append(out, bytes_of("\1", 1));
    peer_send(x, FRAME_DELTA_END);
}

TEST(link_ends_at_the_end_of_a_delta_that_has_not_come)
{
    for (int i = 0; i < 5; i++) {
        struct fixture f;
        situation_open(&f, RECEIVER_DELTA);
        peer_delta_begin(&f.x, 0, nullptr);
        peer_mark(&f.x, STORE_PARTITIONS - (i == 0));
        assert_int_equal(f.x.link.state, LINK_LIVE);
        if (i == 0)
            peer_delta_end(&f.x, nullptr, 0); /* a partition is missing */
        else if (i == 1)
            peer_delta_end(&f.x, nullptr, STAMP_MAX + 1);
        else if (i == 2)
            end_delta(&f.x, 0, 15); /* half an entry of a vector */
        else if (i == 3)
            peer_mark(&f.x, STORE_PARTITIONS);
        else
            peer_delta_begin(&f.x, 0, nullptr);
        situation_assert_ended(&f, i < 4 ? "malformed frame" : "not asked for");
        assert_int_equal(f.node->replica.counters.deltas_received, 0);
        situation_close(&f);
    }
}

TEST(link_ends_at_a_part_of_an_entry_of_a_list)
{
    static const uint8_t zeros[100];
    static const size_t SIZES[] = {33, 63, 65};
    for (size_t i = 0; i < 3; i++) {
        struct fixture f;
        situation_open(&f, RECEIVER_DELTA);
        peer_delta_begin(&f.x, PEER_CHECKED, nullptr);
        buffer_append(peer_begin(&f.x), bytes_of(zeros, SIZES[i]));
        peer_send(&f.x, FRAME_DELTA_LIST);
        situation_assert_ended(&f, "malformed frame of type 12");
        situation_close(&f);
    }
}

/* As much as may be of one partition; one more, listed or sent, is too much. */
TEST(link_ends_at_a_list_that_never_ends)
{
    unit_skip_in_valgrind();
    const size_t a_frame = LINK_FRAME_BYTES / sizeof(struct peer_entry);
    struct peer_entry *entries = calloc(a_frame, sizeof *entries);
    assert_non_null(entries);
    for (int i = 0; i < 2; i++) {
        struct fixture f;
        situation_open(&f, RECEIVER_DELTA);
        struct record rec = {.key = bytes_text("k"), .stamp = 5, .origin = 77};
        struct record dead = {
            .key = bytes_text("dead"), .stamp = 5, .origin = 77, .tombstone = true};
        peer_delta_begin(&f.x, PEER_CHECKED, nullptr);
        for (size_t left = LINK_LIST_ENTRIES_MAX; left > 0;) {
            size_t count = left < a_frame ? left : a_frame;
            peer_delta_list(&f.x, entries, count);
            left -= count;
        }
        assert_int_equal(f.x.link.state, LINK_LIVE);
        peer_delta_records(&f.x, &dead, 1); /* tombstones do not count */
        assert_int_equal(f.x.link.state, LINK_LIVE);
        if (i == 0)
            peer_delta_list(&f.x, entries, 1);
        else
            peer_delta_records(&f.x, &rec, 1);
        situation_assert_ended(&f, i == 0 ? "it sent a list of more than 4194304 keys"
                                          : "it sent more than 4194304 records of one partition");
        situation_close(&f);
    }
    free(entries);
}

static void want_digests(struct fixture *f)
{
    peer_begin(&f->x);
    peer_send(&f->x, FRAME_DIGESTS_WANTED);
}

TEST(link_ends_when_digests_are_wanted_of_a_delta_that_has_begun)
{
    struct fixture f;
    situation_open(&f, RECEIVER_DELTA);
    want_digests(&f);
    want_digests(&f); /* odd, but it does no harm */
    assert_int_equal(f.x.link.state, LINK_LIVE);
    peer_delta_begin(&f.x, PEER_CHECKED, nullptr);
    want_digests(&f);
    situation_assert_ended(&f, "it asked for digests without a delta to send");
    situation_close(&f);
}

TEST(link_ends_when_a_scrub_is_answered_by_something_else)
{
    for (int i = 0; i < 3; i++) {
        struct fixture f;
        struct store *nothing;
        situation_open(&f, RECEIVER_LIVE);
        pair_command(&f.pair, 0, "SET k v");
        nothing = store_new(&f.x.allocator, 1);
        peer_digest(&f.x, nothing);
        store_free(nothing);
        assert_ptr_equal(f.node->mesh.delta_source, &f.x.link);
        uint32_t group = store_partition(bytes_text("k")) / STORE_GROUP_PARTITIONS;
        if (i == 0) {
            want_digests(&f);
            situation_assert_ended(&f, "it asked for digests");
        } else {
            peer_delta_begin(&f.x, PEER_CHECKED, nullptr);
            assert_int_equal(f.x.link.state, LINK_LIVE);
            uint32_t first = group * STORE_GROUP_PARTITIONS;
            peer_mark(&f.x, i == 1 ? first : first + STORE_GROUP_PARTITIONS + 1);
            situation_assert_ended(&f, "malformed frame");
        }
        assert_int_equal(store_live_count(f.node->replica.store), 1);
        situation_close(&f);
    }
}

TEST(link_ends_at_a_delta_request_while_one_is_served)
{
    struct fixture f;
    situation_open(&f, SENDER_HOLD);
    pair_command(&f.pair, 0, "SET k v");
    peer_ask(&f.x, nullptr);
    assert_int_equal(f.node->mesh.deltas_out, 1);
    peer_ask(&f.x, nullptr);
    situation_assert_ended(&f, "");
    situation_close(&f);
}

TEST(link_ends_when_a_delta_brings_nothing_for_long)
{
    struct fixture f;
    situation_open(&f, RECEIVER_DELTA);
    for (uint32_t passed = 0; passed < LINK_DELTA_MS; passed += 1000) {
        assert_int_equal(f.x.link.state, LINK_LIVE);
        f.x.now.mono_ms += 1000;
        peer_heartbeat(&f.x, nullptr);
        node_tick(f.node, f.x.now);
    }
    situation_assert_ended(&f, "delta");
    situation_close(&f);
}

TEST(link_ends_when_its_answers_are_not_read)
{
    unit_skip_in_valgrind();
    struct fixture f;
    struct vector vector;
    situation_open(&f, RECEIVER_LIVE);
    vector_init(&vector, &f.pair.allocator.allocator);
    peer_begin(&f.x);
    peer_end(&f.x, FRAME_ACK_WANTED);
    for (uint32_t i = 0; i < 100000; i++) {
        link_read(&f.x.link, f.x.now, buffer_bytes(&f.x.frame));
        if (i % 4 == 0) /* something to answer */
            assert_int_equal(vector_advance(&f.node->replica.vector, 5000 + i % 97, i + 1), 0);
    }
    assert_true(buffer_size(&f.x.link.out) <= LINK_UNREAD_BYTES_MAX + 100);
    for (uint64_t origin = 1; origin <= 60000; origin++)
        assert_int_equal(vector_advance(&vector, origin, 1), 0);
    assert_int_equal(vector_merge(&f.node->replica.vector, &vector), 0);
    for (uint32_t i = 0; i < 20; i++) {
        for (uint64_t origin = 1; origin <= 60000; origin++)
            assert_int_equal(vector_advance(&f.node->replica.vector, origin, i + 2), 0);
        link_read(&f.x.link, f.x.now, buffer_bytes(&f.x.frame));
    }
    situation_assert_ended(&f, "it does not read");
    vector_close(&vector);
    situation_close(&f);
}

/* Only a node's own journal has drops. */
TEST(link_ends_at_a_record_that_is_a_drop)
{
    struct fixture f;
    struct record rec = {
        .key = bytes_text("k"), .stamp = 5, .origin = PEER_ORIGIN, .tombstone = true, .drop = true};
    situation_open(&f, RECEIVER_DELTA);
    peer_delta_begin(&f.x, 0, nullptr);
    peer_delta_records(&f.x, &rec, 1);
    situation_assert_ended(&f, "a record arrived damaged");
    situation_close(&f);
}
