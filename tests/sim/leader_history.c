/* Invariants 28 and 29: all requests of the leader ports fit into one sequence that the model accepts.
 *
 * The checker does not search for this sequence. It wraps the functions of each node's command table, and so sees when a
 * leader runs a request. If the request writes, the wrapper adds the request's number to it, as the key LAST_KEY. So each
 * store names the last request that it has, and the next request runs in the model after that one: its *parent*.
 *
 * A request *counts* once a client has its reply or has seen one of its writes, and then its parent counts, too. The
 * requests that count, in the order in which they ran, must be the sequence: none may skip a write that counts. Each has
 * run between its sending and its reply, so the sequence respects real time. A wrong LAST_KEY hides nothing, because the
 * model then gives other replies than the clients get.
 *
 * With --fsync always, a read of named keys can be answered before its parent counts. It then takes its place in the sequence
 * after the oldest ancestor since which the model gives the same reply, and only that ancestor counts.
 *
 * While its client waits, a request may run on several leaders. After a broken link, it may run again on the same one, unless it
 * has written. All of the above then holds for each *run*, and at most one run may count. The reply must be that of the last run
 * in the last term. No leader that was elected after the end of a connection may write for it. */
#include "dialogues.h"

#include "checker.h"
#include "mixed.h"
#include "time_faults.h"

#include "kv/base/check.h"
#include "kv/client/blocking.h"
#include "kv/data/deadlines.h"

#include <stdlib.h>

#define TRANSFER_WORDS 6u

void history_open(struct sim *s)
{
    struct history *h = &s->leader->history;
    buffer_init(&h->texts, &s->plain);
    h->requests[0] = (struct request){.counts = true, .after = calloc(1, sizeof(struct model))};
    CHECK(h->requests[0].after != nullptr);
}

void history_close(struct history *h)
{
    for (uint32_t i = 0; i <= h->count; i++)
        free(h->requests[i].after);
    for (uint32_t i = 0; i < h->further_runs; i++)
        free(h->requests[REQUESTS_MAX + i].after);
    buffer_close(&h->texts);
}

/* --- the runs of a request ------------------------------------------------------------------- */

/* A deposed leader can run a request after its successor has. A stand-in has no term. */
static bool is_later(const struct request *a, const struct request *b)
{
    if (a->election == b->election)
        return a->place > b->place;
    return a->term != 0 && b->term != 0 ? a->term > b->term : a->election > b->election;
}

static uint32_t last_run(const struct history *h, uint32_t number, bool only_writes)
{
    uint32_t last = number;
    for (uint32_t run = number; (run = h->requests[run].next_run) != 0;) {
        const struct request *r = &h->requests[run], *best = &h->requests[last];
        if (!only_writes ? is_later(r, best)
                         : r->after != nullptr && (best->after == nullptr || is_later(r, best)))
            last = run;
    }
    return last;
}

/* Returns the last run since this election; 0 = there is none. */
static uint32_t run_since(const struct history *h, uint32_t number, uint32_t election)
{
    uint32_t last = 0;
    for (; number != 0; number = h->requests[number].next_run) {
        const struct request *r = &h->requests[number];
        if (r->election == election && (last == 0 || is_later(r, &h->requests[last])))
            last = number;
    }
    return last;
}

static uint32_t add_run(struct history *h, uint32_t number)
{
    struct request *first = &h->requests[number];
    if (first->place == 0)
        return number;
    uint32_t run = REQUESTS_MAX + h->further_runs++;
    CHECK(run < RUNS_MAX);
    h->requests[run] = (struct request){.of = number,
                                        .next_run = first->next_run,
                                        .commands = first->commands,
                                        .watch = first->watch};
    return first->next_run = run;
}

uint32_t history_run_of_tag(const struct history *h, uint64_t tag)
{
    return tag >= RUN_TAG_FIRST ? (uint32_t)(tag - RUN_TAG_FIRST)
                                : last_run(h, (uint32_t)(tag - TAG_FIRST), true);
}

