/* The frames of tunnels and of greetings: "Tunnels" and "The gateway" in docs/internals/wire.md. */
#include "entrance.h"

#include "kv/peer/greeting.h"

#include <errno.h>

/* Flags of TUNNEL. */
enum { ENDS = 1, CLOSES = 2, DELEGATES = 4, CHECKPOINT = 8, REFUSES = 64 };

static const struct oplog_position LATER = {ENTRANCE_TERM, 20};

/* --- PROGRESS --- */

static bool progress_holds(struct entrance *e)
{
    tunnels_tell_progress(&e->leader.carrier, LATER);
    e->flow = OUTPUT_ARRIVES;
    entrance_deliver(e);
    assert_true(oplog_is_same(e->here.carrier.progress, LATER));
    return oplog_is_same(e->passage.tunnel->progress, LATER);
}

static void begin_with_checkpoint(struct entrance *e)
{
    entrance_reset(e);
    entrance_answer(e, "", (struct checkpoint){});
}

ENTRANCE_TEST(failover_rule_2_progress_moves_only_a_connection_that_has_got_everything)
{
    assert_false(progress_holds(e)); /* the leader may not have seen the tunnel */

    begin_with_checkpoint(e);
    assert_true(progress_holds(e));

    begin_with_checkpoint(e);
    e->guest->lags = true;
    assert_false(progress_holds(e));

    begin_with_checkpoint(e);
    e->guest->owner = nullptr;
    assert_false(progress_holds(e));
    e->guest->owner = e;

    begin_with_checkpoint(e);
    e->guest->released = true; /* its last replies may still wait in it */
    assert_false(progress_holds(e));
    e->guest->released = false;

    begin_with_checkpoint(e);
    list_push_back(&e->here.carrier.holding, &e->passage.tunnel->holding);
    assert_false(progress_holds(e));
}

ENTRANCE_TEST(failover_rule_2_progress_is_sent_only_if_it_is_news)
{
    progress_holds(e);
    tunnels_tell_progress(&e->leader.carrier, LATER);
    assert_int_equal(buffer_size(&e->leader.out), 0);
}

/* --- the order of bytes, checkpoints and ends --- */

ENTRANCE_TEST(failover_rule_2_a_checkpoint_follows_the_last_byte_of_its_replies)
{
    static const uint8_t replies[TUNNEL_WINDOW_BYTES + 1];
    buffer_append(&e->guest->out, bytes_of(replies, sizeof replies));
    e->guest->checkpoint.is_set = true;
    tunnel_send(e->guest);
    entrance_deliver(e);
    assert_false(e->passage.tunnel->checkpoint.is_set);
    tunnel_take(e->passage.tunnel);
    entrance_deliver(e);
    assert_true(e->passage.tunnel->checkpoint.is_set);
}

ENTRANCE_TEST(failover_rule_2_the_leader_learns_when_a_checkpoint_without_replies_has_left)
{
    (void)tunnels_next_changed(&e->leader.changed);
    entrance_answer(e, "", (struct checkpoint){});
    assert_null(tunnels_next_changed(&e->leader.changed));
    e->guest->awaits_room = true;
    entrance_answer(e, "", (struct checkpoint){});
    assert_ptr_equal(tunnels_next_changed(&e->leader.changed), e->guest);
}

ENTRANCE_TEST(failover_rule_2_news_after_a_new_state_do_not_bring_the_old_state_back)
{
    struct checkpoint_news *next = &e->guest->checkpoint, news = {};
    buffer_append_text(&next->state, "old");
    entrance_answer(e, "", (struct checkpoint){});
    buffer_init(&news.state, next->state.allocator);
    buffer_append_text(&next->state, "new");
    next->replaces = true;
    buffer_append_text(&news.state, "s");
    checkpoint_news_move(next, &news);
    entrance_answer(e, "", (struct checkpoint){});
    assert_bytes_are(buffer_bytes(&e->passage.last.state), "news");
}

ENTRANCE_TEST(failover_rule_9_a_ticket_still_precedes_the_input_of_a_client_that_has_closed)
{
    entrance_send(e, "INCR n\n");
    entrance_lose_leader(e);
    entrance_open(e, ENTRANCE_TERM + 1, LATER);
    passage_close(&e->passage, false);
    entrance_deliver(e);
    assert_int_equal(entrance_ticket(e).doubt_term, ENTRANCE_TERM);
}

