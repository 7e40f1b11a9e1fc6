/* `join` with a token for members, in and after a rotation. The member that has printed the token has checked the cluster. */
#include "rotation.h"

/* What the first machine says that has the token's password. */
struct token_members {
    bool accept;
    bool use_old_secrets;
};

static struct token_members ask_token_member(struct setup *s, const char *host, uint16_t port,
                                             bool of_any_shard)
{
    struct machine *m = setup_ask_port(s, host, port, of_any_shard);
    const struct token_members answer = {
        m->runs, m->answer == MACHINE_OUTDATES_TOKEN ||
                     rotation_of_info(buffer_bytes(&m->remote.info)).step == ROTATION_ACCEPTS};
    remote_close(&m->remote);
    return answer;
}

/* A firewall may admit other shards only to the leader ports. */
static struct token_members ask_token_members(struct setup *s)
{
    const struct shard_map *map = setup_carried_map(s);
    struct token_members answer = {};
    for (struct bytes rest = bytes_text(s->token.fields[JOIN_PEERS]);
         rest.size > 0 && !answer.accept;) {
        struct options_address a = {};
        if (address_read(address_take(&rest), &a))
            answer = ask_token_member(s, a.host, a.port, false);
    }
    for (uint32_t i = 0; map != nullptr && i < map->node_count && !answer.accept; i++)
        answer = ask_token_member(s, map->nodes[i].host, map->nodes[i].port, true);
    return answer;
}

static int refuse_outdated_token(const struct setup *s, const char *reason)
{
    return tool_fail(s->tool, STATUS_FAILED,
                     "%s; nothing was changed.\n`sudo simple-kv init --token` prints a current one "
                     "on any member",
                     reason);
}

/* Until step 2, the members dial with the old password, and a gateway may lack the new CA. */
static int join_as_new_member(struct setup *s, const struct setup_rotation *r)
{
    const bool seeks_seat = s->request.replaced != nullptr || s->request.is_added;
    if (seeks_seat && r->state.step == ROTATION_ACCEPTS && ask_token_members(s).use_old_secrets)
        return tool_fail(s->tool, STATUS_FAILED,
                         "the members do not use the secrets of this token yet; nothing was "
                         "changed.\nFirst run `simple-kv init --rotate 2` on each, with --force if "
                         "one is dead");
    return setup_join(s);
}

/* Nothing uses the secrets of step 1 yet, so those of another beginning may replace them. */
static bool is_later_rotation(const struct rotation *theirs, const struct rotation *own)
{
    return theirs->number > own->number || (theirs->number == own->number &&
                                            theirs->id != own->id && own->step == ROTATION_ACCEPTS);
}

static int follow_token(struct setup *s, const struct setup_rotation *r)
{
    join_token_init(&s->token);
    s->trusted = nullptr;
    int status = setup_recall_cluster(s);
    status = status != 0 ? status : setup_find_self(s);
    status = status != 0 ? status : rotation_take_step(s, r);
    status = status != 0 ? status : rotation_update_neighbor(s, r);
    if (status == 0 && !s->request.is_trial)
        rotation_name_next_step(r);
    return status;
}

/* `join` may still correct a machine that has neither met a member nor taken a write. */
int setup_rotate_or_join(struct setup *s)
{
    struct setup_rotation theirs = rotation_of_token(s), own = {};
    if (s->old.peer_count == 0 || s->old.password_file[0] == '\0' ||
        !setup_is_of(s, s->token.fields[JOIN_INSTALLATION]))
        return join_as_new_member(s, &theirs);
    if (rotation_recall(s, &own) != 0)
        return STATUS_FAILED;
    const bool is_unfinished = rotation_is_unfinished(&own.state);
    const bool is_settled = s->role == SETUP_MEMBER || setup_has_writes(s) || is_unfinished;
    if (is_settled && theirs.state.number < own.state.number && !setup_has_token_password(s))
        return refuse_outdated_token(s, "this token is from before a rotation");
    if (is_unfinished && theirs.state.id == own.state.id) {
        theirs.state.step = own.state.step > theirs.state.step ? own.state.step : theirs.state.step;
        return follow_token(s, &theirs);
    }
    if (!is_later_rotation(&theirs.state, &own.state) ||
        (!is_settled && !(s->node_runs && rotation_is_unfinished(&theirs.state))))
        return setup_join(s);
    /* Otherwise this member would cut itself off, for example with a token from before a recovery. */
    if (ask_token_members(s).accept)
        return follow_token(s, &theirs);
    return is_settled ? refuse_outdated_token(s, "no member accepts the password of this token")
                      : setup_join(s);
}
