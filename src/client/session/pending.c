/* Keeps replies that wait for peers or the disk, and the replies after them. */
#include "session_internal.h"

#include "kv/base/majority.h"
#include "kv/client/job.h"
#include "kv/client/settings_file.h"
#include "kv/peer/link.h"

void session_note_failure(struct session *s)
{
    if (buffer_failed(&s->in) || buffer_failed(&s->out) || buffer_failed(&s->pending_text) ||
        buffer_failed(&s->pending))
        s->failed = true;
}

void session_trim(struct buffer *b)
{
    if (buffer_size(b) == 0 && b->capacity > SESSION_SHORT_BYTES && !buffer_failed(b))
        buffer_close(b);
}

/* A reply that waits for confirmations. In session.pending_text, `success_bytes` are its text for
 * success. Then follow `tail_bytes` of later replies, which wait only to keep the order. */
struct pending_reply {
    struct command_wait wait;
    uint64_t deadline_mono_ms;
    size_t success_bytes;
    size_t tail_bytes;
    enum reply_form form;
};

static struct pending_reply *first_pending(const struct session *s)
{
    /* The buffer contains only whole structs, so it is aligned. */
    return (struct pending_reply *)(void *)(s->pending.data + s->pending.start);
}

static struct pending_reply *last_pending(const struct session *s)
{
    return (struct pending_reply *)(void *)(s->pending.data + s->pending.end -
                                            sizeof(struct pending_reply));
}

/* Limits how long a reply waits, unless --ack-timeout already does. */
static void limit_pending(struct pending_reply *p, uint64_t deadline_mono_ms)
{
    bool chosen = p->wait.counts || p->wait.counts_synced;
    if (p->deadline_mono_ms == MOMENT_NEVER || (chosen && p->deadline_mono_ms > deadline_mono_ms))
        p->deadline_mono_ms = deadline_mono_ms;
}

static void add_pending(struct session *s, struct moment now, const struct command_wait *wait,
                        size_t success_bytes)
{
    struct pending_reply p = {
        .wait = *wait,
        .deadline_mono_ms = wait->timeout_ms == 0 ? MOMENT_NEVER : now.mono_ms + wait->timeout_ms,
        .success_bytes = success_bytes,
        .form = s->form};
    p.wait.of_log = s->wrote_log;
    if (s->input_ended)
        limit_pending(&p, now.mono_ms + SESSION_ENDED_WAIT_MS);
    buffer_append(&s->pending, bytes_of(&p, sizeof p));
    if (list_is_empty(&s->waiting))
        list_push_back(&s->clients->waiting, &s->waiting);
    if (wait->peers > 0 && !s->wrote_log && s->clients->replica->acks_wanted < wait->stamp)
        s->clients->replica->acks_wanted = wait->stamp;
    if (s->wrote_log && is_majority_of(wait->peers, s->clients->mesh->election.voters))
        election_hurry(s->clients->mesh); /* the commit alone is not enough */
}

static bool is_on_disk(const struct replica *r, const struct pending_reply *p)
{
    return replica_is_on_disk(r, replica_origin_of(r, p->wait.of_log), p->wait.stamp);
}

static bool is_synced(const struct session *s, const struct pending_reply *p)
{
    if (!p->wait.synced)
        return true;
    return p->wait.counts_synced ? is_on_disk(s->clients->replica, p)
                                 : replica_is_durable(s->clients->replica, p->wait.stamp);
}

/* While the disk refuses writes, reads go on, and commands that would write get an error. */
static bool awaits_disk(const struct session *s, const struct pending_reply *p)
{
    if (p->wait.stores_settings && settings_file_state(s->clients) == SETTINGS_FILE_PENDING)
        return true;
    return !is_synced(s, p) &&
           (p->wait.shows == WAIT_SHOWS_NOTHING || !s->clients->replica->outbox.blocked);
}

static uint32_t confirmations(const struct session *s, const struct pending_reply *p)
{
    uint64_t origin = replica_origin_of(s->clients->replica, p->wait.of_log);
    if (p->wait.counts && !p->wait.counts_synced)
        return mesh_full_confirmations(s->clients->mesh, origin, p->wait.stamp);
    return p->wait.counts_synced ? mesh_disk_confirmations(s->clients->mesh, origin, p->wait.stamp)
                                 : mesh_confirmations(s->clients->mesh, origin, p->wait.stamp);
}

/* To keep the entry is not enough: the link may end before the entrance has acted on the news of the commit. */
static bool is_at_entrance(const struct session *s, const struct pending_reply *p)
{
    const struct link *l = p->wait.at_entrance ? tunnel_link(s->route->tunnel) : nullptr;
    if (l == nullptr)
        return true;
    uint64_t term = s->clients->replica->log.term;
    struct oplog_position merged = l->vote.answer.merged;
    return (merged.term == term && merged.stamp >= p->wait.stamp) ||
           vector_covers(&l->member->confirmed, term, p->wait.stamp);
}

/* The delay after a wrong password must not hold up a handover, in which no client can try another password. */
static bool is_delayed(const struct session *s, const struct pending_reply *p)
{
    return p->wait.only_delays &&
           (s->route == nullptr || s->clients->mesh->election.stage == ELECTION_RUNS);
}

