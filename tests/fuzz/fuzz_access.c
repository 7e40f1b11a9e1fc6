/* The files of passwords and users: what is wrong is refused in one clean line, and nothing is lost.
 *
 * The input is the text of the password file up to a NUL, and then that of the users file, which is also read as
 * an ACL file. */
#include "input.h"

#include "kv/client/access.h"
#include "kv/client/acl_file.h"
#include "kv/commands/table.h"

#define ALLOCATION_FAILS 1u

static void check_error(const char *error)
{
    CHECK(memchr(error, 0, ACCESS_ERROR_BYTES) != nullptr && error[0] != 0);
}

static void check_passwords(const struct passwords *p)
{
    CHECK(p->count + p->none <= ACCESS_PASSWORDS_MAX && (p->none || !p->none_first));
    for (uint32_t i = 0; i < p->count; i++)
        CHECK(p->list[i].size >= ACCESS_PASSWORD_BYTES_MIN &&
              p->list[i].size <= ACCESS_PASSWORD_BYTES_MAX);
}

static void check_users(const struct users *u)
{
    for (const struct user *user = u->of_files.oldest; user != nullptr; user = user->newer) {
        CHECK(user->name.size > 0 && users_find(u, user->name) == user);
        CHECK(user == u->standard || user_password_count(user) == 1);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct passwords passwords;
    static struct command_index commands;
    struct users users = {};
    struct users_file_notes notes;
    struct failing_allocator allocator;
    char error[ACCESS_ERROR_BYTES] = "";
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    const uint8_t *end = in.rest.size == 0 ? nullptr : memchr(in.rest.data, 0, in.rest.size);
    size_t first = end == nullptr ? in.rest.size : (size_t)(end - in.rest.data);
    if (!passwords_read(&passwords, bytes_of(in.rest.data, first), error)) {
        check_error(error);
        return 0;
    }
    check_passwords(&passwords);
    failing_allocator_init(&allocator);
    if ((in.choices & ALLOCATION_FAILS) != 0)
        failing_allocator_arm(&allocator, 1 + random_below(&in.random, 32));
    struct bytes text = bytes_after(in.rest, end == nullptr ? first : first + 1);
    if (commands.row_count == 0)
        command_index_init(&commands, command_tables);
    if (!users_read_file(&users, &allocator.allocator, &commands, text, &notes))
        check_error(notes.error);
    else if (users_finish(&users, &allocator.allocator, &passwords, &(struct passwords){}))
        check_users(&users);
    users_close(&users);
    struct acl_reader reader = {&users, &allocator.allocator, &commands};
    if (!acl_read_file(&reader, text))
        check_error(reader.error);
    users_close(&users);
    fuzz_check_released(&allocator);
    return 0;
}
