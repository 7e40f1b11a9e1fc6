/* The commands of the model. */
#include "leader_model.h"

#include "kv/base/check.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

const char *const model_keys[MODEL_KEYS] = {"value", "lock",   "ids",  "a0",    "a1",    "a2",
                                            "jobs",  "active", "cart", "board", "events"};

/* --- keys and cells -------------------------------------------------------------------------- */

static uint32_t key_of(const char *word)
{
    uint32_t key = 0;
    while (strcmp(model_keys[key], word) != 0)
        CHECK(++key < MODEL_KEYS);
    return key;
}

static int64_t number_of(const char *word)
{
    return strtoll(word, nullptr, 10);
}

static bool has_expired(const struct model_call *c, uint32_t key)
{
    uint64_t expires_ms = c->model->expires_ms[key];
    return (c->gone & 1u << key) != 0 || (expires_ms != 0 && expires_ms <= c->now_ms);
}

static bool is_due(const struct model_call *c, const struct model_cell *cell)
{
    return cell->deadline_ms != 0 &&
           (cell->deadline_ms <= c->now_ms || (c->gone & model_field_bit(cell)) != 0);
}

/* Returns the key's cell after `cell`, or its first one after NULL. An expired key has none. It keeps them until it is
 * written, because the clock of the next leader can be behind. The same holds for a due field. */
static struct model_cell *next(const struct model_call *c, const char *word,
                               struct model_cell *cell)
{
    struct model *m = c->model;
    uint32_t key = key_of(word);
    if (has_expired(c, key))
        return nullptr;
    for (cell = cell == nullptr ? m->cells : cell + 1; cell < m->cells + m->count; cell++) {
        if (cell->key == key && !is_due(c, cell))
            return cell;
    }
    return nullptr;
}

/* name: NULL for a string. */
static struct model_cell *find(const struct model_call *c, const char *key, const char *name)
{
    struct model_cell *cell = next(c, key, nullptr);
    while (cell != nullptr && name != nullptr && cell->name.ms != (uint64_t)number_of(name))
        cell = next(c, key, cell);
    return cell;
}

static uint32_t size_of(const struct model_call *c, const char *key)
{
    uint32_t size = 0;
    for (struct model_cell *cell = nullptr; (cell = next(c, key, cell)) != nullptr;)
        size++;
    return size;
}

static void erase(struct model *m, struct model_cell *cell)
{
    m->changes[cell->key]++;
    memmove(cell, cell + 1, (size_t)(m->cells + --m->count - cell) * sizeof *cell);
}

static void clear(struct model_call *c, const char *word)
{
    struct model *m = c->model;
    uint32_t key = key_of(word);
    for (uint32_t i = m->count; i > 0; i--) {
        if (m->cells[i - 1].key == key)
            erase(m, &m->cells[i - 1]);
    }
    m->expires_ms[key] = 0;
    m->last_id = key == key_of("events") ? XID_ZERO : m->last_id;
    c->gone &= ~(1u << key);
}

/* Clients see no change. */
static void erase_due(struct model_call *c, const char *key, const char *name)
{
    struct model *m = c->model;
    for (struct model_cell *cell = m->cells; cell < m->cells + m->count; cell++) {
        if (is_due(c, cell) && cell->key == key_of(key) && name != nullptr &&
            cell->name.ms == (uint64_t)number_of(name)) {
            m->changes[cell->key]--;
            erase(m, cell);
            return;
        }
    }
}

static struct model_cell *add(struct model_call *c, const char *key, int64_t value)
{
    struct model *m = c->model;
    if (has_expired(c, key_of(key)))
        clear(c, key);
    else if (next(c, key, nullptr) == nullptr)
        m->expires_ms[key_of(key)] = 0;
    CHECK(m->count < MODEL_CELLS);
    m->changes[key_of(key)]++;
    m->additions[key_of(key)]++;
    m->cells[m->count] = (struct model_cell){.key = key_of(key), .value = value};
    return &m->cells[m->count++];
}

/* Returns a cell for a write. A new one has the value 0. */
static struct model_cell *change(struct model_call *c, const char *key, const char *name)
{
    erase_due(c, key, name);
    struct model_cell *cell = find(c, key, name);
    cell = cell != nullptr ? cell : add(c, key, 0);
    cell->name.ms = name != nullptr ? (uint64_t)number_of(name) : 0;
    c->model->changes[cell->key]++;
    return cell;
}

