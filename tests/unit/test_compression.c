/* Compressed frames: they arrive whole however they are cut, and cost bounded memory and time. */
#include "situation.h"
#include "unit.h"

#include <zstd.h>

/* A node that receives, and the compressor of its peer. */
struct ends {
    struct fixture f;
    struct link sender;
};

static int set_up(void **state)
{
    struct ends *e = *state = calloc(1, sizeof *e);
    if (e == nullptr)
        return -1;
    situation_open(&e->f, RECEIVER_LIVE);
    e->sender.replica = &e->f.node->replica;
    e->sender.replica->config.link_compression = COMPRESSION_ON;
    e->sender.proven = e->sender.compression.is_accepted = true;
    buffer_init(&e->sender.out, &e->f.x.allocator);
    return 0;
}

static int tear_down(void **state)
{
    struct ends *e = *state;
    compression_close(&e->sender.compression);
    buffer_close(&e->sender.out);
    situation_close(&e->f);
    free(e);
    return 0;
}

static const uint8_t ZEROS[3 * COMPRESSION_PIECE_BYTES];

static void put_write(struct ends *e, uint64_t stamp, size_t value_bytes)
{
    struct buffer *out = &e->sender.out;
    struct record rec = {.key = bytes_text("k"),
                         .value = bytes_of(ZEROS, value_bytes),
                         .stamp = stamp,
                         .origin = PEER_ORIGIN};
    size_t begun = frame_begin(out);
    frame_put_u64(out, stamp - 1);
    frame_put_u64(out, stamp);
    record_encode(&rec, buffer_reserve(out, record_bytes(&rec)));
    buffer_added(out, record_bytes(&rec));
    frame_end(out, begun, FRAME_RECORDS);
}

static void deliver(struct ends *e, size_t size)
{
    peer_feed(&e->f.x, bytes_of(buffer_bytes(&e->sender.out).data, size));
    buffer_consume(&e->sender.out, size);
}

static void compress_and_deliver(struct ends *e)
{
    compression_apply(&e->sender);
    deliver(e, buffer_size(&e->sender.out));
}

static uint64_t merged(const struct ends *e)
{
    return vector_get(&e->f.node->replica.vector, PEER_ORIGIN);
}

FIXTURE_TEST(compression_mixes_with_plain_frames_and_may_be_cut_at_every_byte)
{
    struct ends *e = *state;
    for (uint64_t stamp = 1; stamp < 7; stamp += 2) {
        put_write(e, stamp, sizeof ZEROS);
        compression_apply(&e->sender);
        put_write(e, stamp + 1, 1);
        assert_true(buffer_size(&e->sender.out) < 1000);
        while (buffer_size(&e->sender.out) > 0)
            deliver(e, 1);
        assert_int_equal(merged(e), stamp + 1);
    }
}

FIXTURE_TEST(compression_expands_one_piece_in_a_turn_also_while_output_waits)
{
    struct ends *e = *state;
    struct link *l = &e->f.x.link;
    for (uint64_t stamp = 1; stamp <= 20; stamp++)
        put_write(e, stamp, COMPRESSION_PIECE_BYTES - 100);
    compress_and_deliver(e);
    l->unsent = 1;
    for (uint64_t turn = 1; turn <= 20; turn++) {
        assert_int_equal(merged(e), turn);
        assert_true(link_is_busy(l) && !link_wants_input(l));
        link_continue(l, e->f.x.now);
    }
    assert_true(!link_is_busy(l) && link_wants_input(l));
}

FIXTURE_TEST(compression_keeps_the_order_while_frames_wait_for_the_store)
{
    struct ends *e = *state;
    e->f.node->replica.request.paused = true;
    put_write(e, 1, 100);
    compress_and_deliver(e);
    peer_heartbeat(&e->f.x, nullptr);
    put_write(e, 2, 100);
    deliver(e, buffer_size(&e->sender.out));
    assert_int_equal(merged(e), 0);
    e->f.node->replica.request.paused = false;
    link_output(&e->f.x.link, e->f.x.now);
    assert_int_equal(merged(e), 2);
}

FIXTURE_TEST(compression_does_not_nest)
{
    struct ends *e = *state;
    size_t begun = frame_begin(&e->sender.out);
    buffer_append(&e->sender.out, bytes_of(ZEROS, 100));
    frame_end(&e->sender.out, begun, FRAME_COMPRESSED);
    compress_and_deliver(e);
    situation_assert_ended(&e->f, "out of place");
}

FIXTURE_TEST(compression_allows_no_plain_frame_within_an_inner_one)
{
    struct ends *e = *state;
    put_write(e, 1, 200);
    buffer_truncate(&e->sender.out, 100);
    compress_and_deliver(e);
    peer_heartbeat(&e->f.x, nullptr);
    situation_assert_ended(&e->f, "out of place");
}

static void send_zeros(struct peer *x, int window_log, size_t size)
{
    ZSTD_CCtx *encoder = ZSTD_createCCtx();
    ZSTD_inBuffer from = {ZEROS, size, 0};
    ZSTD_outBuffer to = {buffer_reserve(peer_begin(x), 100), 100, 0};
    ZSTD_CCtx_setParameter(encoder, ZSTD_c_windowLog, window_log);
    assert_int_equal(ZSTD_compressStream2(encoder, &to, &from, ZSTD_e_flush), 0);
    ZSTD_freeCCtx(encoder);
    buffer_added(&x->frame, to.pos);
    peer_send(x, FRAME_COMPRESSED);
}

FIXTURE_TEST(compression_refuses_a_larger_piece)
{
    struct ends *e = *state;
    send_zeros(&e->f.x, COMPRESSION_WINDOW_LOG, COMPRESSION_PIECE_BYTES + 1);
    situation_assert_ended(&e->f, "malformed");
}

FIXTURE_TEST(compression_refuses_a_larger_window)
{
    struct ends *e = *state;
    send_zeros(&e->f.x, COMPRESSION_WINDOW_LOG + 1, 1);
    situation_assert_ended(&e->f, "cannot be expanded");
}
