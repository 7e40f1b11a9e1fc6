/* Serving lists: to whom, of what, and how far; and what a peer may ask for. */
#include "comparing.h"
#include "records.h"
#include "unit.h"

#define FLAGS_NONE 0u

/* Tombstones of FIRST up to stamp 50 were dropped at the node. */
static void note_dropped(struct comparing *c)
{
    assert_int_equal(vector_advance(&c->f.node->replica.dropped, FIRST_ORIGIN, 50), 0);
}

static void hold(struct comparing *c, const char *key, uint64_t stamp, uint64_t origin)
{
    struct record rec = comparing_record(key, stamp, origin);
    comparing_hold(c, &rec);
}

/* A request for everything, from a receiver that has FIRST up to a stamp, and the data of `like`. */
static void request(struct comparing *c, uint16_t flags, uint64_t first, uint16_t groups,
                    const struct store *like)
{
    struct vector has;
    comparing_vector(c, &has, first, 0);
    peer_request(&c->f.x, flags, 0, groups, &has, like);
    vector_close(&has);
}

static uint16_t begin_flags(struct comparing *c)
{
    struct frame_reader payload;
    assert_true(peer_take_until(&c->f.x, FRAME_DELTA_BEGIN, &payload));
    return frame_read_u16(&payload);
}

/* What a delta brings, until its end. */
struct served {
    uint32_t records, entries, marks, listed_marks;
    uint32_t first_mark, last_mark;
    uint64_t unconfirmed_stamp, dropped_first;
    struct peer_entry entry; /* the last one */
    bool ended;
};

static void count_records(struct served *s, struct bytes rest)
{
    struct record rec;
    for (int64_t size; rest.size > 0; rest = bytes_after(rest, (size_t)size)) {
        size = record_decode(&rec, rest);
        assert_true(size > 0);
        s->records++;
    }
}

static void take_frame(struct served *s, enum frame_type type, struct frame_reader *payload,
                       struct allocator *allocator)
{
    struct vector dropped;
    uint32_t mark;
    switch (type) {
    case FRAME_DELTA_RECORDS:
        count_records(s, payload->rest);
        break;
    case FRAME_DELTA_LIST:
        for (; payload->rest.size > 0; s->entries++) {
            s->entry.key_hash = frame_read_u64(payload);
            s->entry.origin = frame_read_u64(payload);
            s->entry.stamp = frame_read_u64(payload);
            s->entry.since = frame_read_u64(payload);
        }
        break;
    case FRAME_DELTA_MARK:
        mark = frame_read_u32(payload);
        assert_true(mark > s->last_mark);
        s->first_mark = s->marks == 0 ? mark : s->first_mark;
        s->last_mark = mark;
        s->marks++;
        s->listed_marks += frame_read_u16(payload);
        break;
    case FRAME_DELTA_END:
        s->unconfirmed_stamp = frame_read_u64(payload);
        vector_init(&dropped, allocator);
        assert_true(vector_decode(&dropped, payload->rest) > 0);
        s->dropped_first = vector_get(&dropped, FIRST_ORIGIN);
        vector_close(&dropped);
        s->ended = true;
        break;
    default:
        break;
    }
}

static void take(struct comparing *c, struct served *s)
{
    enum frame_type type;
    struct frame_reader payload;
    while (!s->ended && (type = peer_take(&c->f.x, &payload)) != 0)
        take_frame(s, type, &payload, &c->f.x.allocator);
}

static struct served take_all(struct comparing *c)
{
    struct served s = {};
    take(c, &s);
    assert_true(s.ended);
    return s;
}

/* --- who gets lists ------------------------------------------------------------------------ */

