/* Brings the stored users of backups or histories into a cluster or shard that is fresh (first_users.h). Any other one may have deleted a user
 * on purpose, so there the plan only names those that are missing. */
#ifndef KV_TOOLS_RESTORE_SAVED_USERS_H
#define KV_TOOLS_RESTORE_SAVED_USERS_H

#include "input.h"

struct saved_users {
    /* Set by the caller, who zeroes the rest: */
    struct tool *tool;
    bool of_all_shards; /* else only the cluster or shard of tool->node */
    const char *const *shards; /* borrowed: only these, up to a NULL. NULL or empty = all */
    /* The plan calls it for each shard, with the saved and the present list. May be NULL. */
    void (*compare)(struct bytes saved, struct bytes present, const char *shard);

    bool come_back; /* set by the plan */
    bool is_planned[SHARDS_MAX];
    struct user_tables *backups; /* owned */
    size_t backup_count;
};

/* Before the plan, adds a source that is no file. Returns its empty tables, borrowed until the next call; NULL if out of memory. */
struct user_tables *saved_users_add(struct saved_users *u);

/* Reads the users of the inputs. Says which users come back, and which are missing. Changes nothing. Returns the exit status. */
int saved_users_plan(struct saved_users *u, const struct input *inputs, size_t count);

/* Call it after the keys, because the users may shut out this program. Returns the exit status.
 * These two also take a `u` that is zeroed. */
int saved_users_write(struct saved_users *u);
void saved_users_close(struct saved_users *u);

#endif
