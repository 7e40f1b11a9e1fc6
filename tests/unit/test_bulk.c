/* A bulk write that does not fit is refused before its first write. */
#include "client.h"

#include <stdio.h>

#define ELEMENTS "2000"

/* Each record repeats it, so few elements are a bulk. */
#define NAME_BYTES 600

static bool has_no_room(void *, uint64_t, uint64_t)
{
    return false;
}

/* Each @ in the words becomes a long name. */
static const char *send_long(struct pair *p, const char *words)
{
    char text[4 * NAME_BYTES] = "";
    for (size_t size = 0; *words != 0; words++) {
        size_t count = *words == '@' ? NAME_BYTES : 1;
        memset(text + size, *words, count);
        size += count;
    }
    return client_send(p, text);
}

/* arguments: of redis.call(), with the key k and the number i. */
static const char *repeat(struct pair *p, const char *arguments)
{
    char words[256];
    (void)snprintf(words, sizeof words,
                   "EVAL local\tk=KEYS[1];for\ti=1," ELEMENTS "\tdo\tredis.call(%s)end 1 @",
                   arguments);
    return send_long(p, words);
}

static struct pair *start_with(void **state, const char *arguments)
{
    struct pair *p = *state;
    p->nodes[0].config.max_reply_bytes = p->nodes[0].config.max_query_bytes = 8U << 20;
    pair_start_all(p);
    p->nodes[0].node->replica.has_peers = true;
    assert_string_equal(repeat(p, arguments), "$-1");
    return p;
}

static void assert_no_room_for(struct pair *p, const char *words, const char *advice)
{
    struct node *n = p->nodes[0].node;
    uint64_t before = n->replica.written_bytes;
    n->clients.host.has_room = has_no_room;
    const char *reply = send_long(p, words);
    if (strncmp(reply, "-OOM ", 5) != 0 || strstr(reply, advice) == nullptr)
        fail_msg("%s: %.200s", words, reply);
    assert_int_equal(n->replica.written_bytes, before);
}

CLIENT_TEST(bulk_refuses_copies_and_pops_of_a_list)
{
    struct pair *p = start_with(state, "'RPUSH',k,1");
    assert_no_room_for(p, "RENAME @ @2", "in steps");
    assert_no_room_for(p, "MOVE @ 1", "in steps");
    assert_no_room_for(p, "SORT @ STORE @", "in steps");
    assert_no_room_for(
        p, "EVAL return\tredis.call('RESTORE',KEYS[1],0,redis.call('DUMP',KEYS[1]),'REPLACE') 1 @",
        "in steps");
    assert_no_room_for(p, "SWAPDB 0 1", "SCAN and MOVE");
    assert_no_room_for(p, "LMPOP 1 @ LEFT COUNT " ELEMENTS, "smaller count");
    assert_no_room_for(p, "LREM @ 0 1", "smaller count");
    assert_string_equal(send_long(p, "LREM @ 0 2"), ":0");
    assert_string_equal(send_long(p, "LREM @ 100 1"), ":100");
    assert_string_equal(send_long(p, "RENAME @ short"), "+OK");
}

CLIENT_TEST(bulk_refuses_stores_pops_arguments_and_replies_of_a_set)
{
    struct pair *p = start_with(state, "'SADD',k,i");
    assert_no_room_for(p, "ZUNIONSTORE @ 1 @", "in steps");
    assert_no_room_for(p, "SPOP @ " ELEMENTS, "smaller count");
    assert_no_room_for(
        p, "EVAL return\tredis.call('SREM',KEYS[1],unpack(redis.call('SMEMBERS',KEYS[1]))) 1 @",
        "arguments");
    assert_string_equal(send_long(p, "SADD one @"), ":1");
    assert_no_room_for(p, "SRANDMEMBER one -5000", "fewer elements");
}

CLIENT_TEST(bulk_refuses_many_pending_entries)
{
    struct pair *p = start_with(state, "'XADD',k,i,'f','v'");
    send_long(p, "XGROUP CREATE @ g 0");
    assert_no_room_for(p, "XREADGROUP GROUP g c STREAMS @ >", "smaller count");
    while (strcmp(send_long(p, "XREADGROUP GROUP g c COUNT 100 STREAMS @ >"), "*-1") != 0)
        continue;
    assert_no_room_for(p, "XAUTOCLAIM @ g d 0 0 COUNT " ELEMENTS, "fewer entries");
    assert_no_room_for(p, "XGROUP DELCONSUMER @ g c", "XACK");
    assert_no_room_for(p, "XGROUP DESTROY @ g", "XACK");
    assert_int_equal(send_long(p, "XAUTOCLAIM @ g d 999999 0 COUNT " ELEMENTS)[0], '*');
}

CLIENT_TEST(bulk_keeps_a_transaction_from_deleting_what_it_has_not_copied)
{
    struct pair *p = start_with(state, "'RPUSH',k,1");
    p->nodes[0].node->clients.host.has_room = has_no_room;
    send_long(p, "MULTI");
    send_long(p, "COPY @ @2");
    send_long(p, "DEL @");
    send_long(p, "EVAL redis.call('DEL',KEYS[1]) 1 @");
    send_long(p, "LLEN @");
    assert_non_null(strstr(send_long(p, "EXEC"), "Split it.\r\n:" ELEMENTS));
    send_long(p, "MULTI");
    send_long(p, "DEL @");
    assert_resp(p, "EXEC", "*1\r\n:1");
}

CLIENT_TEST(bulk_adds_up_the_small_writes_of_a_request)
{
    struct pair *p = start_with(state, "'PING'");
    p->nodes[0].node->clients.host.has_room = has_no_room;
    send_long(p, "MULTI");
    for (unsigned i = 0; i < 600; i++)
        send_long(p, "SET @ @");
    assert_non_null(
        strstr(send_long(p, "EXEC"), "-EXECABORT Transaction discarded because of: OOM"));
    assert_resp(p, "DBSIZE", ":0");
    assert_non_null(strstr(repeat(p, "'SET',k,i"), "-OOM this script"));
}

static bool has_room_until_a_write(void *owner, uint64_t, uint64_t)
{
    const struct replica *r = owner;
    return r->request.records == 0;
}

CLIENT_TEST(bulk_judges_a_transaction_again_only_beyond_its_words)
{
    struct pair *p = start_with(state, "'PING'");
    struct node *n = p->nodes[0].node;
    n->clients.host.owner = &n->replica;
    n->clients.host.has_room = has_room_until_a_write;
    send_long(p, "MULTI");
    for (unsigned i = 0; i < 600; i++)
        send_long(p, "SET @ @");
    send_long(p, "SET last 1");
    send_long(p, "EXEC");
    assert_resp(p, "DEL last", ":1");
    for (unsigned i = 0; i < 100; i++)
        send_long(p, "RPUSH a @");
    send_long(p, "MULTI");
    for (unsigned i = 0; i < 30; i++)
        send_long(p, i % 2 == 0 ? "RENAME a b" : "RENAME b a");
    assert_non_null(strstr(send_long(p, "EXEC"), "-OOM this script or transaction"));
}