ENTRANCE_TEST(tunnel_that_its_owner_has_released_discards_input_and_wakes_no_owner)
{
    struct tunnel *t = e->guest;
    e->guest = nullptr;
    e->flow = OUTPUT_IS_STUCK;
    tunnel_release(t);
    entrance_send(e, "PING\n");
    entrance_deliver(e);
    assert_int_equal(buffer_size(&t->in), 0);
    assert_null(tunnels_next_changed(&e->leader.changed));
}

/* --- frames that the test writes --- */

/* The fields of TUNNEL after its flags must be zeros, except for the last four bytes. */
static int read_frame(struct tunnels *to, unsigned flags, size_t zeros, uint32_t last)
{
    static uint8_t payload[TUNNEL_FRAME_BYTES_MAX];
    memset(payload, 0, 14 + zeros);
    put_u64(payload, 1);
    put_u16(payload + 12, (uint16_t)flags);
    put_u32(payload + 14 + zeros, last);
    return tunnels_read(to, &(struct frame_reader){.rest = bytes_of(payload, 18 + zeros)});
}

ENTRANCE_TEST(tunnel_refuses_a_malformed_frame)
{
    struct tunnels *here = &e->here.carrier;
    assert_int_equal(read_frame(here, CHECKPOINT, CHECKPOINT_BYTES, 0), 0);
    assert_int_equal(read_frame(here, CHECKPOINT, CHECKPOINT_BYTES, 1), -EBADMSG);
    assert_int_equal(read_frame(here, CHECKPOINT, CHECKPOINT_BYTES - 5, 0), -EBADMSG);
    assert_int_equal(read_frame(here, DELEGATES, 24, 0), -EBADMSG);
    assert_int_equal(read_frame(&e->leader.carrier, CHECKPOINT, CHECKPOINT_BYTES, 0), -EBADMSG);
}

ENTRANCE_TEST(tunnel_takes_an_obstacle_of_a_later_version_for_one_of_the_state)
{
    entrance_answer(e, "", (struct checkpoint){.obstacle = OBSTACLES});
    assert_int_equal(e->passage.last.point.obstacle, OBSTACLE_STATE);
    assert_int_equal(read_frame(&e->here.carrier, CLOSES | REFUSES, 0, OBSTACLES), 0);
    assert_int_equal(e->passage.tunnel->refusal, OBSTACLE_STATE);
}

ENTRANCE_TEST(tunnel_stays_ended_after_later_frames)
{
    read_frame(&e->leader.carrier, ENDS, 0, 0);
    read_frame(&e->leader.carrier, 0, 0, 0);
    assert_true(e->guest->ended);
}

static int read_state(struct entrance *e, size_t size)
{
    static uint8_t payload[TUNNEL_FRAME_BYTES_MAX] = {1, [12] = CHECKPOINT};
    put_u32(payload + 14 + CHECKPOINT_BYTES, (uint32_t)size);
    struct frame_reader frame = {.rest = bytes_of(payload, 18 + CHECKPOINT_BYTES + size)};
    return tunnels_read(&e->here.carrier, &frame);
}

ENTRANCE_TEST(tunnel_ends_its_carrier_at_a_state_that_it_cannot_keep)
{
    assert_int_equal(read_state(e, CHECKPOINT_STATE_BYTES_MAX), 0);
    assert_int_equal(read_state(e, 1), -EBADMSG);

    entrance_reset(e);
    failing_allocator_arm(&e->here.memory, 1);
    assert_int_equal(read_state(e, 1), -ENOMEM);
    assert_false(e->passage.tunnel->checkpoint.is_set);
}

/* cut: so many bytes of the end are missing. A tunnel that is refused must not stay. */
static int read_open(struct entrance *e, uint64_t number, const char *entrance, size_t cut)
{
    struct tunnel *opened;
    struct buffer out;
    unsigned before = HASH_COUNT(e->leader.carrier.all);
    buffer_init(&out, e->replies.allocator);
    frame_put_u64(&out, number);
    frame_put_text(&out, bytes_text("10.0.1.1:1"));
    frame_put_text(&out, bytes_text(entrance));
    ticket_put(&out, &(struct ticket){.term = ENTRANCE_TERM});
    struct frame_reader frame = {.rest = bytes_of(out.data, buffer_size(&out) - cut)};
    int error = tunnels_read_open(&e->leader.carrier, &frame, &opened);
    buffer_close(&out);
    assert_int_equal(HASH_COUNT(e->leader.carrier.all), before + (error == 0));
    return error;
}