static bool has_run_that_counts(const struct history *h, uint32_t number)
{
    while (number != 0 && !h->requests[number].counts)
        number = h->requests[number].next_run;
    return number != 0;
}

/* --- the sequence ---------------------------------------------------------------------------- */

static bool is_ancestor(const struct history *h, uint32_t run, const struct request *of)
{
    uint32_t at = of->parent;
    while (h->requests[at].place > h->requests[run].place)
        at = h->requests[at].parent;
    return at == run;
}

/* No write that has run between the request and its parent may ever count. There is one exception. While too many disks
 * are full, a leader answers reads without its tail. The requests of that tail can take effect after these reads. A stand-in
 * does the same with the tails of earlier leaders. */
static void note_skipped(struct sim *s, uint32_t number)
{
    struct history *h = &s->leader->history;
    const struct request *r = &h->requests[number];
    for (uint32_t at = h->requests[r->shown].place + 1; at < r->place; at++) {
        struct request *other = &h->requests[h->order[at]];
        if (other->after == nullptr || other->place != at || is_ancestor(h, h->order[at], r) ||
            (r->hides_tail && (other->reign == r->reign || r->by_stand_in) &&
             at > h->requests[r->of].floor))
            continue;
        if (other->counts)
            sim_fail(s, 28, "request %u has not seen request %u", r->of, other->of);
        other->skipped_by = r->of;
    }
}

void history_count(struct sim *s, uint32_t number)
{
    struct history *h = &s->leader->history;
    if (s->leader->excused)
        return;
    for (struct request *r; !(r = &h->requests[number])->counts; number = r->shown) {
        if (r->place == 0)
            sim_fail(s, 28, "request %u counts, and no leader has run it", number);
        else if (has_run_that_counts(h, r->of))
            sim_fail(s, 28, "two runs of request %u count", r->of);
        else if (r->skipped_by != 0)
            sim_fail(s, 28, "request %u counts, and request %u has not seen it", r->of,
                     r->skipped_by);
        else if (r->reign < h->reign && r->place > h->reign_counts)
            sim_fail(s, 28, "request %u takes effect after a reply of the next leader", r->of);
        if (r->reign > h->reign && !r->by_stand_in) {
            h->reign = r->reign;
            h->reign_counts = r->place;
        }
        r->counts = true;
        if (r->unlogged.stamp > s->leader->unlogged.stamp)
            s->leader->unlogged = r->unlogged;
        note_skipped(s, number);
    }
}

static void check_may_run(struct sim *s, uint32_t number)
{
    const struct request *run = &s->leader->history.requests[number];
    const struct request *r = &s->leader->history.requests[run->of];
    if (run->after == nullptr)
        return;
    if (r->state == REQUEST_REFUSED)
        sim_fail(s, 28, "request %u was refused, and has run", r->of);
    else if (r->state == REQUEST_SKIPPED && run->election >= s->leader->owes_since)
        sim_fail(s, 32, "a leader that stopped has run request %u, and not answered it", r->of);
    else if (r->closed != 0 && run->election > r->closed)
        sim_fail(s, 28, "request %u runs on a leader that came after its connection had ended",
                 r->of);
}

void history_no_answer(struct sim *s, uint32_t number, enum request_state state)
{
    struct history *h = &s->leader->history;
    h->requests[number].state = state;
    check_may_run(s, last_run(h, number, state == REQUEST_REFUSED));
}

static void raise_floor(const struct history *h, uint32_t *floor, const struct request *answered)
{
    uint32_t shown =
        answered->after != nullptr ? answered->place : h->requests[answered->shown].place;
    *floor = shown > *floor ? shown : *floor;
}

void history_follows(struct history *h, uint32_t number, uint32_t answered)
{
    raise_floor(h, &h->requests[number].floor, &h->requests[last_run(h, answered, false)]);
}

