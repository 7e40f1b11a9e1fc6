#include "first_users.h"

#include "kv/client/stored_lines.h"
#include "kv/client/token_logins.h"

#include <inttypes.h>

/* Returns the roll for this version of the users, borrowed until the next request; else nothing. */
static struct bytes ask_for_roll(struct remote *node, uint64_t version)
{
    struct upstream_reply a = remote_try(node, "TRANSFER USERS TOKENS");
    struct bytes rest = a.text;
    uint64_t of_roll;
    bool counts = a.kind == '$' && bytes_parse_u64(bytes_take_until(&rest, ' '), &of_roll) &&
                  of_roll == version;
    return counts ? a.text : bytes_text("");
}

bool first_users_succeed(struct remote *node, uint64_t made_ms)
{
    return made_ms != 0 && node_users_added_since_ms(node) > made_ms &&
           node_users_backup_ms(node) <= made_ms;
}

void first_users_note_backup(struct remote *leader, uint64_t made_ms)
{
    (void)remote_try(leader, "TRANSFER USERS RESTORED %" PRIu64, made_ms);
}

/* --again stores both logins. It stores no password that is known to be replaced, and the backup may still have that one. */
static bool is_as_in_token(const struct stored_line *line, struct bytes present)
{
    char gateway[sizeof TOKEN_LOGIN_PREFIX + TOKEN_ID_DIGITS + sizeof TOKEN_GATEWAY_SUFFIX];
    if (!token_is_login(line->name) || memchr(line->whole.data, '#', line->whole.size) == nullptr)
        return false;
    (void)snprintf(gateway, sizeof gateway, "%.*s" TOKEN_GATEWAY_SUFFIX,
                   (int)(strlen(TOKEN_LOGIN_PREFIX) + TOKEN_ID_DIGITS), line->name.data);
    return stored_lines_find(present, bytes_text(gateway)).whole.size > 0;
}

static void list_staying_users(struct first_users *f, struct bytes replacing)
{
    const struct bytes present = buffer_bytes(&f->now.stored);
    for (struct bytes rest = present; rest.size > 0;) {
        const struct stored_line line = stored_lines_take(&rest);
        const struct bytes saved = stored_lines_seek(&replacing, line.name).whole;
        if (saved.size == 0 || bytes_equal(saved, line.whole) || !is_as_in_token(&line, present))
            buffer_append(&f->staying, line.whole);
    }
}

void first_users_read(struct first_users *f, struct remote *node, struct bytes saved,
                      uint64_t made_ms)
{
    node_users_read(&f->now, node);
    const bool succeeds = first_users_succeed(node, made_ms);
    buffer_init(&f->staying, node->info.allocator);
    list_staying_users(f, succeeds && !node_users_changed_token(node) ? saved : bytes_text(""));
    struct bytes roll = f->now.version != 0 ? ask_for_roll(node, f->now.version) : bytes_text("");
    struct bytes present = buffer_bytes(&f->staying);
    f->is_fresh = succeeds || f->now.version == 0 || roll.size > 0;
    buffer_init(&f->merged, node->info.allocator);
    while (f->is_fresh && saved.size > 0) {
        struct stored_line line = stored_lines_take(&saved);
        struct bytes before = present;
        const bool exists = stored_lines_seek(&present, line.name).whole.size > 0;
        buffer_append(&f->merged, bytes_of(before.data, before.size - present.size));
        if (!exists && (succeeds || !token_roll_has(roll, line.name)))
            buffer_append(&f->merged, line.whole);
    }
    buffer_append(&f->merged, present);
    if (buffer_failed(&f->staying) || buffer_failed(&f->merged))
        remote_fail(node, STATUS_FAILED, "this program is out of memory");
}

void first_users_close(struct first_users *f)
{
    node_users_close(&f->now);
    buffer_close(&f->staying);
    buffer_close(&f->merged);
}

const char *first_users_refusal(const struct first_users *f)
{
    return f->is_fresh ? "it has revoked these logins"
                       : "it has had stored users, and may have deleted these";
}

void first_users_store(struct remote *leader, struct bytes saved, uint64_t made_ms)
{
    struct first_users f;
    first_users_read(&f, leader, saved, made_ms);
    if (!f.is_fresh)
        remote_fail(leader, STATUS_SERVER, "%s", first_users_refusal(&f));
    node_users_restore(leader, f.now.version, buffer_bytes(&f.merged));
    first_users_close(&f);
}