static void answer_pending(struct session *s, const struct pending_reply *p, uint32_t confirmed)
{
    struct reply reply = {.out = &s->out, .form = p->form, .counts = &s->clients->errors};
    if (p->wait.counts_synced) {
        reply_list(&reply, 2);
        reply_number(&reply, is_on_disk(s->clients->replica, p));
        reply_number(&reply, confirmed);
    } else if (p->wait.counts) {
        reply_number(&reply, confirmed);
    } else if (p->wait.stores_settings &&
               settings_file_state(s->clients) != SETTINGS_FILE_WRITTEN) {
        reply_error(&reply, "appendfsync is \"always\" now, but the node cannot write that to "
                            "--data-dir, so a restart may undo it; the node's log says why");
    } else if (!is_synced(s, p) && p->wait.shows == WAIT_SHOWS_REPEAT) {
        reply_coded_error(&reply, "MISCONF",
                          "the disk takes no writes, and the reply depends on one that this node "
                          "has only in memory");
    } else if (!is_synced(s, p) && p->wait.shows == WAIT_SHOWS_NOTHING) {
        reply_error(&reply, "the disk has not confirmed the write in time (--fsync always); this "
                            "node has it in memory");
    } else if (confirmed >= p->wait.peers) {
        buffer_append(&s->out, bytes_of(buffer_bytes(&s->pending_text).data, p->success_bytes));
    } else {
        reply_coded_error(&reply, "NOREPLICAS",
                          "%u of %llu peers confirmed within %llu ms; this node has the write",
                          confirmed, (unsigned long long)p->wait.peers,
                          (unsigned long long)p->wait.timeout_ms);
    }
    buffer_consume(&s->pending_text, p->success_bytes);
    buffer_append(&s->out, bytes_of(buffer_bytes(&s->pending_text).data, p->tail_bytes));
    buffer_consume(&s->pending_text, p->tail_bytes);
}

void session_release(struct session *s, struct moment now)
{
    session_wake(s);
    /* After a failed allocation, the two buffers may not match. The server closes the session. */
    while (session_has_pending(s) && !s->failed) {
        const struct pending_reply *p = first_pending(s);
        uint32_t confirmed = confirmations(s, p);
        bool kept = confirmed >= p->wait.peers && !awaits_disk(s, p) && !is_delayed(s, p) &&
                    is_at_entrance(s, p);
        if (!kept && now.mono_ms < p->deadline_mono_ms)
            return;
        /* The client has closed its side long ago. An error could not replace the beginning of a long value. */
        if (!kept && p->wait.shows != WAIT_SHOWS_NOTHING) {
            s->failed = true;
            break;
        }
        answer_pending(s, p, confirmed);
        buffer_consume(&s->pending, sizeof *p);
        session_note_failure(s);
    }
    session_close_pending(s);
}

bool session_is_waiting(const struct session *s)
{
    return session_has_pending(s) || (s->job != nullptr && !s->job->reads) || route_is_remote(s);
}

bool session_awaits_only_entrance(const struct session *s)
{
    if (buffer_size(&s->pending) != sizeof(struct pending_reply))
        return false;
    const struct command_wait *wait = &first_pending(s)->wait;
    return wait->at_entrance && wait->peers == 0 && !wait->synced && !wait->stores_settings;
}

const struct command_wait *session_first_wait(const struct session *s)
{
    return session_has_pending(s) ? &first_pending(s)->wait : nullptr;
}

void session_limit_pending(struct session *s, uint64_t deadline_mono_ms)
{
    for (size_t at = s->pending.start; at < s->pending.end; at += sizeof(struct pending_reply)) {
        limit_pending((struct pending_reply *)(void *)(s->pending.data + at), deadline_mono_ms);
    }
}

uint64_t session_deadline(const struct session *s)
{
    return session_has_pending(s) ? first_pending(s)->deadline_mono_ms : MOMENT_NEVER;
}

void session_close_pending(struct session *s)
{
    list_remove(&s->waiting);
    buffer_close(&s->pending_text);
    buffer_close(&s->pending);
}

/* --- new replies ----------------------------------------------------------------------------- */

/* A reply that only waits for the commit is complete, so a receipt can carry it to the next leader. One voter may leave meanwhile. */
static bool commit_confirms(const struct election *e, uint32_t peers)
{
    return e->quorum.rules == QUORUM_ROSTER && !intersects_every_majority(peers, e->voters);
}

void session_promise(struct session *s, uint64_t written, struct command_wait *wait)
{
    const struct replica *r = s->clients->replica;
    uint32_t peers = r->config.min_acks;
    /* A job that takes over its connection restores a backup, outside of the log. The commit includes the sync. */
    s->wrote_log = s->route != nullptr && r->log.term != 0 &&
                   (s->job == nullptr || s->job->kind->read == nullptr);
    bool synced = !s->wrote_log && !replica_is_durable(r, written);
    if (s->wrote_log && commit_confirms(&s->clients->mesh->election, peers))
        peers = 0;
    s->last_write = written;
    if (s->is_guest)
        route_owe_receipt(s);
    s->owed_bytes = session_unsent_bytes(s);
    if (peers > 0 || synced)
        *wait = (struct command_wait){.wanted = true,
                                      .at_entrance = wait->at_entrance,
                                      .stamp = written,
                                      .peers = peers,
                                      .timeout_ms = peers > 0 ? r->config.ack_timeout_ms : 0,
                                      .synced = synced};
}

void session_settle(struct session *s, struct moment now, size_t before,
                    const struct command_wait *wait)
{
    bool behind = session_has_pending(s);
    struct buffer *out = session_reply_buffer(s);
    if (buffer_failed(out)) {
        buffer_truncate(out, before); /* half a reply would be wrong */
        s->failed = true;
        return;
    }
    size_t added = buffer_size(out) - before;
    if (wait->wanted) {
        if (!behind) {
            buffer_append(&s->pending_text, bytes_after(buffer_bytes(out), before));
            buffer_truncate(out, before);
            session_trim(out);
        }
        add_pending(s, now, wait, added);
        session_note_failure(s);
    } else if (behind) {
        last_pending(s)->tail_bytes += added;
    }
}
