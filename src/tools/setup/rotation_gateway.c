/* The steps of a rotation on a gateway's machine. A gateway keeps its login, so only the CAs that it trusts change. */
#include "rotation.h"

#include "kv/server/socket.h"

int rotation_print_gateway_token(struct setup *s, const struct setup_rotation *r)
{
    struct join_token token;
    join_token_init(&token);
    token.fields[JOIN_CERTIFICATE] = r->ca;
    token.settings[token.setting_count++] = rotation_as_setting(s, r);
    tool_say("On each machine with a gateway but no member, run `sudo simple-kv join`, and paste "
             "this token. It has only certificates:");
    return join_token_print_to(stderr, s->tool, &token);
}

/* Sets is_found if the configuration is that of a gateway of this cluster. A gateway that has dropped the old CA never takes
 * it back. */
static int update_gateway(struct setup *s, const struct setup_rotation *r, bool *is_found)
{
    const char *path = setup_path(s, SETUP_TRUSTED_FILE), *trusted = "";
    if (s->role != SETUP_GATEWAY || strcmp(s->old.gateway.ca, path) != 0)
        return 0;
    if (setup_read_file(s, path, &trusted) != 0)
        return STATUS_FAILED;
    const bool has_old = x509_have_one_in_common(s, trusted, r->old_cas);
    if (!has_old && !x509_have_one_in_common(s, trusted, r->ca))
        return 0;
    *is_found = true;
    s->file_count = 0;
    if ((has_old && setup_plan_file(s, path, rotation_trusted(s, r), 0644) != 0) ||
        setup_save(s) != 0)
        return STATUS_FAILED;
    return s->request.dir == nullptr && socket_port_is_taken(s->old.bind, s->old.port)
               ? setup_reload(s)
               : 0;
}

static int update_second_gateway(struct setup *s, const struct setup_rotation *r, bool *is_found)
{
    if (s->request.dir != nullptr)
        return 0;
    return setup_load_second_service(s) != 0 ? STATUS_FAILED : update_gateway(s, r, is_found);
}

int rotation_update_neighbor(struct setup *s, const struct setup_rotation *r)
{
    bool is_found = false;
    return update_second_gateway(s, r, &is_found);
}

int setup_rotate_gateways(struct setup *s)
{
    const struct setup_rotation r = rotation_of_token(s);
    bool is_found = false;
    if (update_gateway(s, &r, &is_found) != 0 || update_second_gateway(s, &r, &is_found) != 0)
        return STATUS_FAILED;
    if (!is_found)
        return tool_fail(s->tool, STATUS_FAILED,
                         "this token only changes the CA of a gateway, and `join` has set up none "
                         "of that cluster here; nothing was changed.\nA member needs the token of "
                         "`init --token`, and a new gateway that of `init --token --gateway`");
    if (s->request.is_trial)
        return 0;
    if (s->request.dir != nullptr)
        tool_say("A running gateway reads the file within 10 s.");
    tool_say(r.state.step == ROTATION_DROPS
                 ? "This machine has taken the last step: its gateway trusts only the new CA."
                 : "This machine has taken step 1 of 3. Next, once all machines have: `sudo "
                   "simple-kv init --rotate 2` on each member. Step 3 prints the next token for "
                   "this machine.");
    return 0;
}