void history_answer(struct sim *s, uint32_t number, const char *text)
{
    struct history *h = &s->leader->history;
    uint32_t run = last_run(h, number, false);
    const struct request *r = &h->requests[run];
    h->requests[number].state = REQUEST_ANSWERED;
    h->answers++;
    h->served = number > h->served ? number : h->served;
    h->written_ms = r->after != nullptr ? s->now_ms : h->written_ms;
    history_count(s, run);
    if (s->leader->excused || r->place == 0)
        return;
    raise_floor(h, &h->floor, r);
    const struct request *before = &h->requests[h->answered];
    if (r->reign > before->reign && r->clock_ms < before->clock_ms &&
        before->of > h->clocks_since && !plan_has(&s->plan, FAULT_CLOCK))
        sim_fail(s, 28, "request %u runs at an earlier time than request %u of the last leader",
                 number, before->of);
    h->answered = run;
    if (strcmp(text, history_text(h, r->reply)) != 0)
        sim_fail(s, 29, "request %u, %.60s, gets '%.180s' and not '%.180s'", number,
                 history_text(h, r->commands), text, history_text(h, r->reply));
}

/* --- running a request in the model ---------------------------------------------------------- */

uint32_t history_last(const struct sim_node *n)
{
    struct record rec;
    uint64_t tag = RUN_TAG_FIRST;
    if (store_get(n->node->replica.store, bytes_text(LAST_KEY), 0, &rec))
        CHECK(bytes_parse_u64(rec.value, &tag));
    return (uint32_t)(tag - RUN_TAG_FIRST);
}

static bool is_freed(const struct sim_node *n, const struct model_cell *cell)
{
    char name = (char)('0' + cell->name.ms);
    struct record rec = {
        .key = bytes_text(model_keys[cell->key]), .part = bytes_of(&name, 1), .database = 1};
    struct stored_field field;
    store_find_field(n->node->replica.store, &rec, &field);
    return field.deadline.stamp == 0;
}

/* A node with a clock that is ahead may have removed a key that lives by this node's clock. Only the store can say.
 * A hash with only due fields is not removed: they return if the clock goes back, unless a node has freed them. */
uint32_t history_gone(struct sim *s, const struct sim_node *n, const struct model *m)
{
    uint64_t now_ms = sim_now(s, n).wall_ms, latest_ms = time_faults_agreed_ms(s);
    uint32_t gone = 0;
    struct record rec;
    for (uint32_t key = 0; key < MODEL_KEYS; key++) {
        if (m->expires_ms[key] > now_ms && m->expires_ms[key] <= latest_ms &&
            !store_get_in(n->node->replica.store, 1, bytes_text(model_keys[key]), 0, &rec))
            gone |= 1u << key;
    }
    for (const struct model_cell *c = m->cells; c < m->cells + m->count; c++) {
        if (plan_uses(&s->plan, FEATURE_TIME) && c->deadline_ms > now_ms &&
            c->deadline_ms <= latest_ms && is_freed(n, c))
            gone |= model_field_bit(c);
    }
    return gone;
}

static uint32_t request_of(const struct session *session)
{
    uint64_t number = 0;
    CHECK(bytes_parse_u64(session_label(session, SESSION_NAME), &number));
    return (uint32_t)number;
}

static bool is_dialogue(const struct sim *s, const struct session *session)
{
    return dialogues_of(s) != nullptr && session->of_leader_port && session->database != 1;
}

/* Its connection has ended in this turn, so no reply can reach the client. */
static bool is_gone(const struct session *session)
{
    return session->is_guest && session->route->tunnel->carrier == nullptr;
}

/* Before the next command, Redis serves all clients that wait for an item that is there. Only a write wakes them, so an item
 * that had expired when they began to wait does not, even if the clock goes back. */
