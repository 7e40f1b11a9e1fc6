/* The stories of watched keys in docs/internals/failover.md: after a failover, EXEC aborts exactly if one Redis would abort it.
 *
 * Each dialogue watches a key of its own, and plays one of the cases. The rounds differ in when the keys change, and how. */
#include "failover_steps.h"
#include "requests.h"

#define COMMANDS_BYTES 300u
#define EXPIRY_MS      2000u /* as in the cases */

/* In the commands, # is the key. Each flush and swap has databases of its own. */
struct watch_case {
    uint32_t database;
    const char *before, *change; /* WATCH comes between them */
    enum { RUNS, ABORTS, EXPIRES } outcome; /* EXPIRES: it also aborts without the change */
};

static const struct watch_case CASES[] = {
    {3, "SET # 1", "SET other# 1", RUNS},
    {3, "SET # 1", "SET # 1", ABORTS},
    {3, "SET # 1", "DEL #", ABORTS},
    {3, "SET # 1", "SELECT 4;SET # 2", RUNS},
    {3, "SET # 1", "MOVE # 4;SELECT 4;MOVE # 3", ABORTS},
    {3, "SET # 1;DEL #", "DEL #", RUNS},
    {3, "DEL #", "SET # 1", ABORTS},
    {3, "DEL #", "SET # 1;DEL #", ABORTS},
    {3, "DEL #", "SADD # a;SREM # a", ABORTS},
    {3, "HSET # a 1", "HSET # b 1;HDEL # b", ABORTS},
    {3, "HSET # a 1 b 2;HINCRBY # c 1", "HDEL # d", RUNS},
    {3, "RPUSH # a b", "LPOP #", ABORTS},
    {3, "ZADD # 1 a 2 b;PEXPIRE # 900000", "ZREM # c", RUNS},
    {3, "SADD # a", "PEXPIRE # 900000", ABORTS},
    {3, "INCR #;INCR #", "GET #", RUNS},
    {3, "SET # 1 PX 2000", "GET #", EXPIRES},
    {3, "HSET # a 1 b 2;HPEXPIRE # 2000 FIELDS 1 a", "HLEN #", EXPIRES},
    {5, "SET # 1", "FLUSHDB", ABORTS},
    {6, "DEL #", "SET other# 1;FLUSHDB", RUNS},
    {7, "SET # 1", "SWAPDB 7 8", ABORTS}};

struct watchers {
    struct dialogue *all[ALL_SEATS]; /* NULL = the seat has none */
    const struct watch_case *cases[ALL_SEATS];
    struct sim_node *leader;
};

/* --- the steps ------------------------------------------------------------------------------- */

/* The reply to EXEC is no number, whatever the commands are. */
static const char *fill_in(const struct watchers *w, uint32_t seat, const char *commands,
                           char text[COMMANDS_BYTES])
{
    int size = snprintf(text, COMMANDS_BYTES, "MULTI;SELECT %u;", w->cases[seat]->database);
    for (; *commands != 0; commands++) {
        if (*commands == '#')
            size += snprintf(text + size, 16, "key%u", w->all[seat]->number);
        else
            text[size++] = *commands;
    }
    snprintf(text + size, COMMANDS_BYTES - (size_t)size, ";SELECT 0;EXEC");
    return text;
}

static void send_now(struct sim *s, struct dialogue *d, const char *commands, const char *reply)
{
    if (d == nullptr || !d->is_open)
        return;
    dialogue_say(s, d, commands, reply);
    dialogue_send(s, d, buffer_size(&d->unsent));
}

/* The first dialogue of the leader watches nothing: it makes the changes. */
static void prepare_keys(struct sim *s, struct watchers *w)
{
    char text[COMMANDS_BYTES];
    *w = (struct watchers){.leader = gather(s, 0)};
    uint32_t first_case = leader_draw(s, sizeof CASES / sizeof CASES[0]);
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        struct dialogue *d = dialogues_of(s)->seats[seat];
        if (d == nullptr || d == first_at(s, w->leader))
            continue;
        w->all[seat] = d;
        w->cases[seat] = &CASES[first_case++ % (sizeof CASES / sizeof CASES[0])];
        send_now(s, d, fill_in(w, seat, w->cases[seat]->before, text), nullptr);
    }
    await_replies(s);
}

/* Keys can share their bound with one that the local ports delete, or write in other ways than by a SET without an expiry. */
static bool seems_written_locally(const struct watchers *w, uint32_t seat)
{
    char key[16];
    snprintf(key, sizeof key, "key%u", w->all[seat]->number);
    uint8_t database = (uint8_t)w->cases[seat]->database;
    const struct node *leader = w->leader->node;
    return leader != nullptr &&
           (replica_unlogged_stamp(&leader->replica, database, bytes_text(key)) != 0 ||
            replica_unlogged_stamp(&leader->replica, database, bytes_text("calm")) != 0);
}