COMPARING_TEST(delta_out_asks_for_digests_who_missed_a_dropped_tombstone)
{
    struct comparing *c = *state;
    struct frame_reader payload;
    note_dropped(c);
    comparing_dial(c);
    request(c, FLAGS_NONE, 49, 0, nullptr);
    assert_int_equal(c->f.node->mesh.deltas_out, 0);
    request(c, FLAGS_NONE, 49, 0, nullptr);
    assert_true(peer_take_until(&c->f.x, FRAME_DIGESTS_WANTED, &payload));
    assert_false(peer_take_until(&c->f.x, FRAME_DIGESTS_WANTED, &payload)); /* once is enough */
    assert_int_equal(c->f.x.link.state, LINK_HOLD);
    request(c, FLAGS_NONE, 49, STORE_GROUPS, nullptr);
    assert_int_equal(begin_flags(c), PEER_CHECKED | PEER_BEHIND);
    assert_int_equal(c->f.x.link.state, LINK_LIVE);
}

COMPARING_TEST(delta_out_serves_without_lists_who_has_seen_all_that_was_dropped)
{
    struct comparing *c = *state;
    note_dropped(c);
    hold(c, c->keys[0], 10, FIRST_ORIGIN);
    hold(c, c->keys[1], 60, FIRST_ORIGIN);
    comparing_dial(c);
    request(c, FLAGS_NONE, 50, 0, nullptr);
    assert_int_equal(begin_flags(c), 0);
    struct served s = take_all(c);
    assert_int_equal(s.records, 1);
    assert_int_equal(s.entries, 0);
    assert_int_equal(s.listed_marks, 0);
    assert_int_equal(s.last_mark, STORE_PARTITIONS);
    assert_int_equal(s.dropped_first, 50);
}

COMPARING_TEST(delta_out_needs_no_digests_of_an_empty_receiver)
{
    struct comparing *c = *state;
    note_dropped(c);
    hold(c, c->keys[0], 60, FIRST_ORIGIN);
    comparing_dial(c);
    request(c, PEER_IS_EMPTY, 0, 0, nullptr);
    assert_int_equal(begin_flags(c), PEER_CHECKED | PEER_BEHIND);
    struct served s = take_all(c);
    assert_int_equal(s.records, 1);
    assert_int_equal(s.listed_marks, 0);
}

/* --- what is listed ------------------------------------------------------------------------ */

COMPARING_TEST(delta_out_lists_the_live_records_that_the_receiver_is_said_to_have)
{
    struct comparing *c = *state;
    struct record gone = comparing_record(c->keys[2], 12, FIRST_ORIGIN);
    note_dropped(c);
    hold(c, c->keys[0], 10, FIRST_ORIGIN); /* listed */
    hold(c, c->keys[1], 45, FIRST_ORIGIN); /* sent */
    hold(c, c->keys[3], 5, SECOND_ORIGIN); /* sent */
    gone.tombstone = true; /* covered and dead: neither */
    gone.value = bytes_of(nullptr, 0);
    comparing_hold(c, &gone);
    comparing_dial(c);
    request(c, FLAGS_NONE, 40, STORE_GROUPS, nullptr);
    struct served s = take_all(c);
    assert_int_equal(s.records, 2);
    assert_int_equal(s.entries, 1);
    assert_int_equal(s.entry.stamp, 10);
    assert_true(s.entry.origin == FIRST_ORIGIN);
    struct record listed = comparing_record(c->keys[0], 10, FIRST_ORIGIN);
    assert_true(s.entry.key_hash == peer_entry_of(&listed).key_hash);
}

COMPARING_TEST(delta_out_does_not_list_partitions_of_equal_digest)
{
    struct comparing *c = *state;
    struct store *like = store_new(&c->f.x.allocator, 1);
    assert_non_null(like);
    note_dropped(c);
    hold(c, c->keys[0], 10, FIRST_ORIGIN);
    hold(c, c->keys[1], 11, FIRST_ORIGIN);
    hold(c, "k", 12, FIRST_ORIGIN);
    hold(c, "l", 13, FIRST_ORIGIN);
    records_copy_store(like, c->f.node->replica.store);
    hold(c, c->keys[2], 14, FIRST_ORIGIN); /* only here: so its partition is listed */
    comparing_dial(c);
    request(c, FLAGS_NONE, 40, STORE_GROUPS, like);
    struct served s = take_all(c);
    assert_int_equal(s.listed_marks, 1);
    assert_int_equal(s.entries, 3);
    assert_int_equal(s.records, 0);
    store_free(like);
}

