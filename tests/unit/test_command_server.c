/* Commands about the connection, the node and its peers. */
#include "client.h"
#include "pair.h"
#include "unit.h"

#define assert_answer(p, line, answer) assert_string_equal(pair_command(p, 0, line), answer)

/* Whether the reply of PEERS at node a holds that text. */
static bool peers_tell(struct pair *p, const char *text)
{
    return strstr(pair_command(p, 0, "PEERS"), text) != nullptr;
}

PAIR_TEST(2, command_ping_answers_pong_or_the_text)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "PING", "+PONG");
    assert_answer(p, "PING ", "+PONG");
    assert_answer(p, "PING some  text ", "some  text ");
}

PAIR_TEST(2, command_quit_ends_the_connection)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "QUIT", "+OK");
    assert_true(session_finished(&p->nodes[0].session));
}

/* In the order in which they come. */
static const char INFO_FIELDS[] =
    "redis_version simplekv_version redis_mode os arch_bits multiplexing_api process_id run_id "
    "tcp_port server_time_usec uptime_in_seconds uptime_in_days hz configured_hz "
    "executable config_file io_threads_active connected_clients cluster_connections "
    "maxclients client_recent_max_input_buffer client_recent_max_output_buffer "
    "blocked_clients tracking_clients pubsub_clients watching_clients clients_in_timeout_table "
    "total_watched_keys total_blocking_keys "
    "used_memory used_memory_human used_memory_rss used_memory_rss_human "
    "used_memory_peak used_memory_peak_human used_memory_peak_perc used_memory_dataset "
    "total_system_memory "
    "total_system_memory_human used_memory_lua used_memory_lua_human number_of_cached_scripts "
    "number_of_libraries maxmemory maxmemory_human maxmemory_effective maxmemory_policy "
    "used_memory_cache used_memory_noncache "
    "mem_not_counted_for_evict mem_fragmentation_ratio mem_fragmentation_bytes "
    "mem_replication_backlog mem_clients_normal loading "
    "async_loading rdb_changes_since_last_save rdb_bgsave_in_progress rdb_last_save_time "
    "rdb_last_bgsave_status rdb_last_bgsave_time_sec rdb_current_bgsave_time_sec rdb_saves "
    "aof_enabled aof_rewrite_in_progress aof_rewrite_scheduled aof_last_rewrite_time_sec "
    "aof_current_rewrite_time_sec aof_last_bgrewrite_status aof_rewrites "
    "aof_last_write_status total_connections_received total_commands_processed "
    "instantaneous_ops_per_sec "
    "total_net_input_bytes total_net_output_bytes total_net_repl_input_bytes "
    "total_net_repl_output_bytes instantaneous_input_kbps instantaneous_output_kbps "
    "rejected_connections expired_subkeys expired_keys evicted_keys "
    "keyspace_hits keyspace_misses pubsub_channels pubsub_patterns pubsubshard_channels "
    "latest_fork_usec total_forks tracking_total_keys tracking_total_items "
    "tracking_total_prefixes total_error_replies acl_access_denied_auth acl_access_denied_cmd "
    "acl_access_denied_key acl_access_denied_channel role connected_slaves "
    "master_replid master_repl_offset used_cpu_sys used_cpu_user used_cpu_sys_children "
    "used_cpu_user_children cluster_enabled version name cluster installation_id rotation_number "
    "rotation_step rotation_id "
    "region uptime_seconds clients keys tombstones tombstone_bytes expired_forced_out "
    "tombstones_dropped tombstones_dropped_unconfirmed memory_bytes digest state "
    "state_reason ready transfer_state ignored_settings backlog_bytes output_bytes commands "
    "loop_turn_max_us "
    "request_p50_us request_p99_us cluster_id members "
    "members_forgotten "
    "peers_linked reaches_majority majority_lost_data peers_expected look_ups_failing lag_ms "
    "commands_per_second peer_bytes_sent peer_bytes_received "
    "records_received deltas_received deltas_served comparisons_received scrubs "
    "divergence_repaired wrong_port_uses leader is_leader leader_changes leader_port entrance "
    "may_stop peers_may_stop late rests data_dir refilling backups_running";

