#include "entrance.h"

#include "kv/peer/greeting.h"

static void end_init(struct entrance_end *end, bool at_leader)
{
    static struct allocator wire;
    wire = allocator_of_c_library();
    failing_allocator_init(&end->memory);
    buffer_init(&end->out, &wire);
    list_init(&end->changed);
    tunnels_init(&end->carrier, &end->out, &end->changed, at_leader);
    end->carrier.allocator = &end->memory.allocator;
}

static void end_close(struct entrance_end *end)
{
    tunnels_cut_all(&end->carrier);
    buffer_close(&end->out);
    assert_int_equal(end->memory.live, 0);
}

void entrance_init(struct entrance *e)
{
    *e = (struct entrance){.now = {.mono_ms = 1000000}};
    end_init(&e->here, false);
    end_init(&e->leader, true);
    buffer_init(&e->replies, e->here.out.allocator);
    passage_init(&e->passage, &e->here.memory.allocator, &e->counts, 1);
}

static void release_guest(struct entrance *e)
{
    if (e->guest != nullptr && e->leader.carrier.link == nullptr)
        tunnel_release(e->guest);
    e->guest = nullptr;
}

void entrance_close(struct entrance *e)
{
    passage_close(&e->passage, true);
    release_guest(e);
    buffer_close(&e->replies);
    end_close(&e->here);
    end_close(&e->leader);
}

void entrance_reset(struct entrance *e)
{
    entrance_close(e);
    entrance_init(e);
    entrance_connect(e, ENTRANCE_TERM);
}

/* --- the carrier --- */

static int read_frame(struct entrance *e, struct tunnels *to, enum frame_type type,
                      struct frame_reader *payload)
{
    if (type == FRAME_PROGRESS)
        return tunnels_read_progress(to, payload);
    if (type == FRAME_TUNNEL)
        return tunnels_read(to, payload);
    assert_int_equal(tunnels_read_open(to, payload, &e->guest), 0);
    if (to->link == nullptr) /* otherwise a real leader takes the tunnel */
        e->guest->owner = e;
    return 0;
}

static void deliver(struct entrance *e, struct entrance_end *from, struct entrance_end *to)
{
    enum frame_type type;
    struct frame_reader payload;
    enum entrance_flow flow = from == &e->leader ? e->flow : OUTPUT_ARRIVES;
    while (flow != OUTPUT_IS_STUCK && tunnels_have_output(&from->carrier))
        tunnels_step(&from->carrier, e->now.wall_ms);
    if (flow != OUTPUT_ARRIVES)
        return;
    struct bytes rest = buffer_bytes(&from->out);
    while (greeting_take_frame(&rest, &type, &payload) > 0)
        assert_int_equal(read_frame(e, &to->carrier, type, &payload), 0);
    buffer_close(&from->out);
}

void entrance_deliver(struct entrance *e)
{
    do {
        deliver(e, &e->leader, &e->here);
        deliver(e, &e->here, &e->leader);
    } while (e->flow != OUTPUT_IS_STUCK && tunnels_have_output(&e->leader.carrier));
}

void entrance_open(struct entrance *e, uint64_t term, struct oplog_position committed)
{
    assert_true(passage_open(&e->passage, e->now, &e->here.carrier, term, committed));
    e->passage.tunnel->owner = e;
    strcpy(e->passage.tunnel->client, "10.0.1.1:1");
    strcpy(e->passage.tunnel->entrance, "10.0.0.1:6379");
}

void entrance_connect(struct entrance *e, uint64_t term)
{
    entrance_open(e, term, (struct oplog_position){term, 1});
    entrance_deliver(e);
}

struct ticket entrance_ticket(const struct entrance *e)
{
    return ticket_read(&(struct frame_reader){.rest = buffer_bytes(&e->guest->ticket)});
}

void entrance_assert_closed(const struct entrance *e, enum obstacle obstacle)
{
    assert_int_equal(e->passage.state, PASSAGE_ENDED);
    for (enum obstacle o = OBSTACLE_NONE; o < OBSTACLES; o++)
        assert_int_equal(e->counts.closed[o], o == obstacle && o != OBSTACLE_NONE);
}

/* --- the client --- */

void entrance_send(struct entrance *e, const char *text)
{
    assert_true(passage_send(&e->passage, e->now, bytes_text(text)));
}

void entrance_send_zeros(struct entrance *e, size_t size)
{
    static uint8_t zeros[PASSAGE_KEPT_BYTES + 1];
    assert_true(size <= sizeof zeros && passage_send(&e->passage, e->now, bytes_of(zeros, size)));
}

/* --- the leader --- */

static void receive(struct entrance *e)
{
    entrance_deliver(e);
    passage_receive(&e->passage, e->now, &e->replies, true);
}

void entrance_reply(struct entrance *e, const char *replies)
{
    buffer_append(&e->guest->out, bytes_text(replies));
    tunnel_send(e->guest);
    receive(e);
}

void entrance_answer(struct entrance *e, const char *replies, struct checkpoint point)
{
    e->guest->checkpoint.point = point;
    e->guest->checkpoint.is_set = true;
    entrance_reply(e, replies);
}

void entrance_end_guest(struct entrance *e)
{
    release_guest(e);
    receive(e);
}

void entrance_yield(struct entrance *e)
{
    e->guest->yields = true;
    entrance_end_guest(e);
}

void entrance_cut(struct entrance *e)
{
    tunnels_cut_all(&e->here.carrier);
    tunnels_cut_all(&e->leader.carrier);
    buffer_close(&e->leader.out);
    e->flow = OUTPUT_ARRIVES;
}

void entrance_lose_leader(struct entrance *e)
{
    entrance_cut(e);
    entrance_end_guest(e);
}
