/* What dialogues send, and what one Redis would reply that runs each command once. */
#include "dialogues.h"

#include "kv/base/hash.h"

#include <inttypes.h>
#include <stdarg.h>

#define LONG_BYTES  (280u << 10) /* more than a tunnel's window */
#define LOGINS_MAX  60u
#define SCRIPT_LOOP 96u /* with so many commands, a script can pause */

enum { TRACKING_OPTIN, TRACKING_MODES = 4 };

/* A tab is a blank to Lua, but does not end a word for requests_encode(). The comment gives it a digest of its own. */
#define SCRIPT                                                                                     \
    "redis.call('APPEND',KEYS[1],ARGV[1])for\ti=1,ARGV[3]\tdo\tredis.call('ECHO',0)end\t"          \
    "return(redis.call('APPEND',KEYS[1],ARGV[2]))--%u"

/* --- commands and their replies -------------------------------------------------------------- */

/* A leader that takes no writes refuses only these. Like Redis, it refuses PING, so that health checks notice. */
static bool is_refusable(const char *text)
{
    static const char *const BEGINNINGS[] = {"APPEND",      "MULTI",      "EVAL",   "LPUSH",
                                             "BRPOP",       "XADD",       "SETBIT", "PING",
                                             "ACL SETUSER", "ACL DELUSER"};
    for (size_t i = 0; i < sizeof BEGINNINGS / sizeof BEGINNINGS[0]; i++) {
        if (strncmp(text, BEGINNINGS[i], strlen(BEGINNINGS[i])) == 0)
            return true;
    }
    return false;
}

static void note_sent(const struct sim *s, struct dialogue *d, const char *text)
{
    d->sent.first_ms = d->sent.first_ms != 0 ? d->sent.first_ms : stamp_greater(s->now_ms, 1);
    d->sent.publishes = strncmp(text, "PUBLISH", strlen("PUBLISH")) == 0;
    d->sent.is_refusable = is_refusable(text);
    d->sent.names_diary = strstr(text, "diary") != nullptr;
}

[[gnu::format(printf, 3, 4)]] static void say(struct sim *s, struct dialogue *d, const char *format,
                                              ...)
{
    char text[400];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    sim_tell(s, "dialogue %u: %.60s", d->number, text);
    requests_encode(text, &d->unsent);
    note_sent(s, d, text);
}

static struct awaited_reply awaited_now(struct sim *s, struct dialogue *d, enum awaited_kind kind,
                                        uint32_t subject)
{
    struct awaited_reply a = {
        .kind = kind, .subject = subject, .beat = ++dialogues_of(s)->beat, .sent_ms = s->now_ms};
    for (uint32_t i = 0; i < DIARIES; i++)
        a.written[i] = buffer_size(&d->diaries[i].text);
    a.sent = d->sent;
    a.sent.first_ms = a.sent.first_ms != 0 ? a.sent.first_ms : stamp_greater(s->now_ms, 1);
    d->sent.first_ms = 0;
    d->sent.has_unseen_write = false;
    return a;
}

static void await(struct sim *s, struct dialogue *d, enum awaited_kind kind, uint32_t subject)
{
    struct awaited_reply a = awaited_now(s, d, kind, subject);
    buffer_append(&d->awaited, bytes_of(&a, sizeof a));
}

static void await_bytes(struct sim *s, struct dialogue *d, struct bytes reply)
{
    struct awaited_reply a = awaited_now(s, d, AWAITS_TEXT, 0);
    a.hash = hash_key(reply);
    memcpy(a.text, reply.data, reply.size < sizeof a.text ? reply.size : sizeof a.text - 1);
    buffer_append(&d->awaited, bytes_of(&a, sizeof a));
}

[[gnu::format(printf, 3, 4)]] static void await_text(struct sim *s, struct dialogue *d,
                                                     const char *format, ...)
{
    char text[80];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    await_bytes(s, d, bytes_text(text));
}

static void await_ok(struct sim *s, struct dialogue *d)
{
    await_text(s, d, "+OK\r\n");
}

static void await_word(struct sim *s, struct dialogue *d, const char *prefix, uint32_t number)
{
    char word[32];
    int size = snprintf(word, sizeof word, "%s%u", prefix, number);
    await_text(s, d, "$%d\r\n%s\r\n", size, word);
}

