/* The checks that every command needs, on the calls of samples.c. Each call gets a new node. */
#include "samples.h"

#include "kv/client/keys.h"

#define WORDS_MAX 16u
#define REPLY_MAX 256u
#define NO_KEY    "-NOPERM No permissions to access a key"

/* A script allocates thousands of times; test_script.c goes on from here. */
#define FAILURES_MAX 40u

static size_t split(const struct sample *s, struct bytes words[WORDS_MAX])
{
    size_t count = 0;
    for (const char *at = s->call; *at != 0; at += *at == ' ') {
        assert_true(count < WORDS_MAX);
        words[count] = bytes_of(at, strcspn(at, " "));
        at += words[count++].size;
    }
    return count;
}

static bool is_key(struct bytes word)
{
    return word.size > 2 && memcmp(word.data, "k:", 2) == 0;
}

/* Sends the sample with another word in place of `word`, which points into its call. */
static const char *send_with(struct pair *p, const struct sample *s, struct bytes word,
                             const char *other)
{
    static char call[RECORD_KEY_BYTES_MAX + 256];
    const char *at = (const char *)word.data;
    snprintf(call, sizeof call, "%.*s%s%s", (int)(at - s->call), s->call, other, at + word.size);
    return client_send(p, call);
}

static void expect(bool holds, const struct sample *s, const char *reply)
{
    if (!holds)
        fail_msg("%s: %.200s", s->call, reply);
}

static uint64_t last_write(const struct pair *p)
{
    return p->nodes[0].node->replica.last_write;
}

/* Opens a node whose client is a user of this class, with these key prefixes. */
static void open_as(struct pair *p, const char *class, const char *prefixes)
{
    char line[128];
    samples_open(p);
    snprintf(line, sizeof line, "bob %s %s %s\n", class, CLIENT_DIGEST, prefixes);
    client_use_users_file(p, line);
    p->nodes[0].session.user = users_find(&p->nodes[0].node->clients.users, bytes_text("bob"));
}

TEST(sample_calls_exist_for_every_command_and_subcommand)
{
    struct pair p;
    bool seen[COMMAND_COUNT_MAX] = {false};
    samples_open(&p);
    const struct command_index *index = &p.nodes[0].node->clients.commands;
    for_each_sample (s) {
        const struct command *row = sample_row(&p, s);
        if ((row->flags & COMMAND_TAKES_OVER) == 0) /* which is not in the index */
            seen[row - index->rows] = true;
    }
    for (size_t i = 0; i < index->row_count; i++) {
        const struct command *c = &index->rows[i];
        char name[COMMAND_FULL_NAME_BYTES];
        if (c->name != nullptr && c->subcommands == nullptr && !seen[i])
            fail_msg("samples.c has no call of %s", command_name(c, name));
    }
    pair_close(&p);
}

TEST(sample_calls_succeed_and_write_as_their_rows_say)
{
    for_each_sample (s) {
        struct pair p;
        samples_open(&p);
        uint64_t before = last_write(&p);
        const char *reply = pair_command(&p, 0, s->call);
        expect((reply[0] == '-') == ((s->flags & SAMPLE_FAILS) != 0), s, reply);
        expect((last_write(&p) != before) == sample_writes(&p, s), s, "writes, or does not");
        pair_close(&p);
    }
}

TEST(sample_calls_that_write_wait_for_peers)
{
    for_each_sample (s) {
        struct pair p;
        samples_open(&p);
        p.nodes[0].node->replica.config.min_acks = 1;
        p.nodes[0].node->replica.config.ack_timeout_ms = 2 * PAIR_STEP_MS;
        if (sample_writes(&p, s)) {
            expect(pair_command(&p, 0, s->call)[0] == 0, s, "does not wait");
            pair_run(&p, 4 * PAIR_STEP_MS);
            expect(strstr(pair_replies(&p, 0), "0 of 1 peers confirmed") != nullptr, s,
                   "no timeout");
        }
        pair_close(&p);
    }
}

