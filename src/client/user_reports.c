/* Names the stored users that a loaded file lacks, and the peers with other files. */
#include "kv/client/user_reports.h"

#include "kv/client/clients.h"
#include "kv/data/replica.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

#include <stdio.h>

#define REPORT_MORE " ..."

/* Any user name can end up in a line of INFO, so only printable ASCII stays as it is. */
static void report_name(char names[USER_REPORT_BYTES], struct bytes name)
{
    size_t used = strlen(names);
    if (used >= strlen(REPORT_MORE) && strcmp(names + used - strlen(REPORT_MORE), REPORT_MORE) == 0)
        return;
    if (used + 1 + name.size + sizeof REPORT_MORE > USER_REPORT_BYTES) {
        snprintf(names + used, USER_REPORT_BYTES - used, REPORT_MORE);
        return;
    }
    if (used > 0)
        names[used++] = ' ';
    for (size_t i = 0; i < name.size; i++)
        names[used++] = (char)(name.data[i] > ' ' && name.data[i] <= '~' ? name.data[i] : '?');
    names[used] = '\0';
}

size_t user_reports_left_users(const struct clients *clients, char names[USER_REPORT_BYTES])
{
    size_t count = 0;
    names[0] = '\0';
    for (const struct user *u = clients->users.stored.oldest; u != NULL; u = u->newer) {
        if (u->outlives_files) {
            report_name(names, u->name);
            count++;
        }
    }
    return count;
}

size_t user_reports_other_peers(const struct clients *clients, char names[USER_REPORT_BYTES])
{
    const struct mesh *mesh = clients->mesh;
    size_t count = 0;
    names[0] = '\0';
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (m->is_of_0_6 && m->receiver != NULL && m->receiver->state == LINK_LIVE &&
            m->receiver->users_digest != mesh->settings.users_digest) {
            report_name(names, bytes_text(m->name));
            count++;
        }
    }
    return count;
}

void user_reports_after_load(struct clients *clients)
{
    struct users *users = &clients->users;
    struct notices *notices = &clients->replica->notices;
    char names[USER_REPORT_BYTES];
    for (struct user *u = users->stored.oldest; u != NULL; u = u->newer)
        u->outlives_files = u->replaces == 0 && user_table_find(&users->of_files, u->name) == NULL;
    size_t count = user_reports_left_users(clients, names);
    if (count > 0)
        notice_add(notices, NOTICE_WARN,
                   "stored users that the ACL file lacks still exist (%zu): %s. ACL STORED lists "
                   "them, and ACL DELUSER deletes them",
                   count, names);
    if (user_reports_other_peers(clients, names) > 0)
        notice_add(notices, NOTICE_WARN,
                   "the files of users differ from those of %s. Give all nodes the same files; "
                   "each node reads its own within 10 s",
                   names);
}
