/* Tokens, lists of members, and the replies and records that tools interpret. */
#include "pair.h"
#include "seeds.h"

#include "../../src/gateway/gateway_internal.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/client/authors.h"
#include "kv/disk/segment.h"

#include <inttypes.h>
#include <stdio.h>

/* With the NULs inside, and without the last one. */
#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)

#define MAP "a 0-99 10.0.0.1:6379 [::1]:6379 # first\nb 100-16383 b1:6379\nc - c1:6379\n"

static void seed_tokens(void)
{
    seeds_write("token", 0,
                BYTES("10.0.0.1:8080,[::1],kv\0simple-kv\0"
                      "6379\0a long enough password\0rediss\0PEM\n\0\0PEM\n\0\0id\0a one b two\0"
                      "shard\0b\0\0shards\0shards.conf\0" MAP "\0"));
    seeds_write("token", 0, BYTES("kv:6379\0c\0\0\0redis\0\0\0\0token-1\0gateway\0app\0"));
    seeds_write("token", 1, BYTES("$ kv1_YQBi\\\nAGMAcAAAAAAAAAAA_end\n\n"));
}

static void put_gateway_memory(struct buffer *out, uint64_t owner)
{
    const struct greeting news = {.leader_timeout_ms = 2000,
                                  .election_ms = 9000,
                                  .cluster = bytes_text("ours"),
                                  .marks = {1},
                                  .mark_count = 1,
                                  .places = {{.host = bytes_text("10.0.0.2"), .port = 6379}},
                                  .place_count = 1};
    frame_put_u64(out, GATEWAY_MEMORY_MAGIC);
    frame_put_u64(out, owner);
    greeting_put(out, &news);
}

/* owner: as in src/gateway/memory.c. With any other number, the gateway takes only the ports. */
static void seed_gateway_file(uint64_t owner, const char *first_shard)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer file;
    buffer_init(&file, &allocator);
    put_gateway_memory(&file, owner);
    for (uint16_t is_further = 0; is_further < 2; is_further++) {
        const size_t begun = frame_begin(&file);
        frame_put_text(&file, bytes_text(is_further ? "b" : first_shard));
        frame_put_u16(&file, 7000 + is_further);
        frame_put_u16(&file, is_further);
        if (is_further)
            put_gateway_memory(&file, hash_key(bytes_text("b")));
        frame_end(&file, begun, FRAME_HELLO);
    }
    seeds_write("members", 1, buffer_bytes(&file));
    buffer_close(&file);
}

/* The choices are those of fuzz_members.c. */
static void seed_members(void)
{
    const uint64_t owner =
        hash_key(bytes_text("")) + hash_mix(hash_key(bytes_text("10.0.0.1")), 6379);
    const uint64_t b = hash_key(bytes_text("b"));
    char probe[200];
    seeds_write("members", 0,
                BYTES("owner 1\ngiven 2 3\ncount 2\npeer kv:8080\npeer [::1]:8080\nslots 4\n"
                      "shard d 0 5 d1:6379 d2:6379\nremoved b 6\nback c 7\0" MAP));
    seed_gateway_file(owner, "a");
    seed_gateway_file(owner, "");
    seed_gateway_file(0, "a");
    seeds_write("members", 2,
                BYTES("n2 10.0.0.2 8080\n=self 1 5\n=copy 1 0\n=familiar 1 6\n=write-off 2 7\n"
                      "=missed 8 n3\n=synced 9 1 2\n=guard 1 1\n=alone 1 0\n"));
    snprintf(probe, sizeof probe, "leads 1 %" PRIu64 " 2\n3 4 5 \n1 5 1 2 \n%" PRIu32 " 6 7 8 \n",
             b, (uint32_t)b);
    seeds_write("members", 3, bytes_text(probe));
    seeds_write("members", 4, BYTES("b 17\nc 0\n"));
}