TEST(sample_calls_run_for_their_class_and_those_above)
{
    static const char *const names[] = {"monitor", "monitor", "read", "write", "admin"};
    static const enum access_class classes[] = {ACCESS_ANYBODY, ACCESS_MONITOR, ACCESS_READ,
                                                ACCESS_WRITE, ACCESS_ADMIN};
    for_each_sample (s) {
        bool may = false;
        for (size_t i = 0; i < sizeof classes / sizeof classes[0]; i++) {
            struct pair p;
            open_as(&p, names[i], "");
            if (classes[i] == ACCESS_ANYBODY)
                p.nodes[0].session.user = nullptr;
            may = may || classes[i] == s->needs;
            const char *reply = pair_command(&p, 0, s->call);
            bool refused =
                strncmp(reply, "-NOPERM", 7) == 0 || strstr(reply, "NOAUTH Auth") != nullptr;
            expect(refused != may || strstr(reply, "-NOAUTH HELLO") != nullptr, s, names[i]);
            pair_close(&p);
        }
    }
}

TEST(sample_calls_have_the_keys_that_their_rows_list)
{
    struct pair p;
    samples_open(&p);
    for_each_sample (s) {
        struct bytes words[WORDS_MAX];
        bool listed[WORDS_MAX] = {false};
        size_t count = split(s, words);
        struct keys keys =
            keys_of(command_find(&p.nodes[0].node->clients.commands, words[0]), words, count);
        for (size_t at; (at = keys_next(&keys)) != 0;)
            listed[at] = true;
        for (size_t i = 0; i < count; i++)
            expect(listed[i] == is_key(words[i]), s, "other keys are listed");
    }
    pair_close(&p);
}

TEST(sample_calls_refuse_a_foreign_key_and_one_that_is_too_long)
{
    static char long_key[RECORD_KEY_BYTES_MAX + 2] = "k:";
    struct pair p;
    memset(long_key + 2, 'x', RECORD_KEY_BYTES_MAX - 1);
    open_as(&p, "admin", "k:");
    for_each_sample (s) {
        struct bytes words[WORDS_MAX];
        for (size_t i = split(s, words); i-- > 0;) {
            if (!is_key(words[i]))
                continue;
            const char *reply = send_with(&p, s, words[i], "foreign");
            expect(strncmp(reply, NO_KEY, strlen(NO_KEY)) == 0, s, reply);
            reply = send_with(&p, s, words[i], long_key);
            expect(strcmp(reply, "-ERR key of 65536 bytes; a key takes at most 65535") == 0, s,
                   reply);
        }
    }
    pair_close(&p);
}

TEST(sample_calls_refuse_a_key_of_another_type)
{
    struct pair p;
    samples_open(&p);
    uint64_t before = last_write(&p);
    for_each_sample (s) {
        struct bytes words[WORDS_MAX];
        for (size_t i = split(s, words); i-- > 0 && (s->flags & SAMPLE_ANY_TYPE) == 0;) {
            if (!is_key(words[i]) || words[i].size > strlen("k:h"))
                continue; /* k:new stands for any key that is overwritten */
            const char *reply = send_with(
                &p, s, words[i], strchr("hf", words[i].data[2]) != nullptr ? "k:n" : "k:h");
            expect(strncmp(reply, "-WRONGTYPE", 10) == 0 ||
                       strstr(reply, "must contain string") != nullptr ||
                       strstr(reply, "should be of string type") != nullptr,
                   s, reply);
            expect(last_write(&p) == before, s, "has written");
        }
    }
    pair_close(&p);
}

/* --- the forms of a type ------------------------------------------------------------------------ */

#define EXPIRE_ALL                                                                                 \
    "EVAL \"for _, k in ipairs(redis.call('KEYS', '*')) do redis.call('EXPIRE', k, 200) end\" 0"

/* Writes each key again as one value, or as elements without shares. */
#define MAKE_PLAIN                                                                                 \
    "EVAL \"for _, k in ipairs(redis.call('KEYS', '*')) do redis.call('RESTORE', k, "              \
    "math.max(redis.call('PTTL', k), 0), redis.call('DUMP', k), 'REPLACE') end\" 0"

/* Replies with a line for each key: its name, its time to live, and a hash of its content. The order of fields and members
 * does not count: whether a write moves one depends on the peers. */
