/* Passes the `user` lines to the reader of rules, and settles conflicts between rules and passwords. */
#include "acl_users.h"

#include <openssl/sha.h>

/* Returns the word at *at, and moves *at after it. */
static struct bytes acl_users_next_word(const char **at)
{
    struct bytes word = bytes_text(*at);
    *at += word.size + 1;
    return word;
}

bool acl_users_read_lines(struct acl_reader *r, const struct options *o,
                          char error[ACL_USERS_ERROR_BYTES])
{
    struct bytes rules[OPTIONS_USER_WORDS_MAX];
    for (const char *at = o->user_lines; at < o->user_lines + o->user_lines_bytes;) {
        const char *origin = (const char *)acl_users_next_word(&at).data;
        const struct bytes name = acl_users_next_word(&at);
        size_t count = 0;
        while ((rules[count] = acl_users_next_word(&at)).size > 0)
            count++;
        if (!acl_read_user(r, name, rules, count)) {
            snprintf(error, ACL_USERS_ERROR_BYTES, "Redis setting %.200s: %s", origin, r->error);
            return false;
        }
    }
    return true;
}

static bool acl_users_has_password(const struct user *u, const char *password)
{
    uint8_t digest[USER_DIGEST_BYTES];
    SHA256((const uint8_t *)password, strlen(password), digest);
    for (size_t i = 0; i < user_password_count(u); i++) {
        if (memcmp(buffer_bytes(&u->digests).data + i * sizeof digest, digest, sizeof digest) == 0)
            return true;
    }
    return false;
}

static bool acl_users_has_others(const struct users *users)
{
    for (const struct user *u = users->of_files.oldest; u != nullptr; u = u->newer) {
        if (u->source == USER_OF_ACL_FILE && !bytes_equal(u->name, bytes_text(USER_DEFAULT)))
            return true;
    }
    return false;
}

const char *acl_users_combine(struct users *users, const struct options *o,
                              const struct passwords *cluster, struct passwords *clients)
{
    struct user *standard = user_table_find(&users->of_files, bytes_text(USER_DEFAULT));
    const bool has_password = clients->count > 0 || (cluster->count > 0 && !cluster->none);
    if (!has_password) {
        bool is_open =
            standard == nullptr || (standard->is_on && standard->nopass && standard->unlimited);
        return is_open && acl_users_has_others(users)
                   ? "clients that do not log in may do everything; to prevent that, add the line "
                     "\"user default off\""
                   : nullptr;
    }
    if (standard == nullptr)
        return nullptr;
    if (!standard->is_on)
        return clients->count == 0 ? nullptr
                                   : "the user \"default\" is off, so no client can log in with "
                                     "requirepass or --client-password-file";
    if (standard->nopass) {
        standard->nopass = false;
        return "\"nopass\" of the user \"default\" has no effect, because the node has a password";
    }
    /* After ACL SETUSER and CONFIG REWRITE, a redis.conf still has the requirepass that was revoked. */
    if (o->client_password[0] == '\0' || user_password_count(standard) == 0)
        return nullptr;
    clients->count = 0;
    return acl_users_has_password(standard, o->client_password)
               ? nullptr
               : "requirepass has no effect, because the user \"default\" has another password";
}
