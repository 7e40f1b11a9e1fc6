/* Links that are sent garbage: what is damaged, of a wrong size, or out of place closes the link, and
 * costs nothing else. */
#include "situation.h"
#include "unit.h"

/* --- no frames ----------------------------------------------------------------------------- */

TEST(link_ends_at_bytes_that_are_no_frame)
{
    static const char *const TEXTS[] = {"SET key value and more\n", "GET / HTTP/1.1\r\n\r\n",
                                        "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"};
    for (size_t i = 0; i < 3; i++) {
        for (enum situation s = 0; s < SITUATIONS; s++) {
            struct fixture f;
            situation_open(&f, s);
            peer_feed(&f.x, bytes_text(TEXTS[i]));
            situation_assert_ended(&f, "it sent bytes that are not a frame");
            peer_feed(&f.x, bytes_text("and reads nothing after that"));
            situation_close(&f);
        }
    }
}

/* --- frames out of place ------------------------------------------------------------------- */

/* Of a node that knows no voters. */
static void send_profile(struct peer *x)
{
    struct identity who = {.id = 7};
    uint8_t identity[IDENTITY_BYTES_MAX], no_order_and_voters[12 + 2 * 18] = {};
    identity_rename(&who, x->name);
    frame_put_u64(peer_begin(x), 0);
    frame_put_text(&x->frame, bytes_of(identity, identity_encode(&who, identity)));
    buffer_append(&x->frame, bytes_of(no_order_and_voters, sizeof no_order_and_voters));
    peer_send(x, FRAME_PROFILE);
}

/* A well-formed frame of each type. */
static void send_frame(struct peer *x, enum frame_type type)
{
    struct record rec = {
        .key = bytes_text("k"), .value = bytes_text("v"), .stamp = 5, .origin = x->origin};
    struct peer_entry entry;
    switch (type) {
    case FRAME_HELLO:
        peer_hello(x, nullptr, 0);
        break;
    case FRAME_REFUSED:
        frame_put_u16(peer_begin(x), 3);
        frame_put_text(&x->frame, bytes_text("go away"));
        peer_send(x, type);
        break;
    case FRAME_HEARTBEAT:
        peer_heartbeat(x, nullptr);
        break;
    case FRAME_MEMBERS:
        peer_members(x, "m", "", 0);
        break;
    case FRAME_STREAM:
    case FRAME_GAP:
        peer_number(x, type, 0);
        break;
    case FRAME_RECORDS:
        peer_records(x, 0, 10, &rec, 1);
        break;
    case FRAME_RECORDS_UNFINISHED:
        peer_unfinished(x, 0, 10, &rec, 1);
        break;
    case FRAME_ACK_WANTED:
    case FRAME_DIGESTS_WANTED:
    case FRAME_BUSY:
    default: /* a number that is no longer in use */
        peer_begin(x);
        peer_send(x, type);
        break;
    case FRAME_DELTA_REQUEST:
        peer_ask(x, nullptr);
        break;
    case FRAME_DELTA_BEGIN:
        peer_delta_begin(x, 0, nullptr);
        break;
    case FRAME_DELTA_RECORDS:
        peer_delta_records(x, &rec, 1);
        break;
    case FRAME_DELTA_LIST:
        entry = peer_entry_of(&rec);
        peer_delta_list(x, &entry, 1);
        break;
    case FRAME_DELTA_MARK:
        peer_mark(x, 5);
        break;
    case FRAME_DELTA_PARTS:
        peer_delta_parts(x, "k", 7, 7, 0);
        break;
    case FRAME_DELTA_END:
        peer_delta_end(x, nullptr, 0);
        break;
    case FRAME_DIGEST:
        peer_digest(x, x->node->replica.store);
        break;
    case FRAME_SUBSCRIBERS:
        peer_subscribers(x, TOPIC_CHANNEL, 3, "news");
        break;
    case FRAME_MESSAGE:
        peer_message(x, TOPIC_CHANNEL, "news", "hi");
        break;
    case FRAME_CANDIDATE:
        peer_candidate(x, 10, oplog_next_term(0, 0), 0, CANDIDATE_LEADS);
        break;
    case FRAME_VOTE:
        peer_vote(x, 0);
        break;
    case FRAME_ENTRIES:
        peer_log_entry(x, oplog_next_term(0, 0), &rec);
        break;
    case FRAME_TUNNEL_OPEN:
        peer_tunnel_open(x, 1, "10.0.0.9:5000");
        break;
    case FRAME_TUNNEL:
        peer_tunnel(x, 1, "");
        break;
    case FRAME_PROGRESS:
        frame_put_u64(peer_begin(x), oplog_next_term(0, 0));
        frame_put_u64(&x->frame, 7);
        peer_send(x, FRAME_PROGRESS);
        break;
    case FRAME_REPORT:
        buffer_append_text(peer_begin(x), "state:up\n");
        peer_send(x, FRAME_REPORT);
        break;
    case FRAME_SCRIPT:
        frame_put_u64(peer_begin(x), 0);
        frame_put_u16(&x->frame, SCRIPT_SHELF_LOAD);
        buffer_append_text(&x->frame, "e0e1f9fabfc9d4800c877a703b823ac0578ff8dbreturn 1");
        peer_send(x, FRAME_SCRIPT);
        break;
    case FRAME_SETTING:
        frame_put_u64(peer_begin(x), 7);
        frame_put_text(&x->frame, bytes_text("notify-keyspace-events"));
        frame_put_text(&x->frame, bytes_text("gxE"));
        peer_send(x, FRAME_SETTING);
        break;
    case FRAME_COMPRESSED:
        peer_compressed(x, bytes_text(""));
        break;
    case FRAME_PROFILE:
        send_profile(x);
        break;
    case FRAME_FREQUENCIES:
        frame_put_u16(peer_begin(x), 9 << 8);
        frame_put_text(&x->frame, bytes_text("key"));
        peer_send(x, FRAME_FREQUENCIES);
        break;
    }
}

