/* Reads the files of passwords and users, and checks logins and commands. */
#include "kv/client/access.h"

#include "../protocol/line.h"
#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/client/keys.h"
#include "kv/data/replica.h"

#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <stdarg.h>
#include <stdio.h>

#define NAME_DEFAULT "default"

#define NAME_BYTES_MAX 64u

/* Some editors begin a file with it. */
#define BOM "\xef\xbb\xbf"

static const char *const CLASSES[] = {[ACCESS_ADMIN] = "admin",
                                      [ACCESS_MONITOR] = "monitor",
                                      [ACCESS_READ] = "read",
                                      [ACCESS_WRITE] = "write"};

__attribute__((format(printf, 2, 3))) static bool fail(char error[ACCESS_ERROR_BYTES],
                                                       const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(error, ACCESS_ERROR_BYTES, format, arguments);
    va_end(arguments);
    return false;
}

/* Takes the next line, without its end, from the front of `text`. */
static struct bytes take_line(struct bytes *text)
{
    struct bytes line;
    size_t size = line_next(*text, 0, &line);
    if (size == 0) {
        line = line_last(*text);
        size = text->size;
    }
    *text = bytes_after(*text, size);
    return line;
}

/* --- the password file ---------------------------------------------------------------------- */

static bool read_password(struct passwords *p, struct bytes line, unsigned bytes_min,
                          char error[ACCESS_ERROR_BYTES])
{
    if (p->count + p->none == ACCESS_PASSWORDS_MAX)
        return fail(error, "more than %u lines; expected one password, or two to replace one",
                    ACCESS_PASSWORDS_MAX);
    if (bytes_equal(line, bytes_text("none"))) {
        p->none_first = p->count == 0;
        p->none = true;
        return true;
    }
    if (line.size < bytes_min || line.size > ACCESS_PASSWORD_BYTES_MAX)
        return fail(error, "a password of %zu bytes; expected %u to %u (./kv-cli.sh secret FILE)%s",
                    line.size, bytes_min, ACCESS_PASSWORD_BYTES_MAX,
                    line.size < bytes_min
                        ? "; applications can keep a short one in --client-password-file"
                        : "");
    if (line_has_control_bytes(line))
        return fail(error, "a password with control characters; expected one line of text");
    /* Shells and scripts remove blanks at the ends, so some clients could log in and others not. */
    if (line.data[0] == ' ' || line.data[line.size - 1] == ' ' ||
        (line.size >= 3 && memcmp(line.data, BOM, 3) == 0))
        return fail(error, "a password that begins or ends with a blank or a byte order mark; "
                           "expected only the password");
    p->list[p->count++] = line;
    return true;
}

static bool read_passwords(struct passwords *p, struct bytes text, unsigned bytes_min,
                           char error[ACCESS_ERROR_BYTES])
{
    *p = (struct passwords){0};
    while (text.size > 0) {
        struct bytes line = take_line(&text);
        if (line_first_word(line).size > 0 && !read_password(p, line, bytes_min, error))
            return false;
    }
    return true;
}

bool passwords_read(struct passwords *p, struct bytes text, char error[ACCESS_ERROR_BYTES])
{
    return read_passwords(p, text, ACCESS_PASSWORD_BYTES_MIN, error);
}

bool passwords_read_clients(struct passwords *p, struct bytes text, char error[ACCESS_ERROR_BYTES])
{
    if (!read_passwords(p, text, 1, error))
        return false;
    return !p->none || fail(error, "the line \"none\" works only in --password-file; expected the "
                                   "password of the applications");
}

/* --- the users file ------------------------------------------------------------------------- */

static bool read_digest(struct bytes word, uint8_t digest[ACCESS_DIGEST_BYTES])
{
    if (word.size != 2 * ACCESS_DIGEST_BYTES)
        return false;
    for (size_t i = 0; i < ACCESS_DIGEST_BYTES; i++) {
        int high = line_hex_digit(word.data[2 * i]), low = line_hex_digit(word.data[2 * i + 1]);
        if (high < 0 || low < 0)
            return false;
        digest[i] = (uint8_t)(high * 16 + low);
    }
    return true;
}

static bool access_read_class(struct bytes word, enum access_class *may)
{
    for (size_t i = 0; i < sizeof CLASSES / sizeof CLASSES[0]; i++) {
        if (CLASSES[i] != NULL && bytes_equal(word, bytes_text(CLASSES[i]))) {
            *may = (enum access_class)i;
            return true;
        }
    }
    return false;
}

