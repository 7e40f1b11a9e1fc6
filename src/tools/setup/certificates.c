/* The files for TLS. A cluster has a CA, or one certificate for all nodes from 0.8.0, or the operator's own certificates. */
#include "setup.h"

#include <unistd.h>

#define SHARED_KEY_FILE  "cluster.key"
#define MACHINE_KEY_FILE "machine.key"

#define CA_KEY_RULE                                                                                \
    SETUP_CA_KEY_FILE " must be the key of the first certificate in " SETUP_TRUSTED_FILE

static bool node_uses(struct setup *s, const char *file)
{
    return strcmp(s->old.tls_cert, setup_path(s, file)) == 0;
}

bool setup_has_own_certificate(struct setup *s)
{
    return s->old.tls_cert[0] != '\0' && !node_uses(s, SETUP_MACHINE_FILE) &&
           !node_uses(s, SETUP_TRUSTED_FILE);
}

/* After the operator has installed a new CA, `init --tls` also replaces a certificate of the old one. */
static bool is_foreign_certificate(const struct setup *s, const char *certificate,
                                   const char *authority)
{
    return certificate[0] != '\0' && !x509_is_signed_by(certificate, authority) &&
           !(s->task == SETUP_RENEW && x509_is_generated(certificate));
}

static int make_authority(struct setup *s)
{
    const char **fields = s->token.fields;
    fields[JOIN_CA_KEY] = x509_make_key(s);
    fields[JOIN_CERTIFICATE] =
        fields[JOIN_CA_KEY] != nullptr ? x509_make_authority(s, fields[JOIN_CA_KEY]) : nullptr;
    if (fields[JOIN_CERTIFICATE] != nullptr)
        return 0;
    return tool_fail(s->tool, STATUS_FAILED,
                     "OpenSSL cannot make the CA; set tls-cert and tls-key in %s", s->config);
}

/* While the CA is being replaced, the files can make a token that fails only on the day of a recovery. */
static int check_authority_of_token(struct setup *s, const char *own, const char *trusted,
                                    const char *ca_key)
{
    if (s->task != SETUP_PRINT_TOKEN || !x509_is_generated(own) || trusted[0] == '\0' ||
        ca_key[0] == '\0')
        return 0;
    if (!x509_has_key(trusted, ca_key))
        return tool_fail(s->tool, STATUS_FAILED,
                         "no machine could join with this token: in %s, " CA_KEY_RULE, s->home);
    if (!x509_is_signed_by(own, trusted))
        return tool_fail(s->tool, STATUS_FAILED,
                         "this machine's certificate is of an earlier CA, so the token would lack "
                         "the new one; first run `simple-kv init --tls`");
    return 0;
}

int setup_choose_authority(struct setup *s)
{
    const char **fields = s->token.fields, *trusted, *own, *ca_key, *shared_key;
    const bool has_tls = s->old.tls_cert[0] != '\0', is_shared = node_uses(s, SETUP_TRUSTED_FILE);
    const bool gets_tls =
        has_tls ? !s->request.wants_no_tls : setup_adds_tls(s->task, &s->request, s->role);
    fields[JOIN_SCHEME] = gets_tls ? "rediss" : "redis";
    /* The key of the operator's own certificate stays on its machine. */
    if (!gets_tls || setup_has_own_certificate(s))
        return 0;
    if (setup_read_file(s, setup_path(s, SETUP_TRUSTED_FILE), &trusted) != 0 ||
        setup_read_file(s, setup_path(s, SETUP_MACHINE_FILE), &own) != 0 ||
        setup_read_file(s, setup_path(s, SETUP_CA_KEY_FILE), &ca_key) != 0 ||
        setup_read_file(s, setup_path(s, SHARED_KEY_FILE), &shared_key) != 0)
        return STATUS_FAILED;
    if (has_tls && !is_shared && check_authority_of_token(s, own, trusted, ca_key) != 0)
        return STATUS_FAILED;
    if (has_tls && !is_shared && is_foreign_certificate(s, own, trusted))
        return 0;
    const enum join_field key =
        is_shared || (!has_tls && ca_key[0] == '\0') ? JOIN_KEY : JOIN_CA_KEY;
    fields[JOIN_CERTIFICATE] = trusted;
    fields[key] = key == JOIN_KEY ? shared_key : ca_key;
    if (trusted[0] != '\0' && join_token_has(&s->token, key))
        return 0;
    if (has_tls)
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s lacks " SETUP_TRUSTED_FILE " or %s; copy both from another member",
                         s->home, is_shared ? SHARED_KEY_FILE : SETUP_CA_KEY_FILE);
    fields[JOIN_KEY] = "";
    return make_authority(s);
}

static bool is_good_certificate(const struct setup *s, const char *certificate)
{
    bool is_good = x509_is_signed_by(certificate, s->token.fields[JOIN_CERTIFICATE]) &&
                   !x509_is_not_yet_valid(certificate) && !x509_expires_soon(certificate);
    for (const struct machine *m = s->machines; m < s->machines + s->machine_count; m++)
        is_good &= m->is_gone || x509_names(certificate, m->address.host);
    return is_good;
}

/* Only `init --tls` without hosts also replaces the key, which may have leaked. A node that reads the files between the two
 * writes keeps its old pair, and tries again after the second one. */
