#include "setup.h"

#include "kv/base/base64.h"

#include <ctype.h>
#include <openssl/sha.h>
#include <poll.h>
#include <unistd.h>

#define JOIN_BEGIN            "kv1_"
#define JOIN_END              "_end"
#define JOIN_CHECK_BYTES      6u
#define JOIN_INPUT_BYTES      (16u << 20) /* for all files at their greatest size */
#define JOIN_LINE_BYTES       4000u /* a terminal drops what exceeds 4,095 */
#define JOIN_PASTE_MS         200
#define JOIN_HOST_LABEL_BYTES 63u /* a host name can begin like a token, but is shorter */

void join_token_init(struct join_token *token)
{
    token->setting_count = 0;
    for (size_t i = 0; i < JOIN_FIELDS; i++)
        token->fields[i] = "";
}

const struct join_setting *join_token_setting(const struct join_token *token, const char *name)
{
    for (size_t i = 0; i < token->setting_count; i++) {
        if (strcmp(token->settings[i].name, name) == 0)
            return &token->settings[i];
    }
    return nullptr;
}

static void put_token_text(struct buffer *plain, const char *text)
{
    buffer_append(plain, bytes_of(text, strlen(text) + 1));
}

static bool print_token_lines(FILE *out, struct bytes rest)
{
    fputs(JOIN_BEGIN, out);
    for (; rest.size > JOIN_LINE_BYTES; rest = bytes_after(rest, JOIN_LINE_BYTES))
        fprintf(out, "%.*s\n", (int)JOIN_LINE_BYTES, rest.data);
    fprintf(out, "%.*s" JOIN_END "\n", (int)rest.size, rest.data);
    return fflush(out) == 0 && !ferror(out);
}

int join_token_print(struct tool *t, const struct join_token *token)
{
    return join_token_print_to(stdout, t, token);
}

int join_token_print_to(FILE *out, struct tool *t, const struct join_token *token)
{
    uint8_t hash[SHA256_DIGEST_LENGTH];
    struct buffer plain, text;
    buffer_init(&plain, &t->allocator);
    buffer_init(&text, &t->allocator);
    for (size_t i = 0; i < JOIN_FIELDS; i++)
        put_token_text(&plain, token->fields[i]);
    for (size_t i = 0; i < token->setting_count; i++) {
        put_token_text(&plain, token->settings[i].name);
        put_token_text(&plain, token->settings[i].value);
        put_token_text(&plain, token->settings[i].content);
    }
    SHA256(plain.data, buffer_size(&plain), hash);
    buffer_append(&plain, bytes_of(hash, JOIN_CHECK_BYTES));
    base64_encode(buffer_bytes(&plain), &text);
    const bool is_printed = !buffer_failed(&plain) && !buffer_failed(&text) &&
                            print_token_lines(out, buffer_bytes(&text));
    buffer_close(&plain);
    buffer_close(&text);
    return is_printed ? 0
                      : tool_fail(t, STATUS_FAILED, "cannot print the token: %s", strerror(errno));
}

/* Pasted input has no end. So the token's last line ends it, or a typed empty line. False if it is too long. */
static bool read_pasted_text(char text[JOIN_INPUT_BYTES])
{
    const bool is_typed = isatty(STDIN_FILENO) != 0;
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    char block[BUFSIZ]; /* a terminal gives one line at a time */
    size_t size = 0, total = 0;
    bool has_end = false;
    if (is_typed)
        tool_say(
            "Paste the token of `simple-kv init`, and press Enter. An empty line ends the input.");
    for (ssize_t count; (count = read(STDIN_FILENO, block, sizeof block)) > 0;) {
        const char *unsearched = text + (size > strlen(JOIN_END) ? size - strlen(JOIN_END) : 0);
        total += (size_t)count;
        if (total >= JOIN_INPUT_BYTES)
            return false;
        for (ssize_t i = 0; i < count; i++) {
            if (isgraph((unsigned char)block[i]) && block[i] != '\\')
                text[size++] = block[i];
        }
        has_end |= strstr(unsearched, JOIN_END) != nullptr;
        const bool may_end = block[count - 1] == '\n' && (has_end || (is_typed && count == 1));
        if (may_end && poll(&input, 1, JOIN_PASTE_MS) <= 0)
            break;
    }
    return true;
}

static const char *take_token_text(struct setup *s, struct bytes *plain)
{
    return setup_copy(s, bytes_take_until(plain, '\0'));
}

static bool is_one_line(const char *text)
{
    return strpbrk(text, "\r\n") == nullptr;
}

static bool take_token(struct setup *s, struct bytes plain)
{
    struct join_token *token = &s->token;
    uint8_t hash[SHA256_DIGEST_LENGTH];
    if (plain.size <= JOIN_CHECK_BYTES)
        return false;
    plain.size -= JOIN_CHECK_BYTES;
    SHA256(plain.data, plain.size, hash);
    bool is_valid = memcmp(hash, plain.data + plain.size, JOIN_CHECK_BYTES) == 0;
    for (size_t i = 0; i < JOIN_FIELDS; i++) {
        token->fields[i] = take_token_text(s, &plain);
        is_valid &= (i >= JOIN_CERTIFICATE && i <= JOIN_CA_KEY) || is_one_line(token->fields[i]);
    }
    while (plain.size > 0 && token->setting_count < JOIN_SETTINGS_MAX) {
        struct join_setting *setting = &token->settings[token->setting_count++];
        setting->name = take_token_text(s, &plain);
        setting->value = take_token_text(s, &plain);
        setting->content = take_token_text(s, &plain);
        is_valid &= is_one_line(setting->value);
    }
    const bool has_password = join_token_has(token, JOIN_PASSWORD);
    return is_valid && plain.size == 0 &&
           (has_password != join_token_has(token, JOIN_LOGIN) ||
            (!has_password && join_token_setting(token, JOIN_ROTATION) != nullptr));
}

static int refuse_token(const struct tool *t, const char *reason)
{
    return tool_fail(t, STATUS_USAGE,
                     "%s. Copy all from " JOIN_BEGIN " to " JOIN_END
                     "; `sudo simple-kv init --token` prints it on any member, with --gateway for "
                     "an application's machine",
                     reason);
}

int join_token_read(struct setup *s)
{
    struct tool *t = s->tool;
    char *text = setup_allocate(s, JOIN_INPUT_BYTES);
    struct buffer plain;
    if (!read_pasted_text(text))
        return refuse_token(t, "the standard input is longer than any token");
    const char *begin = strstr(text, JOIN_BEGIN);
    if (begin == nullptr)
        return refuse_token(t, strstr(text, JOIN_END) != nullptr
                                   ? "the token's beginning is cut off"
                                   : "the standard input has no token");
    begin += strlen(JOIN_BEGIN);
    const char *end = strstr(begin, JOIN_END);
    if (end == nullptr)
        return refuse_token(t, "the token's end is cut off");
    buffer_init(&plain, &t->allocator);
    const bool is_whole = base64_decode(bytes_of(begin, (size_t)(end - begin)), &plain) == 0 &&
                          take_token(s, buffer_bytes(&plain));
    buffer_close(&plain);
    return is_whole ? 0
                    : refuse_token(t, "the token is damaged: characters are missing or changed");
}

bool join_token_is_in(const char *word)
{
    const char *begin = strstr(word, JOIN_BEGIN);
    return begin != nullptr && strcspn(begin, ".") > JOIN_HOST_LABEL_BYTES;
}
