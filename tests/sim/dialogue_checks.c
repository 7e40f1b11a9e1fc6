/* Invariant 51: a dialogue sees what one Redis would say that runs each command once, or a prefix of it and a closed connection.
 * Invariant 52: no job and no message is lost or doubled, except with a connection that is closed.
 * Invariant 53: no leader runs what it must not: a command of a client that has gone or has lost its login, or for the second
 * time a command that acts outside the log. */
#include "dialogues.h"

#include "kv/base/hash.h"

#include <stdlib.h>

#define SHOWN_BYTES 60u

/* --- RESP ------------------------------------------------------------------------------------ */

struct parsed_reply {
    struct bytes all; /* empty = it is not complete */
    struct bytes first, last; /* of its strings and numbers */
    struct bytes error; /* empty = it has none */
};

static struct parsed_reply parse_reply(struct bytes from)
{
    struct parsed_reply r = {};
    size_t at = 0;
    for (int64_t left = 1; left > 0; left--) {
        const uint8_t *end =
            at < from.size ? memchr(from.data + at, '\n', from.size - at) : nullptr;
        if (end == nullptr)
            return (struct parsed_reply){};
        uint8_t type = from.data[at];
        struct bytes item = bytes_of(from.data + at, (size_t)(end - from.data) - at);
        item = item.size >= 2 ? bytes_of(item.data + 1, item.size - 2) : item;
        int64_t size = -1;
        (void)bytes_parse_i64(item, &size);
        at = (size_t)(end - from.data) + 1;
        if ((type == '*' || type == '>' || type == '%') && size >= 0) {
            left += type == '%' ? 2 * size : size;
            continue;
        }
        if (type == '$' && size >= 0) {
            item = bytes_of(from.data + at, (size_t)size);
            at += item.size + 2;
        }
        r.first = r.first.data == nullptr ? item : r.first;
        r.error = type == '-' ? item : r.error;
        r.last = item;
    }
    r.all = bytes_of(from.data, at <= from.size ? at : 0);
    return r;
}

/* Returns the beginning of the bytes as one line. */
static const char *show(struct bytes b, char text[SHOWN_BYTES])
{
    size_t size = b.size < SHOWN_BYTES ? b.size : SHOWN_BYTES - 1;
    for (size_t i = 0; i < size; i++)
        text[i] = (char)(b.data[i] >= ' ' ? b.data[i] : ' ');
    text[size] = 0;
    return text;
}

static bool begins_with(struct bytes b, const char *prefix)
{
    return b.size >= strlen(prefix) && memcmp(b.data, prefix, strlen(prefix)) == 0;
}

/* Returns UINT64_MAX unless the word is the prefix and a number. */
static uint64_t number_after(struct bytes word, const char *prefix)
{
    uint64_t number = 0;
    return begins_with(word, prefix) && bytes_parse_u64(bytes_after(word, strlen(prefix)), &number)
               ? number
               : UINT64_MAX;
}

/* --- messages and jobs ----------------------------------------------------------------------- */

static bool has_heard(const struct dialogue *d, uint32_t number)
{
    return (d->heard[number / 8] >> number % 8 & 1) != 0;
}

static void note_published(struct dialogues *all, uint32_t number)
{
    if (all->messages[number].known_beat == 0)
        all->messages[number].known_beat = ++all->beat;
}

static void check_none_missed(struct sim *s, struct dialogue *d, uint32_t number)
{
    const struct published *all = dialogues_of(s)->messages, *m = &all[number];
    while (d->first_unheard < number &&
           (has_heard(d, d->first_unheard) || all[d->first_unheard].sent_beat < d->subscribed_beat))
        d->first_unheard++;
    for (uint32_t i = d->first_unheard; i < number; i++) {
        bool is_earlier = all[i].known_beat != 0 &&
                          (all[i].known_beat < m->sent_beat || all[i].publisher == m->publisher);
        if (is_earlier && !has_heard(d, i))
            sim_fail(s, 52, "dialogue %u has missed message %u", d->number, i);
    }
}