static void await_nil(struct sim *s, struct dialogue *d, char type)
{
    if (d->speaks_3)
        await_text(s, d, "_\r\n");
    else
        await_text(s, d, "%c-1\r\n", type);
}

void dialogue_say(struct sim *s, struct dialogue *d, const char *commands, const char *reply)
{
    say(s, d, "%s", commands);
    for (const char *end = strchr(commands, ';'); end != nullptr; end = strchr(end + 1, ';'))
        await(s, d, AWAITS_ANY, 0);
    if (reply != nullptr)
        await_bytes(s, d, bytes_text(reply));
    else
        await(s, d, AWAITS_ANY, 0);
}

/* --- the diary ------------------------------------------------------------------------------- */

static size_t diary_size(const struct dialogue *d)
{
    return buffer_size(&d->diaries[d->diary].text);
}

/* Returns the new size of the diary. */
static size_t add_entry(struct dialogue *d, char end)
{
    buffer_printf(&d->diaries[d->diary].text, "%u%c", ++d->entries, end);
    d->has_changed = d->has_changed || d->watched == d->diary;
    return diary_size(d);
}

static void write_unseen(struct sim *s, struct dialogue *d)
{
    add_entry(d, ',');
    say(s, d, "APPEND diary%u %u,", d->number, d->entries);
    d->sent.has_unseen_write = true;
}

/* The price is the length of a key that all dialogues share: caches.c. */
static bool uses_price(const struct sim *s, const struct dialogue *d)
{
    return plan_uses(&s->plan, FEATURE_TRACKING) && d->diary == 0;
}

static void ask_price(struct sim *s, struct dialogue *d)
{
    if (d->tracks && d->number % TRACKING_MODES == TRACKING_OPTIN) {
        say(s, d, "CLIENT CACHING YES");
        await_ok(s, d);
    }
    say(s, d, "STRLEN price");
    await(s, d, AWAITS_PRICE, d->tracks);
}

static void ask_write(struct sim *s, struct dialogue *d)
{
    if (uses_price(s, d)) { /* the replies can come from a receipt */
        ask_price(s, d);
        if (!d->tracks) {
            say(s, d, "APPEND price 1");
            await(s, d, AWAITS_PRICE, false);
        }
    }
    size_t size = add_entry(d, ',');
    say(s, d, "APPEND diary%u %u,", d->number, d->entries);
    await_text(s, d, ":%zu\r\n", size);
}

static void ask_read(struct sim *s, struct dialogue *d)
{
    if (uses_price(s, d))
        ask_price(s, d);
    say(s, d, "STRLEN diary%u", d->number);
    await_text(s, d, ":%zu\r\n", diary_size(d));
}

static void ask_transaction(struct sim *s, struct dialogue *d)
{
    bool aborts = d->watches && d->has_changed;
    d->watches = false;
    say(s, d, "MULTI;APPEND diary%u %u+;APPEND diary%u %u,;EXEC", d->number, d->entries + 1,
        d->number, d->entries + 2);
    await_ok(s, d);
    await_text(s, d, "+QUEUED\r\n");
    await_text(s, d, "+QUEUED\r\n");
    if (aborts) {
        d->entries += 2;
        await_nil(s, d, '*');
        return;
    }
    size_t first = add_entry(d, '+'), second = add_entry(d, ',');
    await_text(s, d, "*2\r\n:%zu\r\n:%zu\r\n", first, second);
}

static void ask_watch(struct sim *s, struct dialogue *d)
{
    if (d->watches) {
        ask_transaction(s, d);
        return;
    }
    say(s, d, "WATCH diary%u", d->number);
    await_ok(s, d);
    d->watches = true;
    d->has_changed = false;
    d->watched = d->diary;
}

static void ask_script(struct sim *s, struct dialogue *d)
{
    uint32_t loop = !dialogues_of(s)->is_tame && leader_draw(s, 3) == 0 ? SCRIPT_LOOP : 0;
    uint32_t first = d->entries + 1;
    if (d->digest[0] != 0)
        say(s, d, "EVALSHA %s 1 diary%u %u+ %u, %u", d->digest, d->number, first, first + 1, loop);
    else
        say(s, d, "EVAL " SCRIPT " 1 diary%u %u+ %u, %u", 0u, d->number, first, first + 1, loop);
    add_entry(d, '+');
    await_text(s, d, ":%zu\r\n", add_entry(d, ','));
}

