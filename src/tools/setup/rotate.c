/* `init --rotate`: checks that the cluster is ready for a step, takes it on this member, and prints the tokens. */
#include "rotation.h"

#include "kv/client/users.h"

#include <inttypes.h>

#define ROTATE_REPORT_MS   2000u /* a step has reached the leader by then */
#define ROTATE_FAILOVER_MS 10000u /* the last step closes the links of a member */
#define ROTATE_RELOAD_MS   60000u
#define ROTATE_ASK_MS      250u

#define CATCH_UP "`simple-kv join`, with the token that `init --token` prints on another member"

/* --- taking a step ---------------------------------------------------------------------------- */

/* The node shows a step only when the files are in effect. Until then, it may have any of the certificates. */
static int await_step(struct setup *s, const struct setup_rotation *r)
{
    const uint64_t end_ms = upstream_clock_ms() + ROTATE_RELOAD_MS;
    struct remote *node = &s->self->remote;
    struct waiting waiting = {};
    if (r->ca[0] != '\0' && rotation_has_ca(s))
        s->trusted = setup_as_file(s, setup_text(s, "%s%s", r->ca, r->old_cas));
    for (setup_ask(s, s->self); upstream_clock_ms() < end_ms;) {
        const struct rotation shown = rotation_of_info(buffer_bytes(&node->info));
        if (shown.id == r->state.id && shown.step == r->state.step)
            return 0;
        waiting_sleep(&waiting, ROTATE_ASK_MS, "the node", "it has yet to read the new files");
        if (s->self->answer != MACHINE_READY || node->status != 0) {
            setup_ask(s, s->self);
            continue;
        }
        remote_query(node, "INFO everything");
        if (node->status == 0 && remote_field(node, "rotation_step").size == 0)
            return tool_fail(s->tool, STATUS_FAILED,
                             "the files are written, but the node runs a version that cannot "
                             "rotate; restart it with this version, and repeat this command");
    }
    return tool_fail(s->tool, STATUS_FAILED,
                     "the files are written, but the node does not use them; read its log, and "
                     "repeat this command");
}

int rotation_take_step(struct setup *s, const struct setup_rotation *r)
{
    if (rotation_has_ca(s) && r->ca_key[0] == '\0')
        return tool_fail(s->tool, STATUS_FAILED,
                         "the rotation lacks the key of a new CA, which this member needs; nothing "
                         "was changed. Begin it on this machine, with `init --rotate --force`");
    if (rotation_plan_step(s, r) != 0 || setup_save(s) != 0)
        return STATUS_FAILED;
    if (s->request.is_trial)
        return 0;
    if (!s->node_runs)
        return setup_restart(s);
    return s->request.dir == nullptr && setup_reload(s) != 0 ? STATUS_FAILED : await_step(s, r);
}

void rotation_name_next_step(const struct setup_rotation *r)
{
    if (r->state.step == ROTATION_ACCEPTS)
        tool_say("This member has taken step 1 of 3: it accepts the old and the new secrets.\n"
                 "Next, once all members and gateways have: `sudo simple-kv init --rotate 2` on "
                 "each member.");
    else if (r->state.step == ROTATION_USES)
        tool_say("This member has taken step 2 of 3: it uses the new secrets.\n"
                 "Next, once all members have: `sudo simple-kv init --rotate 3` on each member.");
    else
        tool_say("This member has taken step 3 of 3: it refuses the old secrets.\n"
                 "Once all members and gateways have, `simple-kv status` no longer shows the "
                 "rotation.");
}

/* --- init --rotate ---------------------------------------------------------------------------- */