static void hear(struct sim *s, struct dialogue *d, struct bytes text)
{
    struct dialogues *all = dialogues_of(s);
    uint64_t read = number_after(text, "");
    uint32_t number = (uint32_t)read;
    if (read >= all->message_count || d->subscribed_beat == 0 ||
        (all->messages[number].known_beat != 0 &&
         all->messages[number].known_beat < d->subscribe_beat)) {
        sim_fail(s, 52, "dialogue %u gets message %u, which is not for it", d->number, number);
        return;
    }
    sim_tell(s, "dialogue %u: hears %u", d->number, number);
    if (has_heard(d, number))
        sim_fail(s, 52, "dialogue %u gets message %u twice", d->number, number);
    d->heard[number / 8] |= (uint8_t)(1u << number % 8);
    note_published(all, number);
    check_none_missed(s, d, number);
}

/* A subscriber that must stay gets the message, also if it has not resumed yet. */
static void check_audience(struct sim *s, uint32_t number, uint64_t audience)
{
    struct dialogues *all = dialogues_of(s);
    note_published(all, number);
    for (uint32_t seat = 0; seat < ALL_SEATS && audience == 0; seat++) {
        const struct dialogue *d = all->seats[seat];
        if (d != nullptr && d->must_stay && d->subscribed_beat != 0 &&
            d->subscribed_beat < all->messages[number].sent_beat)
            sim_fail(s, 52, "PUBLISH of message %u does not count dialogue %u", number, d->number);
    }
}

static void note_pushed(struct dialogues *all, struct queued_job *job)
{
    all->all[job->consumer]->jobs_pushed += !job->is_pushed;
    job->is_pushed = true;
}

static void take_job(struct sim *s, struct dialogue *d, struct bytes text)
{
    struct dialogues *all = dialogues_of(s);
    uint64_t number = number_after(text, "");
    if (number >= all->job_count || all->jobs[number].consumer != d->number ||
        all->jobs[number].is_taken) {
        sim_fail(s, 52, "the queue of dialogue %u has job %u twice", d->number, (uint32_t)number);
        return;
    }
    note_pushed(all, &all->jobs[number]);
    all->jobs[number].is_taken = true;
    d->jobs_taken++;
}

static void check_pop(struct sim *s, struct dialogue *d, const struct awaited_reply *a,
                      const struct parsed_reply *r)
{
    d->pops_open--;
    if (begins_with(r->all, "*2"))
        take_job(s, d, r->last);
    else if (d->jobs_taken < a->subject)
        sim_fail(s, 52, "dialogue %u gets no job, although one was pushed", d->number);
    else if (s->now_ms < a->sent_ms + a->timeout_ms)
        sim_fail(s, 51, "BRPOP of dialogue %u ends before its timeout", d->number);
}

/* --- replies --------------------------------------------------------------------------------- */

static void check_id(struct sim *s, struct dialogue *d, uint64_t id)
{
    const struct dialogues *all = dialogues_of(s);
    if (d->id != 0 && d->id != id)
        sim_fail(s, 51, "the client id of dialogue %u has changed", d->number);
    d->id = id;
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        const struct dialogue *other = all->seats[seat];
        if (other != nullptr && other != d && other->id == id)
            sim_fail(s, 51, "dialogues %u and %u have one client id", other->number, d->number);
    }
}

static void doom(struct dialogues *all, struct dialogue *victim)
{
    victim->doomed_beat = ++all->beat;
    for (uint32_t i = 0; i < DIARIES; i++) {
        struct diary *diary = &victim->diaries[i];
        diary->most = diary->most == SIZE_MAX ? buffer_size(&diary->text) : diary->most;
    }
}

static uint64_t greatest_term(const struct sim *s)
{
    uint64_t term = 0;
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node != nullptr)
            term = stamp_greater(term, s->nodes[i].node->replica.log.now.promised);
    }
    return term;
}