static void ask_skip(struct sim *s, struct dialogue *d)
{
    say(s, d, "CLIENT REPLY SKIP");
    write_unseen(s, d);
}

static void ask_wait(struct sim *s, struct dialogue *d)
{
    uint32_t most = dialogues_of(s)->acks_most;
    say(s, d, "WAIT %u 200", s->size - 1);
    await(s, d, AWAITS_ACKS, most != 0 ? most : s->size - 1);
}

/* --- jobs and messages ----------------------------------------------------------------------- */

/* Returns NULL if the seat that it draws is free. */
static struct dialogue *draw_other(struct sim *s)
{
    const struct dialogues *all = dialogues_of(s);
    uint32_t at_nodes = s->size * SEATS, seat = leader_draw(s, at_nodes + GATEWAYS * SEATS);
    return all->victim != nullptr
               ? all->victim
               : all->seats[seat < at_nodes ? seat : seat - at_nodes + GATEWAY_SEAT];
}

static void ask_push(struct sim *s, struct dialogue *d)
{
    struct dialogues *all = dialogues_of(s);
    const struct dialogue *consumer = draw_other(s);
    for (uint32_t i = 0; i < 4 && (consumer == nullptr || consumer->pops_open == 0); i++)
        consumer = draw_other(s);
    if (consumer == nullptr || d->diary != 0 || all->job_count == ITEMS_MAX) {
        ask_write(s, d);
        return;
    }
    all->jobs[all->job_count].consumer = consumer->number;
    say(s, d, "LPUSH queue%u %u", consumer->number, all->job_count);
    await(s, d, AWAITS_PUSH, all->job_count++);
}

static void ask_pop(struct sim *s, struct dialogue *d)
{
    if (d->diary != 0) {
        ask_read(s, d);
        return;
    }
    uint32_t timeout_ms =
        dialogues_of(s)->pop_ms != 0 ? dialogues_of(s)->pop_ms : 250u << leader_draw(s, 4);
    say(s, d, "BRPOP queue%u %u.%03u", d->number, timeout_ms / 1000, timeout_ms % 1000);
    struct awaited_reply a = awaited_now(s, d, AWAITS_POP, d->jobs_pushed);
    a.timeout_ms = timeout_ms;
    buffer_append(&d->awaited, bytes_of(&a, sizeof a));
    d->pops_open++;
}

static void ask_publish(struct sim *s, struct dialogue *d)
{
    struct dialogues *all = dialogues_of(s);
    if (all->message_count + (s->healing ? 0 : 100) >= ITEMS_MAX) {
        ask_write(s, d);
        return;
    }
    say(s, d, "PUBLISH talk %u", all->message_count);
    await(s, d, AWAITS_PUBLISH, all->message_count);
    all->messages[all->message_count++] =
        (struct published){.publisher = d->number, .sent_beat = all->beat};
}

static void ask_subscribe(struct sim *s, struct dialogue *d)
{
    if (d->subscribes || d->watches) {
        ask_read(s, d);
        return;
    }
    say(s, d, "%s", leader_draw(s, 3) == 0 ? "PSUBSCRIBE t?lk" : "SUBSCRIBE talk");
    await(s, d, AWAITS_SUBSCRIBE, 0);
    d->subscribes = true;
    d->subscribe_beat = dialogues_of(s)->beat;
}

static void ask_follow(struct sim *s, struct dialogue *d)
{
    say(s, d, "XREAD BLOCK 20000 STREAMS feed $");
    await_text(s, d,
               "*1\r\n*2\r\n$4\r\nfeed\r\n*1\r\n*2\r\n$3\r\n1-1\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n");
}

static void ask_feed(struct sim *s, struct dialogue *d)
{
    say(s, d, "XADD feed 1-1 a b");
    await_text(s, d, "$3\r\n1-1\r\n");
}

/* --- the state ------------------------------------------------------------------------------- */

static void ask_state(struct sim *s, struct dialogue *d)
{
    say(s, d, "CLIENT ID;CLIENT GETNAME");
    await(s, d, AWAITS_ID, 0);
    if (d->name != 0)
        await_word(s, d, "name", d->name);
    else
        await_nil(s, d, '$');
}

static void ask_user(struct sim *s, struct dialogue *d)
{
    say(s, d, "ACL WHOAMI");
    if (d->has_user)
        await_word(s, d, "user", d->number);
    else
        await_text(s, d, "$7\r\ndefault\r\n");
}

