/* ACL rules: a description gives the same user again, and so does a copy. An error is one clean line.
 *
 * The input is a line of rules. Its words also serve as keys, channels and first arguments. */
#include "input.h"

#include "kv/client/command.h"
#include "kv/commands/table.h"

#define ALLOCATION_FAILS 1u
#define ALL_CHANNELS     2u

#define CALL_WORDS 4u

static struct command_index commands;

static void check_error(const struct rule_error *error)
{
    char text[USER_ERROR_BYTES];
    rule_error_text(error, text);
    CHECK(strlen(text) + 1 < sizeof text && strcspn(text, "\r\n") == strlen(text));
}

/* Returns a word of the line, without some of its first bytes, which may be the sign of a rule. */
static struct bytes some_word(struct fuzz_input *in)
{
    struct bytes rest = bytes_after(in->rest, (size_t)random_below(&in->random, in->rest.size + 1));
    return bytes_take_word(&rest);
}

static void check_verdicts(struct fuzz_input *in, const struct user *a, const struct user *b)
{
    CHECK(a->unlimited == b->unlimited && a->may_write == b->may_write);
    for (size_t i = 0; i < commands.row_count; i++) {
        const struct command *row = &commands.rows[i];
        const struct command *c = row->parent != nullptr ? row->parent : row;
        if (row->name == nullptr)
            continue;
        struct bytes words[CALL_WORDS] = {bytes_text(c->name), bytes_text(row->name)};
        for (size_t k = row == c ? 1 : 2; k < CALL_WORDS; k++)
            words[k] = some_word(in);
        size_t count = 1 + (size_t)random_below(&in->random, CALL_WORDS);
        struct verdict first = user_check(a, c, words, count);
        struct verdict second = user_check(b, c, words, count);
        CHECK(first.refusal == second.refusal && first.word == second.word && first.word < count);
    }
}

static void check_same(struct fuzz_input *in, const struct user *a, struct bytes description,
                       struct user *b)
{
    struct buffer text;
    buffer_init(&text, a->selectors.allocator);
    user_describe(b, &text);
    CHECK(bytes_equal(buffer_bytes(&text), description));
    check_verdicts(in, a, b);
    buffer_close(&text);
    user_free(b);
}

static void check_user(struct fuzz_input *in, const struct user *u, struct allocator *allocator)
{
    struct user *again = user_new(allocator, u->name, u->source);
    struct rule_error error;
    struct buffer text;
    buffer_init(&text, allocator);
    user_describe(u, &text);
    struct bytes description = buffer_bytes(&text);
    CHECK(memchr(description.data, '\n', description.size) == nullptr);
    CHECK(memchr(description.data, 0, description.size) == nullptr);
    if (random_below(&in->random, 2) == 0)
        user_begin_with_all_channels(again);
    CHECK(user_apply_line(again, &commands, description, &error));
    check_same(in, u, description, again);
    check_same(in, u, description, user_copy(u));
    buffer_close(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct failing_allocator allocator;
    struct rule_error error;
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    if (commands.row_count == 0)
        command_index_init(&commands, command_tables);
    failing_allocator_init(&allocator);
    struct user *u = user_new(&allocator.allocator, bytes_text("u"), USER_STORED);
    if ((in.choices & ALL_CHANNELS) != 0)
        user_begin_with_all_channels(u);
    if ((in.choices & ALLOCATION_FAILS) != 0)
        failing_allocator_arm(&allocator, 1 + random_below(&in.random, 32));
    bool applied = user_apply_line(u, &commands, in.rest, &error);
    bool has_failed = failing_allocator_disarm(&allocator);
    CHECK(has_failed == (!applied && error.is_out_of_memory));
    if (applied)
        check_user(&in, u, &allocator.allocator);
    else
        check_error(&error);
    user_free(u);
    fuzz_check_released(&allocator);
    return 0;
}