static void learn(struct sim *s, struct dialogue *d, const struct awaited_reply *a,
                  const struct parsed_reply *r)
{
    struct dialogues *all = dialogues_of(s);
    uint64_t number = number_after(r->last, "");
    if (a->kind == AWAITS_ID)
        check_id(s, d, number);
    else if (a->kind == AWAITS_DIGEST && r->last.size < sizeof d->digest)
        memcpy(d->digest, r->last.data, r->last.size);
    else if (a->kind == AWAITS_PUSH)
        note_pushed(all, &all->jobs[a->subject]);
    else if (a->kind == AWAITS_POP)
        check_pop(s, d, a, r);
    else if (a->kind == AWAITS_PUBLISH)
        check_audience(s, a->subject, number);
    else if (a->kind == AWAITS_SUBSCRIBE)
        d->subscribed_beat = ++all->beat;
    else if (a->kind == AWAITS_LOGIN)
        d->is_logged_in = true;
    else if (a->kind == AWAITS_ACKS && number > a->subject)
        sim_fail(s, 51, "WAIT of dialogue %u counts a node that lacks its write", d->number);
    else if (a->kind == AWAITS_END && number == 1)
        doom(all, all->all[a->subject]);
    else if (a->kind == AWAITS_PASSWORD)
        all->all[a->subject]->password_term = greatest_term(s);
    else if (a->kind == AWAITS_PRICE)
        caches_note_price(s, d, number, a->subject != 0);
}

static bool fits(const struct awaited_reply *a, const struct parsed_reply *r)
{
    bool is_number = a->kind == AWAITS_ID || a->kind == AWAITS_PUSH || a->kind == AWAITS_PUBLISH ||
                     a->kind == AWAITS_ACKS || a->kind == AWAITS_END || a->kind == AWAITS_PRICE;
    if (a->kind == AWAITS_TEXT)
        return hash_key(r->all) == a->hash;
    return r->error.size == 0 && is_number == (r->all.data[0] == ':');
}

/* Returns false if the dialogue cannot go on. */
static bool check_reply(struct sim *s, struct dialogue *d, const struct parsed_reply *r)
{
    struct awaited_reply a = {};
    char got[SHOWN_BYTES], wanted[SHOWN_BYTES];
    sim_tell(s, "dialogue %u: gets %s", d->number, show(r->all, got));
    if (d->answers++ == 0 && begins_with(r->error, "LOADING no leader")) {
        d->diaries[0].most = d->diaries[1].most = 0;
        return false;
    }
    if (dialogue_awaits(d) > 0)
        memcpy(&a, buffer_bytes(&d->awaited).data, sizeof a);
    if (a.sent.has_unseen_write)
        d->trouble |= dialogues_trouble_since(dialogues_of(s), a.sent.first_ms);
    bool is_right = dialogue_awaits(d) > 0 && fits(&a, r);
    if (excused(s, CHECK_DIALOGUE, is_right ? 0 : dialogue_excuses(s, d, &a, r->error)))
        return false;
    if (!is_right) {
        sim_fail(s, 51, "dialogue %u gets '%s' and not '%s'", d->number, got,
                 show(bytes_text(a.text), wanted));
        return false;
    }
    if (d->doomed_beat != 0 && a.beat > d->doomed_beat)
        sim_fail(s, 53, "dialogue %u was killed or has lost its user, and goes on", d->number);
    buffer_consume(&d->awaited, sizeof a);
    for (uint32_t i = 0; i < DIARIES && d->trouble == 0; i++)
        d->diaries[i].confirmed = a.written[i];
    learn(s, d, &a, r);
    return true;
}

static void take_invalidation(struct sim *s, struct dialogue *d, const struct parsed_reply *r)
{
    if (r->last.size == 0 || bytes_equal(r->last, bytes_text("price")))
        caches_invalidate(s, d, r->last.size == 0);
}

bool dialogue_check_replies(struct sim *s, struct dialogue *d)
{
    struct parsed_reply r;
    while ((r = parse_reply(buffer_bytes(&d->arrived))).all.size > 0) {
        if (s->leader->excused)
            return false;
        if (bytes_equal(r.first, bytes_text("message")) ||
            bytes_equal(r.first, bytes_text("pmessage")))
            hear(s, d, r.last);
        else if (bytes_equal(r.first, bytes_text("invalidate")) && d->tracks)
            take_invalidation(s, d, &r);
        else if (!check_reply(s, d, &r))
            return false;
        buffer_consume(&d->arrived, r.all.size);
    }
    return true;
}

/* --- what leaders run ------------------------------------------------------------------------ */

static void check_writer(struct sim *s, struct dialogue *d, const struct command_call *call)
{
    uint32_t election = s->leader->nodes[leader_index_of(call->replica->config.name)].election;
    if (!d->is_open) /* its last commands were still on their way */
        d->trouble |= dialogues_trouble_since(dialogues_of(s), d->unanswered_ms);
    if (d->ended != 0 && election > d->ended)
        sim_fail(s, 53, "dialogue %u writes on a leader that came after its client had gone",
                 d->number);
    if (d->password_term != 0 && call->replica->log.term > d->password_term)
        sim_fail(s, 53, "the next leader takes dialogue %u with its old password", d->number);
}