PAIR_TEST(2, command_info_has_every_field_once)
{
    struct pair *p = *state;
    char found[sizeof INFO_FIELDS + 64] = "";
    size_t lines = 0, size = 0;
    pair_start(p, 0);
    const char *at = pair_command(p, 0, "INFO");
    size_t announced = strtoul(at, nullptr, 10);
    while ((at = strchr(at, '\n')) != nullptr) {
        size_t name = strcspn(++at, ":\n");
        lines++;
        if (at[name] == ':' && size + name + 2 < sizeof found)
            size += (size_t)snprintf(found + size, sizeof found - size, "%s%.*s",
                                     size == 0 ? "" : " ", (int)name, at);
    }
    assert_int_equal(lines, announced);
    assert_string_equal(found, INFO_FIELDS);
}

PAIR_TEST(2, command_info_gives_the_sections_that_are_asked_for)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "INFO keyspace", "1\n# Keyspace");
    assert_answer(p, "INFO cluster KEYSPACE", "4\n# Cluster\ncluster_enabled:0\n\n# Keyspace");
    assert_answer(p, "INFO nonsense", "0");
    char usual[8];
    snprintf(usual, sizeof usual, "%.3s", pair_command(p, 0, "INFO"));
    assert_memory_equal(pair_command(p, 0, "INFO nonsense default"), usual, 3);
    assert_null(strstr(pair_command(p, 0, "INFO"), "# Commandstats\n"));
    assert_non_null(strstr(pair_command(p, 0, "INFO everything"), "# Commandstats\n"));
    assert_non_null(strstr(pair_command(p, 0, "INFO all"), "# Keyspace\n"));
    pair_command(p, 0, "SET a 1\nSETEX b 100 1\nSETEX c 100 1\nDEL c");
    static const char START[] = "2\n# Keyspace\ndb0:keys=2,expires=1,avg_ttl=";
    const char *answer = pair_command(p, 0, "INFO keyspace");
    char *rest;
    assert_memory_equal(answer, START, strlen(START));
    assert_in_range(strtoul(answer + strlen(START), &rest, 10), 99000, 100500);
    assert_string_equal(rest, ",subexpiry=0");
}

PAIR_TEST(2, command_info_counts_the_changes_of_clients_and_of_peers)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 0, "MSET a 1 b 2\nGET a");
    pair_command(p, 1, "SET c 3");
    pair_settle(p);
    assert_answer(p, "CONFIG RESETSTAT", "OK");
    assert_int_equal(pair_info(p, 0, "rdb_changes_since_last_save"), 3);
}

PAIR_TEST(1, command_info_counts_the_scripts_that_are_kept)
{
    struct pair *p = *state;
    char words[40];
    pair_start(p, 0);
    pair_command(p, 0, "SCRIPT LOAD return");
    for (unsigned i = 0; i < 1200; i++) {
        snprintf(words, sizeof words, "EVAL return(%u) 0", i % 600);
        pair_command(p, 0, words);
        if (i == 599)
            assert_int_equal(pair_info(p, 0, "number_of_cached_scripts"), 601);
    }
    assert_in_range(pair_info(p, 0, "number_of_cached_scripts"), 501, 601);
    assert_true(pair_info(p, 0, "used_memory_lua") > 10000);
    assert_answer(p, "SCRIPT FLUSH", "OK");
    assert_int_equal(pair_info(p, 0, "number_of_cached_scripts"), 0);
}

PAIR_TEST(2, command_wait_in_a_script_answers_at_once_and_knows_its_writes)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    assert_answer(p, "EVAL return(redis.call('WAIT',2,0)) 0", "1");
    assert_answer(p, "EVAL redis.call('SET','k',1);return(redis.call('WAIT',1,0)) 0", "0");
}

PAIR_TEST(2, command_info_counts_errors_by_their_codes)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "INFO errorstats", "1\n# Errorstats");
    pair_command(p, 0, "FROB\nINCRBY a x\nHELLO 9\nAUTH nobody x");
    pair_run(p, 1000); /* a wrong password delays the reply */
    assert_answer(p, "INFO errorstats",
                  "4\n# Errorstats\nerrorstat_ERR:count=2\nerrorstat_NOPROTO:count=1\n"
                  "errorstat_WRONGPASS:count=1");
    assert_answer(p, "CONFIG RESETSTAT", "OK");
    assert_answer(p, "INFO errorstats", "1\n# Errorstats");
}

