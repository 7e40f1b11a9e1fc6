#include "node_users.h"

void node_users_read(struct node_users *users, struct remote *node)
{
    *users = (struct node_users){0};
    buffer_init(&users->of_files, node->info.allocator);
    buffer_init(&users->stored, node->info.allocator);
    remote_ask(node, "TRANSFER USERS", 0, NULL);
    remote_check(node, remote_read_any(node));
    users->version = (uint64_t)remote_read(node, ':').number;
    users->is_open = remote_read(node, ':').number != 0;
    buffer_append(&users->of_files, remote_read(node, '$').text);
    buffer_append(&users->stored, remote_read(node, '$').text);
    if (buffer_failed(&users->of_files) || buffer_failed(&users->stored))
        remote_fail(node, STATUS_FAILED, "this program is out of memory");
}

void node_users_close(struct node_users *users)
{
    buffer_close(&users->of_files);
    buffer_close(&users->stored);
}

uint64_t node_users_replace(struct remote *leader, uint64_t version, struct bytes list)
{
    uint8_t digits[BYTES_DIGITS_MAX];
    remote_ask(leader, "TRANSFER USERS", 2,
               (struct bytes[]){bytes_of(digits, bytes_print_u64(version, digits)), list});
    struct upstream_reply a = remote_read_any(leader);
    if (a.kind == '-')
        remote_fail(leader, STATUS_SERVER, "it cannot store the users: %.*s", (int)a.text.size,
                    a.text.data);
    return a.kind == ':' ? (uint64_t)a.number : version;
}
