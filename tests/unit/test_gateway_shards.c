/* A gateway with shards: "Shards" in src/gateway/README.md. The test plays the leaders, whose maps it writes as words: "a b-" has
 * shard a with slots, and b without. */
#include "lobby.h"
#include "stage.h"

#include "kv/client/carriers.h"
#include "kv/client/shard_text.h"
#include "kv/gateway/shards.h"
#include "kv/server/shards_file.h"

#define FIRST_PORT 7000u

struct hall {
    struct lobby l; /* its gateway is the first core */
    struct gateway_shards s;
    bool has_no_ports; /* all are taken */
};

static uint16_t open_port(struct gateway_shards *s, struct gateway_shard *, uint16_t wish)
{
    uint16_t greatest = 0;
    for (uint32_t i = 0; i < s->count; i++)
        greatest = s->list[i].port > greatest ? s->list[i].port : greatest;
    if (container_of(s, struct hall, s)->has_no_ports)
        return 0;
    return wish != 0 ? wish : greatest + 1;
}

static struct hall *hall_open(void)
{
    struct hall *h = calloc(1, sizeof *h);
    assert_non_null(h);
    lobby_open(&h->l);
    h->l.gateway->config.keeps_members = true;
    gateway_shards_init(&h->s, h->l.gateway, open_port);
    h->s.list->port = FIRST_PORT;
    return h;
}

static void close_clients(struct hall *h)
{
    while (h->l.client_count > 0)
        gateway_client_close(&h->l.clients[--h->l.client_count]);
}

static void hall_close(struct hall *h)
{
    close_clients(h);
    gateway_shards_close(&h->s);
    assert_int_equal(h->l.memory.live, 0);
    free(h);
}

#define HALL_TEST(name)                                                                            \
    static void name##_body(struct hall *h);                                                       \
    TEST(name)                                                                                     \
    {                                                                                              \
        struct hall *h = hall_open();                                                              \
        name##_body(h);                                                                            \
        hall_close(h);                                                                             \
    }                                                                                              \
    static void name##_body(struct hall *h)

/* Returns NULL if it has no core. */
static struct gateway_shard *shard(struct hall *h, const char *name)
{
    struct gateway_shard *at = h->s.list;
    while (at != nullptr && strcmp(at->name, name) != 0)
        at = gateway_shards_next(&h->s, at);
    return at;
}

/* Shard a has the lobby's addresses. Any other one has a node whose host is its letter: "B" is shard b elsewhere. */
static void put_map(struct buffer *map, const char *words)
{
    for (const char *at = words; *at != 0; at += strcspn(at, " "), at += *at == ' ') {
        struct greeting_shard row = {.name = bytes_of(*at == 'B' ? "b" : at, 1),
                                     .has_slots = at[1] != '-',
                                     .place_count = 1};
        row.places[0] = (struct greeting_place){
            *at == 'a' ? bytes_text("10.0.0.1") : bytes_of(at, 1), LOBBY_PORT};
        greeting_put_shard(map, &row);
    }
}

/* The shard's leader greets, and accepts the gateway if it has not yet. */
static void greet(struct hall *h, const char *name, const char *words)
{
    struct gateway *core = name[0] == 'a' ? h->l.gateway : shard(h, name)->core;
    struct allocator allocator = allocator_of_c_library();
    const struct greeting usual = h->l.news;
    struct buffer map;
    buffer_init(&map, &allocator);
    put_map(&map, words);
    h->l.news.shard = bytes_text(name);
    h->l.news.map = buffer_bytes(&map);
    if (name[0] != 'a') {
        h->l.news.places[0].host = bytes_text(name);
        h->l.news.place_count = 1;
    }
    if (core->leader == nullptr)
        lobby_lead(&h->l, core->carriers);
    else
        lobby_greet(&h->l, core->leader);
    h->l.news = usual;
    buffer_close(&map);
    gateway_shards_step(&h->s, h->l.now);
}