static void ask_select(struct sim *s, struct dialogue *d)
{
    d->diary = 1 - d->diary;
    say(s, d, "SELECT %u", 2 * d->diary);
    await_ok(s, d);
}

static void ask_name(struct sim *s, struct dialogue *d)
{
    say(s, d, "CLIENT SETNAME name%u", ++d->name);
    await_ok(s, d);
}

static void ask_protocol(struct sim *s, struct dialogue *d)
{
    static const char *const MODES[TRACKING_MODES] = {
        [TRACKING_OPTIN] = "OPTIN", "NOLOOP", "OPTOUT", "BCAST PREFIX pri"};
    d->speaks_3 = !d->speaks_3 || d->subscribes || d->tracks;
    say(s, d, "HELLO %u", d->speaks_3 ? 3u : 2u);
    await(s, d, AWAITS_ANY, 0);
    if (!plan_uses(&s->plan, FEATURE_TRACKING) || d->tracks)
        return;
    d->tracks = true;
    say(s, d, "CLIENT TRACKING ON %s", MODES[d->number % TRACKING_MODES]);
    await_ok(s, d);
}

static void ask_load(struct sim *s, struct dialogue *d)
{
    say(s, d, "SCRIPT LOAD " SCRIPT, d->number);
    await(s, d, AWAITS_DIGEST, 0);
}

static void ask_silence(struct sim *s, struct dialogue *d)
{
    d->is_silent = !d->is_silent;
    say(s, d, "CLIENT REPLY %s", d->is_silent ? "OFF" : "ON");
    if (!d->is_silent)
        await_ok(s, d);
}

static void ask_login(struct sim *s, struct dialogue *d)
{
    struct dialogues *all = dialogues_of(s);
    if (d->has_user || all->logins == LOGINS_MAX) {
        ask_state(s, d);
        return;
    }
    all->logins++;
    d->has_user = true;
    say(s, d, "ACL SETUSER user%u on >secret ~* &* +@all;AUTH user%u secret", d->number, d->number);
    await_ok(s, d);
    await(s, d, AWAITS_LOGIN, 0);
}

/* --- other dialogues ------------------------------------------------------------------------- */

static void ask_outside(struct sim *s, struct dialogue *d)
{
    struct dialogues *all = dialogues_of(s);
    if (all->outside_count == ITEMS_MAX)
        return;
    say(s, d, "CLIENT KILL ADDR nowhere:%u", all->outside_count++);
    await_text(s, d, ":0\r\n");
}

static struct dialogue *choose_victim(struct sim *s, const struct dialogue *d, bool needs_login)
{
    struct dialogue *victim = draw_other(s);
    if (victim == nullptr || victim == d || victim->is_victim ||
        !(needs_login ? victim->is_logged_in : victim->id != 0))
        return nullptr;
    victim->is_victim = true;
    victim->must_stay = false;
    return victim;
}

static void ask_kill(struct sim *s, struct dialogue *d)
{
    const struct dialogue *victim = choose_victim(s, d, false);
    if (victim == nullptr)
        return;
    say(s, d, "CLIENT KILL ID %" PRIu64, victim->id);
    await(s, d, AWAITS_END, victim->number);
}

static void ask_delete_user(struct sim *s, struct dialogue *d)
{
    const struct dialogue *victim = choose_victim(s, d, true);
    if (victim == nullptr)
        return;
    say(s, d, "ACL DELUSER user%u", victim->number);
    await(s, d, AWAITS_END, victim->number);
}

static void ask_change_password(struct sim *s, struct dialogue *d)
{
    const struct dialogue *victim = choose_victim(s, d, true);
    if (victim == nullptr)
        return;
    say(s, d, "ACL SETUSER user%u resetpass >other", victim->number);
    await(s, d, AWAITS_PASSWORD, victim->number);
}

/* --- long input and long replies ------------------------------------------------------------- */

static void put_long(struct buffer *out, uint32_t size, int filler)
{
    buffer_printf(out, "$%u\r\n", size);
    memset(buffer_reserve(out, size), filler, size);
    buffer_added(out, size);
    buffer_append_text(out, "\r\n");
}