#define SHOW_ALL                                                                                   \
    "EVAL \"local function content(k) local type = redis.call('TYPE', k).ok "                      \
    "if type ~= 'hash' and type ~= 'set' then return redis.call('DUMP', k) end "                   \
    "local names = redis.call(type == 'set' and 'SMEMBERS' or 'HKEYS', k) table.sort(names) "      \
    "return cjson.encode({names, type == 'hash' and {redis.call('HMGET', k, unpack(names)), "      \
    "redis.call('HPTTL', k, 'FIELDS', #names, unpack(names))}}) end "                              \
    "local all = '' for _, k in ipairs(redis.call('KEYS', '*')) do all = all .. k .. ' ' "         \
    ".. redis.call('PTTL', k) .. ' ' .. redis.sha1hex(content(k)) .. ';' end "                     \
    "return all\" 0"

/* The ways in which a node with peers stores the keys of samples_fill(). The value that was last set is never the one
 * that clients see. */
static const struct form {
    const char *name;
    const char *keys; /* the letters after "k:" of the keys that get this form */
    const char *setup;
} FORMS[] = {
    {"pieces", "ne", "SET k:n 7\nSETRANGE k:n 0 1\nSETEX k:e 100 w\nSETRANGE k:e 0 v"},
    {"pieces with a gap", "n", "SETRANGE k:n 2000 x\nAPPEND k:n y"},
    {"shares", "nehz",
     "SET k:n 7\nDECRBY k:n 6\nSETEX k:e 100 7\nINCR k:e\nHSET k:h a 7\nHINCRBY k:h a -6\n"
     "ZADD k:z 7 a\nZINCRBY k:z -6 a"},
    {"deadlines and shares", "h", "HSETEX k:h EX 50 FIELDS 2 a 7 b 2\nHINCRBY k:h a -6"},
    {"registers", "np", "DEL k:n\nPFADD k:n a b\nPFADD k:p x"},
    {"an expiry", "nefhstlmzgxp", EXPIRE_ALL},
    {"pieces and an expiry", "n", "SET k:n 7\nSETRANGE k:n 0 1\nEXPIRE k:n 200"},
    {"shares and an expiry", "n", "SET k:n 7\nDECRBY k:n 6\nEXPIRE k:n 200"},
};

static bool uses_form(const struct sample *s, const struct form *form)
{
    struct bytes words[WORDS_MAX];
    for (size_t i = split(s, words); i-- > 0;) {
        if (is_key(words[i]) && words[i].size == strlen("k:n") &&
            strchr(form->keys, words[i].data[2]) != nullptr)
            return true;
    }
    return false;
}

static void open_in_form(struct pair *p, const struct form *form)
{
    samples_open(p);
    p->nodes[0].node->replica.has_peers = true;
    assert_null(strstr(pair_command(p, 0, form->setup), "-ERR"));
}

static void expect_same(struct pair *p, struct pair *plain, const char *call,
                        const struct sample *s, const struct form *form)
{
    const char *reply = pair_command(p, 0, call), *wanted = pair_command(plain, 0, call);
    if (!bytes_equal(buffer_bytes(&p->reply), buffer_bytes(&plain->reply)))
        fail_msg("%s, on keys with %s: %.900s\ninstead of %.900s", s->call, form->name, reply,
                 wanted);
}

/* The reply and all keys afterwards are those of a node without peers, whose keys are plain. */
TEST(sample_calls_do_the_same_on_every_form_of_a_type)
{
    unit_skip_in_valgrind();
    for_each_sample (s) {
        for (const struct form *f = FORMS; f < FORMS + sizeof FORMS / sizeof FORMS[0]; f++) {
            struct pair p, plain;
            if ((s->flags & SAMPLE_VARIES) != 0 || !uses_form(s, f))
                continue;
            open_in_form(&p, f);
            open_in_form(&plain, f);
            plain.nodes[0].node->replica.has_peers = false;
            assert_answer(&plain, MAKE_PLAIN, "$-1\r");
            plain.nodes[0].node->replica.random = p.nodes[0].node->replica.random;
            expect_same(&p, &plain, s->call, s, f);
            expect_same(&p, &plain, SHOW_ALL, s, f);
            assert_int_equal(buffer_bytes(&p.reply).data[0], '$');
            pair_close(&p);
            pair_close(&plain);
        }
    }
}