/* All leaders send heartbeats. Finished carriers are closed, and none is dialled. */
static void pass(struct hall *h, uint64_t ms)
{
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += NODE_TICK_MS) {
        lobby_pass(&h->l, NODE_TICK_MS);
        gateway_shards_step(&h->s, h->l.now);
        for (struct gateway_shard *at = h->s.list;
             (at = gateway_shards_next(&h->s, at)) != nullptr;) {
            struct gateway *g = at->core;
            if (g->leader != nullptr)
                lobby_send_frame(&h->l, g->leader, FRAME_HEARTBEAT, bytes_of(nullptr, 0));
            gateway_tick(g, h->l.now);
            gateway_turn(g, h->l.now);
            for (uint32_t i = 0; i < g->carrier_count; i++) {
                if (gateway_carrier_is_finished(&g->carriers[i]))
                    gateway_carrier_close(&g->carriers[i], h->l.now, nullptr);
            }
        }
    }
}

static void lose_leader(struct hall *h, const char *name)
{
    lobby_break(&h->l, shard(h, name)->core->leader);
    gateway_shards_step(&h->s, h->l.now);
}

static struct gateway_client *connect_to(struct hall *h, struct gateway_shard *port,
                                         const char *text)
{
    struct gateway_client *c = &h->l.clients[h->l.client_count++];
    gateway_shards_open_client(&h->s, port, c, "10.0.1.2:4000", "10.0.1.1:7000");
    c->owner = &h->l;
    gateway_client_read(c, h->l.now, bytes_text(text));
    return c;
}

/* What the leaders learn about the shard. */
static struct greeting_port told(struct hall *h, const char *name)
{
    return greeting_find_port(h->l.gateway->ports, name);
}

/* --- rules 1 and 2: the maps ----------------------------------------------------------------- */

HALL_TEST(gateway_shards_rule_1_a_map_counts_through_a_failover_and_no_longer)
{
    greet(h, "a", "a b");
    greet(h, "b", "a b c-");
    lose_leader(h, "b");
    pass(h, LOBBY_ELECTION_MS - 1000);
    assert_true(shard(h, "c")->is_listed);
    pass(h, 2000);
    assert_null(shard(h, "c"));
    assert_true(shard(h, "b")->has_slots);
}

HALL_TEST(gateway_shards_rule_1_a_shard_without_slots_keeps_only_those_with_slots)
{
    greet(h, "a", "a b- c-");
    greet(h, "b", "a b- c-");
    greet(h, "c", "a b- c-");
    greet(h, "a", "a");
    pass(h, 500);
    assert_null(shard(h, "b"));
    assert_null(shard(h, "c"));
}

HALL_TEST(gateway_shards_rule_2_one_map_suffices_for_a_shard_and_for_its_slots)
{
    greet(h, "a", "a b c");
    greet(h, "b", "a b c-");
    assert_true(shard(h, "c")->has_slots);
    greet(h, "b", "a b");
    assert_true(shard(h, "c")->has_slots);
    greet(h, "a", "a b c-");
    assert_true(shard(h, "c")->is_listed && !shard(h, "c")->has_slots);
    greet(h, "a", "a b");
    assert_false(shard(h, "c")->is_listed);
    assert_int_equal(told(h, "c").port, 0);
}

HALL_TEST(gateway_shards_rule_2_only_the_map_of_a_shard_with_slots_removes_one)
{
    greet(h, "a", "a- b");
    greet(h, "b", "a- b c-");
    lose_leader(h, "b");
    pass(h, LOBBY_ELECTION_MS + 1000);
    assert_true(shard(h, "a")->is_listed && shard(h, "c")->is_listed);
}

HALL_TEST(gateway_shards_rule_2_a_core_ends_with_its_last_client)
{
    greet(h, "a", "a b");
    greet(h, "b", "a b");
    struct gateway_client *c = connect_to(h, shard(h, "b"), "PING\n");
    greet(h, "b", "a b-");
    greet(h, "a", "a");
    pass(h, 500);
    assert_ptr_equal(shard(h, "b")->core, c->gateway);
    close_clients(h);
    pass(h, 500);
    assert_null(shard(h, "b"));
}