PAIR_TEST(2, command_info_counts_clients_commands_errors_and_expired_keys)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "SETEX a 1 1\nFROB\nSET b 1\nGET b\nGET c");
    assert_int_equal(pair_info(p, 0, "total_connections_received"), 1);
    assert_int_equal(pair_info(p, 0, "total_commands_processed"), 7);
    assert_int_equal(pair_info(p, 0, "total_error_replies"), 1);
    assert_int_equal(pair_info(p, 0, "keyspace_hits"), 1);
    assert_int_equal(pair_info(p, 0, "keyspace_misses"), 1);
    assert_true(pair_info(p, 0, "total_net_input_bytes") > 38);
    assert_int_equal(pair_info(p, 0, "expired_keys"), 0);
    pair_run(p, 3000);
    assert_int_equal(pair_info(p, 0, "expired_keys"), 1);
    assert_answer(p, "CONFIG RESETSTAT", "OK");
    assert_int_equal(pair_info(p, 0, "expired_keys"), 0);
    assert_int_equal(pair_info(p, 0, "total_commands_processed"), 2);
}

/* In bytes, as peers get it; what peers wrote does not count. */
PAIR_TEST(2, command_info_has_an_offset_that_grows_with_the_nodes_own_writes)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    assert_int_equal(pair_info(p, 0, "master_repl_offset"), 0);
    pair_command(p, 0, "SET a 1\nGET a\nDEL a\nEXPIRE a 5");
    pair_settle(p);
    assert_int_equal(pair_info(p, 0, "master_repl_offset"), 30 + 29);
    assert_int_equal(pair_info(p, 1, "records_received"), 2);
    assert_int_equal(pair_info(p, 1, "master_repl_offset"), 0);
}

PAIR_TEST(2, command_time_is_the_nodes_clock)
{
    struct pair *p = *state;
    pair_start(p, 0);
    p->now.wall_ms = 1700000000123;
    assert_answer(p, "TIME", "2\n1700000000\n123000");
}

PAIR_TEST(2, command_select_chooses_a_database)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "SET a 0\nSELECT 15\nGET a\nSET a 15", "OK\nOK\nNOT_FOUND\nOK");
    assert_answer(p, "SELECT 0\nGET a\nDBSIZE", "OK\n0\n1");
    assert_answer(p, "SELECT 15\nFLUSHDB\nDBSIZE\nSELECT 0\nDBSIZE", "OK\nOK\n0\nOK\n1");
    assert_answer(p, "SELECT 2147483648",
                  "ERROR value is out of range, value must between -2147483648 and 2147483647");
    assert_answer(p, "SELECT x", "ERROR value is not an integer or out of range");
}

/* Some clients go on after the error. FLUSHDB would then empty another database than they meant. */
PAIR_TEST(2, after_a_failed_select_no_database_is_used)
{
    static const char *const USES[] = {"FLUSHDB", "FLUSHALL", "SET a 2", "GET a",   "KEYS *",
                                       "DBSIZE",  "SCAN 0",   "DEL a",   "WATCH a", "RANDOMKEY"};
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "SET a 1");
    assert_answer(p, "SELECT 16", "ERROR DB index is out of range");
    for (size_t i = 0; i < sizeof USES / sizeof USES[0]; i++)
        assert_true(client_is_refused(p, USES[i], "the last SELECT failed"));
    assert_answer(p, "PING\nSELECT 0\nGET a", "+PONG\nOK\n1");
}

PAIR_TEST(2, a_transaction_may_use_several_databases)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "SELECT 1\nSET w 1\nWATCH w\nMULTI\nSET a 1\nSELECT 2\nSET a 2");
    assert_answer(p, "EXEC\nGET a", "3\nOK\nOK\nOK\n2");
    pair_command(p, 0, "SELECT 1\nWATCH w\nSET w 2\nSELECT 3\nMULTI\nPING");
    assert_answer(p, "EXEC", "NOT_FOUND");
}

PAIR_TEST(2, command_info_tells_the_truth)
{
    struct pair *p = *state;
    struct session second;
    pair_start_all(p);
    pair_run(p, 5000);
    session_init(&second, &p->nodes[0].node->clients);
    uint64_t clients = pair_info(p, 0, "clients");
    session_close(&second);
    pair_command(p, 0, "SET a 1\nSET b 1\nDEL a");
    assert_int_equal(clients, 2);
    assert_int_equal(pair_info(p, 0, "uptime_seconds"), 5);
    assert_int_equal(pair_info(p, 0, "keys"), 1);
    assert_int_equal(pair_info(p, 0, "tombstones"), 1);
    assert_int_equal(pair_info(p, 0, "members"), 1);
    assert_int_equal(pair_info(p, 0, "peers_linked"), 1);
    assert_int_equal(pair_info(p, 0, "peers_expected"), 1);
    assert_int_equal(pair_info(p, 0, "memory_bytes"),
                     store_memory_bytes(p->nodes[0].node->replica.store));
    assert_int_equal(pair_info(p, 0, "backlog_bytes"), 30 + 30 + 29);
    pair_settle(p);
    assert_int_equal(pair_info(p, 1, "records_received"), 3);
    assert_true(pair_info(p, 0, "digest") == pair_info(p, 1, "digest"));
    assert_true(pair_info(p, 0, "digest") == store_digest(p->nodes[0].node->replica.store));
}

