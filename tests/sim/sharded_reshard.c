/* The steps of `simple-kv reshard`, as in docs/internals/resharding.md. The real tool needs sockets. This one knows all keys, so it
 * copies them once before the pause and once in it. After a failure, it starts again. */
#include "sharded_internal.h"

#include "kv/client/shard_text.h"
#include "kv/server/shards_file.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

#define REPLY_MS    5000u
#define PAUSE_MS    1000u
#define HOLD_MS     (PAUSE_MS + 2000u)
#define PATIENCE_MS 300000u

struct tool {
    struct sim *sim;
    uint32_t listed;
    const uint8_t *wanted;
    uint32_t removed; /* a shard, or SIM_SHARDS */
    uint8_t owners[RANGES];
    struct shard_version version;
    bool tokens_differ; /* at this epoch */
    struct line *lines[SIM_SHARDS];
    bool has_failed; /* so all further steps of this run do nothing */
    uint32_t mishap_one_in; /* steps */
    struct buffer last_word; /* of the next command, if it is not empty */
    struct buffer reply; /* as requests_parse_reply() writes it */
    struct shard_map map;
};

static bool is_listed(uint32_t listed, uint32_t shard)
{
    return (listed & 1u << shard) != 0;
}

void sharded_write_file(uint32_t listed, const uint8_t owners[RANGES], char text[FILE_BYTES])
{
    FILE *out = fmemopen(text, FILE_BYTES, "w");
    CHECK(out != nullptr);
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        char before = ' ';
        if (!is_listed(listed, shard))
            continue;
        fputc((int)('a' + shard), out);
        for (uint32_t range = 0; range < RANGES; range++) {
            if (owners[range] != shard)
                continue;
            fprintf(out, "%c%u-%u", before, range * RANGE_SLOTS, (range + 1) * RANGE_SLOTS - 1);
            before = ',';
        }
        fputs(before == ' ' ? " -" : "", out);
        for (uint32_t i = 1; i <= SHARD_SIZE; i++)
            fprintf(out, " 10.0.0.%u:%u", shard * SHARD_SIZE + i, SIM_LEADER_PORT);
        fputc('\n', out);
    }
    CHECK(fclose(out) == 0);
}

/* --- requests -------------------------------------------------------------------------------- */

static void give_up(struct tool *t, uint32_t shard, const char *reason)
{
    sim_tell(t->sim, "reshard: stops at shard %c: %s", 'a' + shard, reason);
    t->has_failed = true;
}

static bool has_news(struct sim *s, const void *line)
{
    const struct line *l = line;
    buffer_truncate(&s->scratch, 0);
    return !l->has_session || requests_parse_reply(buffer_bytes(&l->down.bytes), &s->scratch) > 0;
}

static const char *last_reply(const struct tool *t)
{
    return (const char *)buffer_bytes(&t->reply).data;
}

/* Without the blank and the 0 at its end. */
static struct bytes last_value(const struct tool *t)
{
    return bytes_of(buffer_bytes(&t->reply).data, buffer_size(&t->reply) - 2);
}

static void put_word(struct buffer *out, struct bytes word)
{
    buffer_printf(out, "$%zu\r\n", word.size);
    buffer_append(out, word);
    buffer_append_text(out, "\r\n");
}

/* words: each ends with a blank. */
static void send_command(struct tool *t, struct line *l, struct bytes words)
{
    struct buffer *out = &t->sim->scratch;
    size_t count = buffer_size(&t->last_word) > 0;
    for (size_t i = 0; i < words.size; i++)
        count += words.data[i] == ' ';
    buffer_truncate(out, 0);
    buffer_printf(out, "*%zu\r\n", count);
    while (words.size > 0)
        put_word(out, bytes_take_until(&words, ' '));
    if (buffer_size(&t->last_word) > 0)
        put_word(out, buffer_bytes(&t->last_word));
    line_send(t->sim, l, out);
}

static void read_reply(struct tool *t, uint32_t shard)
{
    struct buffer *in = &t->lines[shard]->down.bytes;
    sharded_await(t->sim, has_news, t->lines[shard], REPLY_MS);
    buffer_truncate(&t->reply, 0);
    const size_t size = requests_parse_reply(buffer_bytes(in), &t->reply);
    if (size == 0) {
        give_up(t, shard, "no reply");
    } else if (buffer_bytes(in).data[0] == '-') {
        give_up(t, shard, last_reply(t));
        if (strstr(last_reply(t), "TRYAGAIN the gateway at") == nullptr &&
            strstr(last_reply(t), "LOADING") == nullptr)
            sim_fail(t->sim, 61, "reshard gets the error %s", last_reply(t));
    }
    buffer_consume(in, size);
}