/* Each core counts its clients from 1, and a leader tells their receipts apart by the secret. */
HALL_TEST(gateway_shards_give_each_core_another_secret)
{
    uint8_t first[GATEWAY_SECRET_BYTES];
    greet(h, "a", "a b-");
    memcpy(first, shard(h, "b")->core->config.secret, sizeof first);
    assert_memory_not_equal(first, h->l.gateway->config.secret, sizeof first);
    greet(h, "a", "a");
    pass(h, 500);
    greet(h, "a", "a b-");
    assert_memory_not_equal(first, shard(h, "b")->core->config.secret, sizeof first);
}

HALL_TEST(gateway_shards_refuse_a_node_of_another_shard)
{
    greet(h, "a", "a b");
    struct gateway *b = shard(h, "b")->core;
    h->l.news.shard = bytes_text("c");
    lobby_lead(&h->l, b->carriers);
    assert_null(b->leader);
    assert_non_null(strstr(b->carriers->problem, "no node of this shard"));
}

/* --- rule 3: the ports ----------------------------------------------------------------------- */

HALL_TEST(gateway_shards_rule_3_ports_go_in_the_order_of_the_names)
{
    greet(h, "a", "d b a c");
    assert_int_equal(told(h, "a").port, FIRST_PORT);
    assert_int_equal(told(h, "b").port, FIRST_PORT + 1);
    assert_int_equal(told(h, "c").port, FIRST_PORT + 2);
    assert_int_equal(told(h, "d").port, FIRST_PORT + 3);
}

HALL_TEST(gateway_shards_rule_3_a_removed_shard_gets_its_port_back)
{
    greet(h, "a", "a b- c");
    greet(h, "a", "a c");
    pass(h, 500);
    greet(h, "a", "a c d-");
    assert_int_equal(told(h, "d").port, FIRST_PORT + 3);
    greet(h, "a", "a b- c d-");
    assert_int_equal(told(h, "b").port, FIRST_PORT + 1);
}

HALL_TEST(gateway_shards_rule_3_a_port_opens_once_one_is_free)
{
    h->has_no_ports = true;
    greet(h, "a", "a b");
    assert_int_equal(told(h, "b").port, 0);
    h->has_no_ports = false;
    pass(h, NODE_TICK_MS);
    assert_int_equal(told(h, "b").port, FIRST_PORT + 1);
}

HALL_TEST(gateway_shards_tell_the_leaders_which_shards_they_reach)
{
    greet(h, "a", "a b-");
    assert_true(told(h, "a").is_served && !told(h, "b").is_served);
    greet(h, "b", "a b-");
    assert_true(told(h, "b").is_served);
    lose_leader(h, "b");
    assert_false(told(h, "b").is_served);
}

HALL_TEST(gateway_shards_tell_the_ports_before_the_first_tunnel)
{
    struct frame_reader payload;
    enum frame_type type = FRAME_HELLO;
    connect_to(h, h->s.list, "PING\n");
    greet(h, "a", "a b");
    struct bytes out = buffer_bytes(gateway_carrier_output(h->l.a));
    out = bytes_after(out, strlen("*2\r\n$7\r\nGATEWAY\r\n$1\r\n1\r\n"));
    while (type != FRAME_MEMBERS) {
        assert_int_equal(greeting_take_frame(&out, &type, &payload), 1);
        assert_int_not_equal(type, FRAME_TUNNEL_OPEN);
    }
    assert_int_equal(greeting_find_port(payload.rest, "b").port, FIRST_PORT + 1);
    assert_true(out.size > 0);
}

/* --- rule 4: the clients of a port ----------------------------------------------------------- */

/* The leader answers all input of the client. */
static void answer(struct hall *h, struct gateway_client *c, const char *reply)
{
    struct passage *p = &c->passage;
    buffer_append_text(&p->tunnel->in, reply);
    p->last.point.input = p->input;
    p->last.point.output += strlen(reply);
    assert_string_equal(lobby_output(&h->l, c), reply);
}

HALL_TEST(gateway_shards_rule_4_the_port_of_a_shard_without_slots_leads_to_one_with_a_leader)
{
    greet(h, "a", "a- b c");
    greet(h, "c", "a- b c");
    assert_ptr_equal(connect_to(h, h->s.list, "")->gateway, shard(h, "c")->core);
}