static void check_none_sleeps(struct sim *s, const struct clients *clients, struct model_call call)
{
    const struct history *h = &s->leader->history;
    uint64_t now_ms = call.now_ms;
    struct buffer reply;
    buffer_init(call.reply = &reply, &s->plain);
    list_for_each (item, &clients->routes) {
        const struct session *other = container_of(item, struct route, all)->session;
        if (!blocking_is_blocked(other) || clients->woken_waits || is_dialogue(s, other) ||
            is_gone(other))
            continue;
        const struct request *waiter = &h->requests[last_run(h, request_of(other), false)];
        call.now_ms = stamp_greater(now_ms, waiter->clock_ms);
        model_run(&call, history_text(h, waiter->commands));
        if (!bytes_equal(buffer_bytes(&reply), bytes_text("nil ")))
            sim_fail(s, 29, "request %u waits for an item that is there", request_of(other));
        buffer_truncate(&reply, 0);
    }
    buffer_close(&reply);
}

static void take_place(struct sim *s, const struct sim_node *n, uint32_t number)
{
    struct history *h = &s->leader->history;
    struct leader_node *ln = &s->leader->nodes[n->index];
    CHECK(++h->places < PLACES_MAX);
    if (ln->began != n->node->mesh.election.began)
        ln->reign = h->places;
    ln->began = n->node->mesh.election.began;
    h->order[h->places] = number;
    h->requests[number].place = h->places;
    h->requests[number].reign = ln->reign;
    h->requests[number].election = ln->election;
    h->requests[number].term = n->node->mesh.election.term;
    h->requests[number].parent = h->requests[number].shown = history_last(n);
    h->requests[number].clock_ms = sim_now(s, n).wall_ms;
    h->requests[number].hides_tail = n->node->mesh.election.hides_tail;
    h->requests[number].by_stand_in = n->node->mesh.election.stands_in;
    local_check_imports(s, n);
}

/* If the WATCH has not run on this leader, the model still demands its effect. */
static uint32_t last_watch(const struct history *h, const struct request *r)
{
    uint32_t here = run_since(h, r->watch, r->election);
    return here != 0 ? here : last_run(h, r->watch, false);
}

/* A hidden tail takes effect after the WATCH. If it writes a key that has expired by then, EXEC may abort or run. */
static bool tail_writes_watched(struct history *h, const struct request *r,
                                const struct request *watch)
{
    const char *key = history_text(h, watch->commands) + strlen("WATCH ");
    uint32_t last = r->parent;
    while (h->requests[last].place > watch->place)
        last = h->requests[last].parent;
    return watch->hides_tail && model_changes(history_model(h, last), key) !=
                                    model_changes(history_model(h, watch->parent), key);
}

static void run_in_model(struct history *h, struct request *r, struct model_call *call,
                         bool has_aborted)
{
    const struct request *watch = &h->requests[last_watch(h, r)];
    const char *commands = history_text(h, r->commands);
    r->reply = (uint32_t)buffer_size(&h->texts);
    if (strstr(commands, "WATCH ") == commands)
        r->watched = model_watch(call, commands + strlen("WATCH "));
    if (watch->place != 0 &&
        (watch->watched != model_watch(call, history_text(h, watch->commands) + strlen("WATCH ")) ||
         (has_aborted && tail_writes_watched(h, r, watch))))
        buffer_append_text(&h->texts, "nil ");
    else
        model_run(call, commands);
    buffer_append(&h->texts, bytes_of("", 1));
}

/* call: as it was for the read. */
static void find_shown(struct sim *s, struct request *r, struct model_call call)
{
    const struct history *h = &s->leader->history;
    struct buffer reply;
    buffer_init(call.reply = &reply, &s->plain);
    while (!h->requests[r->shown].counts) {
        uint32_t before = h->requests[r->shown].parent;
        struct model model = *history_model(h, before);
        call.model = &model;
        model_run(&call, history_text(h, r->commands));
        if (!bytes_equal(buffer_bytes(&reply), bytes_text(history_text(h, r->reply))))
            break;
        r->shown = before;
        buffer_truncate(&reply, 0);
    }
    buffer_close(&reply);
}