#define MEMBER(name, is_leader)                                                                    \
    "member:" name "\naddress:10.0.0.1:8080\nis_self:1\nis_leader:" is_leader                      \
    "\nversion:0.12.0\nshard:a\nregion:eu\nkeys:1\nmemory_bytes:240\ndigest:" is_leader            \
    "\nstate:up\nproblem0:only two nodes vote\ndiagnosis0:two-voters warning\n"                    \
    "peers_linked:1\npeers_expected:1\nlag_ms:3\nleader:n1\nleader_port:6379\n"                    \
    "leader_port_ready:1\nvoters:n1,n2\nvoters_count:2\nvoters_may_fail:0\nis_voter:1\n"           \
    "history_oldest_ms:5\ngateways:1\ngateway_connections:2\nfsync:everysec\n"

/* To INFO, SELECT, SCAN and MEMORY USAGE. */
#define MEMORY_REPLIES                                                                             \
    "$45\r\nused_memory_dataset:900000\r\ndb1:keys=9,a=0\r\n\r\n+OK\r\n"                           \
    "*2\r\n$1\r\n0\r\n*2\r\n$5\r\na:b:1\r\n$1\r\nk\r\n:70\r\n:800000\r\n"

/* The choices are those of fuzz_tools.c. */
static void seed_replies(void)
{
    seeds_write("tools", 0, BYTES(MEMBER("n1", "1") MEMBER("n2", "0") "member:n3\nstate:down\n"));
    seeds_write("tools", 1,
                BYTES("*3\r\n:1\r\n*1\r\n*4\r\n$4\r\ndisk\r\n:2\r\n:900000\r\n:800000\r\n"
                      "*1\r\n*10\r\n:500\r\n:37\r\n:12\r\n$3\r\nset\r\n$3\r\nbob\r\n$0\r\n\r\n"
                      "$3\r\n::1\r\n:0\r\n:0\r\n$1\r\nk\r\n" MEMORY_REPLIES));
    seeds_write("tools", 2, BYTES(MEMORY_REPLIES));
    seeds_write("tools", 3,
                BYTES("*4\r\n:7\r\n:0\r\n$7\r\nann on\n\r\n$15\r\nann off\nbob on\n\r\n"));
    seeds_write("tools", 4, BYTES("dbsize\n:3\r\n\0:4\r\n"));
    seeds_write("tools", 4, BYTES("keys\n*1\r\n$1\r\na\r\n\0*2\r\n$1\r\nb\r\n$1\r\nc\r\n"));
    seeds_write("tools", 4, BYTES("script|exists\n*2\r\n:1\r\n:0\r\n\0*2\r\n:1\r\n:1\r\n"));
    seeds_write("tools", 4, BYTES("randomkey\n$-1\r\n\0$1\r\nk\r\n"));
    seeds_write("tools", 4, BYTES("info\n$3\r\na:1\r\n\0%1\r\n+a\r\n:2\r\n"));
}

static void put_bulk_reply(struct buffer *out, const char *text)
{
    buffer_printf(out, "$%zu\r\n%s\r\n", strlen(text), text);
}

#define EVENTS(name)                                                                               \
    "name:" name "\nshard:a\nevent0:2027-01-05 11:29:43 UTC  leader: n1\n"                         \
    "event1:2027-01-05 11:29:45 UTC  " AUTHOR_PREFIX "bob\"\n"

/* The first node, another member, and the leader of another shard. */
static void seed_events(void)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer replies;
    buffer_init(&replies, &allocator);
    put_bulk_reply(&replies, EVENTS("n1") "member:n1\nis_self:1\nmember:n2\naddress:n2:8080\n");
    put_bulk_reply(&replies,
                   "shard_node0:b b1:6379\nshard_node1:b b2:6379\nshard_node2:c c1:6379\n");
    buffer_append(&replies, BYTES("\0"));
    put_bulk_reply(&replies,
                   EVENTS("n2") "event2:2027-01-05 11:29:44 UTC  " AUTHOR_PREFIX "ann\"\n");
    buffer_append(&replies, BYTES("\0"));
    put_bulk_reply(&replies, EVENTS("b1"));
    seeds_write("tools", 5, buffer_bytes(&replies));
    buffer_close(&replies);
}