ENTRANCE_TEST(tunnel_opens_only_with_a_new_number_valid_addresses_and_a_whole_ticket)
{
    char too_long[TUNNEL_ADDRESS_BYTES + 1] = "";
    memset(too_long, 'a', TUNNEL_ADDRESS_BYTES);
    assert_int_equal(read_open(e, 1, "a:1", 0), -EBADMSG);
    assert_int_equal(read_open(e, 2, too_long, 0), -EBADMSG);
    assert_int_equal(read_open(e, 2, "a:1", 1), -EBADMSG);
    assert_int_equal(read_open(e, 2, "a:1", 16 + 1), -EBADMSG);
    failing_allocator_arm(&e->leader.memory, 2);
    assert_int_equal(read_open(e, 2, "a:1", 0), -ENOMEM);
    assert_int_equal(read_open(e, 2, "a:1", 0), 0);
}

ENTRANCE_TEST(tunnel_refuses_a_malformed_progress)
{
    static const uint8_t zeros[24];
    for (size_t size = 0; size <= sizeof zeros; size++) {
        struct frame_reader frame = {.rest = bytes_of(zeros, size)};
        assert_int_equal(tunnels_read_progress(&e->here.carrier, &frame),
                         size == 16 || size == 24 ? 0 : -EBADMSG);
    }
}

/* --- greetings --- */

static struct greeting valid_greeting(void)
{
    return (struct greeting){
        .cluster = bytes_text("c"), .places = {{bytes_text("a"), 1}}, .place_count = 1};
}

/* The texts of *read are not valid afterwards. cut: so many bytes of the end are missing. */
static bool pass_greeting(struct greeting sent, struct greeting *read, size_t cut)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer out;
    buffer_init(&out, &allocator);
    greeting_put(&out, &sent);
    struct frame_reader payload = {.rest = bytes_after(buffer_bytes(&out), FRAME_HEADER_BYTES)};
    payload.rest.size -= cut;
    bool is_valid = greeting_read(&payload, read);
    buffer_close(&out);
    return is_valid;
}

TEST(greeting_carries_each_of_its_flags)
{
    for (unsigned flags = 0; flags < 4; flags++) {
        struct greeting sent = valid_greeting(), read;
        sent.is_open = (flags & 1) != 0;
        sent.needs_tls = (flags & 2) != 0;
        assert_true(pass_greeting(sent, &read, 0));
        assert_true(read.is_open == sent.is_open && read.needs_tls == sent.needs_tls);
    }
}

TEST(greeting_is_malformed_without_a_valid_name_a_valid_place_or_its_end)
{
    struct greeting good = valid_greeting(), bad[] = {good, good, good}, read;
    bad[0].cluster = bytes_text("a\nb");
    bad[1].place_count = 0;
    bad[2].places[0].host = bytes_text("a\nb");
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
        assert_false(pass_greeting(bad[i], &read, 0));
    assert_false(pass_greeting(good, &read, 1));
}

static bool is_valid_with_counts(uint16_t marks, uint16_t places)
{
    uint8_t payload[1024] = {[34] = 1, [36] = 'c'}; /* all hosts are empty */
    struct greeting read[2]; /* room for what a wrong reader would write */
    put_u16(payload + 37, marks);
    put_u16(payload + 39 + 8 * (size_t)marks, places);
    return greeting_read(&(struct frame_reader){.rest = bytes_of(payload, sizeof payload)}, read);
}

TEST(greeting_is_malformed_with_too_many_marks_or_places)
{
    assert_true(is_valid_with_counts(GREETING_MARKS_MAX, GREETING_PLACES_MAX));
    assert_false(is_valid_with_counts(GREETING_MARKS_MAX + 1, 1));
    assert_false(is_valid_with_counts(0, GREETING_PLACES_MAX + 1));
}

static int take_frame(struct bytes from)
{
    enum frame_type type;
    struct frame_reader payload;
    return greeting_take_frame(&from, &type, &payload);
}

ENTRANCE_TEST(greeting_takes_only_a_whole_and_intact_frame_of_limited_size)
{
    static uint8_t large[TUNNEL_FRAME_BYTES_MAX + 1];
    struct buffer *out = &e->replies;
    greeting_put_frame(out, FRAME_HELLO, bytes_text("secret"));
    for (size_t size = 0; size <= buffer_size(out); size++)
        assert_int_equal(take_frame(bytes_of(out->data, size)), size == buffer_size(out));
    out->data[FRAME_HEADER_BYTES]++;
    assert_int_equal(take_frame(buffer_bytes(out)), -EBADMSG);

    buffer_close(out);
    greeting_put_frame(out, FRAME_TUNNEL, bytes_of(large, sizeof large));
    assert_int_equal(take_frame(bytes_of(out->data, FRAME_HEADER_BYTES)), -EBADMSG);
}
