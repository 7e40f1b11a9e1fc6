/* Makes the node's stored users equal to the committed record. Only the lines that have changed are parsed. */
#include "kv/client/stored_users.h"

#include "kv/client/clients.h"
#include "kv/data/acl_record.h"
#include "kv/data/replica.h"

/* --- the table -------------------------------------------------------------------------------- */

struct stored_line stored_users_take_line(struct bytes *table)
{
    struct stored_line line = {.whole = *table};
    line.rules = bytes_take_until(table, '\n');
    line.whole.size -= table->size;
    line.name = bytes_take_until(&line.rules, ' ');
    line.birth = bytes_take_until(&line.rules, ' ');
    return line;
}

struct stored_line stored_users_find_line(struct bytes table, struct bytes name)
{
    while (table.size > 0) {
        struct stored_line line = stored_users_take_line(&table);
        int order = bytes_compare(line.name, name);
        if (order >= 0)
            return order == 0 ? line : (struct stored_line){.whole = bytes_of(line.whole.data, 0)};
    }
    return (struct stored_line){.whole = table};
}

/* --- the users -------------------------------------------------------------------------------- */

/* Returns false if out of memory. */
static bool adopt_line(struct clients *clients, const struct stored_line *line)
{
    struct rule_error error = {.is_out_of_memory = true};
    char text[USER_ERROR_BYTES];
    struct user *u = user_new(clients->replica->allocator, line->name, USER_STORED);
    if (u != NULL && user_apply_line(u, &clients->commands, line->rules, &error))
        return access_store(clients, u);
    user_free(u);
    if (error.is_out_of_memory)
        return false;
    /* A later version can know more commands. The user's old rules may grant too much. */
    access_delete_stored(clients, line->name);
    notice_add(&clients->replica->notices, NOTICE_WARN,
               "the stored user '%.*s' cannot log in on this node (%s); upgrade the node",
               (int)line->name.size, (const char *)line->name.data, rule_error_text(&error, text));
    return true;
}

/* Returns false if out of memory. */
static bool adopt_changes(struct clients *clients, struct bytes before, struct bytes after)
{
    struct stored_line was = stored_users_take_line(&before), is = stored_users_take_line(&after);
    while (was.whole.size > 0 || is.whole.size > 0) {
        int order = was.whole.size == 0  ? 1
                    : is.whole.size == 0 ? -1
                                         : bytes_compare(was.name, is.name);
        if (order < 0 || (order == 0 && !bytes_equal(was.birth, is.birth)))
            access_delete_stored(clients, was.name);
        if (order >= 0 && !bytes_equal(was.whole, is.whole) && !adopt_line(clients, &is))
            return false;
        if (order <= 0)
            was = stored_users_take_line(&before);
        if (order >= 0)
            is = stored_users_take_line(&after);
    }
    return true;
}

static bool adopt_table(struct clients *clients, struct bytes table)
{
    struct buffer *kept = &clients->stored.table;
    if (!adopt_changes(clients, buffer_bytes(kept), table))
        return false;
    buffer_truncate(kept, 0);
    buffer_append(kept, table);
    return !buffer_failed(kept);
}

/* No deleted user or revoked right may stay. The next call of stored_users_follow() tries again. */
static void suspend_users(struct clients *clients)
{
    clients->stored.are_missing = true;
    access_replace_stored(clients, &(struct user_table){0});
    buffer_close(&clients->stored.table);
}

static bool files_hide_all(const struct clients *clients)
{
    for (struct bytes table = acl_record_get(clients->replica->store).value; table.size > 0;) {
        if (user_table_find(&clients->users.of_files, stored_users_take_line(&table).name) == NULL)
            return false;
    }
    return true;
}

bool stored_users_refuse_save(struct command_call *call)
{
    if (call->clients->storage != NULL || files_hide_all(call->clients))
        return false;
    reply_error(call->reply,
                "this node has no journal, so it cannot save the users of ACL SETUSER; copy the "
                "lines of ACL STORED into the aclfile, or use --data-dir or appendonly yes");
    return true;
}

void stored_users_update(struct clients *clients)
{
    struct stored_users *s = &clients->stored;
    struct replica *r = clients->replica;
    struct record rec = acl_record_get(r->store);
    bool is_open = r->log.is_open && rec.origin == r->log.term &&
                   !vector_covers(&r->vector, rec.origin, rec.stamp);
    if (oplog_lacks_users(&r->log)) {
        if (!s->are_missing)
            suspend_users(clients);
        return;
    }
    if (r->joining || is_open)
        return;
    s->are_missing = false;
    if (!bytes_equal(rec.value, buffer_bytes(&s->table))) {
        /* The journal notes the commit at once. Otherwise a crash would bring the old users back. */
        r->outbox.patient_records = 0;
        s->are_missing = !adopt_table(clients, rec.value);
    }
    if (s->are_missing)
        suspend_users(clients);
    else
        s->seen = *s->changes;
}