const struct user *users_find(const struct users *u, struct bytes name)
{
    const struct user *list = users_list(u);
    if (bytes_equal(name, u->standard.name))
        return &u->standard;
    for (size_t i = 0; i < users_count(u); i++) {
        if (bytes_equal(name, list[i].name))
            return &list[i];
    }
    return NULL;
}

/* Reads the words of a line. `line` is the number in error messages. */
static bool access_read_user(struct users *u, struct bytes text, size_t line,
                             char error[ACCESS_ERROR_BYTES])
{
    struct user user = {.name = line_first_word(text)};
    struct bytes rest = text, word;
    size_t words = 0;
    for (; (word = line_first_word(rest)).size > 0 && !bytes_equal(word, bytes_text("#"));
         words++) {
        rest = bytes_after(rest, (size_t)(word.data - rest.data) + word.size);
        /* The error does not quote the word, which may be a password. */
        if (words == 1 && !access_read_class(word, &user.may))
            return fail(
                error,
                "line %zu: the second word is no class; expected monitor, read, write or admin",
                line);
        if (words == 2 && !read_digest(word, user.digests[0]))
            return fail(error,
                        "line %zu: the third word is no SHA-256; expected 64 hexadecimal digits, "
                        "as ./kv-cli.sh secret FILE prints them",
                        line);
        if (words > 2)
            buffer_append(&u->prefixes, bytes_of(&word, sizeof word));
    }
    if (words < 3)
        return fail(error, "line %zu: expected: name class sha256-of-password [key-prefix ...]",
                    line);
    if (user.name.size > NAME_BYTES_MAX || line_has_control_bytes(user.name))
        return fail(error, "line %zu: expected a name of 1 to %u printable bytes", line,
                    NAME_BYTES_MAX);
    if (users_find(u, user.name) != NULL)
        return fail(
            error, "line %zu: user '%.*s' exists already%s", line, (int)user.name.size,
            (const char *)user.name.data,
            bytes_equal(user.name, u->standard.name) ? "; its password is in --password-file" : "");
    user.digest_count = 1;
    user.prefix_count = words - 3;
    user.unlimited = user.may == ACCESS_ADMIN && user.prefix_count == 0;
    buffer_append(&u->list, bytes_of(&user, sizeof user));
    return true;
}

/* The prefixes of all users are in one buffer, which does not move any more. */
static void set_prefixes(struct users *u)
{
    if (users_count(u) == 0)
        return;
    struct user *list = (struct user *)(void *)(u->list.data + u->list.start);
    const struct bytes *next = (const struct bytes *)(const void *)buffer_bytes(&u->prefixes).data;
    for (size_t i = 0; i < users_count(u); i++) {
        if (list[i].prefix_count == 0)
            continue;
        list[i].prefixes = next;
        next += list[i].prefix_count;
    }
}

void users_add_passwords(struct users *u, const struct passwords *passwords)
{
    struct user *user = &u->standard;
    CHECK(user->digest_count + passwords->count <= ACCESS_DIGESTS_MAX);
    for (uint32_t i = 0; i < passwords->count; i++)
        SHA256(passwords->list[i].data, passwords->list[i].size,
               user->digests[user->digest_count++]);
}

/* Some programs end lines with \r alone. The next user's line would then count as prefixes of keys. */
static void mend_line_ends(struct buffer *text)
{
    for (size_t i = text->start; i + 1 < text->end; i++) {
        if (text->data[i] == '\r' && text->data[i + 1] != '\n')
            text->data[i] = '\n';
    }
}

bool users_read(struct users *u, struct allocator *allocator, const struct passwords *passwords,
                struct bytes text, char error[ACCESS_ERROR_BYTES])
{
    *u = (struct users){
        .standard = {.name = bytes_text(NAME_DEFAULT), .may = ACCESS_ADMIN, .unlimited = true},
        .closed = passwords->count > 0 && !passwords->none};
    users_add_passwords(u, passwords);
    buffer_init(&u->text, allocator);
    buffer_init(&u->list, allocator);
    buffer_init(&u->prefixes, allocator);
    if (text.size >= strlen(BOM) && memcmp(text.data, BOM, strlen(BOM)) == 0)
        text = bytes_after(text, strlen(BOM));
    if (text.size > 0 && memchr(text.data, 0, text.size) != NULL)
        return fail(error, "it has NUL bytes, as UTF-16 does; expected a text file in UTF-8");
    buffer_append(&u->text, text);
    mend_line_ends(&u->text);
    struct bytes rest = buffer_bytes(&u->text);
    for (size_t line = 1; rest.size > 0; line++) {
        struct bytes words = take_line(&rest), first = line_first_word(words);
        if (first.size > 0 && first.data[0] != '#' && !access_read_user(u, words, line, error))
            return false;
    }
    if (buffer_failed(&u->text) || buffer_failed(&u->list) || buffer_failed(&u->prefixes))
        return fail(error, "out of memory");
    set_prefixes(u);
    return true;
}

