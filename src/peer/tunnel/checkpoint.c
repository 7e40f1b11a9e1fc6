/* The bytes of checkpoints and tickets: "Tunnels" in docs/internals/wire.md. */
#include "kv/peer/checkpoint.h"

#define POINT_IS_FINAL 0x100u /* the lower byte is the obstacle */

/* A tracker has OBSTACLE_OBSERVER in the lower byte, and its real obstacle in the bits above this flag. */
#define POINT_TRACKS        0x200u
#define POINT_TRACKER_SHIFT 10u
static_assert(OBSTACLES <= 1u << (16 - POINT_TRACKER_SHIFT),
              "the obstacle of a tracker has 6 bits");

static const char *const OBSTACLE_NAMES[OBSTACLES] = {
    [OBSTACLE_NONE] = "none",
    [OBSTACLE_TRANSACTION] = "transaction",
    [OBSTACLE_UNFINISHED] = "unfinished",
    [OBSTACLE_NEWEST_ENTRY] = "xread",
    [OBSTACLE_OBSERVER] = "observer",
    [OBSTACLE_STATE] = "state",
    [OBSTACLE_INPUT] = "long_input",
    [OBSTACLE_REPLY] = "long_reply",
    [OBSTACLE_DOUBT] = "doubt",
    [OBSTACLE_LOGIN] = "login",
    [OBSTACLE_SCRIPT] = "script",
    [OBSTACLE_REPEAT] = "admin",
    [OBSTACLE_MESSAGE] = "message",
    [OBSTACLE_VERSION] = "version",
    [OBSTACLE_NO_LEADER] = "no_leader",
    [OBSTACLE_NO_ROOM] = "no_room",
    [OBSTACLE_ENDED] = "ended",
    [OBSTACLE_CRASHES] = "two_crashes",
};

const char *obstacle_name(enum obstacle obstacle)
{
    return OBSTACLE_NAMES[obstacle];
}

void checkpoint_put(struct buffer *out, const struct checkpoint *point)
{
    uint8_t *at = buffer_reserve(out, CHECKPOINT_BYTES);
    if (at == nullptr)
        return;
    put_u64(at, point->input);
    put_u64(at + 8, point->output);
    put_u64(at + 16, point->position.term);
    put_u64(at + 24, point->position.stamp);
    put_u32(at + 32, point->state);
    unsigned bits = point->obstacle;
    if (point->tracks)
        bits = OBSTACLE_OBSERVER | POINT_TRACKS | bits << POINT_TRACKER_SHIFT;
    put_u16(at + 36, (uint16_t)(bits | (point->is_final ? POINT_IS_FINAL : 0)));
    buffer_added(out, CHECKPOINT_BYTES);
}

/* A later version may know more obstacles. */
struct checkpoint checkpoint_read(struct frame_reader *from)
{
    if (from->rest.size < CHECKPOINT_BYTES) {
        from->failed = true;
        return (struct checkpoint){};
    }
    const uint8_t *at = from->rest.data;
    from->rest = bytes_after(from->rest, CHECKPOINT_BYTES);
    const unsigned bits = get_u16(at + 36);
    const bool tracks = (bits & POINT_TRACKS) != 0;
    const unsigned obstacle = tracks ? bits >> POINT_TRACKER_SHIFT : at[36];
    return (struct checkpoint){.input = get_u64(at),
                               .output = get_u64(at + 8),
                               .position = {get_u64(at + 16), get_u64(at + 24)},
                               .state = get_u32(at + 32),
                               .obstacle =
                                   obstacle < OBSTACLES ? (enum obstacle)obstacle : OBSTACLE_STATE,
                               .is_final = (bits & POINT_IS_FINAL) != 0,
                               .tracks = tracks};
}

void checkpoint_news_move(struct checkpoint_news *into, struct checkpoint_news *from)
{
    if (from->replaces) {
        buffer_move(&into->state, &from->state);
    } else if (buffer_size(&from->state) > 0) {
        buffer_append(&into->state, buffer_bytes(&from->state));
        buffer_close(&from->state);
    }
    into->point = from->point;
    into->replaces = into->replaces || from->replaces;
    into->is_set = true;
    from->replaces = from->is_set = false;
}

void ticket_put(struct buffer *out, const struct ticket *ticket)
{
    frame_put_u64(out, ticket->term);
    frame_put_u64(out, ticket->id);
    if (!ticket->resumes)
        return;
    checkpoint_put(out, &ticket->point);
    frame_put_u64(out, ticket->output);
    frame_put_u64(out, ticket->doubt_term);
    frame_put_u64(out, ticket->repeated);
    frame_put_u32(out, ticket->waited_ms);
    buffer_append(out, ticket->state);
}

struct ticket ticket_read(struct frame_reader *from)
{
    struct ticket ticket = {.term = frame_read_u64(from)};
    ticket.id = frame_read_u64(from);
    ticket.resumes = from->rest.size > 0;
    if (!ticket.resumes)
        return ticket;
    ticket.point = checkpoint_read(from);
    ticket.output = frame_read_u64(from);
    ticket.doubt_term = frame_read_u64(from);
    ticket.repeated = frame_read_u64(from);
    ticket.waited_ms = frame_read_u32(from);
    ticket.state = from->rest;
    from->rest = bytes_of(nullptr, 0);
    return ticket;
}