HALL_TEST(gateway_shards_rule_4_a_waiting_client_follows_its_port)
{
    struct gateway_client *c = connect_to(h, h->s.list, "");
    greet(h, "a", "a- b");
    assert_ptr_equal(c->gateway, shard(h, "b")->core);
    assert_int_equal(h->l.gateway->client_count, 0);
    assert_int_equal(gateway_shards_count_clients(&h->s), 1);
}

/* No tick passes: the client would have sent its next request by then. */
HALL_TEST(gateway_shards_rule_4_a_connection_closes_with_its_last_reply_if_the_slots_return)
{
    greet(h, "a", "a- b");
    greet(h, "b", "a- b");
    struct gateway_client *c = connect_to(h, h->s.list, "BLPOP jobs 0\n");
    greet(h, "b", "a b");
    assert_false(gateway_client_is_finished(c));
    answer(h, c, "-MOVED 1 10.0.1.1:7000\r\n");
    assert_true(gateway_client_is_finished(c));
}

HALL_TEST(gateway_shards_rule_4_a_connection_outlasts_the_slots_of_its_shard_but_not_its_removal)
{
    greet(h, "a", "a b");
    greet(h, "b", "a b");
    struct gateway_client *c = connect_to(h, shard(h, "b"), "PING\n");
    answer(h, c, "PONG\n");
    greet(h, "b", "a b-");
    greet(h, "a", "a b-");
    pass(h, 500);
    assert_false(gateway_client_is_finished(c));
    greet(h, "a", "a");
    pass(h, 900);
    assert_false(gateway_client_is_finished(c));
    pass(h, 200);
    assert_true(gateway_client_is_finished(c));
}

HALL_TEST(gateway_shards_rule_4_only_a_leader_that_can_stands_in_and_only_at_the_first_port)
{
    greet(h, "a", "a b c");
    greet(h, "b", "a b c");
    lose_leader(h, "a");
    struct gateway_client *c = connect_to(h, h->s.list, "");
    pass(h, LOBBY_ELECTION_MS - 1000);
    assert_false(told(h, "a").is_down);
    pass(h, 2000);
    assert_true(told(h, "a").is_down && told(h, "c").is_down);
    assert_ptr_equal(c->gateway, h->l.gateway);
    h->l.news.stands_in = true;
    greet(h, "b", "a b c");
    pass(h, NODE_TICK_MS);
    assert_ptr_equal(c->gateway, shard(h, "b")->core);
    assert_ptr_equal(connect_to(h, shard(h, "c"), "")->gateway, shard(h, "c")->core);
}

/* --- rule 5: a shard without slots ----------------------------------------------------------- */

static uint32_t count_warnings(struct hall *h, const char *name)
{
    struct notice notice;
    uint32_t count = 0;
    while (gateway_shards_notice(&h->s, shard(h, name), &notice))
        count += notice.level == NOTICE_WARN;
    return count;
}

HALL_TEST(gateway_shards_rule_5_a_shard_causes_warnings_only_once_it_has_slots)
{
    greet(h, "a", "a b-");
    lobby_say(&h->l, shard(h, "b")->core->carriers, "-NOAUTH log in first\r\n");
    pass(h, LOBBY_ELECTION_MS + 1000);
    assert_int_equal(count_warnings(h, "b"), 0);
    greet(h, "a", "a b");
    pass(h, LOBBY_ELECTION_MS + 1000);
    assert_int_equal(count_warnings(h, "b"), 1);
}

HALL_TEST(gateway_shards_rule_5_first_slots_end_refusals_and_pending_logins)
{
    greet(h, "a", "a b- c-");
    struct gateway *b = shard(h, "b")->core, *c = shard(h, "c")->core;
    b->config.password = c->config.password = "secret";
    lobby_say(&h->l, b->carriers, "-WRONGPASS no such user\r\n");
    pass(h, LOBBY_ELECTION_MS + 1000);
    lobby_connect(&h->l, c->carriers);
    greet(h, "a", "a b c");
    assert_string_equal(b->carriers->problem, "");
    assert_true(gateway_carrier_is_finished(c->carriers));
    assert_string_equal(lobby_output(&h->l, connect_to(h, shard(h, "b"), "PING\n")), "");
}