COMPARING_TEST(delta_out_of_a_group_stays_within_it)
{
    struct comparing *c = *state;
    struct vector has;
    uint16_t group = (uint16_t)(c->partition / STORE_GROUP_PARTITIONS);
    hold(c, c->keys[0], 10, FIRST_ORIGIN);
    hold(c, "k", 12, FIRST_ORIGIN);
    assert_true(store_partition(bytes_text("k")) / STORE_GROUP_PARTITIONS != group);
    comparing_dial(c);
    comparing_vector(c, &has, PAST_STAMP, 0);
    peer_request(&c->f.x, PEER_SCRUBS, group, 1, &has, nullptr);
    vector_close(&has);
    assert_int_equal(begin_flags(c), PEER_CHECKED);
    assert_int_equal(c->f.x.link.state, LINK_HOLD); /* a scrub closes no gap */
    struct served s = take_all(c);
    assert_int_equal(s.entries, 1);
    assert_true(s.first_mark > group * STORE_GROUP_PARTITIONS);
    assert_int_equal(s.last_mark, (group + 1) * STORE_GROUP_PARTITIONS);
    assert_int_equal(c->f.node->replica.counters.deltas_served, 0);
    assert_int_equal(c->f.node->mesh.deltas_out, 0);
}

COMPARING_TEST(delta_out_lists_in_frames_of_bounded_size_and_turns_of_bounded_work)
{
    struct comparing *c = *state;
    const uint32_t count = 4 * LINK_TURN_ENTRIES;
    char(*keys)[16] = calloc(count, sizeof *keys);
    assert_non_null(keys);
    for (uint32_t i = 0; i < count; i++) {
        snprintf(keys[i], sizeof keys[i], "k%u", i);
        hold(c, keys[i], 1 + i % 40, FIRST_ORIGIN);
    }
    note_dropped(c);
    comparing_dial(c);
    request(c, FLAGS_NONE, 40, STORE_GROUPS, nullptr);
    struct served s = {};
    uint32_t turns = 0;
    for (; c->f.node->mesh.deltas_out != 0; turns++) {
        uint32_t before = s.entries;
        struct buffer *out = link_output(&c->f.x.link, c->f.x.now);
        assert_true(buffer_size(out) < LINK_OUTPUT_BYTES + LINK_FRAME_BYTES);
        buffer_append(&c->f.x.got, buffer_bytes(out));
        buffer_consume(out, buffer_size(out));
        struct frame frame;
        while (frame_header(buffer_bytes(&c->f.x.got), &frame) == 1) {
            struct frame_reader payload = {
                .rest = bytes_of(buffer_bytes(&c->f.x.got).data + FRAME_HEADER_BYTES,
                                 frame.payload_bytes)};
            take_frame(&s, frame.type, &payload, &c->f.x.allocator);
            buffer_consume(&c->f.x.got, FRAME_HEADER_BYTES + frame.payload_bytes);
        }
        assert_true(s.entries - before <= LINK_TURN_ENTRIES + 30);
    }
    assert_int_equal(s.entries, count);
    assert_true(turns >= 4);
    free(keys);
}

/* The receiver may have to look at what is skipped here. */
COMPARING_TEST(delta_out_takes_turns_for_partitions_that_it_skips_too)
{
    struct comparing *c = *state;
    comparing_dial(c);
    request(c, FLAGS_NONE, 40, 0, nullptr);
    for (uint32_t before = 0; c->f.x.link.delta_out.active;) {
        link_output(&c->f.x.link, c->f.x.now);
        uint32_t now = c->f.x.link.delta_out.partition;
        assert_true(now <= before + LINK_TURN_ENTRIES + 64);
        before = now;
    }
    assert_int_equal(take_all(c).last_mark, STORE_PARTITIONS);
}