/* Returns a stamp that a vector covers only together with the whole request. `last_write` excludes a paused script. */
static uint64_t stamp_of_request(const struct replica *r)
{
    if (!r->request.paused)
        return r->last_write;
    return r->request.written != 0 ? r->request.written : r->clock.stamps.last + 1;
}

static void keep_write(struct sim *s, struct command_call *call, uint32_t number,
                       const struct model *after)
{
    struct history *h = &s->leader->history;
    char tag[16];
    if (h->requests[number].by_stand_in)
        sim_fail(s, 28, "request %u writes on a stand-in", h->requests[number].of);
    snprintf(tag, sizeof tag, "%u", RUN_TAG_FIRST + number);
    struct record rec = {.key = bytes_text(LAST_KEY), .value = bytes_text(tag)};
    if (!call->replica->request.paused && replica_write(call->replica, call->now, &rec) != 0)
        sim_fail(s, 29, "request %u must write, and runs while the log takes no writes",
                 h->requests[number].of);
    h->requests[number].after = malloc(sizeof *after);
    CHECK(h->requests[number].after != nullptr);
    *h->requests[number].after = *after;
    h->requests[number].hides_tail = false;
    if (call->replica->log.term == 0)
        h->requests[number].unlogged =
            (struct oplog_position){call->replica->origin, stamp_of_request(call->replica)};
    h->written = number;
    check_may_run(s, number);
}

/* As in Redis, a request that runs out of memory can stop in its middle. These write one element at most. */
static bool may_fail(const struct command_call *call)
{
    return strstr("SET INCRBY RPUSH HSET HINCRBY ZADD", call->command->name) != nullptr;
}

static struct xid id_in_reply(struct bytes reply)
{
    char text[64] = "", *end = nullptr;
    memcpy(text, reply.data, reply.size < sizeof text ? reply.size : sizeof text - 1);
    uint64_t ms = strtoull(text + strcspn(text, "\n"), &end, 10);
    return (struct xid){ms, strtoull(end + 1, nullptr, 10)};
}

/* The script of a transfer writes LAST_KEY itself, so it gets the tag of the run. */
static void run_with_tag(struct command_call *call, void (*run)(struct command_call *),
                         uint32_t number)
{
    const struct bytes *sent = call->words;
    struct bytes words[TRANSFER_WORDS];
    char tag[16];
    if (call->word_count == TRANSFER_WORDS && strcmp(call->command->name, "EVAL") == 0) {
        snprintf(tag, sizeof tag, "%u", RUN_TAG_FIRST + number);
        memcpy(words, sent, sizeof words);
        words[TRANSFER_WORDS - 1] = bytes_text(tag);
        call->words = words;
    }
    run(call);
    call->words = sent;
}