static int check_may_begin(struct setup *s)
{
    char error[ACCESS_ERROR_BYTES];
    struct passwords own = {};
    const char *text = "";
    if (join_token_has(&s->token, JOIN_KEY))
        return tool_fail(s->tool, STATUS_FAILED,
                         "the members share one certificate, which has no CA to replace; first "
                         "see " SETUP_WAY_TO_CA);
    if (!join_token_has(&s->token, JOIN_INSTALLATION))
        return tool_fail(s->tool, STATUS_FAILED,
                         "this member has no installation id, by which it would recognize the new "
                         "token; first run `simple-kv init --update` on each member");
    if (setup_read_file(s, s->old.password_file, &text) != 0)
        return STATUS_FAILED;
    if (passwords_read(&own, bytes_text(text), error) && own.count + own.none > 1)
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s has two lines, and a node accepts no third; first remove the one "
                         "that is not in use, on all members",
                         s->old.password_file);
    return 0;
}

static int make_secrets(struct setup *s, struct setup_rotation *r)
{
    r->password = setup_random_hex(s, JOIN_PASSWORD_DIGITS);
    r->state = (struct rotation){.number = r->state.number + 1,
                                 .step = ROTATION_ACCEPTS,
                                 .id = rotation_mark_of(r->password)};
    r->old_cas = r->ca = r->ca_key = "";
    if (!rotation_has_ca(s))
        return 0;
    r->old_cas = x509_certificates(s, s->token.fields[JOIN_CERTIFICATE]);
    r->ca_key = x509_make_key(s);
    r->ca = r->ca_key != nullptr ? x509_make_authority(s, r->ca_key) : nullptr;
    if (r->old_cas == nullptr || r->ca == nullptr)
        return tool_fail(s->tool, STATUS_FAILED,
                         "OpenSSL cannot read %s, or make a new CA; nothing was changed",
                         setup_path(s, SETUP_TRUSTED_FILE));
    r->state.both_cas = rotation_mark_of(rotation_trusted(s, r));
    return 0;
}

static struct rotation_roll await_roll(struct setup *s, const struct rotation *own, bool is_due)
{
    const struct shard_map *map = setup_ask_for_map(s, s->self);
    const uint64_t begin_ms = upstream_clock_ms();
    struct waiting waiting = {};
    for (;;) {
        const struct rotation_roll roll = rotation_call_roll(s, map, own, s->request.step);
        const uint64_t patience_ms = roll.may_heal ? ROTATE_FAILOVER_MS : ROTATE_REPORT_MS;
        if (roll.missing[0] == '\0' || !is_due || s->request.is_forced ||
            upstream_clock_ms() >= begin_ms + patience_ms)
            return roll;
        waiting_sleep(&waiting, ROTATE_ASK_MS, "the other machines", "not all are ready");
    }
}

/* is_due: this member has yet to take the step. */
static int check_cluster_is_ready(struct setup *s, const struct rotation *own, bool is_due)
{
    const uint64_t step = s->request.step;
    const struct rotation_roll roll = await_roll(s, own, is_due);
    if (roll.ahead != nullptr && !s->request.is_forced)
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s has begun a rotation that this member lacks; nothing was changed.\n"
                         "Here, run " CATCH_UP ". If you have not begun it, add --force",
                         roll.ahead);
    if (step > ROTATION_ACCEPTS && own->number == 0)
        return tool_fail(s->tool, STATUS_FAILED,
                         "no rotation has begun; step 1 is `simple-kv init --rotate`");
    if (is_due && roll.missing[0] != '\0' && !s->request.is_forced)
        return tool_fail(s->tool, STATUS_FAILED,
                         "it is too early for step %" PRIu64 "; nothing was changed:%s\n"
                         "To go on without these, add --force. A member catches up with " CATCH_UP,
                         step, roll.missing);
    if (is_due && roll.missing[0] != '\0')
        tool_warn(s->tool,
                  "going on without these:%s\nA member catches up with " CATCH_UP
                  ". A gateway needs the token of step 3",
                  roll.missing);
    if (step != ROTATION_USES)
        tool_say("A thief of the old token may have added members, users or passwords. Check "
                 "these, and remove strangers with `simple-kv forget` or ACL DELUSER:%s",
                 roll.access);
    return 0;
}