TEST(sample_calls_keep_the_expiry_of_their_keys)
{
    for_each_sample (s) {
        struct pair p;
        bool lost = false;
        samples_open(&p);
        if (sample_writes(&p, s)) {
            pair_command(&p, 0, EXPIRE_ALL);
            pair_command(&p, 0, s->call);
            const char *all = pair_command(&p, 0, SHOW_ALL);
            for (const char *at = all; (at = strstr(at + 1, " -1 ")) != nullptr;)
                lost = lost || at[-2] == ':'; /* k:new had none */
        }
        expect(lost == ((s->flags & SAMPLE_PERSISTS) != 0), s, "takes an expiry away, or does not");
        pair_close(&p);
    }
}

/* --- failed allocations ------------------------------------------------------------------------ */

static const char *const PROBES[] = {"GET k:n",       "HGET k:h c",   "SISMEMBER k:s 3",
                                     "LINDEX k:l -1", "ZSCORE k:z c", "HTTL k:f FIELDS 1 b"};
#define PROBE_COUNT (sizeof PROBES / sizeof PROBES[0])

struct outcome {
    bool failed; /* an allocation */
    bool told; /* the reply says so, or the connection ends */
    char probes[PROBE_COUNT][REPLY_MAX];
};

/* Runs a call, and lets its n-th allocation fail; 0 = none. */
static struct outcome run_failing(const char *call, uint64_t n)
{
    struct outcome o;
    struct pair p;
    char line[REPLY_MAX];
    samples_open(&p);
    struct session *session = &p.nodes[0].session;
    snprintf(line, sizeof line, "%s\r\n", call);
    buffer_reserve(session_output(session), 4096);
    failing_allocator_arm(&p.allocator, n);
    session_read(session, p.now, bytes_text(line));
    o.failed = failing_allocator_disarm(&p.allocator);
    const char *reply = pair_replies(&p, 0);
    o.told =
        session->failed || (strstr(reply, "-ERR") != nullptr && strstr(reply, "memory") != nullptr);
    session_close(session);
    session_init(session, &p.nodes[0].node->clients);
    for (size_t i = 0; i < PROBE_COUNT; i++)
        snprintf(o.probes[i], REPLY_MAX, "%s", pair_command(&p, 0, PROBES[i]));
    pair_close(&p);
    return o;
}

/* No call leaks memory. It reports the failure, and leaves no value that is neither the old nor the new one. */
TEST(sample_calls_report_a_failed_allocation)
{
    unit_skip_in_valgrind();
    struct outcome before = run_failing("PING", 0);
    for_each_sample (s) {
        struct outcome after = run_failing(s->call, 0), o;
        for (uint64_t n = 1; n <= FAILURES_MAX && (o = run_failing(s->call, n)).failed; n++) {
            expect(o.told || (s->flags & SAMPLE_SHRINKS) != 0, s, "does not report the failure");
            for (size_t i = 0; i < PROBE_COUNT; i++)
                expect(strcmp(o.probes[i], after.probes[i]) == 0 ||
                           (o.told && strcmp(o.probes[i], before.probes[i]) == 0),
                       s, PROBES[i]);
        }
    }
}

/* The journal and the links keep together what the backlog has as one request. Nothing may follow in a later turn. */
TEST(sample_calls_are_whole_or_absent)
{
    for_each_sample (s) {
        struct pair p;
        struct buffer records;
        samples_open(&p);
        struct replica *r = &p.nodes[0].node->replica;
        struct backlog_reader reader = backlog_end(&r->backlog);
        uint64_t before = r->last_write;
        r->has_peers = true;
        if (sample_writes(&p, s))
            pair_command(&p, 0, s->call);
        uint64_t written = r->last_write;
        pair_settle(&p);
        expect(r->last_write == written, s, "writes in a later turn");
        expect(written == before || p.nodes[0].session.last_write == written, s,
               "does not wait for its last write");
        buffer_init(&records, &p.allocator.allocator);
        expect(backlog_read(&r->backlog, &reader, UINT64_MAX, 1, &records) == BACKLOG_ALL_READ, s,
               "is several requests");
        buffer_close(&records);
        pair_close(&p);
    }
}