static int plan_machine_certificate(struct setup *s, bool is_renewal)
{
    const char *path = setup_path(s, SETUP_MACHINE_FILE),
               *key_path = setup_path(s, MACHINE_KEY_FILE);
    const char *certificate, *key;
    if (setup_read_file(s, path, &certificate) != 0 || setup_read_file(s, key_path, &key) != 0)
        return STATUS_FAILED;
    const bool is_foreign =
        is_foreign_certificate(s, certificate, s->token.fields[JOIN_CERTIFICATE]);
    const bool keeps_key = key[0] != '\0' && s->task != SETUP_RENEW;
    if ((is_renewal && is_foreign) || (keeps_key && is_good_certificate(s, certificate)))
        return 0;
    key = keeps_key ? key : x509_make_key(s);
    certificate = key != nullptr ? x509_sign(s, key) : nullptr;
    if (certificate == nullptr)
        return tool_fail(s->tool, STATUS_FAILED, "OpenSSL cannot sign %s; " CA_KEY_RULE, path);
    if (setup_plan_file(s, key_path, key, 0640) != 0)
        return STATUS_FAILED;
    return (is_foreign ? setup_plan_new_file : setup_plan_file)(s, path, certificate, 0644);
}

int setup_plan_lost_certificate(struct setup *s)
{
    const char *trusted,
        *path = access(s->old.tls_key, F_OK) != 0 ? s->old.tls_key : s->old.tls_cert;
    if (!node_uses(s, SETUP_MACHINE_FILE) || access(path, F_OK) == 0)
        return 0;
    if (setup_read_file(s, setup_path(s, SETUP_TRUSTED_FILE), &trusted) != 0)
        return STATUS_FAILED;
    /* A stored token may have a CA that the cluster has replaced since. */
    if (join_token_has(&s->token, JOIN_CA_KEY) &&
        (trusted[0] == '\0' || x509_is_signed_by(s->token.fields[JOIN_CERTIFICATE], trusted)) &&
        plan_machine_certificate(s, true) != 0)
        return STATUS_FAILED;
    if (setup_planned_file(s, path) != nullptr)
        return 0;
    return tool_fail(s->tool, STATUS_FAILED,
                     "%s is missing, and this token lacks its CA; nothing was changed. Bring the "
                     "file back, or use a current token",
                     path);
}

static int plan_token_files(struct setup *s)
{
    const char **fields = s->token.fields, *host = s->self->address.host;
    const bool is_shared = join_token_has(&s->token, JOIN_KEY);
    config_set(s, "tls-cert", setup_path(s, is_shared ? SETUP_TRUSTED_FILE : SETUP_MACHINE_FILE));
    config_set(s, "tls-key", setup_path(s, is_shared ? SHARED_KEY_FILE : MACHINE_KEY_FILE));
    if (setup_plan_new_file(s, setup_path(s, SETUP_TRUSTED_FILE), fields[JOIN_CERTIFICATE], 0644) !=
        0)
        return STATUS_FAILED;
    if (is_shared && !x509_names(fields[JOIN_CERTIFICATE], host))
        tool_warn(s->tool, "the cluster's one certificate does not name %s; see " SETUP_WAY_TO_CA,
                  host);
    if (is_shared)
        return setup_plan_new_file(s, setup_path(s, SHARED_KEY_FILE), fields[JOIN_KEY], 0640);
    const int status =
        setup_plan_new_file(s, setup_path(s, SETUP_CA_KEY_FILE), fields[JOIN_CA_KEY], 0600);
    return status != 0 ? status : plan_machine_certificate(s, false);
}

/* A certificate without its CA's key would be in the way of a later step to TLS. The operator's own one stays. */
static int plan_tls_removal(struct setup *s)
{
    static const char *const files[] = {SETUP_CA_KEY_FILE, SETUP_TRUSTED_FILE, SETUP_MACHINE_FILE,
                                        MACHINE_KEY_FILE};
    const char *trusted, *own;
    if (setup_read_file(s, setup_path(s, SETUP_TRUSTED_FILE), &trusted) != 0 ||
        setup_read_file(s, setup_path(s, SETUP_MACHINE_FILE), &own) != 0)
        return STATUS_FAILED;
    const bool is_generated = s->request.wants_no_tls && x509_is_signed_by(own, trusted);
    for (size_t i = 0; i < (is_generated ? sizeof files / sizeof files[0] : 1); i++) {
        if (setup_plan_file(s, setup_path(s, files[i]), "", 0600) != 0)
            return STATUS_FAILED;
    }
    return 0;
}

int setup_plan_tls(struct setup *s)
{
    const bool has_tls = s->old.tls_cert[0] != '\0';
    const bool is_replaced = s->role == SETUP_DRAFT &&
                             (node_uses(s, SETUP_MACHINE_FILE) || node_uses(s, SETUP_TRUSTED_FILE));
    if (s->task == SETUP_RENEW && x509_is_not_yet_valid(s->token.fields[JOIN_CERTIFICATE]))
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s is not valid yet. If this machine's clock is right, make a new "
                         "CA: " SETUP_WAY_TO_CA,
                         setup_path(s, SETUP_TRUSTED_FILE));
    if (has_tls && !is_replaced)
        return node_uses(s, SETUP_MACHINE_FILE) && join_token_has(&s->token, JOIN_CA_KEY)
                   ? plan_machine_certificate(s, true)
                   : 0;
    if (join_token_has(&s->token, JOIN_CERTIFICATE))
        return plan_token_files(s);
    if (!has_tls || join_token_has_tls(&s->token))
        return 0;
    config_set(s, "tls-cert", nullptr);
    config_set(s, "tls-key", nullptr);
    return plan_tls_removal(s);
}