/* With more keys than ever were, a partition takes several turns. */
COMPARING_TEST(delta_out_of_a_huge_partition_takes_several_turns)
{
    unit_skip_in_valgrind();
    struct comparing *c = *state;
    const struct delta_out *scan = &c->f.x.link.delta_out;
    const uint32_t count = 3 * LINK_TURN_ENTRIES + 100;
    char(*keys)[16] = calloc(count, sizeof *keys);
    assert_non_null(keys);
    records_keys_of_partition(c->partition, keys, count);
    for (uint32_t i = 0; i < count; i++)
        hold(c, keys[i], 10, FIRST_ORIGIN);
    free(keys);
    note_dropped(c);
    comparing_dial(c);
    request(c, FLAGS_NONE, 40, STORE_GROUPS, nullptr);
    uint32_t turns_within = 0;
    for (size_t before = 0; scan->partition <= c->partition && scan->active;) {
        link_output(&c->f.x.link, c->f.x.now);
        size_t listed = buffer_size(&scan->list) / sizeof(struct peer_entry);
        assert_true(listed <= before + LINK_TURN_ENTRIES);
        turns_within += listed > 0;
        before = listed;
    }
    assert_in_range(turns_within, 3, 4);
    assert_int_equal(take_all(c).entries, count);
}

/* The receiver ends a link whose delta brings nothing for LINK_DELTA_MS. */
COMPARING_TEST(delta_out_sends_something_every_second_even_if_the_receiver_has_it_all)
{
    unit_skip_in_valgrind();
    struct comparing *c = *state;
    const uint32_t count = 10 * LINK_TURN_ENTRIES;
    char(*keys)[16] = calloc(count, sizeof *keys);
    assert_non_null(keys);
    records_keys_of_partition(c->partition, keys, count);
    for (uint32_t i = 0; i < count; i++)
        hold(c, keys[i], i == 0 ? 50 : 10, FIRST_ORIGIN);
    free(keys);
    comparing_dial(c);
    request(c, FLAGS_NONE, 40, 0, nullptr);
    uint32_t silent_turns = 0, turns = 0;
    for (size_t before = 0; c->f.node->mesh.deltas_out != 0; turns++) {
        c->f.x.now.mono_ms += LINK_HEARTBEAT_MS / 2;
        size_t now = buffer_size(link_output(&c->f.x.link, c->f.x.now));
        silent_turns = now == before ? silent_turns + 1 : 0;
        assert_true(silent_turns < 2);
        before = now;
    }
    assert_true(turns > 10);
    assert_in_range(take_all(c).records, 5, 6); /* one of them is new */
}

/* --- tombstones that go by force meanwhile ------------------------------------------------- */

/* Partition 100 takes more than one filling of the output. */
static void hold_much(struct comparing *c)
{
    static uint8_t value[100000];
    for (uint32_t i = 0; i < 8; i++) {
        struct record rec = comparing_record(c->keys[i], 60 + i, FIRST_ORIGIN);
        rec.value = bytes_of(value, sizeof value);
        comparing_hold(c, &rec);
    }
}

/* Turns until the output is full in the middle of it. */
static void fill_until_in(struct comparing *c)
{
    const struct delta_out *scan = &c->f.x.link.delta_out;
    while (!(scan->cursor.open && scan->partition == c->partition)) {
        assert_int_equal(c->f.node->mesh.deltas_out, 1);
        link_output(&c->f.x.link, c->f.x.now);
    }
}

COMPARING_TEST(delta_out_ends_with_the_stamp_of_unconfirmed_drops)
{
    struct comparing *c = *state;
    hold_much(c);
    note_dropped(c);
    comparing_dial(c);
    request(c, FLAGS_NONE, 40, STORE_GROUPS, nullptr);
    fill_until_in(c);
    c->f.node->replica.unconfirmed_stamp = 33;
    assert_int_equal(take_all(c).unconfirmed_stamp, 33);
}