/* Every other dialogue also begins its transaction. */
static void watch_keys(struct sim *s, const struct watchers *w)
{
    char text[COMMANDS_BYTES];
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        if (w->all[seat] == nullptr)
            continue;
        if (seems_written_locally(w, seat))
            w->all[seat]->must_stay = false;
        snprintf(text, sizeof text, "SELECT %u;WATCH calm key%u;SELECT 0%s",
                 w->cases[seat]->database, w->all[seat]->number,
                 seat % 2 == 0 ? ";MULTI;PING" : "");
        send_now(s, w->all[seat], text, nullptr);
    }
    await_replies(s);
}

static void change_keys(struct sim *s, const struct watchers *w, struct dialogue *writer)
{
    char text[COMMANDS_BYTES];
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        if (w->all[seat] != nullptr)
            send_now(s, writer, fill_in(w, seat, w->cases[seat]->change, text), nullptr);
    }
}

static void change_keys_at_local_port(struct sim *s, const struct watchers *w, struct sim_node *n)
{
    char text[COMMANDS_BYTES];
    for (uint32_t seat = 0; seat < ALL_SEATS && s->failed_invariant == 0; seat++) {
        if (w->all[seat] != nullptr &&
            requests_ask(s, n, fill_in(w, seat, w->cases[seat]->change, text)) == nullptr)
            sim_fail(s, 30, "the local port of %s takes no write", n->name);
    }
}

static void end_watches(struct sim *s, const struct watchers *w, bool have_changed)
{
    callers_pass(s, EXPIRY_MS + REPLY_MS);
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        if (w->all[seat] == nullptr)
            continue;
        bool aborts = w->cases[seat]->outcome == EXPIRES ||
                      (have_changed && w->cases[seat]->outcome == ABORTS);
        send_now(s, w->all[seat], seat % 2 == 0 ? "EXEC" : "MULTI;PING;EXEC",
                 aborts ? "*-1\r\n" : "*1\r\n+PONG\r\n");
    }
    finish(s);
}

/* Writes more than --replication-backlog lets a log keep. */
static void outgrow_log(struct sim *s, struct sim_node *leader)
{
    for (uint32_t i = 0; i < 2 * OPLOG_KEPT_BYTES / LINK_FRAME_BYTES; i++) {
        callers_pass(s, 60);
        leader_ask(s, leader, "PAD");
    }
}

/* --- no connection may close ----------------------------------------------------------------- */

/* The entrances have heard of the changes, and the log no longer has them. */
static void change_long_before(struct sim *s)
{
    struct watchers w;
    prepare_keys(s, &w);
    watch_keys(s, &w);
    change_keys(s, &w, first_at(s, w.leader));
    outgrow_log(s, w.leader);
    fail_somehow(s, w.leader);
    end_watches(s, &w, true);
}

/* Only the log has the changes. */
static void change_unheard(struct sim *s, void (*fault)(struct sim *, struct sim_node *))
{
    struct watchers w;
    prepare_keys(s, &w);
    watch_keys(s, &w);
    mute(s, w.leader, after(s, w.leader, 1));
    change_keys(s, &w, first_at(s, w.leader));
    callers_pass(s, REPLY_MS);
    fault(s, w.leader);
    end_watches(s, &w, true);
}

/* The gateways hear of changes that no follower gets. */
static void change_in_vain(struct sim *s)
{
    struct watchers w;
    prepare_keys(s, &w);
    watch_keys(s, &w);
    for (uint32_t i = 1; i < s->size; i++)
        s->blocked[w.leader->index][after(s, w.leader, i)->index] = true;
    change_keys(s, &w, first_at(s, w.leader));
    callers_pass(s, REPLY_MS);
    kill_leader(s, w.leader, ELECTION_MS);
    await_successor(s, w.leader);
    end_watches(s, &w, false);
}

/* The changes wait for the next leader, so they race with the tickets. */
static void change_meanwhile(struct sim *s)
{
    struct watchers w;
    prepare_keys(s, &w);
    watch_keys(s, &w);
    uint32_t seat = after(s, w.leader, 1 + leader_draw(s, 2))->index * SEATS;
    w.all[seat] = nullptr;
    struct dialogue *writer = dialogue_begin(s, seat);
    kill_leader(s, w.leader, 3000);
    change_keys(s, &w, writer);
    await_successor(s, w.leader);
    await_replies(s);
    end_watches(s, &w, true);
}