void users_close(struct users *u)
{
    if (u->text.allocator == NULL)
        return; /* still zeroed */
    buffer_close(&u->text);
    buffer_close(&u->list);
    buffer_close(&u->prefixes);
}

/* --- logins --------------------------------------------------------------------------------- */

/* The index of the session's password if it needed none. */
#define NO_PASSWORD ACCESS_DIGESTS_MAX

void access_log_out(struct session *s)
{
    s->user = s->clients->users.closed ? NULL : &s->clients->users.standard;
    s->password = NO_PASSWORD;
}

/* Returns the index of the digest, or NO_PASSWORD. Takes the same time for every digest. */
static uint32_t find_digest(const struct user *u, const uint8_t digest[ACCESS_DIGEST_BYTES])
{
    uint32_t found = NO_PASSWORD;
    for (uint32_t i = 0; i < ACCESS_DIGESTS_MAX; i++) {
        bool equal = CRYPTO_memcmp(u->digests[i], digest, ACCESS_DIGEST_BYTES) == 0;
        found = equal && i < u->digest_count ? i : found;
    }
    return found;
}

const struct user *users_check(const struct users *u, struct bytes name, struct bytes password,
                               uint32_t *found)
{
    const struct user *user = users_find(u, name);
    uint8_t digest[ACCESS_DIGEST_BYTES];
    SHA256(password.data, password.size, digest);
    /* Without any password, "default" accepts all passwords, as in Redis. */
    bool any = user == &u->standard && user->digest_count == 0;
    uint32_t index = find_digest(user == NULL ? &u->standard : user, digest);
    if (found != NULL)
        *found = index;
    return any || index != NO_PASSWORD ? user : NULL;
}

/* Logs a wrong password once a minute for each IP address. */
static void access_warn(const struct command_call *call, struct bytes name)
{
    char theirs[64], ours[64], cause[80];
    session_addresses(call->session, theirs, ours, sizeof ours);
    char *port = strrchr(theirs, ':');
    if (port != NULL)
        *port = 0;
    snprintf(cause, sizeof cause, "login %s", theirs);
    /* Only names that exist: somebody may have swapped the name and the password. */
    bool known = users_find(&call->clients->users, name) != NULL;
    notice_warn_once(&call->replica->notices, call->now.mono_ms, cause,
                     "refused a login from %s: %s%.*s", theirs,
                     known ? "wrong password for " : "unknown user", known ? (int)name.size : 0,
                     (const char *)name.data);
}

bool access_log_in(struct command_call *call, struct bytes name, struct bytes password)
{
    struct session *s = call->session;
    const struct users *users = &call->clients->users;
    uint32_t found;
    const struct user *user = users_check(users, name, password, &found);
    if (user != NULL) {
        s->user = user;
        s->password = (uint8_t)found;
        return true;
    }
    reply_known_error(call->reply, "WRONGPASS invalid username-password pair or user is disabled.",
                      "wrong user name or password");
    if (users->standard.digest_count == 0 && users_count(users) == 0)
        return false; /* there is nothing to guess */
    access_warn(call, name);
    call->wait = (struct command_wait){
        .wanted = true, .only_delays = true, .timeout_ms = ACCESS_WRONG_DELAY_MS};
    call->quit = ++s->wrong_logins >= ACCESS_WRONG_LOGINS_MAX;
    return false;
}

/* Returns true if the user has the same class and prefixes in both files. */
static bool has_same_rights(const struct user *was, const struct user *is)
{
    bool same = was->may == is->may && was->prefix_count == is->prefix_count;
    for (size_t i = 0; same && i < is->prefix_count; i++)
        same = bytes_equal(was->prefixes[i], is->prefixes[i]);
    return same;
}

/* Finds the session's user among the new ones, or closes the session. Also closes it if it has
 * subscribed to channels that the user may not use any more. */
static void continue_session(struct session *s, const struct users *users)
{
    const struct user *was = s->user;
    bool had_password = s->password != NO_PASSWORD;
    if (was == NULL || (!had_password && !users->closed)) {
        access_log_out(s);
        return;
    }
    s->user = users_find(users, was->name);
    s->password =
        (uint8_t)(s->user != NULL && had_password ? find_digest(s->user, was->digests[s->password])
                                                  : NO_PASSWORD);
    if (s->password != NO_PASSWORD && (s->subscriber == NULL || has_same_rights(was, s->user)))
        return;
    s->killed = true;
    session_wake(s);
}

