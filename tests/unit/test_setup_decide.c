/* What `init` and `join` do, as a table of machines, tokens and options. */
#include "unit.h"

#include "../../src/tools/setup/decide.h"

#define SET_UP .has_peers = true, .has_password = true, .has_generated_password = true

static const struct setup_host FRESH = {.role = SETUP_LONE};
static const struct setup_host USED = {.has_writes = true};
static const struct setup_host DISKLESS = {.runs_without_disk = true};
static const struct setup_host LOCKED = {.has_password = true};
static const struct setup_host RETIRED = {.has_second_service = true, .has_writes = true};
static const struct setup_host DRAFT = {.role = SETUP_DRAFT, SET_UP};
static const struct setup_host USED_DRAFT = {.role = SETUP_DRAFT, SET_UP, .has_writes = true};
static const struct setup_host LOCKED_DRAFT = {.role = SETUP_DRAFT, .has_password = true};
static const struct setup_host BY_HAND = {.role = SETUP_CONFIGURED, SET_UP};
static const struct setup_host MEMBER = {.role = SETUP_MEMBER, SET_UP, .has_writes = true};
static const struct setup_host CERTIFIED = {
    .has_tls = true, .has_own_certificate = true, .has_writes = true};
static const struct setup_host CERTIFIED_DRAFT = {
    .role = SETUP_DRAFT, SET_UP, .has_tls = true, .has_own_certificate = true};
static const struct setup_host TLS_DRAFT = {.role = SETUP_DRAFT, SET_UP, .has_tls = true};
static const struct setup_host TLS_MEMBER = {.role = SETUP_MEMBER, SET_UP, .has_tls = true};
static const struct setup_host OPEN_MEMBER = {.role = SETUP_MEMBER, .has_peers = true};
static const struct setup_host NEW_DIR = {
    .role = SETUP_MEMBER, .is_blank = true, .has_writes = true};
static const struct setup_host GATEWAY = {.role = SETUP_GATEWAY, .has_writes = true};

/* A token, or the hosts of `init`, as the machine sees them. */
struct offer {
    enum setup_token_kind kind;
    struct setup_match match;
};

static const struct offer NOTHING = {SETUP_NO_TOKEN, {}};
static const struct offer AS_FIRST = {SETUP_NO_TOKEN, {.is_first = true}};
static const struct offer SAME_LIST = {SETUP_NO_TOKEN, {.has_list = true}};
static const struct offer FOR_APP = {SETUP_GATEWAY_TOKEN, {}};
static const struct offer STRANGE = {SETUP_MEMBER_TOKEN, {}};
static const struct offer OWN = {
    SETUP_MEMBER_TOKEN,
    {.has_password = true, .has_cluster = true, .has_address = true, .is_heard = true}};
static const struct offer TWIN = {SETUP_MEMBER_TOKEN, {.has_password = true}};
static const struct offer ROTATED = {SETUP_MEMBER_TOKEN, {.has_cluster = true, .is_known = true}};
static const struct offer OCCUPIED = {SETUP_MEMBER_TOKEN, {.is_known = true, .is_heard = true}};

