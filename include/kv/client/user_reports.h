/* What an operator who has loaded the files of users may not expect. For the log, and for `status`. */
#ifndef KV_CLIENT_USER_REPORTS_H
#define KV_CLIENT_USER_REPORTS_H

#include <stddef.h>

#define USER_REPORT_BYTES 160u

struct clients;

/* Call it after the ACL file was loaded again. Notes the stored users that the files lack, and logs them. */
void user_reports_after_load(struct clients *clients);

/* Counts the stored users that the last load has left, and that no command has changed since. Writes as many names as fit. */
size_t user_reports_left_users(const struct clients *clients, char names[USER_REPORT_BYTES]);

#endif