static void say(struct model_call *c, int64_t number)
{
    buffer_printf(c->reply, "%" PRId64 " ", number);
}

static void say_word(struct model_call *c, const char *word)
{
    buffer_printf(c->reply, "%s ", word);
}

/* Returns false after saying nil. */
static bool exists(struct model_call *c, const struct model_cell *cell)
{
    if (cell == nullptr)
        say_word(c, "nil");
    return cell != nullptr;
}

static void say_value(struct model_call *c, const struct model_cell *cell)
{
    if (exists(c, cell))
        say(c, cell->value);
}

static void say_id(struct model_call *c, struct xid id)
{
    buffer_printf(c->reply, "%" PRIu64 "-%" PRIu64 " ", id.ms, id.sequence);
}

/* --- strings, and keys of any type ----------------------------------------------------------- */

static void run_mget(struct model_call *c, char **w)
{
    while (*++w != nullptr)
        say_value(c, find(c, *w, nullptr));
}

/* SET key value [NX PX ms] */
static void run_set(struct model_call *c, char **w)
{
    if (w[3] != nullptr && find(c, w[1], nullptr) != nullptr) {
        say_word(c, "nil");
        return;
    }
    clear(c, w[1]);
    add(c, w[1], number_of(w[2]));
    c->model->expires_ms[key_of(w[1])] =
        w[3] != nullptr ? c->now_ms + (uint64_t)number_of(w[5]) : 0;
    say_word(c, "OK");
}

static void run_incrby(struct model_call *c, char **w)
{
    say(c, change(c, w[1], nullptr)->value += number_of(w[2]));
}

static void run_del(struct model_call *c, char **w)
{
    say(c, find(c, w[1], nullptr) != nullptr);
    clear(c, w[1]);
}

static void run_flushdb(struct model_call *c, char **)
{
    for (uint32_t key = 0; key < MODEL_KEYS; key++)
        clear(c, model_keys[key]);
    say_word(c, "OK");
}

static void run_pexpire(struct model_call *c, char **w)
{
    bool found = find(c, w[1], nullptr) != nullptr;
    if (found)
        c->model->expires_ms[key_of(w[1])] = c->now_ms + (uint64_t)number_of(w[2]);
    c->model->changes[key_of(w[1])] += found;
    say(c, found);
}

static void run_pttl(struct model_call *c, char **w)
{
    uint64_t expires_ms = c->model->expires_ms[key_of(w[1])];
    say(c, find(c, w[1], nullptr) == nullptr ? -2
           : expires_ms == 0                 ? -1
                                             : (int64_t)(expires_ms - c->now_ms));
}

/* TRANSFER from to number: only from an account that is not in debt. */
static void run_transfer(struct model_call *c, char **w)
{
    const struct model_cell *from = find(c, w[1], nullptr);
    if (from != nullptr && from->value < 0) {
        say_word(c, "nil");
        return;
    }
    change(c, w[1], nullptr)->value -= 3;
    say(c, change(c, w[2], nullptr)->value += 3);
}

/* UNLOCK key value */
static void run_unlock(struct model_call *c, char **w)
{
    const struct model_cell *lock = find(c, w[1], nullptr);
    if (lock != nullptr && lock->value == number_of(w[2]))
        run_del(c, w);
    else
        say(c, 0);
}

/* --- lists, hashes and sorted sets ----------------------------------------------------------- */

static void run_rpush(struct model_call *c, char **w)
{
    add(c, w[1], number_of(w[2]));
    say(c, size_of(c, w[1]));
}

static void run_blpop(struct model_call *c, char **w)
{
    struct model_cell *first = find(c, w[1], nullptr);
    if (!exists(c, first))
        return;
    say_word(c, w[1]);
    say(c, first->value);
    erase(c->model, first);
}

/* BLMOVE from to LEFT RIGHT timeout */
static void run_blmove(struct model_call *c, char **w)
{
    struct model_cell *first = find(c, w[1], nullptr);
    if (!exists(c, first))
        return;
    int64_t value = first->value;
    erase(c->model, first);
    say(c, add(c, w[2], value)->value);
}

