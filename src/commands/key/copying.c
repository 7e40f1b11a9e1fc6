/* Copies keys for RENAME, COPY, MOVE and SWAPDB. */
#include "kv/commands/copying.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/job.h"
#include "kv/commands/values.h"
#include "kv/data/replica.h"

#include <errno.h>

/* --- records that wait to be written ------------------------------------------------------- */

void copying_add(struct buffer *copy, const struct record *rec)
{
    struct record added = *rec;
    added.stamp = added.origin = 1; /* a record must have them; the write sets others */
    added.since = 0;
    uint8_t *at = buffer_reserve(copy, record_bytes(&added));
    if (at == NULL)
        return;
    record_encode(&added, at);
    buffer_added(copy, record_bytes(&added));
}

static void add_part(struct buffer *copy, const struct record *key, const struct part *part)
{
    copying_add(copy, &(struct record){.key = key->key,
                                       .value = part->value,
                                       .part = part->name,
                                       .database = key->database,
                                       .kind = key->holds});
}

/* Appends what begins a key with parts: it has no value, and ends what was there. */
static void add_beginning(struct buffer *copy, const struct record *key)
{
    copying_add(copy, &(struct record){.key = key->key,
                                       .expires_ms = key->expires_ms,
                                       .database = key->database,
                                       .tombstone = true});
}

void copying_add_key(struct buffer *copy, struct store *s, const struct record *rec)
{
    struct parts parts;
    struct part part;
    if (!record_is_collection(rec)) {
        copying_add(copy, rec);
        return;
    }
    add_beginning(copy, rec);
    copy->failed |= !parts_of(s, rec, rec->holds, &parts);
    for (struct parts_walk walk = parts_walk(&parts, 0); parts_next(&walk, &part);)
        add_part(copy, rec, &part);
}

bool copying_next(struct bytes *copy, struct record *rec)
{
    int64_t size = copy->size == 0 ? 0 : record_decode(rec, *copy);
    *copy = bytes_after(*copy, (size_t)size);
    rec->since = 0;
    if (size > 0 && rec->kind == RECORD_ITEM) /* is pushed to the new list */
        rec->part = bytes_of(NULL, POSITION_RIGHT);
    return size > 0;
}

int copying_write(struct command_call *call, struct record *rec)
{
    return replica_write_copy(call->replica, call->now, rec);
}

/* --- a key with parts, in steps ------------------------------------------------------------ */

/* Maximum parts of a step, and about as many bytes. */
#define STEP_PARTS 256u
#define STEP_BYTES (64u << 10)

struct copying {
    struct job job;
    struct replica *replica;
    struct buffer keys; /* the old key, and the new one */
    size_t old_bytes;
    uint8_t from, to; /* databases */
    bool moves, says_ok;
    uint64_t begun; /* the greatest stamp at that time */
    uint64_t life; /* of the old key: what began before has ended */
    struct moment now; /* of the last step */
    uint64_t position; /* of the next part */
    struct buffer step; /* its records */
    int outcome; /* of the last step: 1 = there are more, 0 = done, or an error */
};

static struct copying *copying_of_job(const struct job *j)
{
    return container_of(j, struct copying, job);
}

/* Finds the old key. False if another node has deleted or replaced it since the copying began. If an earlier delete has
 * arrived meanwhile, the copy has parts that it has ended, and begins again. */
static bool find_old(struct copying *c, struct moment now, struct record *rec)
{
    struct store *store = c->replica->store;
    struct bytes key = bytes_of(buffer_bytes(&c->keys).data, c->old_bytes);
    if (!store_get_in(store, c->from, key, now.wall_ms, rec) || !record_is_collection(rec))
        return false;
    uint64_t flushed = store_flushed(store, c->from);
    uint64_t life = record_since(rec) > flushed ? record_since(rec) : flushed;
    if (life > c->life)
        c->position = 0;
    c->life = life;
    return life <= c->begun;
}

/* Appends the next parts to c->step, as those of the new key. Returns whether there are more. */
static bool collect(struct copying *c, const struct record *old)
{
    struct parts parts;
    struct part part;
    struct record rec = *old;
    rec.key = bytes_after(buffer_bytes(&c->keys), c->old_bytes);
    rec.database = c->to;
    buffer_truncate(&c->step, 0);
    if (c->position == 0)
        add_beginning(&c->step, &rec);
    c->step.failed |= !parts_of(c->replica->store, old, old->holds, &parts);
    struct parts_walk walk = parts_walk(&parts, parts_rank(&parts, c->position));
    for (unsigned count = 0; parts_next(&walk, &part); count++) {
        uint64_t position = parts_position(parts.kind, part.name);
        bool full = count >= STEP_PARTS || buffer_size(&c->step) >= STEP_BYTES;
        if (full && position >= c->position) /* parts with the same one stay together */
            return true;
        /* What was pushed meanwhile stays in the old list: see end_old(). */
        if (!c->moves || parts.kind != RECORD_ITEM || part.since <= c->begun)
            add_part(&c->step, &rec, &part);
        c->position = position + 1;
    }
    return false;
}