/* --- the members file ------------------------------------------------------------------------ */

HALL_TEST(gateway_shards_keep_their_ports_and_need_no_first_shard_after_a_restart)
{
    greet(h, "a", "a c");
    greet(h, "c", "a c");
    greet(h, "a", "a- b c");
    greet(h, "c", "a- b c");
    struct hall *next = hall_open();
    assert_true(gateway_shards_recall(&next->s, next->l.now, gateway_shards_memory(&h->s)));
    assert_int_equal(shard(next, "c")->port, FIRST_PORT + 1);
    assert_int_equal(shard(next, "b")->port, FIRST_PORT + 2);
    struct gateway *behind = connect_to(next, next->s.list, "")->gateway;
    assert_ptr_equal(behind, shard(next, "c")->core);
    assert_null(gateway_next_dial(behind, next->l.now)); /* a map may give other addresses */
    pass(next, 1000);
    assert_string_equal(gateway_next_dial(behind, next->l.now)->host, "c");
    hall_close(next);
}

HALL_TEST(gateway_shards_keep_only_their_ports_if_the_given_addresses_change)
{
    greet(h, "a", "a c d");
    greet(h, "a", "a b c d");
    struct hall *next = hall_open();
    assert_true(gateway_add_address(next->l.gateway, "10.0.0.9", LOBBY_PORT));
    assert_false(gateway_shards_recall(&next->s, next->l.now, gateway_shards_memory(&h->s)));
    assert_null(shard(next, "b"));
    greet(next, "a", "a b c");
    assert_int_equal(told(next, "b").port, FIRST_PORT + 3);
    assert_int_equal(told(next, "c").port, FIRST_PORT + 1);
    assert_int_equal(told(next, "").port, 0);
    hall_close(next);
}

/* The restarted gateway recalls shard b at the host "b". */
static struct hall *restart_with_b(struct hall *h)
{
    greet(h, "a", "a b");
    greet(h, "b", "a b");
    struct hall *next = hall_open();
    assert_true(gateway_shards_recall(&next->s, next->l.now, gateway_shards_memory(&h->s)));
    return next;
}

HALL_TEST(gateway_shards_dial_a_recalled_shard_as_soon_as_a_map_confirms_it)
{
    struct hall *next = restart_with_b(h);
    greet(next, "a", "a b");
    assert_string_equal(gateway_next_dial(shard(next, "b")->core, next->l.now)->host, "b");
    hall_close(next);
}

HALL_TEST(gateway_shards_keep_a_recalled_leader_that_a_late_map_confirms)
{
    struct hall *next = restart_with_b(h);
    greet(next, "b", "a b");
    greet(next, "a", "a b");
    assert_non_null(shard(next, "b")->core->leader);
    hall_close(next);
}

HALL_TEST(gateway_shards_keep_their_connections_if_the_late_map_comes_in_a_failover)
{
    struct hall *next = restart_with_b(h);
    greet(next, "b", "a b");
    struct gateway_client *c = connect_to(next, shard(next, "b"), "PING\n");
    answer(next, c, "PONG\n");
    lose_leader(next, "b");
    greet(next, "a", "a b");
    pass(next, 500);
    assert_false(gateway_client_is_finished(c));
    hall_close(next);
}

/* The lost shard answers after the map of shard a, or before. */
HALL_TEST(gateway_shards_leave_a_recalled_shard_that_was_rebuilt_elsewhere)
{
    for (int is_lost_first = 0; is_lost_first < 2; is_lost_first++) {
        struct hall *next = restart_with_b(h);
        struct gateway *b = shard(next, "b")->core;
        if (is_lost_first)
            greet(next, "b", "a b");
        greet(next, "a", "a B");
        pass(next, 2000);
        assert_null(b->leader);
        struct gateway_carrier *rebuilt = gateway_next_dial(b, next->l.now);
        assert_string_equal(rebuilt->host, "B");
        assert_null(gateway_next_dial(b, next->l.now));
        next->l.news.shard = bytes_text("b");
        next->l.news.marks[0]++;
        lobby_lead(&next->l, rebuilt);
        assert_ptr_equal(b->leader, rebuilt);
        hall_close(next);
    }
}