/* What may come when, as docs/internals/wire.md and the table of states tell it. */
static bool is_allowed(enum situation s, enum frame_type type)
{
    bool receiver = s < SENDER_HELLO;
    switch (type) {
    case FRAME_HELLO:
        return situation_state(s) == LINK_HELLO;
    case FRAME_REFUSED:
        return true; /* it ends the link at any time */
    case FRAME_HEARTBEAT:
    case FRAME_MEMBERS:
    case FRAME_TUNNEL:
    case FRAME_PROFILE:
    case FRAME_SETTING:
    case FRAME_ENTRIES:
    case FRAME_BUSY:
    case FRAME_COMPRESSED:
        return situation_state(s) != LINK_HELLO;
    case FRAME_STREAM:
        return s == SENDER_HOLD;
    case FRAME_GAP:
    case FRAME_RECORDS:
    case FRAME_RECORDS_UNFINISHED:
        return receiver && situation_state(s) == LINK_LIVE;
    case FRAME_ACK_WANTED:
    case FRAME_FREQUENCIES:
    case FRAME_DIGEST:
    case FRAME_SUBSCRIBERS:
    case FRAME_MESSAGE:
    case FRAME_CANDIDATE:
    case FRAME_PROGRESS:
    case FRAME_SCRIPT:
    case FRAME_REPORT:
        return receiver && situation_state(s) != LINK_HELLO;
    case FRAME_DELTA_REQUEST:
    case FRAME_VOTE:
    case FRAME_TUNNEL_OPEN:
        return s == SENDER_HOLD || s == SENDER_LIVE;
    case FRAME_DELTA_BEGIN:
    case FRAME_DIGESTS_WANTED:
        return s == RECEIVER_DELTA;
    case FRAME_DELTA_RECORDS:
    case FRAME_DELTA_LIST:
    case FRAME_DELTA_MARK:
    case FRAME_DELTA_PARTS:
    case FRAME_DELTA_END:
        return false; /* only after a BEGIN */
    }
    return false;
}

