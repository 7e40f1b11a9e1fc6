/* Makes the checkpoints of the sessions that this node runs. */
#include "route_internal.h"

#include "kv/base/check.h"
#include "kv/leader/bypass.h"

struct oplog_position checkpoints_position(const struct clients *clients)
{
    const struct oplog *log = &clients->replica->log;
    return log->term != 0 ? (struct oplog_position){log->term, log->last} : log->merged;
}

uint64_t checkpoints_input(const struct route *r)
{
    const struct session *s = r->session;
    uint64_t input = r->input - buffer_size(&s->in) -
                     (s->job != nullptr && s->job->waits ? r->blocked_bytes : 0);
    /* The offset never goes back. An entrance chooses where it begins, so it may wrap around. */
    CHECK(!r->has_checkpoints || !r->has_told || input - r->told.input <= INT64_MAX);
    return input;
}

enum obstacle checkpoints_obstacle(const struct route *r)
{
    const struct session *s = r->session;
    if (s->closing || s->killed || s->failed || s->input_ended)
        return OBSTACLE_ENDED;
    /* Its position may pass the bypass while such input waits behind a blocked command. */
    if (r->receipts.may_lack_publish && r->input - buffer_size(&s->in) < r->repeated)
        return OBSTACLE_DOUBT;
    enum obstacle obstacle = session_state_obstacle(s);
    return obstacle == OBSTACLE_NONE && route_is_in_command(s) ? OBSTACLE_UNFINISHED : obstacle;
}

/* After CLIENT REPLY OFF, no reply waits for the confirmation. Even a command that has changed nothing needs one: the next
 * leader may have other data. */
bool checkpoints_are_true(const struct route *r)
{
    return !r->was_silent && r->silent.bytes == 0;
}

void checkpoints_make(struct route *r, bool is_final)
{
    struct session *s = r->session;
    struct checkpoint_news *news = &r->checkpoint;
    CHECK(r->state == ROUTE_LED);
    if (!checkpoints_are_true(r))
        return;
    session_state_write_news(s, news);
    s->failed = s->failed || buffer_failed(&news->state);
    news->is_set = r->has_told = true;
    news->point = r->told = (struct checkpoint){
        .input = checkpoints_input(r),
        .output = r->output + buffer_size(&s->out),
        .position = is_final ? bypass_final_position(s->clients->mesh, s->clients->routes_position)
                             : checkpoints_position(s->clients),
        .state = session_state_number(s),
        .obstacle = checkpoints_obstacle(r),
        .is_final = is_final,
        .tracks = session_state_tracks(s)};
}

void checkpoints_hand_over(struct route *r)
{
    struct checkpoint_news *next = &r->tunnel->checkpoint;
    CHECK(r->checkpoint.is_set && r->session->is_guest);
    CHECK(r->checkpoint.point.is_final || r->checkpoint.point.output == r->output);
    checkpoint_news_move(next, &r->checkpoint);
    if (buffer_failed(&next->state)) {
        next->is_set = false;
        r->session->failed = true;
    }
}

static bool is_quiet(const struct route *r)
{
    return r->state == ROUTE_LED && r->older.bytes == 0 && buffer_size(&r->session->out) == 0 &&
           !route_is_in_command(r->session) && checkpoints_are_true(r) &&
           election_has_led_since(&r->session->clients->mesh->election, r->began);
}

bool checkpoints_catch_up(struct route *r)
{
    CHECK(r->has_checkpoints && buffer_size(&r->tunnel->out) == 0);
    if (!is_quiet(r))
        return false;
    if (r->has_told && r->told.input == checkpoints_input(r) && r->told.output == r->output &&
        r->told.obstacle == checkpoints_obstacle(r) &&
        r->told.state == session_state_number(r->session))
        return true;
    checkpoints_make(r, false);
    checkpoints_hand_over(r);
    r->tunnel->awaits_room = true;
    tunnel_send(r->tunnel);
    return false;
}