HALL_TEST(gateway_shards_believe_a_later_shard_more_than_a_recalled_one)
{
    greet(h, "a", "a b c");
    greet(h, "b", "a b c");
    greet(h, "c", "a b c");
    struct hall *next = hall_open();
    assert_true(gateway_shards_recall(&next->s, next->l.now, gateway_shards_memory(&h->s)));
    greet(next, "b", "a b c");
    greet(next, "c", "a B c");
    assert_null(shard(next, "b")->core->leader);
    hall_close(next);
}

/* A node that was away may lead shard a with an old file. */
HALL_TEST(gateway_shards_keep_a_confirmed_leader_despite_a_later_map)
{
    struct hall *next = restart_with_b(h);
    greet(next, "a", "a b");
    greet(next, "b", "a b");
    greet(next, "a", "a B");
    assert_non_null(shard(next, "b")->core->leader);
    hall_close(next);
}

/* After the restart, the given addresses answer first, or last. */
HALL_TEST(gateway_shards_keep_the_new_port_of_a_first_shard_that_has_returned)
{
    greet(h, "a", "a- b");
    greet(h, "b", "b");
    pass(h, 500);
    greet(h, "b", "a b");
    assert_int_equal(told(h, "a").port, FIRST_PORT + 2);
    for (const char *order = "aba"; order[1] != 0; order++) {
        struct hall *next = hall_open();
        assert_true(gateway_shards_recall(&next->s, next->l.now, gateway_shards_memory(&h->s)));
        greet(next, order[0] == 'a' ? "a" : "b", "a b");
        greet(next, order[1] == 'a' ? "a" : "b", "a b");
        pass(next, 500);
        assert_int_equal(told(next, "a").port, FIRST_PORT + 2);
        assert_null(next->l.gateway->leader);
        hall_close(next);
    }
}

/* Whatever it keeps of such a file must be right. */
static void recall_damaged(struct bytes memory)
{
    struct hall *h = hall_open();
    (void)gateway_shards_recall(&h->s, h->l.now, memory);
    assert_true(h->s.count == 1 || h->s.list[1].former_port == FIRST_PORT + 6);
    assert_null(shard(h, "b"));
    const uint16_t port = h->s.count == 1 ? FIRST_PORT + 1 : FIRST_PORT + 6;
    greet(h, "a", "a b");
    assert_int_equal(told(h, "b").port, port);
    hall_close(h);
}

HALL_TEST(gateway_shards_take_nothing_from_a_damaged_part_of_the_members_file)
{
    uint8_t copy[1024];
    greet(h, "a", "a b");
    greet(h, "b", "a b");
    shard(h, "b")->port += 5;
    const struct bytes memory = gateway_shards_memory(&h->s);
    assert_in_range(memory.size, 100, sizeof copy);
    for (size_t at = 0; at < memory.size; at++) {
        recall_damaged(bytes_of(memory.data, at));
        memcpy(copy, memory.data, memory.size);
        copy[at] ^= (uint8_t)(1u << at % 8);
        recall_damaged(bytes_of(copy, memory.size));
    }
}

/* --- out of memory --------------------------------------------------------------------------- */

TEST(gateway_shards_catch_up_after_any_failed_allocation)
{
    for (uint64_t n = 1, failed = true; failed; n++) {
        struct hall *h = hall_open();
        greet(h, "a", "a");
        failing_allocator_arm(&h->l.memory, n);
        greet(h, "a", "a b c-");
        (void)gateway_shards_memory(&h->s);
        failed = failing_allocator_disarm(&h->l.memory);
        assert_true(failed || n > 4);
        pass(h, NODE_TICK_MS);
        greet(h, "a", "a b c-"); /* the leader greets each second */
        assert_true(told(h, "b").port != 0 && told(h, "c").port != 0);
        assert_true(shard(h, "b")->has_slots);
        assert_true(gateway_shards_memory(&h->s).size > 0);
        hall_close(h);
    }
}

/* --- the frames ------------------------------------------------------------------------------ */