TEST(link_ends_at_every_frame_that_is_out_of_place)
{
    for (enum situation s = 0; s < SITUATIONS; s++) {
        for (enum frame_type type = FRAME_HELLO; type <= FRAME_TYPE_LAST; type++) {
            struct fixture f;
            situation_open(&f, s);
            send_frame(&f.x, type);
            bool refused = type == FRAME_REFUSED && is_allowed(s, type);
            if ((f.x.link.state != LINK_CLOSED) != (is_allowed(s, type) && !refused))
                fail_msg("situation %d, frame %d: \"%s\"", (int)s, (int)type, f.x.link.reason);
            if (!is_allowed(s, type))
                assert_int_equal(store_live_count(f.node->replica.store), 0);
            situation_close(&f);
        }
    }
}

/* --- sizes --------------------------------------------------------------------------------- */

/* A header that announces a payload of that size, and no payload. */
static void announce(struct peer *x, enum frame_type type, uint32_t payload_bytes)
{
    uint8_t header[FRAME_HEADER_BYTES] = {};
    put_u32(header + 4, payload_bytes);
    header[8] = (uint8_t)type;
    peer_feed(x, bytes_of(header, sizeof header));
}

TEST(link_ends_at_the_header_of_an_oversized_frame)
{
    static const struct {
        enum situation situation;
        enum frame_type type;
        uint32_t payload_bytes;
    } CASES[] = {{RECEIVER_HELLO, FRAME_HELLO, 2u << 20},
                 {SENDER_HELLO, FRAME_REFUSED, 1025},
                 {RECEIVER_LIVE, FRAME_HEARTBEAT, 10 + 2 * (4 + 16 * VECTOR_ORIGINS_MAX) + 4 + 1},
                 {SENDER_LIVE, FRAME_COMPRESSED, (65u << 10) + 1},
                 {SENDER_LIVE, FRAME_MEMBERS, (64u << 10) + 1},
                 {SENDER_HOLD, FRAME_STREAM, 9},
                 {RECEIVER_LIVE, FRAME_GAP, 9},
                 {RECEIVER_LIVE, FRAME_RECORDS, 600u << 20},
                 {RECEIVER_LIVE, FRAME_RECORDS_UNFINISHED, 600u << 20},
                 {RECEIVER_LIVE, FRAME_ACK_WANTED, 1},
                 {SENDER_LIVE, FRAME_DELTA_REQUEST, UINT32_MAX},
                 {RECEIVER_DELTA, FRAME_DELTA_BEGIN, UINT32_MAX},
                 {RECEIVER_DELTA, FRAME_DELTA_RECORDS, UINT32_MAX},
                 {RECEIVER_DELTA, FRAME_DELTA_LIST, LINK_FRAME_BYTES + 1},
                 {RECEIVER_DELTA, FRAME_DELTA_MARK, 7},
                 {RECEIVER_DELTA, FRAME_DELTA_PARTS, 23 + RECORD_KEY_BYTES_MAX},
                 {RECEIVER_DELTA, FRAME_DELTA_END, 8 + 4 + 16 * VECTOR_ORIGINS_MAX + 1},
                 {RECEIVER_DELTA, FRAME_DIGESTS_WANTED, 1},
                 {RECEIVER_LIVE, FRAME_DIGEST, 8 * STORE_GROUPS + 1},
                 {RECEIVER_LIVE, FRAME_SUBSCRIBERS, 8 + TOPIC_NAME_BYTES_MAX + 1},
                 {RECEIVER_LIVE, FRAME_MESSAGE, 600u << 20},
                 {RECEIVER_LIVE, FRAME_SCRIPT, 2 * SCRIPT_COPY_BYTES_MAX},
                 {RECEIVER_LIVE, FRAME_REPORT, REPORT_BYTES_MAX + 1},
                 {RECEIVER_LIVE, FRAME_CANDIDATE, 2u << 20},
                 {SENDER_LIVE, FRAME_VOTE, 2u << 20},
                 {SENDER_LIVE, FRAME_TUNNEL_OPEN, TUNNEL_OPEN_BYTES_MAX + 1},
                 {SENDER_LIVE, FRAME_TUNNEL, TUNNEL_FRAME_BYTES_MAX + 1},
                 {SENDER_LIVE, FRAME_SETTING, 13 + 2 * SETTING_TEXT_BYTES},
                 {RECEIVER_LIVE, FRAME_FREQUENCIES, 1u << 20}};
    for (size_t i = 0; i < sizeof CASES / sizeof CASES[0]; i++) {
        struct fixture f;
        situation_open(&f, CASES[i].situation);
        announce(&f.x, CASES[i].type, CASES[i].payload_bytes);
        situation_assert_ended(&f, "are allowed");
        situation_close(&f);
    }
}