/* Returns the stamp of the last record of a database that comes before the partition is marked; 0 = none does. */
static uint64_t flush_before_mark(struct comparing *c, uint32_t partition)
{
    struct frame_reader payload;
    struct record rec;
    uint64_t stamp = 0;
    for (uint32_t marked = 0; marked <= partition;) {
        enum frame_type type = peer_take(&c->f.x, &payload);
        assert_int_not_equal(type, 0);
        if (type == FRAME_DELTA_MARK)
            marked = frame_read_u32(&payload);
        else if (type == FRAME_DELTA_RECORDS && record_decode(&rec, payload.rest) > 0 && rec.flush)
            stamp = rec.stamp;
    }
    return stamp;
}

/* It has removed tombstones that the receiver was promised. */
COMPARING_TEST(delta_out_sends_a_flush_before_it_marks_what_that_has_changed)
{
    struct comparing *c = *state;
    const struct record
        first = {.stamp = 45, .origin = FIRST_ORIGIN, .tombstone = true, .flush = true},
        second = {.stamp = 200, .origin = SECOND_ORIGIN, .tombstone = true, .flush = true};
    hold_much(c);
    comparing_dial(c);
    comparing_hold(c, &first);
    request(c, FLAGS_NONE, 40, 0, nullptr);
    fill_until_in(c);
    comparing_hold(c, &second);
    assert_int_equal(flush_before_mark(c, 0), 45);
    assert_int_equal(flush_before_mark(c, c->partition), 200);
    assert_true(take_all(c).ended);
}

/* Whatever leaves before the link ends over it is believed: a mark without its list would delete. */
TEST(delta_out_marks_nothing_as_listed_whose_list_it_had_no_memory_for)
{
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        struct comparing one, *c = &one;
        comparing_open(c);
        note_dropped(c);
        for (uint32_t i = 0; i < 8; i++)
            hold(c, c->keys[i], 10, FIRST_ORIGIN);
        hold(c, "k", 100, FIRST_ORIGIN);
        comparing_dial(c);
        failing_allocator_arm(&c->f.pair.allocator, n);
        request(c, FLAGS_NONE, 40, STORE_GROUPS, nullptr);
        struct served s = {};
        take(c, &s);
        failed = failing_allocator_disarm(&c->f.pair.allocator);
        assert_true(s.entries == 8 || s.last_mark <= c->partition);
        assert_int_equal(s.ended, !failed);
        assert_int_equal(c->f.x.link.state == LINK_CLOSED, failed);
        situation_close(&c->f);
    }
}

/* --- what may be asked --------------------------------------------------------------------- */

TEST(delta_out_ends_at_a_request_that_makes_no_sense)
{
    static const struct {
        uint16_t flags, first, groups;
        size_t digests; /* bytes of them */
    } CASES[] = {{0, 1, STORE_GROUPS, STORE_PARTITIONS * 8},
                 {0, STORE_GROUPS + 1, 0, 0},
                 {0, 65535, 65535, 0},
                 {0, 0, 1, 0},
                 {0, 0, 1, STORE_GROUP_PARTITIONS * 8 - 1},
                 {0, 0, 1, STORE_GROUP_PARTITIONS * 8 + 8},
                 {0, 0, 0, 8},
                 {PEER_SCRUBS, 0, 0, 0}};
    static const uint8_t zeros[STORE_PARTITIONS * 8];
    for (size_t i = 0; i < sizeof CASES / sizeof CASES[0]; i++) {
        struct comparing one, *c = &one;
        comparing_open(c);
        comparing_dial(c);
        struct buffer *out = peer_begin(&c->f.x);
        frame_put_u16(out, CASES[i].flags);
        frame_put_u16(out, CASES[i].first);
        frame_put_u16(out, CASES[i].groups);
        frame_put_u32(out, 0);
        buffer_append(out, bytes_of(zeros, CASES[i].digests));
        peer_send(&c->f.x, FRAME_DELTA_REQUEST);
        situation_assert_ended(&c->f, "malformed frame of type 9");
        situation_close(&c->f);
    }
}