static void assert_state(struct pair *p, const char *lines)
{
    const char *info = pair_command(p, 0, "INFO simple-kv");
    if (strstr(info, lines) == nullptr)
        fail_msg("\"%s\" expected in: %s", lines, info);
}

PAIR_TEST(2, command_info_tells_whether_the_node_serves_and_why_not)
{
    struct pair *p = *state;
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    assert_state(p, "\nstate:up\nstate_reason:-\nready:yes\n");
    n->mesh.clock_disagrees = true;
    assert_state(p, "\nstate:readonly\nstate_reason:this node's clock differs from most peers' by "
                    "more than --max-clock-drift\nready:no\n");
    n->replica.joining = n->replica.refilling = true;
    assert_state(p, "\nstate:joining\nstate_reason:this node is joining: its disk was damaged");
    n->replica.loading = true;
    assert_state(p,
                 "\nstate:joining\nstate_reason:this node is joining: reading its data from disk, "
                 "0 % done\nready:no\n");
    n->replica.joining = n->replica.loading = n->replica.refilling = n->mesh.clock_disagrees =
        false;
}

/* --- PEERS --------------------------------------------------------------------------------- */

PAIR_TEST(2, command_peers_of_a_node_alone_is_empty)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    assert_answer(p, "PEERS", "0");
}

PAIR_TEST(2, command_peers_shows_an_address_nobody_answers_at)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "PEERS", "1\nname=? address=10.0.0.2:8080 state=connecting reason=-");
    pair_run(p, 200);
    assert_answer(p, "PEERS",
                  "1\nname=? address=10.0.0.2:8080 state=down reason=connection refused");
}

PAIR_TEST(2, command_peers_shows_a_live_member)
{
    struct pair *p = *state;
    char expected[64];
    p->nodes[1].clock_ahead_ms = 20;
    pair_start_all(p);
    pair_run(p, 3000);
    assert_true(peers_tell(p, "1\nname=b address=10.0.0.2:8080 state=live run_id="));
    snprintf(expected, sizeof expected, "run_id=%016llx ",
             (unsigned long long)p->nodes[1].config.origin);
    assert_true(peers_tell(p, expected));
    assert_true(peers_tell(p, " lag_ms=0 lag_records=0 queued_bytes=0 clock_offset_ms="));
    assert_true(peers_tell(p, " last_seen_ms="));
    assert_true(peers_tell(p, " reason=-"));
}

PAIR_TEST(2, command_peers_shows_a_member_that_is_down_and_why)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_stop(p, 1);
    pair_run(p, 2000);
    assert_true(peers_tell(p, "name=b address=10.0.0.2:8080 state=down run_id="));
    assert_true(peers_tell(p, "reason=connection refused"));
}

/* Until the ring is too short to tell. */
PAIR_TEST(2, command_peers_shows_how_far_a_member_is_behind)
{
    struct pair *p = *state;
    static char line[20000];
    pair_start_all(p);
    pair_run(p, 3000);
    assert_true(peers_tell(p, " lag_ms=0 lag_records=0 "));
    pair_stop(p, 1);
    pair_run(p, 1000);
    pair_command(p, 0, "SET a 1\nSET b 1\nDEL a");
    p->now.wall_ms += 700;
    assert_true(peers_tell(p, " lag_records=3 queued_bytes=0 "));
    assert_true(peers_tell(p, " lag_ms=70")); /* not since the last confirmation */
    assert_int_equal(pair_info(p, 0, "lag_ms"), 0); /* it may have got them through another node */
    snprintf(line, sizeof line, "SET k %0*d", 19000, 1);
    for (uint32_t i = 0; i < 2 * BACKLOG_BYTES_MIN / 19000; i++)
        pair_command(p, 0, line);
    const char *peers = pair_command(p, 0, "PEERS");
    const char *field = strstr(peers, " lag_records=");
    assert_non_null(field);
    char *after;
    assert_in_range(strtoul(field + strlen(" lag_records="), &after, 10), 20, 60);
    assert_int_equal(*after, '+');
    pair_start(p, 1);
    pair_run(p, 8000);
    assert_true(peers_tell(p, " lag_ms=0 lag_records=0 "));
}