/* LRANGE key 0 -1 */
static void run_lrange(struct model_call *c, char **w)
{
    for (struct model_cell *cell = nullptr; (cell = next(c, w[1], cell)) != nullptr;)
        say(c, cell->value);
}

static void run_hset(struct model_call *c, char **w)
{
    say(c, find(c, w[1], w[2]) == nullptr);
    change(c, w[1], w[2])->value = number_of(w[3]);
    find(c, w[1], w[2])->deadline_ms = 0;
}

static void run_hincrby(struct model_call *c, char **w)
{
    say(c, change(c, w[1], w[2])->value += number_of(w[3]));
}

static void run_hdel(struct model_call *c, char **w)
{
    if (!has_expired(c, key_of(w[1])))
        erase_due(c, w[1], w[2]);
    struct model_cell *cell = find(c, w[1], w[2]);
    say(c, cell != nullptr);
    if (cell != nullptr)
        erase(c->model, cell);
}

static void run_hmget(struct model_call *c, char **w)
{
    for (char **name = w + 2; *name != nullptr; name++)
        say_value(c, find(c, w[1], *name));
}

static void run_zadd(struct model_call *c, char **w)
{
    run_hset(c, (char *[]){w[0], w[1], w[3], w[2]});
}

/* No two scores are equal. */
static void run_zpopmin(struct model_call *c, char **w)
{
    struct model_cell *least = find(c, w[1], nullptr);
    if (least == nullptr)
        return;
    for (struct model_cell *cell = least; cell != nullptr; cell = next(c, w[1], cell))
        least = cell->value < least->value ? cell : least;
    say(c, (int64_t)least->name.ms);
    say(c, least->value);
    erase(c->model, least);
}

/* --- fields that expire, and functions ------------------------------------------------------- */

static void run_hlen(struct model_call *c, char **w)
{
    say(c, size_of(c, w[1]));
}

/* HSETEX key PX ms FIELDS 1 name value */
static void run_hsetex(struct model_call *c, char **w)
{
    struct model_cell *cell = change(c, w[1], w[6]);
    cell->value = number_of(w[7]);
    cell->deadline_ms = c->now_ms + (uint64_t)number_of(w[3]);
    c->gone &= ~model_field_bit(cell);
    say(c, 1);
}

/* HPEXPIRE key ms FIELDS count name… */
static void run_hpexpire(struct model_call *c, char **w)
{
    for (char **name = w + 5; *name != nullptr; name++) {
        bool found = find(c, w[1], *name) != nullptr;
        if (found)
            change(c, w[1], *name)->deadline_ms = c->now_ms + (uint64_t)number_of(w[2]);
        say(c, found ? 1 : -2);
    }
}

/* HPERSIST key FIELDS count name… */
static void run_hpersist(struct model_call *c, char **w)
{
    for (char **name = w + 4; *name != nullptr; name++) {
        const struct model_cell *cell = find(c, w[1], *name);
        say(c, cell == nullptr ? -2 : cell->deadline_ms == 0 ? -1 : 1);
        if (cell != nullptr && cell->deadline_ms != 0)
            change(c, w[1], *name)->deadline_ms = 0;
    }
}

/* HPTTL key FIELDS count name… */
static void run_hpttl(struct model_call *c, char **w)
{
    for (char **name = w + 4; *name != nullptr; name++) {
        const struct model_cell *cell = find(c, w[1], *name);
        say(c, cell == nullptr          ? -2
               : cell->deadline_ms == 0 ? -1
                                        : (int64_t)(cell->deadline_ms - c->now_ms));
    }
}

/* LIBRARY name function number */
static void run_library(struct model_call *c, char **w)
{
    c->model->version = number_of(w[3]);
    say_word(c, w[1]);
}

static void run_function_flush(struct model_call *c, char **)
{
    c->model->version = 0;
    say_word(c, "OK");
}

static void run_fcall(struct model_call *c, char **)
{
    if (c->model->version == 0)
        say_word(c, "ERR Function not found");
    else
        say(c, c->model->version);
}

/* --- the stream ------------------------------------------------------------------------------ */

