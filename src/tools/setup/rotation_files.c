/* The state and the secrets of a rotation, in a member's files and in tokens. */
#include "rotation.h"

#include "kv/client/users.h"

#include <inttypes.h>
#include <openssl/sha.h>

uint64_t rotation_mark_of(const char *text)
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    SHA256((const uint8_t *)text, strlen(text), digest);
    return rotation_mark(digest);
}

bool rotation_has_ca(struct setup *s)
{
    const char *own = "";
    return strcmp(s->old.tls_cert, setup_path(s, SETUP_MACHINE_FILE)) == 0 &&
           setup_read_file(s, s->old.tls_cert, &own) == 0 &&
           (own[0] == '\0' || x509_is_generated(own));
}

static struct setup_rotation parse_rotation(const char *text)
{
    const char *end = strchr(text, '\n');
    return (struct setup_rotation){.state = rotation_read(bytes_text(text)),
                                   .old_cas = end != nullptr ? end + 1 : "",
                                   .password = "",
                                   .ca = "",
                                   .ca_key = ""};
}

/* Sets the member's password that has this mark, and its first one that has another. */
static int split_passwords(struct setup *s, uint64_t id, const char **marked, const char **other)
{
    char error[ACCESS_ERROR_BYTES];
    struct passwords own = {};
    const char *text = "";
    *marked = *other = "";
    if (setup_read_file(s, s->old.password_file, &text) != 0)
        return STATUS_FAILED;
    if (!passwords_read(&own, bytes_text(text), error))
        return tool_fail(s->tool, STATUS_FAILED, "correct %s first: %s", s->old.password_file,
                         error);
    for (uint32_t i = own.count; i-- > 0;) {
        const char *password = setup_copy(s, own.list[i]);
        *(rotation_mark_of(password) == id ? marked : other) = password;
    }
    return 0;
}

int rotation_recall(struct setup *s, struct setup_rotation *r)
{
    const char *text = "", *other = "";
    const int status = setup_read_file(s, setup_path(s, ROTATION_FILE), &text);
    *r = parse_rotation(text);
    if (status != 0 || r->state.number == 0)
        return status;
    if (rotation_has_ca(s)) {
        if (setup_read_file(s, setup_path(s, SETUP_TRUSTED_FILE), &text) != 0 ||
            setup_read_file(s, setup_path(s, SETUP_CA_KEY_FILE), &r->ca_key) != 0)
            return STATUS_FAILED;
        r->ca = x509_first(s, text);
    }
    return split_passwords(s, r->state.id, &r->password, &other);
}

struct setup_rotation rotation_of_token(const struct setup *s)
{
    const struct join_setting *setting = join_token_setting(&s->token, JOIN_ROTATION);
    struct setup_rotation r = parse_rotation(setting != nullptr ? setting->content : "");
    r.password = s->token.fields[JOIN_PASSWORD];
    r.ca = s->token.fields[JOIN_CERTIFICATE];
    r.ca_key = s->token.fields[JOIN_CA_KEY];
    return r;
}

struct join_setting rotation_as_setting(struct setup *s, const struct setup_rotation *r)
{
    const struct rotation *state = &r->state;
    return (struct join_setting){
        JOIN_ROTATION, "",
        setup_text(s, "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n%s", state->number,
                   state->step, state->id, state->both_cas, r->old_cas)};
}

const char *rotation_trusted(struct setup *s, const struct setup_rotation *r)
{
    return setup_text(s, "%s%s", r->ca, rotation_is_unfinished(&r->state) ? r->old_cas : "");
}

/* --- a step ----------------------------------------------------------------------------------- */

/* A node dials with its first password. */
static int plan_rotated_passwords(struct setup *s, const struct setup_rotation *r)
{
    const char *marked = "", *old = "";
    if (split_passwords(s, rotation_mark_of(r->password), &marked, &old) != 0)
        return STATUS_FAILED;
    const char *first = r->password, *second = r->state.step == ROTATION_DROPS ? "" : old;
    if (r->state.step == ROTATION_ACCEPTS && old[0] != '\0') {
        first = old;
        second = r->password;
    }
    s->token.fields[JOIN_PASSWORD] = first;
    return setup_plan_file(s, s->old.password_file,
                           setup_text(s, "%s\n%s%s", first, second, second[0] != '\0' ? "\n" : ""),
                           0640);
}