/* Returns false if the run has failed, now or before. */
[[gnu::format(printf, 3, 4)]] static bool ask(struct tool *t, uint32_t shard, const char *format,
                                              ...)
{
    char command[80], words[sizeof command + 1];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(command, sizeof command, format, arguments);
    va_end(arguments);
    snprintf(words, sizeof words, "%s ", command);
    if (!t->has_failed) {
        sim_tell(t->sim, "reshard: to shard %c: %s", 'a' + shard, command);
        send_command(t, t->lines[shard], bytes_text(words));
        read_reply(t, shard);
    }
    buffer_truncate(&t->last_word, 0);
    return !t->has_failed;
}

/* --- maps ------------------------------------------------------------------------------------ */

/* As the real tool, it leaves out an emptied shard. */
static void send_map(struct tool *t, uint32_t shard, const char *step)
{
    char text[FILE_BYTES], error[SHARDS_FILE_ERROR_BYTES];
    uint32_t named = 0;
    for (uint32_t range = 0; range < RANGES; range++)
        named |= 1u << t->owners[range] | 1u << t->wanted[range];
    sharded_write_file(named, t->owners, text);
    memset(&t->map, 0, sizeof t->map);
    CHECK(shards_file_read(&t->map, bytes_text(text), nullptr, error));
    t->map.version.epoch = t->version.epoch;
    t->map.version.token = t->version.token;
    shard_text_add_map(&t->last_word, &t->map);
    ask(t, shard, "RESHARD %s", step);
}

static void spread_map(struct tool *t, const char *step)
{
    for (uint32_t shard = 0; shard < SIM_SHARDS && !t->has_failed; shard++) {
        if (is_listed(t->listed, shard))
            send_map(t, shard, step);
    }
}

static void read_map(struct tool *t, uint32_t shard)
{
    if (!ask(t, shard, "RESHARD MAP"))
        return;
    struct bytes text = last_value(t);
    CHECK(shard_text_take_map(&text, &t->map));
    if (t->map.version.epoch == t->version.epoch && t->map.version.token != t->version.token)
        t->tokens_differ = true;
    if (t->map.version.epoch <= t->version.epoch)
        return;
    t->version = t->map.version;
    t->tokens_differ = false;
    for (uint32_t range = 0; range < RANGES; range++) {
        const struct shard *owner = &t->map.shards[t->map.owners[(size_t)range * RANGE_SLOTS]];
        t->owners[range] = (uint8_t)(owner->name[0] - 'a');
    }
}

static void sweep(struct tool *t, uint32_t shard)
{
    uint64_t cursor = 0;
    while (ask(t, shard, "RESHARD SWEEP %" PRIu64, cursor) &&
           (cursor = strtoull(last_reply(t), nullptr, 10)) != 0) {
    }
}

static uint64_t draw_token(struct tool *t)
{
    return random_below(&t->sim->sharded->random, UINT64_MAX) | 1;
}

static void next_version(struct tool *t)
{
    t->version.epoch++;
    t->version.token = draw_token(t);
}

/* --- a run ----------------------------------------------------------------------------------- */

static void take_over(struct tool *t)
{
    struct sim *s = t->sim;
    const uint64_t run = draw_token(t);
    for (uint32_t shard = 0; shard < SIM_SHARDS && !t->has_failed; shard++) {
        if (!is_listed(t->listed, shard))
            continue;
        t->lines[shard] = line_dial(s, &s->nodes[shard * SHARD_SIZE + sharded_draw(s, SHARD_SIZE)]);
        if (t->lines[shard] == nullptr)
            give_up(t, shard, "connection refused");
        ask(t, shard, "RESHARD");
        ask(t, shard, "RESHARD RUN %" PRIu64, run);
    }
    t->version.epoch = 0;
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        if (is_listed(t->listed, shard))
            read_map(t, shard);
    }
    if (t->tokens_differ && !t->has_failed)
        next_version(t);
    spread_map(t, "ADOPT");
    if (t->version.epoch == 1) { /* or a shard could raise its epoch to that of the first plan */
        next_version(t);
        spread_map(t, "ADOPT");
    }
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        if (is_listed(t->listed, shard))
            sweep(t, shard);
    }
}

