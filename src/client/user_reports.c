/* Names the stored users that a loaded file lacks. */
#include "kv/client/user_reports.h"

#include "kv/client/clients.h"
#include "kv/data/replica.h"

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
    for (const struct user *u = clients->users.stored.oldest; u != nullptr; u = u->newer) {
        if (u->outlives_files) {
            report_name(names, u->name);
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
    for (struct user *u = users->stored.oldest; u != nullptr; u = u->newer)
        u->outlives_files =
            u->replaces == 0 && user_table_find(&users->of_files, u->name) == nullptr;
    size_t count = user_reports_left_users(clients, names);
    if (count > 0)
        notice_add(notices, NOTICE_WARN,
                   "stored users that the ACL file lacks still exist (%zu): %s. ACL STORED lists "
                   "them, and ACL DELUSER deletes them",
                   count, names);
}