/* The tools beside a node trust the CAs after its certificate, and the other members may have a certificate of either. */
static int plan_rotated_certificates(struct setup *s, const struct setup_rotation *r)
{
    const char *own = "", *trusted = rotation_trusted(s, r);
    if (setup_read_file(s, s->old.tls_cert, &own) != 0 ||
        setup_plan_file(s, setup_path(s, SETUP_TRUSTED_FILE), trusted, 0644) != 0 ||
        setup_plan_file(s, setup_path(s, SETUP_CA_KEY_FILE), r->ca_key, 0600) != 0)
        return STATUS_FAILED;
    if (r->state.step == ROTATION_ACCEPTS) {
        trusted = setup_text(s, "%s%s", r->old_cas, r->ca); /* the issuer comes first */
    } else if (!x509_is_signed_by(own, r->ca)) {
        const char *key = x509_make_key(s);
        s->token.fields[JOIN_CERTIFICATE] = r->ca;
        s->token.fields[JOIN_CA_KEY] = r->ca_key;
        own = key != nullptr ? x509_sign(s, key) : nullptr;
        if (own == nullptr)
            return tool_fail(s->tool, STATUS_FAILED,
                             "OpenSSL cannot sign %s with the new CA; nothing was changed. Run "
                             "`simple-kv join` here, with the `init --token` of another member",
                             s->old.tls_cert);
        if (setup_plan_file(s, s->old.tls_key, key, 0640) != 0)
            return STATUS_FAILED;
    }
    return setup_plan_file(s, s->old.tls_cert, setup_text(s, "%s%s", x509_first(s, own), trusted),
                           0644);
}

/* The state comes last, so a node that reads it also finds the other files. */
int rotation_plan_step(struct setup *s, const struct setup_rotation *r)
{
    if (plan_rotated_passwords(s, r) != 0 ||
        (rotation_has_ca(s) && plan_rotated_certificates(s, r) != 0))
        return STATUS_FAILED;
    return setup_plan_file(s, setup_path(s, ROTATION_FILE), rotation_as_setting(s, r).content,
                           0644);
}

/* --- the other commands ----------------------------------------------------------------------- */

int rotation_choose_authority(struct setup *s)
{
    struct setup_rotation r = {};
    if (s->old.peer_count > 0 && rotation_recall(s, &r) != 0)
        return STATUS_FAILED;
    if (!rotation_is_unfinished(&r.state))
        return setup_choose_authority(s);
    if (s->task == SETUP_BEGIN || s->task == SETUP_UPDATE || s->task == SETUP_RENEW ||
        s->task == SETUP_ADD_SHARD)
        return tool_fail(s->tool, STATUS_FAILED,
                         "this member is in a rotation; nothing was changed. First finish that: "
                         "the next step is `simple-kv init --rotate %" PRIu64 "`",
                         r.state.step + 1);
    s->token.fields[JOIN_SCHEME] = s->old.tls_cert[0] != '\0' ? "rediss" : "redis";
    s->token.fields[JOIN_CERTIFICATE] = r.ca[0] != '\0' ? rotation_trusted(s, &r) : "";
    return 0;
}

int rotation_pack(struct setup *s)
{
    const char *text = "";
    const int status = setup_read_file(s, setup_path(s, ROTATION_FILE), &text);
    if (text[0] != '\0')
        s->token.settings[s->token.setting_count++] =
            (struct join_setting){JOIN_ROTATION, "", text};
    return status;
}

int rotation_put_secrets(struct setup *s)
{
    struct setup_rotation r = rotation_of_token(s);
    if (!rotation_is_unfinished(&r.state))
        return 0;
    if (rotation_recall(s, &r) != 0)
        return STATUS_FAILED;
    if (r.password[0] == '\0' || (r.ca[0] != '\0' && !x509_has_key(r.ca, r.ca_key)))
        return tool_fail(s->tool, STATUS_FAILED,
                         "the files in %s lack the new secrets of the rotation; run `simple-kv "
                         "join` here, with the `init --token` of another member",
                         s->home);
    s->token.fields[JOIN_PASSWORD] = r.password;
    s->token.fields[JOIN_CERTIFICATE] = r.ca;
    s->token.fields[JOIN_CA_KEY] = r.ca_key;
    return 0;
}

int rotation_plan_new_member(struct setup *s)
{
    struct setup_rotation r = rotation_of_token(s);
    r.state.step = ROTATION_DROPS;
    if (s->role == SETUP_MEMBER)
        return 0;
    return setup_plan_file(s, setup_path(s, ROTATION_FILE),
                           r.state.number > 0 ? rotation_as_setting(s, &r).content : "", 0644);
}
