/* Where a server is, and how a tool logs in: from an address and the environment. */
#include "upstream.h"

#include "kv/client/access.h"

#include <ctype.h>
#include <errno.h>
#include <regex.h>
#include <stdlib.h>
#include <unistd.h>

#define TIMEOUT_S     5 /* without KV_TIMEOUT */
#define TIMEOUT_S_MAX 86400
#define SYSTEM_CA     "/etc/ssl/certs/ca-certificates.crt"

#define ADDRESS_PATTERN                                                                            \
    "^(redis|valkey)(s?)://"                                                                       \
    "((([^:]*):)?(.*)@)?([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\])(:([0-9]{1,5}))?(/[0-9]{0,9})?$"
enum { AT_TLS = 2, AT_USER = 5, AT_PASSWORD, AT_HOST, AT_PORT = 9, AT_DATABASE, AT_COUNT };

/* Copies a part of the address, and decodes each %XX. */
static void decode(char *out, const char *text, regmatch_t part)
{
    for (regoff_t i = part.rm_so; i < part.rm_eo; i++) {
        bool is_code =
            text[i] == '%' && isxdigit((uint8_t)text[i + 1]) && isxdigit((uint8_t)text[i + 2]);
        *out++ =
            (char)(is_code ? strtol((char[]){text[i + 1], text[i + 2], 0}, nullptr, 16) : text[i]);
        i += is_code ? 2 : 0;
    }
    *out = '\0';
}

static const char *variable(const char *name, const char *otherwise)
{
    const char *value = getenv(name);
    return value != nullptr && value[0] != '\0' ? value : otherwise;
}

double upstream_timeout_s(void)
{
    double timeout_s = strtod(variable("KV_TIMEOUT", "0"), nullptr);
    return timeout_s > TIMEOUT_S_MAX ? TIMEOUT_S_MAX : timeout_s > 0 ? timeout_s : TIMEOUT_S;
}

/* For TLS, `ca` becomes that of the system. */
static int parse_url(struct upstream *c, const char *text, struct upstream_address *a,
                     char password[UPSTREAM_PASSWORD_BYTES])
{
    regex_t pattern;
    regmatch_t at[AT_COUNT];
    *a = (struct upstream_address){
        .port = "6379", .password = variable("REDIS_PASSWORD", ""), .certificate = ""};
    if (regcomp(&pattern, ADDRESS_PATTERN, REG_EXTENDED) != 0)
        return upstream_fail(c, "out of memory");
    bool fits = strlen(text) < UPSTREAM_TEXT_BYTES && regexec(&pattern, text, AT_COUNT, at, 0) == 0;
    regfree(&pattern);
    if (!fits)
        return upstream_fail(
            c, "the address should be redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], or "
               "rediss://… for TLS");
    if (at[AT_PASSWORD].rm_so != at[AT_PASSWORD].rm_eo) {
        decode(password, text, at[AT_PASSWORD]);
        a->password = password;
    }
    decode(a->user, text, at[AT_USER]);
    if (at[AT_PORT].rm_so >= 0)
        decode(a->port, text, at[AT_PORT]);
    long port = strtol(a->port, nullptr, 10);
    if (port < 1 || port > UINT16_MAX)
        return upstream_fail(c, "the port should be from 1 to 65535, not %s", a->port);
    regmatch_t host = at[AT_HOST];
    snprintf(a->url, sizeof a->url, "%.*s://%.*s:%s", at[AT_TLS].rm_eo, text,
             host.rm_eo - host.rm_so, text + host.rm_so, a->port);
    decode(a->host, text,
           text[host.rm_so] == '[' ? (regmatch_t){host.rm_so + 1, host.rm_eo - 1} : host);
    a->has_database = at[AT_DATABASE].rm_eo - at[AT_DATABASE].rm_so > 1;
    if (a->has_database)
        a->database = strtoull(text + at[AT_DATABASE].rm_so + 1, nullptr, 10);
    a->ca = at[AT_TLS].rm_so != at[AT_TLS].rm_eo ? SYSTEM_CA : nullptr;
    return 0;
}

int upstream_adopt_url(struct upstream *c, const char *text, uint64_t *database)
{
    char password[UPSTREAM_PASSWORD_BYTES] = "";
    struct upstream_address a;
    if (parse_url(c, text, &a, password) != 0)
        return -1;
    *database = a.database;
    int failed = setenv("KV_NODES", strstr(a.url, "://") + 3, 1);
    if (password[0] != '\0' || a.user[0] != '\0')
        failed |= setenv("KV_USER", a.user, 1);
    if (password[0] != '\0')
        failed |= setenv(UPSTREAM_URL_PASSWORD, password, 1) | unsetenv("KV_PASSWORD_FILE");
    if (a.ca != nullptr && variable("KV_CA", nullptr) == nullptr)
        failed |= setenv("KV_CA", a.ca, 1);
    return failed != 0 ? upstream_fail(c, "out of memory") : 0;
}

