/* Ends the entry of the log, or the batch of the journal, before a request that flushes. */
#include "kv/client/flush_point.h"

#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/client/receipts.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/leader/election.h"

void flush_point_begin_request(const struct command_call *call)
{
    struct replica *r = call->replica;
    if (!r->request.logged)
        return;
    /* The session of a script only stands for that of its client. */
    struct session *own = call->session->caller != nullptr ? call->session->caller : call->session;
    receipts_write_others(own, call->now);
    r->gathers = false; /* until group_commit_turn() */
    election_seal(call->clients->mesh);
}

/* An entry has whole requests, so it cannot end after a write or a message of the running one. */
static bool has_begun_in_entry(const struct command_call *call)
{
    const struct logged_messages *logged = &call->clients->logged;
    if (call->replica->request.records > 0)
        return true;
    return call->in_exec && logged->last_publisher == call->session->id &&
           logged->last_stamp == call->replica->log.last;
}

/* During a pause, the journal ends before the running request. */
static void mark_before_request(struct replica *r)
{
    if (!r->outbox.open || !r->request.open)
        return;
    replica_pause(r);
    outbox_mark(&r->outbox);
    replica_resume(r);
}

/* Nothing else in a journal shows where a request begins. */
static void name_first_write(struct replica *r, struct moment now)
{
    uint8_t first[CLUSTER_RECORD_FLUSH_REQUEST_BYTES];
    put_u64(first, r->request.first);
    (void)cluster_records_write(r, now, CLUSTER_RECORD_FLUSH_REQUEST,
                                bytes_of(first, sizeof first));
}

void flush_point_make(const struct command_call *call)
{
    struct replica *r = call->replica;
    if (!r->request.logged)
        mark_before_request(r);
    else if (!has_begun_in_entry(call))
        flush_point_begin_request(call);
    if (r->request.records > 0)
        name_first_write(r, call->now);
}