static void await_long(struct sim *s, struct dialogue *d, uint32_t size, int filler)
{
    struct buffer reply;
    buffer_init(&reply, &s->plain);
    put_long(&reply, size, filler);
    await_bytes(s, d, buffer_bytes(&reply));
    buffer_close(&reply);
}

static void ask_long_echo(struct sim *s, struct dialogue *d)
{
    bool floods = dialogues_of(s)->floods || leader_draw(s, 12) == 0;
    uint32_t size = floods ? LONG_BYTES : LONG_BYTES >> leader_draw(s, 4);
    for (uint32_t count = floods ? 4 : 1; count > 0; count--) {
        sim_tell(s, "dialogue %u: ECHO of %u bytes", d->number, size);
        buffer_append_text(&d->unsent, "*2\r\n$4\r\nECHO\r\n");
        put_long(&d->unsent, size, 'a' + (int)count);
        note_sent(s, d, "ECHO");
        await_long(s, d, size, 'a' + (int)count);
        ask_write(s, d);
    }
}

static void ask_long_value(struct sim *s, struct dialogue *d)
{
    say(s, d, "SETBIT blob %u 0;GET blob", 8 * LONG_BYTES - 1);
    await_text(s, d, ":0\r\n");
    await_long(s, d, LONG_BYTES, 0);
    ask_write(s, d);
}

/* --- all requests ---------------------------------------------------------------------------- */

static const struct {
    void (*ask)(struct sim *s, struct dialogue *d);
    uint32_t weight;
} ASKS[ASK_KINDS] = {[ASK_WRITE] = {ask_write, 60},
                     [ASK_READ] = {ask_read, 20},
                     [ASK_TRANSACTION] = {ask_transaction, 20},
                     [ASK_SCRIPT] = {ask_script, 20},
                     [ASK_PUSH] = {ask_push, 20},
                     [ASK_POP] = {ask_pop, 12},
                     [ASK_PUBLISH] = {ask_publish, 20},
                     [ASK_STATE] = {ask_state, 10},
                     [ASK_SELECT] = {ask_select, 4},
                     [ASK_NAME] = {ask_name, 4},
                     [ASK_PROTOCOL] = {ask_protocol, 4},
                     [ASK_LOAD] = {ask_load, 4},
                     [ASK_SILENCE] = {ask_silence, 4},
                     [ASK_SUBSCRIBE] = {ask_subscribe, 2},
                     [ASK_LOGIN] = {ask_login, 2},
                     [ASK_SKIP] = {ask_skip, 4},
                     [ASK_USER] = {ask_user, 3},
                     [ASK_WATCH] = {ask_watch, 4},
                     [ASK_WAIT] = {ask_wait, 3},
                     [ASK_OUTSIDE] = {ask_outside, 4},
                     [ASK_KILL] = {ask_kill, 1},
                     [ASK_DELETE_USER] = {ask_delete_user, 2},
                     [ASK_CHANGE_PASSWORD] = {ask_change_password, 2},
                     [ASK_LONG_ECHO] = {ask_long_echo, 1},
                     [ASK_LONG_VALUE] = {ask_long_value, 1},
                     [ASK_FOLLOW] = {ask_follow, 0},
                     [ASK_FEED] = {ask_feed, 0}};

enum ask dialogue_draw(struct sim *s, uint32_t asks)
{
    uint32_t sum = 0;
    enum ask ask = 0;
    for (uint32_t i = 0; i < ASK_KINDS; i++)
        sum += (asks >> i & 1) * ASKS[i].weight;
    for (uint32_t drawn = leader_draw(s, sum);; ask++) {
        uint32_t weight = (asks >> ask & 1) * ASKS[ask].weight;
        if (drawn < weight)
            return ask;
        drawn -= weight;
    }
}

void dialogue_ask(struct sim *s, struct dialogue *d, enum ask ask)
{
    const struct dialogues *all = dialogues_of(s);
    if (d->subscribes && !d->speaks_3) {
        say(s, d, "PING");
        await_text(s, d, "*2\r\n$4\r\npong\r\n$0\r\n\r\n");
    } else if (d->is_silent && (ask == ASK_SILENCE || (!all->is_tame && leader_draw(s, 6) == 0))) {
        ask_silence(s, d);
    } else if (d->is_silent) {
        write_unseen(s, d);
    } else {
        ASKS[d->subscribes && (ask == ASK_SILENCE || ask == ASK_SKIP) ? ASK_WRITE : ask].ask(s, d);
    }
}