void access_replace(struct clients *clients, struct users *users)
{
    struct users old = clients->users;
    clients->users = *users;
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        /* The old users have moved. */
        s->user = s->user == &clients->users.standard ? &old.standard : s->user;
        continue_session(s, &clients->users);
    }
    /* A script goes on as the new user of the same name. If there is none, its commands fail. */
    if (clients->script_session != NULL && clients->script_session->user != NULL)
        clients->script_session->user =
            users_find(&clients->users, clients->script_session->user->name);
    users_close(&old);
}

/* --- commands ------------------------------------------------------------------------------- */

bool access_sees_keys(const struct user *u)
{
    return u != NULL && u->may != ACCESS_MONITOR && u->prefix_count == 0;
}

bool access_has_key(const struct user *u, struct bytes key)
{
    for (size_t i = 0; i < u->prefix_count; i++) {
        struct bytes prefix = u->prefixes[i];
        if (key.size >= prefix.size && memcmp(key.data, prefix.data, prefix.size) == 0)
            return true;
    }
    return u->prefix_count == 0;
}

static bool needs_all_keys(const struct command_call *call)
{
    const struct command *row = command_row_of(call);
    return ((call->command->flags | (row != NULL ? row->flags : 0)) & COMMAND_ALL_KEYS) != 0;
}

static bool has_keys(const struct command_call *call)
{
    const struct user *u = call->session->user;
    if (u->prefix_count == 0)
        return true;
    struct keys keys = keys_of_call(call);
    for (size_t at; (at = keys_next(&keys)) != 0;) {
        if (!access_has_key(u, call->words[at]))
            return false;
    }
    return !needs_all_keys(call);
}

#define NO_KEY_TEXT "No permissions to access a key"

const char *access_refusal_text(const struct command_call *call, enum access_refusal refusal,
                                char text[ACCESS_REFUSAL_BYTES])
{
    const struct user *u = call->session->user;
    char name[COMMAND_FULL_NAME_BYTES];
    if (refusal == ACCESS_REFUSES_KEY)
        return NO_KEY_TEXT;
    if (u == NULL)
        return "Authentication required.";
    snprintf(text, ACCESS_REFUSAL_BYTES, "User %.*s has no permissions to run the '%s' command",
             (int)u->name.size, (const char *)u->name.data,
             command_name(command_row_of(call), name));
    return text;
}

static void refuse_command(struct command_call *call)
{
    const struct command *row = command_row_of(call);
    char known[sizeof "NOPERM " + ACCESS_REFUSAL_BYTES], text[ACCESS_REFUSAL_BYTES];
    snprintf(known, sizeof known, "NOPERM %s",
             access_refusal_text(call, ACCESS_REFUSES_COMMAND, text));
    reply_known_error(call->reply, known, "user '%.*s' is %s; this command needs %s (--users-file)",
                      (int)call->session->user->name.size,
                      (const char *)call->session->user->name.data,
                      CLASSES[call->session->user->may], CLASSES[row->access]);
}

enum access_refusal access_refusal(const struct command_call *call)
{
    const struct user *u = call->session->user;
    const struct command *row = command_row_of(call);
    enum access_class needed = (row != NULL ? row : call->command)->access;
    if (needed == ACCESS_ANYBODY)
        return ACCESS_GRANTED;
    if (u == NULL)
        return ACCESS_REFUSES_STRANGER;
    if (u->may != ACCESS_ADMIN && (needed == ACCESS_ADMIN || needed > u->may))
        return ACCESS_REFUSES_COMMAND;
    return has_keys(call) ? ACCESS_GRANTED : ACCESS_REFUSES_KEY;
}

static void refuse_key(struct command_call *call)
{
    const struct user *u = call->session->user;
    reply_known_error(call->reply, "NOPERM " NO_KEY_TEXT,
                      "user '%.*s' may only use keys with certain prefixes (--users-file)",
                      (int)u->name.size, (const char *)u->name.data);
}

bool access_check(struct command_call *call)
{
    const struct command *c = call->command;
    enum access_refusal refusal = access_refusal(call);
    if (refusal == ACCESS_GRANTED)
        return true;
    if (refusal == ACCESS_REFUSES_STRANGER) {
        reply_known_error(call->reply,
                          (c->flags & COMMAND_EXECABORT) != 0
                              ? "EXECABORT Transaction discarded because of: NOAUTH "
                                "Authentication required."
                              : "NOAUTH Authentication required.",
                          "log in first: AUTH [user] password");
        return false;
    }
    if (refusal == ACCESS_REFUSES_COMMAND)
        refuse_command(call);
    else
        refuse_key(call);
    return false;
}