PAIR_TEST(2, command_peers_shows_how_far_a_clock_is_off_and_when_it_was_heard)
{
    struct pair *p = *state;
    p->nodes[1].clock_ahead_ms = -400;
    pair_start_all(p);
    pair_run(p, 3000);
    assert_true(peers_tell(p, " clock_offset_ms=-400 "));
    pair_stop(p, 1);
    p->now.mono_ms += 5000;
    const char *field = strstr(pair_command(p, 0, "PEERS"), " last_seen_ms=");
    assert_non_null(field);
    assert_in_range(strtoul(field + strlen(" last_seen_ms="), nullptr, 10), 5000, 6100);
}

PAIR_TEST(2, command_peers_shows_who_refuses_and_why)
{
    struct pair *p = *state;
    p->nodes[1].config.cluster = "other";
    pair_start_all(p);
    pair_run(p, 1000);
    assert_true(peers_tell(p, "name=? address=10.0.0.2:8080 state=refused reason="));
    assert_true(peers_tell(p, "this node is of cluster '"));
}

PAIR_TEST(2, command_peers_shows_a_link_in_its_handshake)
{
    struct pair *p = *state;
    pair_start_all(p);
    p->stalled[1][0] = true;
    pair_settle(p);
    assert_true(peers_tell(p, "state=hello"));
    p->stalled[1][0] = false;
    pair_settle(p);
    assert_true(peers_tell(p, "state=live"));
}

PAIR_TEST(2, command_peers_shows_a_delta_being_served)
{
    struct pair *p = *state;
    char line[32];
    p->nodes[0].peers = p->nodes[1].peers = 0;
    pair_start(p, 0);
    for (uint32_t i = 0; i < 3 * LINK_TURN_ENTRIES; i++) {
        snprintf(line, sizeof line, "SET k%u v", i);
        pair_command(p, 0, line);
    }
    p->nodes[1].peers = 1;
    pair_start(p, 1);
    while (p->nodes[0].node->mesh.deltas_out == 0)
        pair_turn(p);
    assert_true(peers_tell(p, "state=delta"));
    pair_settle(p);
    assert_true(peers_tell(p, "state=live"));
}

PAIR_TEST(2, command_peers_counts_what_waits_for_a_slow_peer)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_link(p, 0, 1, LINK_SENDER)->unsent = LINK_OUTPUT_BYTES;
    pair_command(p, 0, "SET k v");
    assert_true(peers_tell(p, " queued_bytes=2621"));
    pair_link(p, 0, 1, LINK_SENDER)->unsent = 0;
}

/* --- WAIT ---------------------------------------------------------------------------------- */

PAIR_TEST(2, command_wait_refuses_what_is_no_number)
{
    struct pair *p = *state;
    static const char *const BAD[] = {"WAIT x 1", "WAIT 1 x", "WAIT 1 -1", "WAIT 1 4294967296",
                                      "WAIT 1.5 1"};
    pair_start(p, 0);
    for (size_t i = 0; i < sizeof BAD / sizeof BAD[0]; i++)
        assert_answer(p, BAD[i],
                      "ERROR WAIT takes a number of peers and milliseconds up to 4294967295");
    static const char *const BAD_OF_DISKS[] = {"WAITAOF 2 0 1", "WAITAOF -1 0 1",
                                               "WAITAOF x 0 1", "WAITAOF 0 -1 1",
                                               "WAITAOF 0 x 1", "WAITAOF 0 0 -1"};
    for (size_t i = 0; i < sizeof BAD_OF_DISKS / sizeof BAD_OF_DISKS[0]; i++)
        assert_answer(
            p, BAD_OF_DISKS[i],
            "ERROR WAITAOF takes 0 or 1, a number of peers, and milliseconds up to 4294967295");
}

PAIR_TEST(2, command_wait_of_a_client_that_has_ended_does_not_wait_for_ever)
{
    struct pair *p = *state;
    struct session *s = &p->nodes[0].session;
    pair_start(p, 0);
    assert_answer(p, "SET k v\nWAIT 5 0", "OK");
    assert_true(session_deadline(s) == MOMENT_NEVER);
    session_read_end(s, p->now);
    assert_true(session_deadline(s) != MOMENT_NEVER);
    pair_run(p, 60000);
    assert_string_equal(pair_replies(p, 0), "0");
    assert_true(session_finished(s));
}