TEST(link_ends_at_the_header_of_an_undersized_frame)
{
    for (enum situation s = 0; s < SITUATIONS; s++) {
        for (enum frame_type type = FRAME_HELLO; type <= FRAME_TYPE_LAST; type++) {
            struct fixture f;
            if (type == FRAME_ACK_WANTED || type == FRAME_DIGESTS_WANTED)
                continue; /* which carry nothing */
            situation_open(&f, s);
            announce(&f.x, type, 1);
            situation_assert_ended(&f, "");
            situation_close(&f);
        }
    }
}

TEST(link_ends_at_a_damaged_frame)
{
    struct fixture f;
    situation_open(&f, RECEIVER_LIVE);
    frame_put_u64(peer_begin(&f.x), f.pair.now.wall_ms);
    frame_put_u16(&f.x.frame, 0);
    frame_put_u32(&f.x.frame, 0);
    frame_put_u32(&f.x.frame, 0);
    peer_end(&f.x, FRAME_HEARTBEAT);
    f.x.frame.data[FRAME_HEADER_BYTES] ^= 1;
    peer_feed(&f.x, buffer_bytes(&f.x.frame));
    situation_assert_ended(&f, "a frame of type 3 arrived damaged");
    situation_close(&f);
}

/* Every payload, cut short at every byte, in a frame that is right otherwise. */
TEST(link_ends_at_every_payload_that_is_cut_short)
{
    static const struct {
        enum situation situation;
        enum frame_type type;
    } CASES[] = {{RECEIVER_HELLO, FRAME_HELLO},        {SENDER_HELLO, FRAME_HELLO},
                 {SENDER_HELLO, FRAME_REFUSED},        {RECEIVER_LIVE, FRAME_HEARTBEAT},
                 {SENDER_LIVE, FRAME_MEMBERS},         {SENDER_HOLD, FRAME_STREAM},
                 {RECEIVER_LIVE, FRAME_GAP},           {RECEIVER_LIVE, FRAME_RECORDS},
                 {SENDER_LIVE, FRAME_DELTA_REQUEST},   {RECEIVER_DELTA, FRAME_DELTA_BEGIN},
                 {RECEIVER_LIVE, FRAME_DELTA_RECORDS}, {RECEIVER_LIVE, FRAME_DIGEST},
                 {RECEIVER_LIVE, FRAME_CANDIDATE},     {SENDER_LIVE, FRAME_VOTE},
                 {SENDER_LIVE, FRAME_TUNNEL_OPEN},     {SENDER_LIVE, FRAME_TUNNEL},
                 {RECEIVER_LIVE, FRAME_SETTING},       {RECEIVER_LIVE, FRAME_FREQUENCIES}};
    for (size_t i = 0; i < sizeof CASES / sizeof CASES[0]; i++) {
        struct fixture f, full;
        situation_open(&full, CASES[i].situation);
        send_frame(&full.x, CASES[i].type); /* for its bytes */
        struct bytes whole = buffer_bytes(&full.x.frame);
        for (size_t size = 0; FRAME_HEADER_BYTES + size < whole.size; size++) {
            /* Behind its prefix, a RECORDS frame may hold any number of records. */
            if (CASES[i].type == FRAME_RECORDS && size == FRAME_RECORDS_PREFIX_BYTES)
                continue;
            situation_open(&f, CASES[i].situation);
            buffer_append(peer_begin(&f.x), bytes_of(whole.data + FRAME_HEADER_BYTES, size));
            peer_send(&f.x, CASES[i].type);
            situation_assert_ended(&f, "");
            situation_close(&f);
        }
        situation_close(&full);
    }
}