static const struct {
    const struct setup_host *host;
    const struct offer *offer;
    const char *command;
    enum setup_task task;
    enum setup_refusal refusal;
} DECISIONS[] = {
    {&FRESH, &AS_FIRST, "init HOSTS --tls", SETUP_BEGIN, SETUP_ALLOWED},
    {&FRESH, &AS_FIRST, "init HOSTS", SETUP_BEGIN, SETUP_ALLOWED},
    {&FRESH, &AS_FIRST, "init HOSTS --tls --no-tls", SETUP_BEGIN, REFUSE_NO_TLS_FORM},
    {&USED, &AS_FIRST, "init HOSTS", SETUP_BEGIN, REFUSE_GUESSING_TLS},
    {&USED, &AS_FIRST, "init HOSTS --tls", SETUP_BEGIN, SETUP_ALLOWED},
    {&USED, &AS_FIRST, "init HOSTS --no-tls", SETUP_BEGIN, SETUP_ALLOWED},
    {&USED_DRAFT, &SAME_LIST, "init HOSTS", SETUP_BEGIN, SETUP_ALLOWED},
    {&BY_HAND, &SAME_LIST, "init HOSTS", SETUP_BEGIN, REFUSE_GUESSING_TLS},
    {&CERTIFIED, &AS_FIRST, "init HOSTS", SETUP_BEGIN, SETUP_ALLOWED},
    {&CERTIFIED, &AS_FIRST, "init HOSTS --no-tls", SETUP_BEGIN, REFUSE_DROPPING_TLS},
    {&TLS_DRAFT, &SAME_LIST, "init HOSTS --no-tls", SETUP_BEGIN, SETUP_ALLOWED},
    {&CERTIFIED_DRAFT, &SAME_LIST, "init HOSTS --no-tls", SETUP_BEGIN, REFUSE_DROPPING_TLS},
    {&TLS_MEMBER, &SAME_LIST, "init HOSTS --no-tls", SETUP_BEGIN, REFUSE_DROPPING_TLS},
    {&MEMBER, &SAME_LIST, "init HOSTS --no-tls", SETUP_BEGIN, SETUP_ALLOWED},
    {&MEMBER, &NOTHING, "init --shard HOSTS --no-tls", SETUP_ADD_SHARD, REFUSE_NO_TLS_FORM},
    {&MEMBER, &NOTHING, "init --token --no-tls", SETUP_PRINT_TOKEN, REFUSE_NO_TLS_FORM},
    {&FRESH, &NOTHING, "init HOSTS", SETUP_BEGIN, REFUSE_NOT_FIRST},
    {&DISKLESS, &AS_FIRST, "init HOSTS", SETUP_BEGIN, REFUSE_LOSING_MEMORY},
    {&DISKLESS, &AS_FIRST, "init HOSTS --dir", SETUP_BEGIN, SETUP_ALLOWED},
    {&DRAFT, &AS_FIRST, "init HOSTS", SETUP_BEGIN, SETUP_ALLOWED},
    {&BY_HAND, &AS_FIRST, "init HOSTS", SETUP_BEGIN, REFUSE_OTHER_LIST},
    {&MEMBER, &AS_FIRST, "init HOSTS", SETUP_BEGIN, REFUSE_OTHER_LIST},
    {&MEMBER, &SAME_LIST, "init HOSTS", SETUP_BEGIN, SETUP_ALLOWED},
    {&OPEN_MEMBER, &SAME_LIST, "init HOSTS", SETUP_BEGIN, REFUSE_NO_PASSWORD},
    {&GATEWAY, &AS_FIRST, "init HOSTS", SETUP_BEGIN, REFUSE_IS_GATEWAY},
    {&MEMBER, &NOTHING, "init --shard HOSTS", SETUP_ADD_SHARD, SETUP_ALLOWED},
    {&MEMBER, &NOTHING, "init --shard", SETUP_ADD_SHARD, REFUSE_SHARD_FORM},
    {&MEMBER, &NOTHING, "init --shard HOSTS --tls", SETUP_ADD_SHARD, REFUSE_SHARD_FORM},
    {&FRESH, &NOTHING, "init --shard HOSTS", SETUP_ADD_SHARD, REFUSE_IS_NO_MEMBER},
    {&GATEWAY, &NOTHING, "init --shard HOSTS", SETUP_ADD_SHARD, REFUSE_IS_GATEWAY},
    {&MEMBER, &NOTHING, "init --token", SETUP_PRINT_TOKEN, SETUP_ALLOWED},
    {&GATEWAY, &NOTHING, "init --token", SETUP_PRINT_TOKEN, REFUSE_IS_GATEWAY},
    {&MEMBER, &NOTHING, "init --token --update", SETUP_PRINT_TOKEN, REFUSE_INIT_FORM},
    {&MEMBER, &NOTHING, "init --token --gateway", SETUP_PRINT_GATEWAY_TOKEN, SETUP_ALLOWED},
    {&MEMBER, &NOTHING, "init --update --gateway", SETUP_UPDATE, REFUSE_GATEWAY_WITHOUT_TOKEN},
    {&MEMBER, &NOTHING, "init --update", SETUP_UPDATE, SETUP_ALLOWED},
    {&MEMBER, &NOTHING, "init --tls", SETUP_RENEW, SETUP_ALLOWED},
    {&MEMBER, &NOTHING, "init", SETUP_RENEW, REFUSE_INIT_FORM},
    {&FRESH, &NOTHING, "init --tls", SETUP_RENEW, REFUSE_INIT_FORM},
    {&FRESH, &STRANGE, "join", SETUP_JOIN, SETUP_ALLOWED},
    {&FRESH, &STRANGE, "join --add", SETUP_JOIN, SETUP_ALLOWED},
    {&FRESH, &STRANGE, "join HOSTS", SETUP_JOIN, SETUP_ALLOWED},
    {&FRESH, &STRANGE, "join --add --replace", SETUP_JOIN, REFUSE_REPLACE_AND_ADD},
    {&FRESH, &STRANGE, "join --nearest", SETUP_JOIN, REFUSE_GATEWAY_OPTION},
    {&FRESH, &STRANGE, "join --containers", SETUP_JOIN, REFUSE_GATEWAY_OPTION},
    {&FRESH, &OCCUPIED, "join --replace", SETUP_JOIN, REFUSE_SEAT_IN_USE},
    {&USED, &STRANGE, "join", SETUP_JOIN, REFUSE_MERGING_WRITES},
    {&DISKLESS, &STRANGE, "join", SETUP_JOIN, REFUSE_LOSING_MEMORY},
    {&LOCKED, &STRANGE, "join", SETUP_JOIN, REFUSE_OTHER_PASSWORD},
    {&LOCKED, &TWIN, "join", SETUP_JOIN, SETUP_ALLOWED},
    {&DRAFT, &STRANGE, "join", SETUP_JOIN, SETUP_ALLOWED},
    {&LOCKED_DRAFT, &STRANGE, "join", SETUP_JOIN, REFUSE_OTHER_PASSWORD},
    {&USED_DRAFT, &STRANGE, "join", SETUP_JOIN, REFUSE_MERGING_WRITES},
    {&USED_DRAFT, &OWN, "join", SETUP_JOIN, SETUP_ALLOWED},
    {&BY_HAND, &STRANGE, "join", SETUP_JOIN, REFUSE_OTHER_PASSWORD},
    {&BY_HAND, &TWIN, "join", SETUP_JOIN, REFUSE_OTHER_CLUSTER},
    {&MEMBER, &OWN, "join", SETUP_JOIN, SETUP_ALLOWED},
    {&MEMBER, &STRANGE, "join", SETUP_JOIN, REFUSE_OTHER_PASSWORD},
    {&MEMBER, &TWIN, "join", SETUP_JOIN, REFUSE_OTHER_CLUSTER},
    {&MEMBER, &ROTATED, "join", SETUP_JOIN, REFUSE_OUTDATED_PASSWORD},
    {&GATEWAY, &STRANGE, "join", SETUP_JOIN, REFUSE_IS_GATEWAY},
    {&FRESH, &FOR_APP, "join", SETUP_BE_GATEWAY, SETUP_ALLOWED},
    {&FRESH, &FOR_APP, "join --containers", SETUP_BE_GATEWAY, SETUP_ALLOWED},
    {&FRESH, &FOR_APP, "join --add", SETUP_BE_GATEWAY, REFUSE_SEAT_FOR_GATEWAY},
    {&USED, &FOR_APP, "join", SETUP_BE_GATEWAY, REFUSE_ABANDONING_WRITES},
    {&DISKLESS, &FOR_APP, "join", SETUP_BE_GATEWAY, REFUSE_LOSING_MEMORY},
    {&GATEWAY, &FOR_APP, "join", SETUP_BE_GATEWAY, SETUP_ALLOWED},
    {&MEMBER, &FOR_APP, "join --dir", SETUP_BE_GATEWAY, REFUSE_IS_MEMBER},
    {&NEW_DIR, &FOR_APP, "join --dir", SETUP_BE_GATEWAY, SETUP_ALLOWED},
    {&MEMBER, &FOR_APP, "join", SETUP_ADD_GATEWAY, SETUP_ALLOWED},
    {&MEMBER, &FOR_APP, "join --containers", SETUP_ADD_GATEWAY, SETUP_ALLOWED},
    {&MEMBER, &FOR_APP, "join --add", SETUP_ADD_GATEWAY, REFUSE_SEAT_FOR_GATEWAY},
    {&DRAFT, &FOR_APP, "join", SETUP_ADD_GATEWAY, SETUP_ALLOWED},
    {&BY_HAND, &FOR_APP, "join", SETUP_ADD_GATEWAY, SETUP_ALLOWED},
    {&RETIRED, &FOR_APP, "join", SETUP_ADD_GATEWAY, SETUP_ALLOWED},
};

