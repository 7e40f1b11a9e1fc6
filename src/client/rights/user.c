/* Creates, copies and describes users, and keeps the hashes of their passwords. */
#include "kv/client/user.h"

#include "../protocol/line.h"
#include "kv/base/hash.h"
#include "user_internal.h"

#include <openssl/crypto.h>

struct selector *user_add_selector(struct user *u)
{
    struct selector s;
    selector_init(&s, u->selectors.allocator);
    s.channels.all = u->begins_with_all_channels;
    buffer_append(&u->selectors, bytes_of(&s, sizeof s));
    return buffer_failed(&u->selectors) ? nullptr : user_selector(u, user_selector_count(u) - 1);
}

void user_keep_selectors(struct user *u, size_t count)
{
    for (size_t i = count; i < user_selector_count(u); i++)
        selector_close(user_selector(u, i));
    buffer_truncate(&u->selectors, count * sizeof(struct selector));
}

size_t user_selector_count(const struct user *u)
{
    return buffer_size(&u->selectors) / sizeof(struct selector);
}

struct user *user_new(struct allocator *allocator, struct bytes name, enum user_source source)
{
    struct user *u = allocator_alloc(allocator, sizeof *u + name.size);
    if (u == nullptr)
        return nullptr;
    *u =
        (struct user){.lines = USER_NO_LINES, .source = source, .name = bytes_of(u + 1, name.size)};
    bytes_copy(name, (uint8_t *)(u + 1));
    buffer_init(&u->digests, allocator);
    buffer_init(&u->selectors, allocator);
    if (user_add_selector(u) != nullptr)
        return u;
    user_free(u);
    return nullptr;
}

void user_begin_with_all_channels(struct user *u)
{
    u->begins_with_all_channels = true;
    patterns_reset(&user_selector(u, 0)->channels, true);
}

struct user *user_copy(const struct user *u)
{
    struct user *copy = user_new(u->selectors.allocator, u->name, u->source);
    if (copy == nullptr)
        return nullptr;
    copy->is_on = u->is_on;
    copy->nopass = u->nopass;
    copy->skips_sanitizing = u->skips_sanitizing;
    copy->begins_with_all_channels = u->begins_with_all_channels;
    copy->file_class = u->file_class;
    buffer_append(&copy->digests, buffer_bytes(&u->digests));
    bool copied = !buffer_failed(&copy->digests);
    for (size_t i = 0; copied && i < user_selector_count(u); i++) {
        struct selector *s = i == 0 ? user_selector(copy, 0) : user_add_selector(copy);
        copied = s != nullptr && selector_copy(s, user_selector(u, i));
    }
    if (!copied) {
        user_free(copy);
        return nullptr;
    }
    user_summarize(copy);
    return copy;
}

void user_free(struct user *u)
{
    if (u == nullptr)
        return;
    struct allocator *allocator = u->selectors.allocator;
    user_keep_selectors(u, 0);
    buffer_close(&u->selectors);
    buffer_close(&u->digests);
    allocator_free(allocator, u);
}

bool user_name_is_valid(struct bytes name)
{
    return rule_is_one_word(name);
}

void user_note_word(struct user *u, struct bytes word)
{
    u->lines = hash_mix(u->lines, hash_key(word));
}

void user_summarize(struct user *u)
{
    u->unlimited = u->may_write = false;
    for (size_t i = 0; i < user_selector_count(u); i++) {
        const struct selector *s = user_selector(u, i);
        u->may_write = u->may_write || s->commands.writes;
        u->unlimited = u->unlimited || (s->commands.is_complete && s->channels.all &&
                                        patterns_match_all(&s->keys, KEY_READ_WRITE));
    }
}

/* --- passwords -------------------------------------------------------------------------------- */

uint32_t user_find_digest(const struct user *u, const uint8_t digest[USER_DIGEST_BYTES])
{
    uint32_t found = USER_NO_PASSWORD;
    for (uint32_t i = 0; i < user_password_count(u); i++)
        found = CRYPTO_memcmp(user_digest(u, i), digest, USER_DIGEST_BYTES) == 0 ? i : found;
    return found;
}

bool user_add_digest(struct user *u, const uint8_t digest[USER_DIGEST_BYTES])
{
    if (user_find_digest(u, digest) == USER_NO_PASSWORD)
        buffer_append(&u->digests, bytes_of(digest, USER_DIGEST_BYTES));
    u->nopass = false;
    return !buffer_failed(&u->digests);
}

bool user_read_digest(struct bytes word, uint8_t digest[USER_DIGEST_BYTES])
{
    if (word.size != 2 * (size_t)USER_DIGEST_BYTES)
        return false;
    for (size_t i = 0; i < USER_DIGEST_BYTES; i++) {
        int high = line_hex_digit(word.data[2 * i]), low = line_hex_digit(word.data[2 * i + 1]);
        if (high < 0 || low < 0)
            return false;
        digest[i] = (uint8_t)(high * 16 + low);
    }
    return true;
}

/* --- descriptions ----------------------------------------------------------------------------- */

size_t user_flags(const struct user *u, const char *names[USER_FLAGS_MAX])
{
    size_t count = 0;
    names[count++] = u->is_on ? "on" : "off";
    if (u->nopass)
        names[count++] = "nopass";
    names[count++] = u->skips_sanitizing ? "skip-sanitize-payload" : "sanitize-payload";
    return count;
}

void user_describe_password(const struct user *u, size_t index, struct buffer *out)
{
    static const char digits[] = "0123456789abcdef";
    const uint8_t *digest = user_digest(u, index);
    for (size_t i = 0; i < USER_DIGEST_BYTES; i++)
        buffer_append(out, bytes_of((char[]){digits[digest[i] / 16], digits[digest[i] % 16]}, 2));
}

void user_describe_part(const struct user *u, size_t selector, enum selector_part part,
                        struct buffer *out)
{
    selector_describe_part(user_selector(u, selector), part, out);
}

void user_describe(const struct user *u, struct buffer *out)
{
    const char *flags[USER_FLAGS_MAX];
    for (size_t i = 0, count = user_flags(u, flags); i < count; i++) {
        buffer_append_text(out, flags[i]);
        buffer_append_text(out, " ");
    }
    for (size_t i = 0; i < user_password_count(u); i++) {
        buffer_append_text(out, "#");
        user_describe_password(u, i, out);
        buffer_append_text(out, " ");
    }
    for (size_t i = 0; i < user_selector_count(u); i++) {
        buffer_append_text(out, i > 0 ? " (" : "");
        selector_describe(user_selector(u, i), out);
        buffer_append_text(out, i > 0 ? ")" : "");
    }
}
