/* Reads the record of a move, and refuses the clients of a closed cluster. */
#include "kv/client/closing.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/job.h"
#include "kv/client/problems.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"

#include <inttypes.h>

static const struct {
    const char *name;
    const char *reason; /* why it is closed; the other server follows */
} CLOSING_STATES[] = {
    [CLOSING_OPEN] = {"open", ""},
    [CLOSING_CHECKING] = {"checking", "keys are moving in from"},
    [CLOSING_FILLING] = {"filling", "keys are moving in from"},
    [CLOSING_SWITCHED] = {"switched", "this node still lacks keys that came from"},
    [CLOSING_FENCED] = {"fenced", "its keys are moving to"},
    [CLOSING_LEFT] = {"left", "its keys have moved to"}};

/* --- the record ------------------------------------------------------------------------------ */

struct closing_record closing_read(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    struct closing_record c = {.state = CLOSING_OPEN};
    struct record rec = {.value = bytes_text("")};
    (void)cluster_records_find(r->store, bytes_text(CLOSING_RECORD), &rec);
    struct bytes name = bytes_take_until(&rec.value, '\n');
    for (enum closing_state state = CLOSING_OPEN; state <= CLOSING_LEFT; state++) {
        if (bytes_equal(name, bytes_text(CLOSING_STATES[state].name)))
            c.state = state;
    }
    (void)bytes_parse_u64(bytes_take_until(&rec.value, '\n'), &c.token);
    c.run = bytes_take_until(&rec.value, '\n');
    c.other = bytes_take_until(&rec.value, '\n');
    c.note = bytes_take_until(&rec.value, '\n');
    c.since = record_since(&rec);
    /* After a gap, a record can overtake earlier ones. The copy has the same origin as the switch. */
    bool has_copy = rec.origin == r->log.term || vector_covers(&r->vector, rec.origin, rec.stamp);
    c.is_closed = c.state == CLOSING_SWITCHED ? !has_copy : c.state != CLOSING_OPEN;
    return c;
}

void closing_encode(const struct closing_record *c, struct buffer *out)
{
    const struct bytes texts[] = {c->run, c->other, c->note};
    buffer_printf(out, "%s\n%" PRIu64 "\n", CLOSING_STATES[c->state].name, c->token);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        buffer_append(out, texts[i]);
        buffer_append_text(out, "\n");
    }
}

const char *closing_state_name(enum closing_state state)
{
    return CLOSING_STATES[state == CLOSING_CHECKING ? CLOSING_FILLING : state].name;
}

const char *closing_reason(const struct closing_record *c, char text[CLOSING_REASON_BYTES])
{
    (void)snprintf(text, CLOSING_REASON_BYTES, "%s %.*s", CLOSING_STATES[c->state].reason,
                   (int)c->other.size, (const char *)c->other.data);
    return text;
}

static const char *closing_line(const struct closing_record *c, char line[PROBLEM_TEXT_BYTES])
{
    char reason[CLOSING_REASON_BYTES];
    struct problem_details d = {.detail = closing_reason(c, reason)};
    return problem_text(PROBLEM_TABLE[PROBLEM_CLOSED].line, &d, line, PROBLEM_TEXT_BYTES);
}

/* --- the gate -------------------------------------------------------------------------------- */

static void closing_refuse(struct command_call *call, struct closing_record c)
{
    char line[PROBLEM_TEXT_BYTES], text[PROBLEM_TEXT_BYTES + sizeof "LOADING "];
    if (call->session->user == nullptr) /* PING needs no login */
        c.other = bytes_text("another server");
    (void)snprintf(text, sizeof text, "LOADING %s", closing_line(&c, line));
    reply_known_error(call->reply, text, "%s", text);
    /* The client then connects again, and a proxy or DNS can lead it to the other server. */
    call->quit = c.state == CLOSING_LEFT && !call->session->is_tool;
}

bool closing_allows_keys(struct command_call *call, bool writes)
{
    if (closing_is_idle(&call->clients->closing, call->session))
        return true;
    const struct session *s =
        call->session->caller != nullptr ? call->session->caller : call->session;
    struct closing_record c = closing_read(call->clients);
    if (writes && s->transfer_token != 0) {
        if (c.state == CLOSING_FILLING && c.token == s->transfer_token)
            return true;
        reply_error(call->reply, "this connection may not write, because its move does not fill "
                                 "the cluster; TRANSFER STATUS shows the state");
        return false;
    }
    if (!c.is_closed || (s->is_tool && !writes))
        return true;
    closing_refuse(call, c);
    return false;
}

bool closing_allows(struct command_call *call)
{
    const struct command *c = call->command;
    if ((c->flags & COMMAND_EXECABORT) != 0) /* EXEC asks by itself, and ends the transaction */
        return true;
    if ((c->flags & COMMAND_TAKES_OVER) != 0) /* RESTORE asks by itself, too */
        return true;
    if (data_loss_closes_cluster(call->clients) && data_loss_concerns(call)) {
        reply_coded_error(call->reply, "TRYAGAIN", "%s", CLUSTER_IS_LOST);
        return false;
    }
    enum closing_state state = closing_read(call->clients).state;
    if (strcmp(c->name, "COUNT") == 0)
        return true; /* kv-cli.sh sends it before a backup */
    bool writes = pause_counts_as_write(call);
    bool waits_in_vain = state == CLOSING_LEFT && strcmp(c->group, "pubsub") == 0;
    if (!writes && !waits_in_vain && (c->flags & (COMMAND_LOADING | COMMAND_ADMIN)) != 0)
        return true;
    return closing_allows_keys(call, writes);
}

/* --- a new state ----------------------------------------------------------------------------- */

/* These clients send nothing, so they would never learn that the keys have gone. Trackers are subscribers, too. */
static void closing_disconnect_listeners(struct clients *clients)
{
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (s->is_tool || (s->subscriber == nullptr && (s->job == nullptr || !s->job->waits)))
            continue;
        s->killed = true;
        session_wake(s);
    }
}

void closing_turn(struct clients *clients)
{
    struct closing *closing = &clients->closing;
    struct replica *r = clients->replica;
    char line[PROBLEM_TEXT_BYTES];
    if (*closing->changes == closing->open_at || r->loading)
        return;
    struct closing_record c = closing_read(clients);
    if (c.is_closed && !closing->was_closed)
        notice_add(&r->notices, NOTICE_INFO, "%s", closing_line(&c, line));
    if (!c.is_closed && closing->was_closed)
        notice_add(&r->notices, NOTICE_INFO, "this cluster is open again, and serves clients");
    if (c.state == CLOSING_LEFT && !closing->had_left)
        closing_disconnect_listeners(clients);
    closing->had_left = c.state == CLOSING_LEFT;
    closing->was_closed = r->eviction.is_suspended = c.is_closed;
    if (!c.is_closed && !data_loss_is_stored(r) && !data_loss_is_evident(clients))
        closing->open_at = *closing->changes;
}