static struct setup_request request_of(const char *command)
{
    return (struct setup_request){.dir = strstr(command, "--dir"),
                                  .replaced = strstr(command, "--replace"),
                                  .is_init = strstr(command, "init") != nullptr,
                                  .has_hosts = strstr(command, "HOSTS") != nullptr,
                                  .is_added = strstr(command, "--add") != nullptr,
                                  .wants_shard = strstr(command, "--shard") != nullptr,
                                  .wants_tls = strstr(command, "--tls") != nullptr,
                                  .wants_no_tls = strstr(command, "--no-tls") != nullptr,
                                  .wants_token = strstr(command, "--token") != nullptr,
                                  .wants_gateway = strstr(command, "--gateway") != nullptr,
                                  .wants_update = strstr(command, "--update") != nullptr,
                                  .wants_nearest = strstr(command, "--nearest") != nullptr,
                                  .wants_containers = strstr(command, "--containers") != nullptr};
}

TEST(setup_decides_by_the_machine_the_token_and_the_options)
{
    for (size_t i = 0; i < sizeof DECISIONS / sizeof *DECISIONS; i++) {
        const struct setup_request r = request_of(DECISIONS[i].command);
        const struct setup_host *host = DECISIONS[i].host;
        const enum setup_task task = setup_choose_task(&r, host, DECISIONS[i].offer->kind);
        enum setup_refusal refusal = setup_judge_request(&r);
        if (refusal == SETUP_ALLOWED)
            refusal = setup_judge_task(task, &r, host);
        if (refusal == SETUP_ALLOWED)
            refusal = setup_judge_data(task, &r, host, &DECISIONS[i].offer->match);
        if (task != DECISIONS[i].task || refusal != DECISIONS[i].refusal)
            fail_msg("row %zu, `%s`: task %d, refusal %d", i, DECISIONS[i].command, (int)task,
                     (int)refusal);
    }
}

