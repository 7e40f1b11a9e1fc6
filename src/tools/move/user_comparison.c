#include "user_comparison.h"

#include "kv/commands/table.h"

void user_comparison_init(struct user_comparison *c, struct remote *redis)
{
    command_index_init(&c->commands, command_tables);
    remote_ask(redis, "COMMAND LIST", 0, nullptr);
    struct upstream_reply a = remote_read_any(redis);
    for (size_t i = 0; i < COMMAND_COUNT_MAX; i++)
        c->is_in_redis[i] = a.kind != '*';
    for (int64_t left = a.kind == '*' ? a.number : 0; left > 0 && redis->status == 0; left--) {
        struct bytes name = remote_read(redis, '$').text, rest = name;
        struct bytes parent = bytes_take_until(&rest, '|');
        const struct command *row =
            command_find_original(&c->commands, parent.size > 0 ? parent : name);
        if (row != nullptr && row->subcommands != nullptr)
            row = subcommand_find(row, rest);
        if (row != nullptr)
            c->is_in_redis[row->number] = true;
    }
    /* Its categories differ between the versions of Redis. */
    c->is_in_redis[command_find_original(&c->commands, bytes_text("WAIT"))->number] = false;
}

bool user_comparison_may_log_in(const struct user *u)
{
    return u != nullptr && u->is_on && (u->nopass || user_password_count(u) > 0);
}

bool user_comparison_has_digest(const struct user *u, const uint8_t digest[USER_DIGEST_BYTES])
{
    for (size_t at = 0; at < buffer_size(&u->digests); at += USER_DIGEST_BYTES) {
        if (memcmp(buffer_bytes(&u->digests).data + at, digest, USER_DIGEST_BYTES) == 0)
            return true;
    }
    return false;
}

bool user_comparison_keeps_passwords(const struct user *from, const struct user *to)
{
    bool keeps = !from->nopass;
    for (size_t at = 0; keeps && at < buffer_size(&from->digests); at += USER_DIGEST_BYTES)
        keeps = user_comparison_has_digest(to, buffer_bytes(&from->digests).data + at);
    return keeps || to->nopass;
}

static bool has_pattern(struct bytes patterns, struct bytes wanted)
{
    for (struct bytes word; (word = bytes_take_word(&patterns)).size > 0;) {
        if (bytes_equal(word, wanted) || bytes_equal(word, bytes_text("~*")) ||
            bytes_equal(word, bytes_text("&*")))
            return true;
    }
    return false;
}

static bool keeps_patterns(const struct user *from, const struct user *to, size_t selector,
                           enum selector_part part)
{
    struct buffer wanted, present;
    buffer_init(&wanted, from->digests.allocator);
    buffer_init(&present, from->digests.allocator);
    user_describe_part(from, selector, part, &wanted);
    user_describe_part(to, selector, part, &present);
    bool keeps = !buffer_failed(&wanted);
    for (struct bytes rest = buffer_bytes(&wanted); keeps && rest.size > 0;)
        keeps = has_pattern(buffer_bytes(&present), bytes_take_word(&rest));
    buffer_close(&wanted);
    buffer_close(&present);
    return keeps;
}

bool user_comparison_keeps_rights(const struct user_comparison *c, const struct user *from,
                                  const struct user *to)
{
    bool keeps = user_selector_count(from) <= user_selector_count(to);
    for (size_t i = 0; keeps && i < user_selector_count(from); i++)
        keeps = keeps_patterns(from, to, i, SELECTOR_KEYS) &&
                keeps_patterns(from, to, i, SELECTOR_CHANNELS);
    for (size_t i = 0; keeps && i < c->commands.row_count; i++) {
        const struct command *row = &c->commands.rows[i];
        keeps = row->name == nullptr || !c->is_in_redis[row->number] ||
                !user_has_command(from, row) || user_has_command(to, row);
    }
    return keeps || to->unlimited;
}