/* Between two steps, a leader may fail, or the tool may die or stand still. */
static void risk_mishap(struct tool *t, uint32_t from, uint32_t to)
{
    struct sim *s = t->sim;
    if (t->has_failed || sharded_draw(s, t->mishap_one_in) != 0)
        return;
    const uint32_t way = sharded_draw(s, 6);
    if (way < 4)
        sharded_strike(s, way % 2 == 0 ? from : to);
    else if (way == 4 && plan_has(&s->plan, FAULT_PAUSE))
        sharded_await(s, nullptr, nullptr, sharded_draw(s, 2 * PAUSE_MS));
    else if (way == 5 && plan_has(&s->plan, FAULT_CRASH))
        give_up(t, from, "it is killed");
}

static void copy_keys(struct tool *t, uint32_t from, uint32_t to, uint32_t ranges)
{
    for (uint32_t i = 0; i < 2 * RANGES; i++) {
        const char *tag = t->sim->sharded->tags[i / 2], *key = i % 2 == 0 ? "counter" : "queue";
        if ((ranges & 1u << i / 2) == 0 || !ask(t, to, "DEL %s%s", tag, key) ||
            !ask(t, from, "DUMP %s%s", tag, key) || strcmp(last_reply(t), "nil ") == 0)
            continue;
        buffer_append(&t->last_word, last_value(t));
        ask(t, to, "RESTORE %s%s 0", tag, key);
    }
}

static void pause_and_give(struct tool *t, uint32_t from, uint32_t to, uint32_t ranges)
{
    ask(t, from, "RESHARD PAUSE %u", PAUSE_MS);
    copy_keys(t, from, to, ranges);
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        if (is_listed(t->listed, shard) && shard != from)
            ask(t, shard, "RESHARD HOLD %u", HOLD_MS);
    }
    risk_mishap(t, from, to);
    if (ask(t, from, "RESHARD GIVE") && strcmp(last_reply(t), "1 ") != 0)
        give_up(t, from, "the pause has run out");
}

/* Moves the ranges that go the same way as this one: at most two, so that the pause suffices on slow lines. */
static void hand_over(struct tool *t, uint32_t first)
{
    const uint32_t from = t->owners[first], to = t->wanted[first];
    uint32_t ranges = 0;
    for (uint32_t range = first; range < RANGES && __builtin_popcount(ranges) < 2; range++) {
        if (t->owners[range] == from && t->wanted[range] == to) {
            ranges |= 1u << range;
            t->owners[range] = (uint8_t)to;
        }
    }
    next_version(t);
    spread_map(t, "PLAN");
    risk_mishap(t, from, to);
    copy_keys(t, from, to, ranges);
    pause_and_give(t, from, to, ranges);
    risk_mishap(t, from, to);
    send_map(t, to, "ADOPT");
    risk_mishap(t, from, to);
    spread_map(t, "ADOPT");
    sweep(t, from);
}

static void drop_removed(struct tool *t)
{
    for (uint32_t shard = 0; t->removed < SIM_SHARDS && shard < SIM_SHARDS; shard++) {
        if (!is_listed(t->listed, shard))
            continue;
        ask(t, shard, "RESHARD REMOVE %c", 'a' + t->removed);
        risk_mishap(t, shard, t->removed);
    }
}

static bool run_once(struct tool *t)
{
    t->has_failed = false;
    take_over(t);
    for (uint32_t range = 0; range < RANGES && !t->has_failed; range++) {
        if (t->owners[range] != t->wanted[range])
            hand_over(t, range);
    }
    drop_removed(t);
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        if (t->lines[shard] != nullptr)
            line_hang_up(t->lines[shard]);
        t->lines[shard] = nullptr;
    }
    return !t->has_failed;
}

void sharded_remove(struct sim *s, uint32_t listed, const uint8_t wanted[RANGES], uint32_t shard)
{
    struct tool *t = malloc(sizeof *t);
    const uint64_t end_ms = s->now_ms + PATIENCE_MS;
    CHECK(t != nullptr);
    *t = (struct tool){.sim = s,
                       .listed = listed,
                       .wanted = wanted,
                       .removed = shard,
                       .mishap_one_in = 4u << sharded_draw(s, 3)};
    buffer_init(&t->last_word, &s->plain);
    buffer_init(&t->reply, &s->plain);
    while (s->failed_invariant == 0 && !run_once(t)) {
        if (s->now_ms >= end_ms)
            sim_fail(s, 61, "reshard never succeeds");
        sharded_await(s, nullptr, nullptr, 1 + sharded_draw(s, 2500));
    }
    buffer_close(&t->last_word);
    buffer_close(&t->reply);
    free(t);
}

void sharded_reshard(struct sim *s, uint32_t listed, const uint8_t wanted[RANGES])
{
    sharded_remove(s, listed, wanted, SIM_SHARDS);
}