TEST(setup_repoints_no_gateway_to_another_cluster_unasked)
{
    const struct {
        const struct setup_host *host;
        const char *command;
        enum setup_kinship first, second;
        enum setup_task task;
        enum setup_refusal refusal;
    } rows[] = {
        {&FRESH, "join", SETUP_NO_GATEWAY, SETUP_NO_GATEWAY, SETUP_BE_GATEWAY, SETUP_ALLOWED},
        {&GATEWAY, "join", SETUP_SAME_ADDRESS, SETUP_OTHER_CLUSTER, SETUP_BE_GATEWAY,
         SETUP_ALLOWED},
        {&GATEWAY, "join", SETUP_SAME_LOGIN, SETUP_SAME_LOGIN, SETUP_BE_GATEWAY, SETUP_ALLOWED},
        {&GATEWAY, "join", SETUP_OTHER_CLUSTER, SETUP_NO_GATEWAY, SETUP_ADD_GATEWAY, SETUP_ALLOWED},
        {&GATEWAY, "join", SETUP_OTHER_CLUSTER, SETUP_SAME_ADDRESS, SETUP_ADD_GATEWAY,
         SETUP_ALLOWED},
        {&GATEWAY, "join", SETUP_SAME_ADDRESS, SETUP_SAME_LOGIN, SETUP_ADD_GATEWAY, SETUP_ALLOWED},
        {&GATEWAY, "join", SETUP_OTHER_CLUSTER, SETUP_OTHER_CLUSTER, SETUP_ADD_GATEWAY,
         REFUSE_NO_FREE_SERVICE},
        {&GATEWAY, "join --dir", SETUP_OTHER_CLUSTER, SETUP_NO_GATEWAY, SETUP_BE_GATEWAY,
         REFUSE_NO_FREE_SERVICE},
        {&GATEWAY, "join --replace", SETUP_NAMED_GATEWAY, SETUP_SAME_LOGIN, SETUP_BE_GATEWAY,
         SETUP_ALLOWED},
        {&GATEWAY, "join --replace", SETUP_OTHER_CLUSTER, SETUP_NAMED_GATEWAY, SETUP_ADD_GATEWAY,
         SETUP_ALLOWED},
        {&MEMBER, "join", SETUP_NO_GATEWAY, SETUP_SAME_ADDRESS, SETUP_ADD_GATEWAY, SETUP_ALLOWED},
        {&MEMBER, "join", SETUP_NO_GATEWAY, SETUP_OTHER_CLUSTER, SETUP_ADD_GATEWAY,
         REFUSE_NO_FREE_SERVICE},
        {&MEMBER, "join --replace", SETUP_NO_GATEWAY, SETUP_NO_GATEWAY, SETUP_ADD_GATEWAY,
         REFUSE_SEAT_FOR_GATEWAY}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const struct setup_request r = request_of(rows[i].command);
        enum setup_task task = setup_choose_task(&r, rows[i].host, SETUP_GATEWAY_TOKEN);
        const enum setup_refusal refusal =
            setup_choose_gateway(&task, &r, rows[i].first, rows[i].second);
        if (task != rows[i].task || refusal != rows[i].refusal)
            fail_msg("row %zu: task %d, refusal %d", i, (int)task, (int)refusal);
    }
}