static void advise_clients(struct setup *s, const struct setup_rotation *r)
{
    tool_say("Applications behind a gateway keep their URL.");
    if (r->ca[0] != '\0')
        tool_say("Before step 2, direct clients need the new CA: give them %s, which has both.",
                 setup_path(s, SETUP_TRUSTED_FILE));
    else if (s->old.tls_cert[0] != '\0')
        tool_say("Your own certificates stay; no token has their keys.");
    tool_say("Before step 3, jobs that use the cluster password need the new one. It works once "
             "all members have taken step 1, and is the %s line of %s.",
             r->state.step == ROTATION_ACCEPTS ? "second" : "first", s->old.password_file);
    if (s->old.client_password_file[0] != '\0')
        tool_warn(s->tool, "the old token also has the passwords in %s; replace them yourself",
                  s->old.client_password_file);
}

static int print_rotation_tokens(struct setup *s, const struct setup_rotation *r)
{
    if (r->state.step == ROTATION_DROPS) {
        tool_say("Store this token away from these machines, in place of the old one. `init "
                 "--token --gateway --again` renews a stored gateway token.");
        s->token.fields[JOIN_CERTIFICATE] = r->ca;
        s->token.fields[JOIN_CA_KEY] = r->ca_key;
    } else {
        advise_clients(s, r);
        tool_say("On each other member, of all shards, run `sudo simple-kv join`, and paste this "
                 "token. Keep it secret:");
    }
    const int status = setup_print_recalled_token(s);
    return status != 0 || r->ca[0] == '\0' ? status : rotation_print_gateway_token(s, r);
}

/* Only step 1 begins another rotation, and a repeated step changes nothing. */
static int choose_step(struct setup *s, struct setup_rotation *r)
{
    const uint64_t step = s->request.step;
    const bool is_unfinished = rotation_is_unfinished(&r->state);
    const bool begins = step == ROTATION_ACCEPTS && !is_unfinished;
    if (is_unfinished && r->password[0] == '\0')
        return tool_fail(s->tool, STATUS_FAILED, "%s lacks the new password; run " CATCH_UP,
                         s->old.password_file);
    if (is_unfinished && step > r->state.step + 1)
        return tool_fail(s->tool, STATUS_FAILED,
                         "it is too early for step 3; nothing was changed. First run `simple-kv "
                         "init --rotate 2` on each member");
    const bool is_next = is_unfinished && step > r->state.step;
    int status = begins ? check_may_begin(s) : 0;
    status = status != 0 ? status : setup_ask_own_node(s);
    if (r->state.step == ROTATION_USES && r->ca[0] != '\0') /* no thief may get the new password */
        s->trusted = setup_as_file(s, r->ca);
    status = status != 0 ? status : check_cluster_is_ready(s, &r->state, begins || is_next);
    if (status == 0 && is_next)
        r->state.step = step;
    return status != 0 || !begins ? status : make_secrets(s, r);
}

int setup_rotate(struct setup *s)
{
    struct setup_rotation r = {};
    int status = setup_recall_cluster(s);
    status = status != 0 ? status : setup_find_self(s);
    status = status != 0 ? status : rotation_recall(s, &r);
    status = status != 0 ? status : choose_step(s, &r);
    /* After the rotation, the operator may have replaced the password by hand. */
    if (status == 0 && r.password[0] != '\0' &&
        (rotation_is_unfinished(&r.state) || s->request.step == ROTATION_DROPS))
        status = rotation_take_step(s, &r);
    if (status != 0 || s->request.is_trial)
        return status;
    status = s->request.step != ROTATION_USES ? print_rotation_tokens(s, &r) : 0;
    status = status != 0 ? status : rotation_update_neighbor(s, &r);
    if (status == 0)
        rotation_name_next_step(&r);
    return status;
}