/* Deletes the old key, but not what was written to it meanwhile. */
static int end_old(struct copying *c, struct moment now)
{
    struct record gone = {.key = bytes_of(buffer_bytes(&c->keys).data, c->old_bytes),
                          .since = c->begun + 1,
                          .database = c->from,
                          .tombstone = true};
    int error = replica_write(c->replica, now, &gone);
    if (error == 0)
        c->job.written = gone.stamp;
    return error;
}

/* Deletes what was copied so far. Returns 0, or an error: then it stays. */
static int end_new(struct copying *c)
{
    struct record gone = {.key = bytes_after(buffer_bytes(&c->keys), c->old_bytes),
                          .database = c->to,
                          .tombstone = true};
    int error = replica_write(c->replica, c->now, &gone);
    if (error == 0)
        c->job.written = gone.stamp;
    return error;
}

static int copying_step(struct copying *c, struct moment now)
{
    struct record rec;
    c->now = now;
    if (!find_old(c, now, &rec)) {
        int error = end_new(c);
        return error != 0 ? error : -ENOENT;
    }
    bool more = collect(c, &rec);
    if (buffer_failed(&c->step))
        return -ENOMEM;
    for (struct bytes rest = buffer_bytes(&c->step); copying_next(&rest, &rec);) {
        int error = replica_write_copy(c->replica, now, &rec);
        if (error != 0)
            return error;
        c->job.written = rec.stamp;
    }
    return more ? 1 : c->moves ? end_old(c, now) : 0;
}

static void copying_reply(const struct job *j, struct reply *reply)
{
    const struct copying *c = copying_of_job(j);
    if (c->outcome == -ENOENT)
        reply_error(reply,
                    "the key was deleted or replaced meanwhile; the new key is deleted, too");
    else if (c->outcome != 0)
        reply_error(reply, "%s; the copy is incomplete",
                    c->outcome == -ENOMEM ? "out of memory" : "the disk takes no writes");
    else if (c->says_ok)
        reply_ok(reply);
    else
        reply_number(reply, 1);
}

static void copying_go_on(struct job *j, struct session *s, struct moment now)
{
    struct copying *c = copying_of_job(j);
    if (store_key_waits(c->replica->store, c->from, j->held[0], false))
        return;
    c->outcome = copying_step(c, now);
    j->done = c->outcome <= 0;
    if (j->done)
        job_answer(s, now);
}

static void copying_shift(struct job *j, const struct stamp_shift *by)
{
    struct copying *c = copying_of_job(j);
    c->begun = stamp_shifted(by, c->begun);
    c->life = stamp_shifted(by, c->life);
}

static void copying_free(struct copying *c)
{
    buffer_close(&c->keys);
    buffer_close(&c->step);
    allocator_free(c->replica->allocator, c);
}

/* If the client has gone before the end, the old key stays as it was, and the new one goes. */
static void copying_close_job(struct job *j, struct session *s)
{
    struct copying *c = copying_of_job(j);
    (void)s;
    if (c->outcome == 1)
        (void)end_new(c);
    copying_free(c);
}

static struct copying *copying_new(const struct command_call *call, const struct destination *to)
{
    struct copying *c = allocator_zalloc(call->replica->allocator, sizeof *c);
    if (c == NULL)
        return NULL;
    c->replica = call->replica;
    c->from = call->database;
    c->to = to->database;
    c->moves = to->moves;
    c->says_ok = to->says_ok;
    c->begun = call->replica->clock.stamps.last;
    buffer_init(&c->keys, call->replica->allocator);
    buffer_init(&c->step, call->replica->allocator);
    buffer_append(&c->keys, call->words[1]);
    buffer_append(&c->keys, to->key);
    c->old_bytes = call->words[1].size;
    if (!buffer_failed(&c->keys))
        return c;
    copying_free(c);
    return NULL;
}

static void copy_parts(struct command_call *call, const struct destination *to)
{
    static const struct job_kind KIND = {.step = copying_go_on,
                                         .answer = copying_reply,
                                         .shift = copying_shift,
                                         .close = copying_close_job};
    struct copying *c = copying_new(call, to);
    if (c == NULL) {
        reply_error(call->reply, "out of memory; nothing was written");
        return;
    }
    do
        c->outcome = copying_step(c, call->now);
    while (c->outcome == 1 && call->in_exec);
    if (c->outcome == 1) {
        struct bytes keys = buffer_bytes(&c->keys);
        c->job.held[0] = bytes_of(keys.data, c->old_bytes);
        c->job.held[1] = bytes_after(keys, c->old_bytes);
        job_begin(call->session, &c->job, &KIND);
        return;
    }
    copying_reply(&c->job, call->reply);
    copying_free(c);
}

/* --- any key ------------------------------------------------------------------------------- */

void command_copy_key(struct command_call *call, const struct record *rec,
                      const struct destination *to)
{
    uint8_t from = call->database;
    if (record_is_collection(rec)) {
        /* Both keys exist until the copy is complete. */
        uint64_t bytes = store_key_bytes(call->replica->store, rec);
        if (command_admits_memory(call, to->key, bytes, rec->expires_ms))
            copy_parts(call, to);
        return;
    }
    call->database = to->database;
    bool written = command_rewrite(call, to->key, rec->value, rec->expires_ms);
    call->database = from;
    if (!written || (to->moves && command_delete(call, call->words[1]) != 1))
        return;
    if (to->says_ok)
        reply_ok(call->reply);
    else
        reply_number(call->reply, 1);
}