/* XADD key MAXLEN count * n value */
static void run_xadd(struct model_call *c, char **w)
{
    add(c, w[1], number_of(w[6]))->name = c->id;
    if (xid_compare(c->id, c->model->last_id) <= 0)
        say_word(c, "an id after");
    say_id(c, c->model->last_id = c->id);
    if (size_of(c, w[1]) > number_of(w[3]))
        erase(c->model, find(c, w[1], nullptr));
}

/* XREAD [BLOCK ms] STREAMS key id */
static void run_xread(struct model_call *c, char **w)
{
    w += strcmp(w[1], "BLOCK") == 0 ? 2 : 0;
    struct xid after = {strtoull(w[3], nullptr, 10), strtoull(strchr(w[3], '-') + 1, nullptr, 10)};
    struct model_cell *cell = find(c, w[2], nullptr);
    while (cell != nullptr && xid_compare(cell->name, after) <= 0)
        cell = next(c, w[2], cell);
    if (exists(c, cell))
        say_word(c, w[2]);
    for (; cell != nullptr; cell = next(c, w[2], cell)) {
        say_id(c, cell->name);
        say_word(c, "n");
        say(c, cell->value);
    }
}

/* --- requests -------------------------------------------------------------------------------- */

static void run_ok(struct model_call *c, char **w)
{
    if (strcmp(w[0], "MULTI") != 0 && strcmp(w[0], "EXEC") != 0)
        say_word(c, "OK");
}

static const struct {
    const char *name;
    void (*run)(struct model_call *c, char **w);
} COMMANDS[] = {{"GET", run_mget},
                {"MGET", run_mget},
                {"SET", run_set},
                {"INCRBY", run_incrby},
                {"DEL", run_del},
                {"FLUSHDB", run_flushdb},
                {"PEXPIRE", run_pexpire},
                {"PTTL", run_pttl},
                {"RPUSH", run_rpush},
                {"BLPOP", run_blpop},
                {"BLMOVE", run_blmove},
                {"LRANGE", run_lrange},
                {"HSET", run_hset},
                {"HINCRBY", run_hincrby},
                {"HDEL", run_hdel},
                {"HMGET", run_hmget},
                {"ZADD", run_zadd},
                {"ZMSCORE", run_hmget},
                {"ZPOPMIN", run_zpopmin},
                {"XADD", run_xadd},
                {"XREAD", run_xread},
                {"UNLOCK", run_unlock},
                {"TRANSFER", run_transfer},
                {"MULTI", run_ok},
                {"EXEC", run_ok},
                {"WATCH", run_ok},
                {"PAD", run_ok},
                {"HLEN", run_hlen},
                {"HSETEX", run_hsetex},
                {"HPEXPIRE", run_hpexpire},
                {"HPERSIST", run_hpersist},
                {"HPTTL", run_hpttl},
                {"LIBRARY", run_library},
                {"FUNCTION", run_function_flush},
                {"FCALL", run_fcall}};

void model_run(struct model_call *call, const char *commands)
{
    char text[256], *rest = nullptr, *words_rest = nullptr;
    CHECK(snprintf(text, sizeof text, "%s", commands) < (int)sizeof text);
    for (char *line = strtok_r(text, ";", &rest); line != nullptr;
         line = strtok_r(nullptr, ";", &rest)) {
        char *w[MODEL_WORDS + 1] = {strtok_r(line, " ", &words_rest)};
        size_t row = 0;
        for (uint32_t i = 1; i < MODEL_WORDS && w[i - 1] != nullptr; i++)
            w[i] = strtok_r(nullptr, " ", &words_rest);
        while (strcmp(COMMANDS[row].name, w[0]) != 0)
            CHECK(++row < sizeof COMMANDS / sizeof COMMANDS[0]);
        COMMANDS[row].run(call, w);
    }
}

/* A missing key has changed if it has had a cell meanwhile. To clear the cells of an expired key is no change. */
uint32_t model_watch(const struct model_call *call, const char *key)
{
    uint32_t size = size_of(call, key); /* it falls when a field is due */
    const uint32_t *counts = size == 0 ? call->model->additions : call->model->changes;
    return counts[key_of(key)] * MODEL_CELLS + size;
}

uint32_t model_changes(const struct model *m, const char *key)
{
    return m->changes[key_of(key)];
}