static bool greeting_is_read(struct hall *h, const char *name, struct bytes map, size_t cut)
{
    struct allocator allocator = allocator_of_c_library();
    struct greeting news = h->l.news;
    struct buffer out;
    buffer_init(&out, &allocator);
    news.shard = bytes_text(name);
    news.map = map;
    greeting_put(&out, &news);
    struct frame_reader payload = {.rest = bytes_after(buffer_bytes(&out), FRAME_HEADER_BYTES)};
    payload.rest.size -= cut;
    const bool is_read = greeting_read(&payload, &news);
    buffer_close(&out);
    return is_read;
}

HALL_TEST(greeting_with_a_malformed_map_is_refused)
{
    struct greeting_shard row = {.name = bytes_text("b"), .place_count = 1};
    struct buffer map;
    buffer_init(&map, &h->l.memory.allocator);
    put_map(&map, "a");
    const struct bytes one = buffer_bytes(&map);
    assert_true(greeting_is_read(h, "a", one, 0));
    assert_false(greeting_is_read(h, "a\n", one, 0));
    for (size_t cut = 1; cut < one.size; cut++) {
        assert_false(greeting_is_read(h, "a", one, cut));
        assert_false(greeting_is_read(h, "a", bytes_of(one.data, cut), 0));
    }
    for (size_t rows = 1; rows < GREETING_SHARDS_MAX; rows++)
        put_map(&map, "b");
    assert_true(greeting_is_read(h, "a", buffer_bytes(&map), 0));
    put_map(&map, "b");
    assert_false(greeting_is_read(h, "a", buffer_bytes(&map), 0));
    for (int wrong = 0; wrong < 2; wrong++) {
        row.name = bytes_text(wrong == 0 ? "b\r\n" : "b");
        row.places[0].host = bytes_text(wrong == 1 ? "b\r\n" : "b");
        buffer_truncate(&map, 0);
        greeting_put_shard(&map, &row);
        assert_false(greeting_is_read(h, "a", buffer_bytes(&map), 0));
    }
    buffer_close(&map);
}

HALL_TEST(greeting_finds_no_port_in_a_cut_row)
{
    struct buffer ports;
    buffer_init(&ports, &h->l.memory.allocator);
    greeting_put_port(&ports, (struct greeting_port){.shard = bytes_text("a"), .port = 1});
    greeting_put_port(&ports, (struct greeting_port){bytes_text("b"), 2, true, false, false});
    assert_int_equal(greeting_find_port(buffer_bytes(&ports), "b").port, 2);
    for (size_t size = 0; size < buffer_size(&ports); size++) {
        const struct greeting_port row = greeting_find_port(bytes_of(ports.data, size), "b");
        assert_true(row.port == 0 && !row.is_served);
    }
    buffer_close(&ports);
}

/* --- the leader ------------------------------------------------------------------------------ */

#define ALL_AT_A "a 0-16383 a1:6379\nb - b1:6379\n"
#define HALVES   "a 0-8191 a1:6379\nb 8192-16383 b1:6379\n"

static struct shard_map *map_of(struct stage *g, const char *file)
{
    char error[SHARDS_FILE_ERROR_BYTES];
    struct shard_map *map = allocator_zalloc(g->s.replica->allocator, sizeof *map);
    assert_true(shards_file_read(map, bytes_text(file), "a", error));
    return map;
}

static void send_to_leader(struct visitor *v, enum frame_type type, struct bytes payload)
{
    struct buffer out;
    buffer_init(&out, &v->pair->wire_allocator);
    greeting_put_frame(&out, type, payload);
    session_read(&v->session, v->pair->now, buffer_bytes(&out));
    buffer_close(&out);
    visitor_wait(v);
}

static struct visitor *accepted_gateway(struct stage *g)
{
    static const uint8_t secret[GREETING_SECRET_BYTES] = {1};
    struct visitor *v = scene_ask(&g->s, "*2\r\n$7\r\nGATEWAY\r\n$1\r\n1\r\n");
    stage_commit(g);
    visitor_wait(v);
    send_to_leader(v, FRAME_HELLO, bytes_of(secret, sizeof secret));
    assert_false(v->session.closing);
    return v;
}