/* Each EXEC changes its own watched key, and only a receipt says so. The next transaction has no watches. */
static void exec_unheard(struct sim *s)
{
    char text[COMMANDS_BYTES];
    struct watchers w;
    prepare_keys(s, &w);
    watch_keys(s, &w);
    mute(s, w.leader, after(s, w.leader, 1));
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        size_t sent = seat % 2 == 0 ? strlen("MULTI;") : 0;
        if (w.all[seat] != nullptr)
            send_now(s, w.all[seat], fill_in(&w, seat, "SET # 2", text) + sent, nullptr);
    }
    callers_pass(s, REPLY_MS);
    crash(s, w.leader);
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++)
        send_now(s, w.all[seat], "MULTI;PING;EXEC", "*1\r\n+PONG\r\n");
    finish(s);
}

/* A local port sets enough other keys to reach many groups of replica_unlogged_stamp(). */
static void change_others_outside_log(struct sim *s)
{
    char text[COMMANDS_BYTES];
    struct watchers w;
    prepare_keys(s, &w);
    watch_keys(s, &w);
    for (uint32_t key = 0; key < UNLOGGED_GROUPS / 2;) {
        int size = snprintf(text, sizeof text, "MULTI;SELECT 3");
        for (uint32_t i = 0; i < 8; i++)
            size += snprintf(text + size, 32, ";SET far%u 1", key++);
        snprintf(text + size, 32, ";SELECT 0;EXEC");
        (void)requests_ask(s, after(s, w.leader, 1), text);
    }
    crash(s, w.leader);
    end_watches(s, &w, false);
}

static void tell_watches(struct sim *s, struct sim_node *)
{
    change_long_before(s);
    change_unheard(s, crash);
    change_in_vain(s);
    change_meanwhile(s);
    exec_unheard(s);
    change_others_outside_log(s);
}

static void tell_watches_in_chain(struct sim *s, struct sim_node *)
{
    change_unheard(s, crash_twice);
    change_unheard(s, crash_twice);
}

/* --- connections may close ------------------------------------------------------------------- */

/* The leader never gets what a local port writes. Its successor has it. */
static void change_outside_log(struct sim *s)
{
    struct watchers w;
    prepare_keys(s, &w);
    watch_keys(s, &w);
    let_close(s, nullptr);
    for (uint32_t i = 1; i < s->size; i++)
        s->blocked[after(s, w.leader, i)->index][w.leader->index] = true;
    change_keys_at_local_port(s, &w, after(s, w.leader, 1));
    callers_pass(s, REPLY_MS);
    kill_leader(s, w.leader, 3000);
    await_successor(s, w.leader);
    end_watches(s, &w, true);
}

/* The gateways have not heard of the changes, and the log no longer has them. */
static void change_forgotten(struct sim *s)
{
    struct watchers w;
    prepare_keys(s, &w);
    watch_keys(s, &w);
    let_close(s, nullptr);
    for (uint32_t i = 0; i < GATEWAYS; i++)
        gateways_deafen(s, i, w.leader, LONG_MS);
    change_keys(s, &w, first_at(s, w.leader));
    outgrow_log(s, w.leader);
    kill_leader(s, w.leader, 3000);
    end_watches(s, &w, true);
}

static void play_case(struct watchers *w, const struct watch_case *c)
{
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++)
        w->cases[seat] = c;
}

/* A local port creates the keys, and the log has only their removal. The muted entrances hear of neither. */
static void undo_in_log(struct sim *s, uint32_t database, const char *removal)
{
    struct watchers w;
    struct watch_case c = {database, "", "SET # 1", ABORTS};
    prepare_keys(s, &w);
    play_case(&w, &c);
    watch_keys(s, &w);
    let_close(s, nullptr);
    mute(s, w.leader, after(s, w.leader, 1));
    change_keys_at_local_port(s, &w, after(s, w.leader, 2));
    callers_pass(s, REPLY_MS / 2);
    c.change = removal;
    change_keys(s, &w, first_at(s, w.leader));
    callers_pass(s, REPLY_MS / 2);
    kill_leader(s, w.leader, 3000);
    await_successor(s, w.leader);
    end_watches(s, &w, true);
}

static void tell_watches_in_doubt(struct sim *s, struct sim_node *)
{
    for (uint32_t round = 0; round < 3; round++) {
        change_outside_log(s);
        change_forgotten(s);
    }
    undo_in_log(s, 9, "DEL #");
    undo_in_log(s, 10, "FLUSHDB");
}

static const struct operator_story STORIES[] = {{"watches", tell_watches, 3, 3},
                                                {"watches in a chain", tell_watches_in_chain, 5, 5},
                                                {"watches in doubt", tell_watches_in_doubt, 3, 3}};

const struct operator_story *watch_story_at(uint64_t place)
{
    return place < sizeof STORIES / sizeof STORIES[0] ? &STORIES[place] : nullptr;
}
