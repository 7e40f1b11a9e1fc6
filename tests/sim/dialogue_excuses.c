/* Which wrong replies of a dialogue have a cause: see excuses.h. A cause excuses only its own error, for a command that it can
 * hit, and only if the command was under way at that time. */
#include "dialogues.h"

#include "kv/client/route.h"
#include "kv/leader/bypass.h"
#include "kv/peer/roles.h"

/* Only a leader runs the commands of dialogues. A refusal can also end in the very turn in which a command has met it. */
void dialogues_note_trouble(struct sim *s, const struct sim_node *n)
{
    struct dialogues *all = dialogues_of(s);
    const struct mesh *mesh = &n->node->mesh;
    const struct election *e = &mesh->election;
    struct refuser was = all->refusers[n->index], is = {.leads = election_is_leader(e)};
    is.refuses[REFUSING_DISK] =
        mesh->replica->outbox.blocked || (is.leads && (e->is_stalled || e->hides_tail));
    is.refuses[REFUSING_CLOCK] = mesh->clock_disagrees;
    is.refuses[REFUSING_BYPASS] =
        is.leads && is.refuses[REFUSING_DISK] && !bypass_can_be_kept(mesh, sim_now(s, n));
    for (enum refusing r = 0; r < REFUSING_KINDS; r++) {
        if ((was.leads || is.leads) && (was.refuses[r] || is.refuses[r]))
            all->refusing_ms[r] = s->now_ms;
    }
    if (is.leads && !was.leads && all->has_dead_leader) {
        all->has_dead_leader = false;
        all->replaced_ms[1] = all->replaced_ms[0];
        all->replaced_ms[0] = s->now_ms;
    }
    all->refusers[n->index] = is;
    if (n->failing_until_ms > s->now_ms)
        all->scarce_ms = s->now_ms;
}

static bool is_since(uint64_t last_ms, uint64_t ms)
{
    return last_ms != 0 && last_ms >= ms;
}

unsigned dialogues_trouble_since(const struct dialogues *all, uint64_t ms)
{
    bool has_refused = is_since(all->refusing_ms[REFUSING_DISK], ms) ||
                       is_since(all->refusing_ms[REFUSING_CLOCK], ms);
    return (is_since(all->scarce_ms, ms) ? EXCUSE_BIT(TORN) : 0) |
           (has_refused ? EXCUSE_BIT(REFUSING) : 0);
}

/* A script or EXEC puts words of its own around the error of a command. */
static bool mentions(struct bytes error, const char *text)
{
    for (size_t at = 0; at + strlen(text) <= error.size; at++) {
        if (memcmp(error.data + at, text, strlen(text)) == 0)
            return true;
    }
    return false;
}

unsigned dialogue_excuses(const struct sim *s, const struct dialogue *d,
                          const struct awaited_reply *a, struct bytes error)
{
    static const char *const ERRORS[REFUSING_KINDS] = {[REFUSING_DISK] = "MISCONF",
                                                       [REFUSING_CLOCK] =
                                                           "until the clock is corrected",
                                                       [REFUSING_BYPASS] = "MISCONF"};
    const struct dialogues *all = dialogues_of(s);
    if (error.size == 0) /* the diary may lack a write whose error the dialogue has not seen */
        return a->sent.names_diary ? d->trouble : 0;
    if (s->plan.min_acks > 0 && mentions(error, "NOREPLICAS"))
        return EXCUSE_BIT(FEW_ACKS);
    for (enum refusing r = 0; r < REFUSING_KINDS; r++) {
        bool can_hit = r == REFUSING_BYPASS ? a->sent.publishes : a->sent.is_refusable;
        if (mentions(error, ERRORS[r]) && can_hit && is_since(all->refusing_ms[r], a->sent_ms))
            return EXCUSE_BIT(REFUSING);
    }
    return mentions(error, "memory") && is_since(all->scarce_ms, a->sent.first_ms)
               ? EXCUSE_BIT(TORN)
               : 0;
}

static struct awaited_reply first_unanswered(const struct dialogue *d)
{
    struct awaited_reply first = {.sent = d->sent};
    if (dialogue_awaits(d) > 0)
        memcpy(&first, buffer_bytes(&d->awaited).data, sizeof first);
    return first;
}

static const struct passage *passage_of_dialogue(const struct dialogue *d)
{
    return d->seat < GATEWAY_SEAT ? &d->session.route->passage : &d->client.passage;
}

/* No checkpoint leaves while a silent write is unconfirmed, so the entrance cannot tell where a push has ended. */
bool dialogue_has_push_in_silence(const struct dialogue *d)
{
    const struct passage *p = passage_of_dialogue(d);
    return p->last.point.tracks && p->output != p->last.point.output &&
           first_unanswered(d).sent.has_unseen_write;
}

/* Silent commands can stand before a BRPOP. */
bool dialogue_has_lost_two_leaders(const struct dialogues *all, const struct dialogue *d)
{
    const struct passage *p = passage_of_dialogue(d);
    struct awaited_reply first = first_unanswered(d);
    bool is_blocked = first.kind == AWAITS_POP && !first.sent.has_unseen_write;
    return p->crashes == 2 && !is_blocked && first.sent.first_ms != 0 &&
           first.sent.first_ms <= all->replaced_ms[1];
}

void dialogue_note_unanswered(struct dialogues *all, struct dialogue *d)
{
    struct awaited_reply first = first_unanswered(d);
    d->unanswered_ms = first.sent.first_ms != 0 ? first.sent.first_ms : MOMENT_NEVER;
    d->trouble |= dialogues_trouble_since(all, d->unanswered_ms);
}