TEST(setup_gives_a_member_settings_only_with_its_first_tls)
{
    const struct setup_host secured = {.role = SETUP_MEMBER, SET_UP, .has_had_tls = true};
    const struct {
        const struct setup_host *host;
        bool takes_without_tls, takes_with_tls;
    } rows[] = {{&FRESH, true, true},   {&DRAFT, true, true},   {&BY_HAND, true, true},
                {&NEW_DIR, true, true}, {&MEMBER, false, true}, {&secured, false, false}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        assert_int_equal(setup_takes_settings(rows[i].host, false), rows[i].takes_without_tls);
        assert_int_equal(setup_takes_settings(rows[i].host, true), rows[i].takes_with_tls);
    }
}

TEST(setup_replaces_only_the_files_of_a_draft_or_a_gateway)
{
    assert_true(setup_may_replace_files(SETUP_DRAFT));
    assert_true(setup_may_replace_files(SETUP_GATEWAY));
    assert_false(setup_may_replace_files(SETUP_LONE));
    assert_false(setup_may_replace_files(SETUP_CONFIGURED));
    assert_false(setup_may_replace_files(SETUP_MEMBER));
}

TEST(setup_gives_a_gateway_the_first_free_port)
{
    bool is_taken[SETUP_GATEWAY_PORTS] = {false};
    for (unsigned i = 0; i < SETUP_GATEWAY_PORTS; i++) {
        assert_int_equal(setup_choose_gateway_port(is_taken), 6379 + i);
        is_taken[i] = true;
    }
    assert_int_equal(setup_choose_gateway_port(is_taken), 0);
}