/* Each reply to INFO is empty. */
static void seed_settings(void)
{
    seeds_write("tools", 6,
                BYTES("maxmemory:9\ntimeout:9\nlater:a b\n\0$0\r\n\r\n$11\r\nsettings:-\n\r\n"
                      "*2\r\n$9\r\nmaxmemory\r\n$1\r\n0\r\n$0\r\n\r\n+OK\r\n$19\r\nsettings:a,"
                      "timeout\n\r\n"));
    /* An array in the place of a text. The buffer grows for its item. */
    seeds_write("tools", 6, BYTES("timeout:9\n\0*1\r\n$99\r\nsettings:"));
}

/* What happens to a key of each type. A semicolon ends each command. */
static const char *const STORIES[] = {
    "SET k \"a\x1b;EXPIRE k 9;PERSIST k;DEL k;INCR k;INCR k;FLUSHALL;",
    "SET k abc;APPEND k d;SETRANGE k 1100 e;SETBIT k 9 1;APPEND k f;PEXPIRE k 900;",
    "HSET k f 1 g 2;HINCRBY k f 1;HEXPIRE k 9 FIELDS 1 f;HDEL k g;",
    "RPUSH k a b;LSET k 0 c;LPOP k;DEL k;SADD k a b;SREM k a;",
    "ZADD k 1.5 a 2 b;ZINCRBY k 1 a;ZREM k b;",
    "PFADD k a b;PFADD k c;",
    "XADD k 1-1 f v;XGROUP CREATE k g 0;XREADGROUP GROUP g c STREAMS k >;XACK k g 1-1;XDEL k 1-1;"};

static void run_as_request(struct pair *p, struct bytes command)
{
    struct buffer request;
    size_t count = 1;
    for (size_t i = 0; i < command.size; i++)
        count += command.data[i] == ' ';
    buffer_init(&request, &p->wire_allocator);
    buffer_printf(&request, "*%zu\r\n", count);
    while (command.size > 0) {
        const struct bytes word = bytes_take_word(&command);
        buffer_printf(&request, "$%zu\r\n%.*s\r\n", word.size, (int)word.size,
                      (const char *)word.data);
    }
    session_read(&p->nodes[0].session, p->now, buffer_bytes(&request));
    pair_run(p, PAIR_STEP_MS);
    CHECK(pair_replies(p, 0)[0] != '-');
    buffer_close(&request);
}

static void seed_story(struct bytes commands)
{
    struct pair p;
    struct buffer records;
    struct segment_entry e;
    pair_open(&p, 1);
    pair_add_disks(&p);
    pair_start(&p, 0);
    pair_settle(&p);
    while (commands.size > 0)
        run_as_request(&p, bytes_take_until(&commands, ';'));
    buffer_init(&records, &p.wire_allocator);
    const struct memory_file *journal =
        memory_disk_find(p.nodes[0].disk, "journal-0000000000000001");
    CHECK(journal != nullptr);
    struct bytes rest = bytes_after(memory_file_bytes(journal), SEGMENT_HEADER_BYTES);
    for (int64_t size; (size = segment_entry_decode(&e, rest)) > 0 && e.kind != ENTRY_ZEROS;) {
        if (e.kind == ENTRY_RECORD && e.record.kind != RECORD_CLUSTER)
            buffer_append(&records, bytes_of(rest.data, (size_t)size));
        rest = bytes_after(rest, (size_t)size);
    }
    CHECK(buffer_size(&records) > 0);
    seeds_write("tools", 7, buffer_bytes(&records));
    buffer_close(&records);
    pair_close(&p);
}

void seeds_of_clusters(void)
{
    seed_tokens();
    seed_members();
    seed_replies();
    seed_events();
    seed_settings();
    for (size_t i = 0; i < sizeof STORIES / sizeof *STORIES; i++)
        seed_story(bytes_text(STORIES[i]));
}