int upstream_parse_login_address(struct upstream *c, const char *text, struct upstream_address *a,
                                 char password[UPSTREAM_PASSWORD_BYTES])
{
    if (parse_url(c, text, a, password) != 0)
        return -1;
    if (a->ca == nullptr)
        return 0;
    a->ca = variable("REDIS_CA", SYSTEM_CA);
    a->certificate = variable("REDIS_CERT", "");
    a->key = variable("REDIS_CERT_KEY", a->certificate);
    if (access(a->ca, R_OK) != 0)
        return upstream_fail(c, "REDIS_CA: cannot read %s", a->ca);
    if (a->certificate[0] != '\0' && access(a->certificate, R_OK) != 0)
        return upstream_fail(c, "REDIS_CERT: cannot read %s", a->certificate);
    if (a->key[0] != '\0' && access(a->key, R_OK) != 0)
        return upstream_fail(c, "REDIS_CERT_KEY: cannot read %s", a->key);
    return 0;
}

int upstream_parse_address(struct upstream *c, const char *text, struct upstream_address *a)
{
    char password[UPSTREAM_PASSWORD_BYTES];
    int outcome = upstream_parse_login_address(c, text, a, password);
    if (a->password != password)
        return outcome;
    a->password = "";
    return upstream_fail(
        c, "other users can read this password in the process list; set REDIS_PASSWORD instead");
}

static_assert(UPSTREAM_PASSWORD_BYTES >= ACCESS_PASSWORD_BYTES_MAX + sizeof "\r\n", "a line fits");

bool upstream_read_password_file(const char *path, char password[UPSTREAM_PASSWORD_BYTES])
{
    FILE *file = fopen(path, "re");
    password[0] = '\0';
    if (file == nullptr)
        return false;
    while (password[0] == '\0' && fgets(password, UPSTREAM_PASSWORD_BYTES, file) != nullptr) {
        password[strcspn(password, "\r\n")] = '\0';
        if (password[strspn(password, " \t")] == '\0' || strcmp(password, "none") == 0)
            password[0] = '\0';
    }
    fclose(file);
    return true;
}

int upstream_read_password(struct upstream *c, char password[UPSTREAM_PASSWORD_BYTES])
{
    const char *path = variable("KV_PASSWORD_FILE", "none");
    snprintf(password, UPSTREAM_PASSWORD_BYTES, "%s", variable(UPSTREAM_URL_PASSWORD, ""));
    if (strcmp(path, "none") == 0 || upstream_read_password_file(path, password))
        return 0;
    return upstream_fail(c, "KV_PASSWORD_FILE: cannot read %s: %s", path, strerror(errno));
}

int upstream_parse_node_address(struct upstream *c, const char *text, struct upstream_address *a,
                                char password[UPSTREAM_PASSWORD_BYTES])
{
    char url[UPSTREAM_TEXT_BYTES];
    snprintf(url, sizeof url, "redis://%s", text);
    if (strchr(text, ':') == nullptr || strpbrk(text, "@/") != nullptr ||
        upstream_parse_address(c, url, a) != 0)
        return upstream_fail(c, "the address of a node should be HOST:PORT");
    if (upstream_read_password(c, password) != 0)
        return -1;
    snprintf(a->user, sizeof a->user, "%s", password[0] == '\0' ? "" : variable("KV_USER", ""));
    a->password = password;
    a->is_node = true;
    a->ca = variable("KV_CA", nullptr);
    a->certificate = variable("KV_CERT", "");
    a->key = variable("KV_CERT_KEY", a->certificate);
    return 0;
}

/* A row has words of a reason, and their advice. The last one is all NULL. */
static const char *find_advice(const char *const (*row)[2], const char *reason)
{
    while ((*row)[0] != nullptr && strstr(reason, (*row)[0]) == nullptr)
        row++;
    return (*row)[1];
}

const char *upstream_advice(const char *reason)
{
    static const char OTHER_SCHEME[] = "redis:// is without TLS, rediss:// with TLS";
    static const char WRONG_LOGIN[] = "wrong user name or password; in an address, write % as %25";
    static const char OTHER_CA[] = "REDIS_CA names the authority that has signed it";
    static const char *const ADVICE[][2] = {
        {"NOAUTH", "it needs a password: redis://:PASSWORD@HOST, or REDIS_PASSWORD"},
        {"WRONGPASS", WRONG_LOGIN},
        {"invalid password", WRONG_LOGIN},
        {"NOPERM", "the user needs: +@read +info +select +function|dump ~*"},
        {"certificate required", "REDIS_CERT names a file with a certificate and its key"},
        {"certificate is not valid", OTHER_CA},
        {"Connection refused", "no server listens on that port"},
        {"reset", OTHER_SCHEME},
        {"connection ended", OTHER_SCHEME},
        {"wrong version", OTHER_SCHEME},
        {"no connection", OTHER_SCHEME},
        {UPSTREAM_NOT_PROTOCOL, OTHER_SCHEME},
        {nullptr, nullptr}};
    return find_advice(ADVICE, reason);
}

const char *upstream_node_advice(const char *reason)
{
    static const char *const ADVICE[][2] = {
        {"NOAUTH", "KV_PASSWORD_FILE names the file with the password"},
        {"NOPERM", "KV_USER must name a user with all rights"},
        {"certificate required", "KV_CERT names the certificate, and KV_CERT_KEY its key"},
        {"certificate is not valid", "KV_CA names the authority that has signed it"},
        {nullptr, nullptr}};
    return find_advice(ADVICE, reason);
}
