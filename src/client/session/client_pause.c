/* Decides which commands wait for the end of a pause, and wakes their sessions. */
#include "kv/client/pause.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/transaction.h"
#include "kv/peer/mesh.h"
#include "kv/peer/roles.h"

/* If the other pause still holds, the gate delays the commands again. */
static void pause_wake_all(struct clients *clients)
{
    clients->pause.is_on = clients->pause.mode != PAUSE_NONE || clients->pause.owner != nullptr;
    clients->woken_waits = true;
    list_for_each (item, &clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (s->is_paused)
            session_wake(s);
        s->is_paused = false;
    }
}

void pause_begin(const struct session *by, enum pause_mode mode, uint64_t until_mono_ms)
{
    struct pause *p = &by->clients->pause;
    bool is_of_leader = by->of_leader_port && (p->mode == PAUSE_NONE || p->led != 0);
    p->led = is_of_leader ? by->clients->mesh->election.began : 0;
    if (by->route != nullptr)
        by->route->state_notes.has_paused = true;
    p->is_on = true;
    p->mode = mode > p->mode ? mode : p->mode;
    p->until_mono_ms = until_mono_ms > p->until_mono_ms ? until_mono_ms : p->until_mono_ms;
}

void pause_end(struct clients *clients)
{
    clients->pause.mode = PAUSE_NONE;
    clients->pause.until_mono_ms = 0;
    pause_wake_all(clients);
}

void pause_writes_for(struct session *owner, uint64_t until_mono_ms)
{
    struct pause *p = &owner->clients->pause;
    p->is_on = true;
    p->owner = owner;
    p->owner_until_mono_ms = until_mono_ms;
}

bool pause_is_held_by(const struct session *owner, struct moment now)
{
    const struct pause *p = &owner->clients->pause;
    return p->owner == owner && now.mono_ms < p->owner_until_mono_ms;
}

void pause_release(struct session *owner)
{
    if (owner->clients->pause.owner != owner)
        return;
    owner->clients->pause.owner = nullptr;
    pause_wake_all(owner->clients);
}

void pause_turn(struct clients *clients, struct moment now)
{
    struct pause *p = &clients->pause;
    bool has_lost_lead = p->led != 0 && !election_has_led_since(&clients->mesh->election, p->led);
    if (p->mode != PAUSE_NONE && (now.mono_ms >= p->until_mono_ms || has_lost_lead))
        pause_end(clients);
    if (p->owner != nullptr && now.mono_ms >= p->owner_until_mono_ms)
        pause_release(p->owner);
}

bool pause_counts_as_write(const struct command_call *call)
{
    const struct command *c = call->command;
    if ((c->flags & COMMAND_EXECABORT) != 0)
        return call->session->transaction != nullptr && call->session->transaction->may_write;
    return (c->flags & (COMMAND_WRITE | COMMAND_PUBLISHES)) != 0 ||
           (c->may_write != nullptr && c->may_write(call));
}

bool pause_delays(const struct command_call *call)
{
    const struct pause *p = &call->clients->pause;
    /* Only the input that follows RESTORE shows whether it is a trial. So its job decides. */
    bool is_job = (call->command->flags & COMMAND_TAKES_OVER) != 0;
    if (call->in_exec || call->session == p->owner ||
        (p->mode != PAUSE_ALL && (is_job || !pause_counts_as_write(call))))
        return false;
    call->session->is_paused = call->served == nullptr; /* a blocked command can still time out */
    return true;
}
