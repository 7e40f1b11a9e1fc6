/* All users of a node: "default", the cluster's user, and who has which name and password. */
#include "kv/client/users.h"

#include "user_internal.h"

#include <openssl/sha.h>

void users_close(struct users *u)
{
    user_table_close(&u->of_files);
    user_table_close(&u->stored);
    user_free(u->cluster);
    *u = (struct users){};
}

static struct user *new_with_all_rights(struct allocator *allocator)
{
    struct user *u = user_new(allocator, bytes_text(USER_DEFAULT), USER_BUILT_IN);
    if (u == nullptr)
        return nullptr;
    struct selector *s = user_selector(u, 0);
    command_set_reset(&s->commands, true);
    u->is_on = s->keys.all = s->channels.all = true;
    user_summarize(u);
    return u;
}

static bool add_passwords(struct user *u, const struct passwords *passwords)
{
    uint8_t digest[USER_DIGEST_BYTES];
    for (uint32_t i = 0; i < passwords->count; i++) {
        SHA256(passwords->list[i].data, passwords->list[i].size, digest);
        user_note_word(u, bytes_of(digest, sizeof digest));
        if (!user_add_digest(u, digest))
            return false;
    }
    return true;
}

bool users_finish(struct users *u, struct allocator *allocator, const struct passwords *cluster,
                  const struct passwords *clients)
{
    struct user *standard = user_table_find(&u->of_files, bytes_text(USER_DEFAULT));
    if (standard != nullptr) {
        u->closed = !standard->is_on || !standard->nopass;
    } else {
        standard = new_with_all_rights(allocator);
        if (standard == nullptr || !user_table_add(&u->of_files, standard))
            return false;
        standard->nopass = cluster->count + clients->count == 0;
        u->closed = cluster->count > 0 && !cluster->none;
    }
    u->standard = standard;
    u->closed_by_files = u->closed;
    u->cluster = new_with_all_rights(allocator);
    return u->cluster != nullptr && add_passwords(u->cluster, cluster) &&
           (standard->nopass || add_passwords(standard, clients));
}

void users_settle(struct users *u)
{
    struct user *of_file = user_table_find(&u->of_files, bytes_text(USER_DEFAULT));
    struct user *stored = user_table_find(&u->stored, of_file->name);
    u->standard = of_file;
    u->closed = u->closed_by_files || of_file->yields;
    if (!of_file->yields || stored == nullptr)
        return;
    /* As for the rules of a file, "nopass" has no effect on a node that has a password. */
    stored->nopass = stored->nopass && of_file->nopass && !u->closed_by_files;
    u->standard = stored;
    u->closed = u->closed_by_files || !stored->is_on || user_password_count(stored) > 0 ||
                (of_file->nopass && !stored->nopass);
}

const struct user *users_find(const struct users *u, struct bytes name)
{
    const struct user *of_file = user_table_find(&u->of_files, name);
    if (of_file != nullptr && !of_file->yields)
        return of_file;
    const struct user *stored = user_table_find(&u->stored, name);
    return of_file == nullptr && stored != nullptr && stored->replaces != 0 ? nullptr : stored;
}

const struct user *users_next(const struct users *u, const struct user *after)
{
    do {
        after = after == nullptr              ? u->of_files.oldest
                : after == u->of_files.newest ? u->stored.oldest
                                              : after->newer;
    } while (after != nullptr && users_find(u, after->name) != after);
    return after;
}

const struct user *users_find_by_digest(const struct users *u, struct bytes name,
                                        const uint8_t digest[USER_DIGEST_BYTES], uint32_t *found)
{
    const struct user *user = users_find(u, name);
    *found = user_find_digest(u->cluster, digest);
    if (bytes_equal(name, u->cluster->name) && *found != USER_NO_PASSWORD)
        return u->cluster;
    *found = user == nullptr ? USER_NO_PASSWORD : user_find_digest(user, digest);
    return *found == USER_NO_PASSWORD ? nullptr : user;
}

/* Many libraries cannot send a user name. A token's password is random, so it identifies its user. */
static const struct user *find_token_app(const struct users *u,
                                         const uint8_t digest[USER_DIGEST_BYTES], uint32_t *found)
{
    for (const struct user *app = nullptr;
         (app = user_table_next_token_app(&u->stored, app)) != nullptr;) {
        /* A user of the files may hide the stored one, and then decides. */
        if (app->is_on && user_find_digest(app, digest) != USER_NO_PASSWORD)
            return users_find_by_digest(u, app->name, digest, found);
    }
    return nullptr;
}

const struct user *users_check(const struct users *u, struct bytes name, struct bytes password,
                               uint32_t *found)
{
    uint8_t digest[USER_DIGEST_BYTES];
    uint32_t index;
    SHA256(password.data, password.size, digest);
    const struct user *named = users_find(u, name);
    const struct user *user = users_find_by_digest(u, name, digest, &index);
    if (user == nullptr && named != nullptr && named->nopass)
        user = named;
    if (user == nullptr && bytes_equal(name, bytes_text(USER_DEFAULT)))
        user = find_token_app(u, digest, &index);
    if (found != nullptr)
        *found = index;
    return user != nullptr && user->is_on ? user : nullptr;
}
