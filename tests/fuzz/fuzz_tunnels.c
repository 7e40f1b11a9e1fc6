/* The frames of tunnels and of a gateway's connection, at each end that reads them: whatever they are, the end survives them,
 * and its memory is bounded. Unlike in fuzz_peer.c, a node leads, so tickets are judged and commands run. */
#include "input.h"
#include "repair.h"
#include "tunnel_ends.h"

#include "kv/peer/link.h"

#include <stdlib.h>

#define RAW          0x80u /* checksums stay as they are */
#define TIME_PASSES  0x40u
#define MEMORY_FAILS 0x20u
#define MEMORY_BYTES (64u << 20)

static void feed(struct tunnel_ends *e, struct bytes bytes)
{
    struct rig_wire *wire = &e->rig.wires[0];
    struct link *link = nullptr;
    if (e->end == END_LEADER_OF_PEER)
        link = pair_link(&e->pair, 0, 1, LINK_SENDER);
    else if (e->end == END_FOLLOWER)
        link = pair_link(&e->pair, 1, 0, LINK_RECEIVER);
    else if (e->end != END_LEADER_OF_GATEWAY)
        gateway_carrier_read(&e->rig.gateway->carriers[0], e->pair.now, bytes);
    else if (wire->has_session && session_wants_input(&wire->session))
        session_read(&wire->session, e->pair.now, bytes);
    if (link != nullptr)
        link_read(link, e->pair.now, bytes);
}

/* What the leader answers to a gateway that is made up must not reach the real one. */
static void take_turns(struct tunnel_ends *e)
{
    struct rig_wire *wire = &e->rig.wires[0];
    for (int turn = 0; turn < 4; turn++) {
        rig_turn(&e->rig);
        if (e->end == END_LEADER_OF_GATEWAY && wire->has_session)
            buffer_close(node_reply(e->pair.nodes[0].node, &wire->session, e->pair.now));
        if (tunnel_ends_are_peers(e))
            buffer_close(node_reply(e->pair.nodes[1].node, &e->visitor.session, e->pair.now));
    }
}

static void pass(struct tunnel_ends *e)
{
    for (uint64_t ms = 0; ms < NODE_TICK_MS; ms += PAIR_STEP_MS)
        pair_tick(&e->pair);
    take_turns(e);
}

/* Replies come before the first frame of a node. A peer is trusted with the log, so it sends only the frames of tunnels here. */
static void repair(const struct tunnel_ends *e, struct bytes from, struct buffer *out)
{
    const uint8_t *end;
    struct frame frame;
    while (e->end == END_ASKING_GATEWAY && from.size > 0 && frame_header(from, &frame) < 0 &&
           (end = memchr(from.data, '\n', from.size)) != nullptr) {
        buffer_append(out, bytes_of(from.data, (size_t)(end + 1 - from.data)));
        from = bytes_after(from, (size_t)(end + 1 - from.data));
    }
    repair_frames(from, out);
    for (from = buffer_bytes(out); tunnel_ends_are_peers(e) && from.size > 0;) {
        if (frame_header(from, &frame) != 1 ||
            frame.payload_bytes > from.size - FRAME_HEADER_BYTES ||
            (frame.type != FRAME_TUNNEL_OPEN && frame.type != FRAME_TUNNEL &&
             frame.type != FRAME_PROGRESS)) {
            buffer_truncate(out, buffer_size(out) - from.size);
            return;
        }
        from = bytes_after(from, FRAME_HEADER_BYTES + frame.payload_bytes);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct tunnel_ends e;
    struct allocator allocator = allocator_of_c_library();
    struct buffer frames;
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    tunnel_ends_open(&e, in.choices);
    buffer_init(&frames, &allocator);
    if ((in.choices & RAW) == 0 || tunnel_ends_are_peers(&e)) {
        repair(&e, in.rest, &frames);
        in.rest = buffer_bytes(&frames);
    }
    e.rig.stalled[0] = true;
    fuzz_limit(&e.pair.allocator, MEMORY_BYTES);
    if ((in.choices & MEMORY_FAILS) != 0 && e.pair.size == 1)
        failing_allocator_arm(&e.pair.allocator, 1 + random_below(&in.random, 40));
    while (in.rest.size > 0) {
        uint8_t *piece = fuzz_piece(&in, &size);
        feed(&e, bytes_of(piece, size));
        free(piece);
        take_turns(&e);
        if ((in.choices & TIME_PASSES) != 0)
            pass(&e);
    }
    failing_allocator_disarm(&e.pair.allocator);
    /* The gateway takes what it has got to its next carrier. */
    if (e.end == END_GATEWAY) {
        gateway_carrier_close(&e.rig.gateway->carriers[0], e.pair.now, "the input has ended");
        e.rig.wires[0].is_open = e.rig.stalled[0] = false;
    }
    pass(&e);
    pass(&e);
    tunnel_ends_close(&e);
    buffer_close(&frames);
    return 0;
}