static void tell_port(struct visitor *gateway, bool is_served)
{
    struct buffer ports;
    buffer_init(&ports, &gateway->pair->wire_allocator);
    greeting_put_port(
        &ports, (struct greeting_port){bytes_text("b"), FIRST_PORT + 1, is_served, false, false});
    send_to_leader(gateway, FRAME_MEMBERS, buffer_bytes(&ports));
    buffer_close(&ports);
}

static const char *ask_step(struct stage *g, struct visitor *tool, const char *step,
                            const char *file, uint64_t epoch)
{
    struct shard_map *map = map_of(g, file);
    struct buffer text, command;
    buffer_init(&text, g->s.replica->allocator);
    buffer_init(&command, g->s.replica->allocator);
    map->version.epoch = map->version.token = epoch;
    shard_text_add_map(&text, map);
    buffer_printf(&command, "*3\r\n$7\r\nRESHARD\r\n$%zu\r\n%s\r\n$%zu\r\n", strlen(step), step,
                  buffer_size(&text));
    buffer_append(&command, buffer_bytes(&text));
    buffer_append_text(&command, "\r\n");
    session_read(&tool->session, tool->pair->now, buffer_bytes(&command));
    buffer_close(&command);
    buffer_close(&text);
    allocator_free(g->s.replica->allocator, map);
    stage_commit(g);
    return visitor_wait(tool);
}

STAGE_TEST(gateway_shards_rule_6_a_plan_waits_until_the_gateway_reaches_the_target)
{
    migration_use_file(g->clients, map_of(g, ALL_AT_A), g->s.pair->now);
    struct visitor *gateway = accepted_gateway(g);
    struct visitor *tool =
        scene_ask(&g->s, "*1\r\n$7\r\nRESHARD\r\n*3\r\n$7\r\nRESHARD\r\n$3\r\nRUN\r\n$1\r\n1\r\n");
    stage_commit(g);
    visitor_wait(tool);
    assert_string_equal(ask_step(g, tool, "ADOPT", ALL_AT_A, 1), "+OK\r\n");
    assert_non_null(strstr(ask_step(g, tool, "PLAN", HALVES, 2), "does not reach shard b"));
    tell_port(gateway, false);
    assert_non_null(strstr(ask_step(g, tool, "PLAN", HALVES, 2), "-TRYAGAIN the gateway at"));
    tell_port(gateway, true);
    assert_string_equal(ask_step(g, tool, "PLAN", HALVES, 2), "+OK\r\n");
}

/* Returns the gateways that are reported to miss shard b after so many more seconds. */
static uint32_t missing_b_after(struct stage *g, uint64_t seconds)
{
    char ip[TUNNEL_ADDRESS_BYTES];
    g->s.pair->now.mono_ms += seconds * 1000;
    return unreached_count_of_shard(g->clients, "b", g->s.pair->now, true, ip);
}

STAGE_TEST(gateway_shards_other_news_does_not_delay_the_warning_about_a_shard)
{
    migration_use_file(g->clients, map_of(g, ALL_AT_A), g->s.pair->now);
    struct visitor *gateway = accepted_gateway(g);
    tell_port(gateway, true);
    assert_int_equal(missing_b_after(g, 1), 0);
    tell_port(gateway, false);
    assert_int_equal(missing_b_after(g, 1), 0);
    tell_port(gateway, false);
    assert_int_equal(missing_b_after(g, 8), 0);
    assert_int_equal(missing_b_after(g, 1), 1);
}

STAGE_TEST(carrier_ends_at_ports_without_a_map_or_beyond_their_limit)
{
    static const uint8_t zeros[GREETING_PORTS_BYTES_MAX + 1];
    struct visitor *v = accepted_gateway(g);
    tell_port(v, true);
    assert_true(v->session.closing);
    migration_use_file(g->clients, map_of(g, ALL_AT_A), g->s.pair->now);
    v = accepted_gateway(g);
    send_to_leader(v, FRAME_MEMBERS, bytes_of(zeros, sizeof zeros - 1));
    assert_false(v->session.closing);
    send_to_leader(v, FRAME_MEMBERS, bytes_of(zeros, sizeof zeros));
    assert_true(v->session.closing);
}
