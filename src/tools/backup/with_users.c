/* Passes a backup on but for its end mark, and then adds the users and a new end mark. */
#include "with_users.h"

#include "../shards/user_tables.h"
#include "pipe.h"

#include "kv/data/vector.h"
#include "kv/formats/segment_file.h"

#include <errno.h>

struct addition {
    struct tool *tool;
    struct pull *pull;
    const char *name; /* of the records */
    FILE *out;
    int write_error; /* an errno of `out`, or 0 */
    uint64_t stamp; /* for the tables; it beats that of the backup's empty one */
    struct mark end;
    struct vector covered, dropped; /* of the end mark */
    struct buffer tail; /* takes the place of the end mark */
};

static int pull_for_addition(void *addition, FILE *out)
{
    struct addition *a = addition;
    return pull_backup(a->tool, a->pull, out);
}

static bool write_added(struct addition *a, struct bytes data)
{
    if (fwrite(data.data, 1, data.size, a->out) != data.size)
        a->write_error = errno != 0 ? errno : EIO;
    return a->write_error == 0;
}

/* Returns 0 or a negative errno. */
static int pass_until_end(struct addition *a, struct segment_file *f)
{
    struct segment_entry e = {};
    int error = segment_file_header(f);
    if (error != 0)
        return error;
    while (e.kind != ENTRY_MARK || e.mark.type != MARK_END) {
        if (!write_added(a, bytes_of(buffer_bytes(&f->in).data, f->taken)))
            return -a->write_error;
        int more = segment_file_next(f, &e);
        if (more <= 0)
            return more < 0 ? more : -EBADMSG;
        if (e.kind == ENTRY_RECORD && record_is_acl(&e.record))
            a->stamp = stamp_greater(a->stamp, e.record.stamp + 1);
    }
    a->end = e.mark;
    return mark_vectors(&e.mark, &a->covered, &a->dropped);
}

static int pass_keys(struct addition *a)
{
    struct pipe pipe = {.produce = pull_for_addition, .context = a};
    struct allocator allocator = allocator_of_c_library();
    struct segment_file f;
    int error = pipe_open(&pipe);
    if (error != 0)
        return tool_fail(a->tool, STATUS_FAILED, "cannot start: %s", strerror(error));
    error = segment_file_open(&f, pipe.in, &allocator);
    error = error != 0 ? error : pass_until_end(a, &f);
    segment_file_close(&f);
    int status = pipe_close(&pipe);
    if (a->write_error != 0)
        return STATUS_FAILED;
    if (error == 0 || (status != 0 && a->pull->write_error == 0))
        return status;
    return tool_fail(a->tool, STATUS_FAILED, "cannot add the users: %s", strerror(-error));
}

static void add_table(struct addition *a, const struct node_users *users, uint64_t origin)
{
    size_t before = buffer_size(&a->tail);
    const struct user_tables_place place = {a->name, origin, a->stamp};
    if (!user_tables_put(&a->tail, place, buffer_bytes(&users->stored), users->version))
        steps_object(&a->tool->steps, STATUS_FAILED, nullptr, "out of memory");
    a->end.position += buffer_size(&a->tail) - before;
    a->end.records++;
}

/* Before the keys have passed, it only checks. A shard without users gets a table, too, or it would get those of another. */
static void read_users_of(void *addition, const struct visit *v)
{
    struct addition *a = addition;
    struct node_users users;
    uint64_t origin = user_tables_origin(v);
    node_users_read(&users, v->node);
    const char *advice = remote_refused_with(v->node, "NOPERM")
                             ? "saving the users needs the rules +transfer|users +acl|list"
                             : nullptr;
    if (steps_take_failure(&a->tool->steps, v->node, advice) && a->end.type == MARK_END &&
        (users.version != 0 || v->map != nullptr))
        add_table(a, &users, origin);
    node_users_close(&users);
}

static int read_all_users(struct addition *a)
{
    int status = visit_shards(a->tool, a->pull->of_all_shards, read_users_of, a);
    return status != 0 ? status : tool_go_ahead(a->tool);
}

static int write_tail(struct addition *a)
{
    mark_encode(&a->end, &a->covered, &a->dropped, &a->tail);
    if (buffer_failed(&a->tail))
        return tool_fail(a->tool, STATUS_FAILED, "out of memory");
    return write_added(a, buffer_bytes(&a->tail)) ? 0 : STATUS_FAILED;
}

struct user_survey {
    bool may_have_users, is_refused;
};

static void survey_users_of(void *survey, const struct visit *v)
{
    struct user_survey *s = survey;
    struct node_users users;
    node_users_read(&users, v->node);
    /* A lost connection is no reason to leave the users out. */
    s->is_refused |= remote_refused_with(v->node, "");
    s->may_have_users |= users.version != 0 || v->node->status != 0;
    node_users_close(&users);
}

bool with_users_are_readable(struct tool *t, const struct pull *p)
{
    struct user_survey s = {};
    return visit_shards(t, p->of_all_shards, survey_users_of, &s) == 0 && s.may_have_users &&
           !s.is_refused;
}

int with_users_pull(struct tool *t, struct pull *p, const char *name, FILE *out)
{
    struct allocator allocator = allocator_of_c_library(); /* the pipe's thread uses the tool's */
    struct addition a = {.tool = t, .pull = p, .name = name, .out = out};
    vector_init(&a.covered, &allocator);
    vector_init(&a.dropped, &allocator);
    buffer_init(&a.tail, &allocator);
    int status = read_all_users(&a);
    status = status != 0 ? status : pass_keys(&a);
    status = status != 0 ? status : read_all_users(&a);
    status = status != 0 ? status : write_tail(&a);
    p->write_error = a.write_error;
    buffer_close(&a.tail);
    vector_close(&a.dropped);
    vector_close(&a.covered);
    return status;
}
