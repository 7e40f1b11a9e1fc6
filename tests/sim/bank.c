/* The requests of the bank. All nodes use the same counters. Each run of a node has its own strings, lists and hashes,
 * because those lose a change if two nodes make one at once. */
#include "bank.h"

#include <stdlib.h>

#define ACCOUNTS 4u

/* With the padding, a request takes several frames, or more than half of the backlog. */
#define FIELDS       24u
#define PADDING_SOME 4000u
#define PADDING_MUCH 30000u

/* The script takes so many rounds between its two halves. With ROUNDS_MANY, it pauses. */
#define ROUNDS_MANY 400000u

static const char SCRIPT[] = "redis.call('DECRBY', KEYS[1], ARGV[1]) "
                             "for i = 1, ARGV[2] do end "
                             "redis.call('INCRBY', KEYS[2], ARGV[1])";

static unsigned draw(struct sim *s, unsigned bound)
{
    return (unsigned)random_below(&s->work, bound);
}

static void put_word(struct buffer *out, const char *text, size_t padding)
{
    buffer_printf(out, "$%zu\r\n%s", strlen(text) + padding, text);
    memset(buffer_reserve(out, padding + 1), '.', padding);
    buffer_added(out, padding);
    buffer_printf(out, "\r\n");
}

/* Replaces all fields, by pairs that add up to 0. */
static void put_fields(struct sim *s, struct buffer *out, const char *own, unsigned amount)
{
    char word[48];
    unsigned size = draw(s, 60);
    size_t padding = size == 0 ? PADDING_MUCH : size < 6 ? PADDING_SOME : 0;
    buffer_printf(out, "*%u\r\n", 2 + 2 * FIELDS);
    put_word(out, "HSET", 0);
    snprintf(word, sizeof word, "h%s", own);
    put_word(out, word, 0);
    for (unsigned i = 0; i < FIELDS; i++) {
        snprintf(word, sizeof word, "%u", i);
        put_word(out, word, 0);
        snprintf(word, sizeof word, "%s%u", i < FIELDS / 2 ? "" : "-", amount);
        put_word(out, word, plan_has(&s->plan, FAULT_BIG_VALUES) ? padding : padding / 100);
    }
}

static void put_request(struct sim *s, const struct sim_node *n, struct buffer *out)
{
    char own[32];
    unsigned from = draw(s, ACCOUNTS), to = draw(s, ACCOUNTS), amount = 1 + draw(s, 1000);
    unsigned way = draw(s, 40);
    snprintf(own, sizeof own, "%u.%u", n->index, n->runs);
    if (way < 8)
        buffer_printf(out, "MULTI\nDECRBY a%u %u\nINCRBY a%u %u\nEXEC\n", from, amount, to, amount);
    else if (way < 16)
        buffer_printf(out, "EVAL \"%s\" 2 a%u a%u %u %u\n", SCRIPT, from, to, amount,
                      way == 8 ? ROUNDS_MANY : 0);
    else if (way < 21)
        buffer_printf(out, "MSET x%s %u y%s -%u\n", own, amount, own, amount);
    else if (way < 23)
        buffer_printf(out, "RPUSH l0%s %u -%u\n", own, amount, amount);
    else if (way < 31)
        buffer_printf(out, "LMOVE l%u%s l%u%s LEFT RIGHT\n", way % 2, own, 1 - way % 2, own);
    else if (way < 33)
        buffer_printf(out, "RENAME h%s g%s\n", own, own);
    else
        put_fields(s, out, own, amount);
}

void bank_step(struct sim *s, struct sim_node *n)
{
    struct session client;
    struct buffer out;
    buffer_init(&out, &s->plain);
    put_request(s, n, &out);
    struct bytes request = buffer_bytes(&out);
    sim_tell(s, "%s: %zu bytes: %.*s", n->name, request.size, request.data[0] == '*' ? 0 : 5,
             (const char *)request.data);
    session_init(&client, &n->node->clients);
    client.database = BANK_DATABASE;
    session_read(&client, sim_now(s, n), request);
    session_close(&client);
    buffer_close(&out);
}