/* A deposed leader can run it late, but that has no effect. */
static void check_publish(struct sim *s, const struct command_call *call)
{
    const struct dialogues *all = dialogues_of(s);
    uint64_t number = number_after(call->words[2], "");
    if (number < all->message_count && all->messages[number].known_beat != 0 &&
        call->replica->log.term == greatest_term(s))
        sim_fail(s, 53, "message %u is published again", (uint32_t)number);
}

void dialogues_check_run(struct sim *s, const struct command_call *call)
{
    struct dialogues *all = dialogues_of(s);
    if (s->leader->excused || call->word_count < 3)
        return;
    uint64_t writer = number_after(call->words[1], "diary");
    uint64_t outside = number_after(call->words[call->word_count - 1], "nowhere:");
    if (writer <= all->count)
        check_writer(s, all->all[writer], call);
    if (bytes_equal(call->words[0], bytes_text("PUBLISH")) &&
        bytes_equal(call->words[1], bytes_text("talk")))
        check_publish(s, call);
    if (outside >= all->outside_count)
        return;
    if (all->has_acted[outside])
        sim_fail(s, 53, "a command that acts outside the log runs twice");
    all->has_acted[outside] = true;
}

/* --- the end --------------------------------------------------------------------------------- */

static bool entries_rise(const char *text)
{
    unsigned long last = 0;
    for (char *end = nullptr; *text >= '0' && *text <= '9'; text = end + 1) {
        unsigned long entry = strtoul(text, &end, 10);
        if (entry <= last)
            return false;
        last = entry;
    }
    return true;
}

/* After a command has failed, later ones can have left a hole. Nothing excuses an entry that is there twice, or the loss of a confirmed one. */
static void audit_diary(struct sim *s, struct sim_node *n, const struct dialogue *d, uint32_t which)
{
    const struct diary *diary = &d->diaries[which];
    struct bytes sent = buffer_bytes(&diary->text);
    char commands[64];
    if (sent.size == 0)
        return;
    snprintf(commands, sizeof commands, "SELECT %u;GET diary%u", 2 * which, d->number);
    const char *text = requests_ask(s, n, commands) + strlen("OK ");
    size_t size = strcmp(text, "nil ") == 0 ? 0 : strlen(text) - 1;
    bool is_prefix = size <= sent.size && memcmp(text, sent.data, size) == 0 &&
                     (size == 0 || text[size - 1] == ',');
    bool has_confirmed = size >= diary->confirmed && memcmp(text, sent.data, diary->confirmed) == 0;
    if (!entries_rise(text))
        sim_fail(s, 51, "a write of dialogue %u has run twice", d->number);
    else if (!has_confirmed)
        sim_fail(s, 51, "a confirmed write of dialogue %u is lost", d->number);
    else if (!is_prefix && !excused(s, CHECK_DIALOGUE, d->trouble))
        sim_fail(s, 51, "a write of dialogue %u was skipped", d->number);
    else if (size > diary->most)
        sim_fail(s, 53, "dialogue %u was refused or killed, and has written", d->number);
}

/* Each BRPOP without a reply may have taken a job with it. */
static void audit_queue(struct sim *s, struct sim_node *n, struct dialogue *d)
{
    char command[48];
    snprintf(command, sizeof command, "LRANGE queue%u 0 -1", d->number);
    struct bytes jobs = bytes_text(requests_ask(s, n, command));
    while (jobs.size > 0)
        take_job(s, d, bytes_take_until(&jobs, ' '));
    if (d->jobs_taken + d->pops_open < d->jobs_pushed)
        sim_fail(s, 52, "a job for dialogue %u is lost", d->number);
}

void dialogues_audit(struct sim *s, struct sim_node *n)
{
    struct dialogues *all = dialogues_of(s);
    for (uint32_t i = 1; all != nullptr && i <= all->count; i++) {
        for (uint32_t k = 0; k < DIARIES; k++)
            audit_diary(s, n, all->all[i], k);
        audit_queue(s, n, all->all[i]);
    }
}