static void run_request(struct sim *s, struct command_call *call,
                        void (*run)(struct command_call *), uint64_t fail_one_in)
{
    struct history *h = &s->leader->history;
    const struct sim_node *n = &s->nodes[leader_index_of(call->replica->config.name)];
    struct buffer *out = call->reply->out;
    uint32_t request = request_of(call->session);
    uint32_t number = run_since(h, request, s->leader->nodes[n->index].election);
    const struct request *earlier = &h->requests[number];
    if (number == 0 || (earlier->session != call->session->id && earlier->after == nullptr))
        number = add_run(h, request);
    struct request *r = &h->requests[number];
    if (r->after != nullptr || (r->place != 0 && call->served == nullptr)) {
        sim_fail(s, 28, "request %u runs twice", request);
        return;
    }
    take_place(s, n, number);
    r->session = call->session->id;
    struct model model = *history_model(h, r->parent);
    struct model_call modelled = {.model = &model,
                                  .now_ms = call->now.wall_ms,
                                  .gone = history_gone(s, n, &model),
                                  .reply = &h->texts};
    if (call->served == nullptr)
        check_none_sleeps(s, call->clients, modelled);
    size_t before = buffer_size(out);
    s->allocator.fail_one_in =
        buffer_reserve(out, 256) != nullptr && may_fail(call) ? fail_one_in : 0;
    run_with_tag(call, run, number);
    s->allocator.fail_one_in = 0;
    struct bytes reply = bytes_after(buffer_bytes(out), before);
    if ((reply.size > 0 && reply.data[0] == '-') ||
        (buffer_failed(out) && call->replica->request.written == 0))
        return;
    if (strcmp(call->command->name, "XADD") == 0)
        modelled.id = buffer_failed(out) ? XID_ZERO : id_in_reply(reply);
    run_in_model(h, r, &modelled, bytes_equal(reply, bytes_text("*-1\r\n")));
    if (call->replica->request.written != 0 ||
        model.version != history_model(h, r->parent)->version ||
        memcmp(model.changes, history_model(h, r->parent)->changes, sizeof model.changes) != 0)
        keep_write(s, call, number, &model);
    else if (call->replica->waits_for_sync && strstr("MGET PTTL", call->command->name) != nullptr)
        find_shown(s, r, modelled);
    sim_tell(s, "%s: runs request %u after %u", n->name, request, h->requests[r->parent].of);
}

/* Stands for the function of every command. */
static void wrap(struct command_call *call)
{
    struct sim *s = container_of(call->replica->allocator, struct sim, allocator.allocator);
    void (*run)(struct command_call *) =
        s->leader->history.functions[call->command - call->clients->commands.rows];
    uint64_t fail_one_in = s->allocator.fail_one_in;
    limits_look_at_leader(s, &s->nodes[leader_index_of(call->replica->config.name)]);
    if (s->plan.parts == PARTS_LEADER_FIELDS && strstr("EVAL EXEC", call->command->name) != nullptr)
        s->allocator.fail_one_in = 0; /* see libraries_step() */
    if (is_dialogue(s, call->session)) {
        dialogues_check_run(s, call);
        call->replica->log.lacks_memos |= dialogues_of(s)->loses_memos;
        run(call);
        return;
    }
    bool is_acl = strcmp(call->command->name, "ACL") == 0;
    if (retries_note_run(s, call) || !call->session->of_leader_port || call->in_exec ||
        s->leader->excused || is_acl) {
        run(call);
        if (is_acl)
            users_note_change(s, call);
        s->allocator.fail_one_in = fail_one_in;
        return;
    }
    s->allocator.fail_one_in = 0;
    if (strstr("SELECT CLIENT MULTI AUTH", call->command->name) != nullptr)
        run(call);
    else
        run_request(s, call, run, fail_one_in);
    s->allocator.fail_one_in = fail_one_in;
}

/* Each look at the clock takes so long that a script pauses. */
static uint64_t read_clock(void *owner)
{
    return *(uint64_t *)owner += 250000;
}

void history_started(struct sim *s, struct sim_node *n)
{
    struct command_index *index = &n->node->clients.commands;
    mixed_open(n);
    s->leader->nodes[n->index].began = s->leader->nodes[n->index].elected = 0;
    s->leader->history.clocks_since = s->leader->history.count;
    for (size_t i = 0; i < index->row_count; i++) {
        s->leader->history.functions[i] = index->rows[i].run;
        if (index->rows[i].parent == nullptr && index->rows[i].name != nullptr)
            index->rows[i].run = wrap;
    }
    if (!s->leader->scripts_pause)
        return;
    n->node->replica.config.script_timeout_ms = UINT32_MAX;
    n->node->clients.host =
        (struct node_host){.owner = &s->leader->clock_us, .monotonic_us = read_clock};
    n->clients[0].next_ms = MOMENT_NEVER; /* the checker of its keys expects each write at once */
}
