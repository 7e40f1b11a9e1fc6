/* The dialogue with etcd: what is asked after which answer, and answers that make no sense. */
#include "failing_allocator.h"
#include "unit.h"

#include "../../src/server/discover/registry.h"

#define OWN_LEASE 77

/* Keys and values are in Base64: /kv/own:1 = me, /kv/[::1]:2 = a, /kv/no-port = b, /kv/c:3 */
#define OWN "{\"key\":\"L2t2L293bjox\",\"value\":\"bWU=\",\"lease\":\"77\"}"
#define OLD "{\"key\":\"L2t2L293bjox\",\"value\":\"bWU=\",\"lease\":\"76\"}"
#define OTHERS                                                                                     \
    "{\"key\":\"L2t2L1s6OjFdOjI=\",\"value\":\"YQ==\",\"lease\":\"5\"},"                           \
    "{\"key\":\"L2t2L25vLXBvcnQ=\",\"value\":\"Yg==\"},{\"key\":\"L2t2L2M6Mw==\"}"
#define KVS(of) "{\"header\":{\"revision\":\"2\"},\"kvs\":[" of "],\"count\":\"4\"}"

struct fixture {
    struct failing_allocator allocator;
    struct members members;
    struct registry r;
    char error[REGISTRY_ERROR_BYTES];
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    members_init(&f->members, &f->allocator.allocator);
    f->r = (struct registry){.members = &f->members,
                             .look_up = 1,
                             .prefix = "/kv",
                             .name = "me",
                             .address = "own:1",
                             .lease = OWN_LEASE,
                             .login = ""};
    registry_begin(&f->r);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    members_close(&f->members);
    free(f);
    return 0;
}

static bool take(struct fixture *f, long status, const char *answer)
{
    f->error[0] = 0;
    return registry_take(&f->r, status, bytes_text(answer), 1000, f->error);
}

/* The next request is this one. After the answer, there is no error. */
static void step(struct fixture *f, const char *path, const char *json, const char *answer)
{
    char *asked = registry_ask(&f->r);
    assert_string_equal(registry_path(&f->r), path);
    assert_string_equal(asked, json);
    free(asked);
    if (!take(f, 200, answer))
        fail_msg("%s", f->error);
}

static void renew(struct fixture *f)
{
    step(f, "/v3/lease/keepalive", "{\"ID\":\"77\"}",
         "{\"result\":{\"ID\":\"77\",\"TTL\":\"30\"}}\n");
}

static void list(struct fixture *f, const char *answer)
{
    step(f, "/v3/kv/range", "{\"key\":\"L2t2Lw==\",\"range_end\":\"L2t2MA==\"}", answer);
}

FIXTURE_TEST(a_registered_node_only_renews_its_lease_and_lists)
{
    struct fixture *f = *state;
    renew(f);
    list(f, KVS(OTHERS "," OWN));
    assert_int_equal(f->r.step, REGISTRY_DONE);
    assert_int_equal(f->members.address_count, 2);
    assert_string_equal(f->members.addresses[0]->host, "::1");
    assert_int_equal(f->members.addresses[0]->port, 2);
    assert_string_equal(f->members.addresses[1]->host, "c");
}

FIXTURE_TEST(a_node_whose_lease_has_ended_registers_before_the_last_list)
{
    struct fixture *f = *state;
    step(f, "/v3/lease/keepalive", "{\"ID\":\"77\"}", "{\"result\":{\"ID\":\"77\"}}");
    step(f, "/v3/lease/grant", "{\"ID\":\"77\",\"TTL\":300}", "{\"ID\":\"77\",\"TTL\":\"30\"}");
    list(f, KVS(OLD));
    step(f, "/v3/kv/put", "{\"key\":\"L2t2L293bjox\",\"value\":\"bWU=\",\"lease\":\"77\"}", "{}");
    list(f, KVS(OWN "," OTHERS));
    assert_int_equal(f->r.step, REGISTRY_DONE);
    assert_int_equal(f->members.address_count, 2);
}

FIXTURE_TEST(a_node_logs_in_again_when_its_token_has_expired)
{
    struct fixture *f = *state;
    const char *login = "{\"name\":\"kv\",\"password\":\"a:b\"}", *path = "/v3/auth/authenticate";
    f->r.login = "kv:a:b";
    registry_begin(&f->r);
    step(f, path, login, "{\"token\":\"one\"}");
    renew(f);
    registry_begin(&f->r);
    assert_true(take(f, 401, "{\"message\":\"invalid auth token\"}"));
    step(f, path, login, "{\"token\":\"two\"}");
    assert_string_equal(f->r.token, "two");
    renew(f);
    assert_false(take(f, 401, "{\"message\":\"invalid auth token\"}"));
    assert_string_equal(f->error, "invalid auth token (HTTP status 401)");
    registry_begin(&f->r);
    assert_int_equal(f->r.step, REGISTRY_LOGIN);
}

FIXTURE_TEST(a_login_is_tried_in_each_round_until_etcd_needs_it)
{
    struct fixture *f = *state;
    f->r.login = "kv:a";
    for (int round = 0; round < 2; round++) {
        registry_begin(&f->r);
        assert_int_equal(f->r.step, REGISTRY_LOGIN);
        assert_true(take(f, 412, "{\"message\":\"authentication is not enabled\",\"code\":9}"));
        renew(f);
        list(f, KVS(OWN));
        assert_int_equal(f->r.step, REGISTRY_DONE);
    }
    registry_begin(&f->r);
    assert_false(take(f, 400, "{\"message\":\"invalid user ID or password\",\"code\":3}"));
    assert_string_equal(f->error, "invalid user ID or password (HTTP status 400)");
}

FIXTURE_TEST(an_etcd_without_json_is_an_error_that_says_what_to_set)
{
    struct fixture *f = *state;
    assert_false(take(f, 404, "404 page not found\n"));
    assert_non_null(strstr(f->error, "enable-grpc-gateway: true in its configuration file (HTTP"));
}

FIXTURE_TEST(an_answer_that_makes_no_sense_is_an_error)
{
    static const char *const answers[] = {"",   "{",    "[]",        "null",         "<html>",
                                          "{}", "\xff", "{\"a\":1}", "{\"kvs\":{}}", "\"token\""};
    struct fixture *f = *state;
    f->r.login = "kv:password";
    for (size_t i = 0; i < sizeof answers / sizeof *answers; i++) {
        registry_begin(&f->r);
        assert_false(take(f, 200, answers[i]));
        assert_string_equal(f->error, "this is no answer of etcd (HTTP status 200)");
        f->r.step = REGISTRY_LIST;
        f->r.has_put = true;
        assert_false(take(f, 200, answers[i]));
    }
    assert_false(take(f, 503, "{\"message\":\"no leader\"}"));
    assert_string_equal(f->error, "no leader (HTTP status 503)");
    assert_false(take(f, 400, "CommonName is ignored\nand more"));
    assert_string_equal(f->error, "CommonName is ignored (HTTP status 400)");
    assert_int_equal(f->members.address_count, 0);
}

/* Each byte is changed, and the text is cut there. */
FIXTURE_TEST(no_list_does_harm)
{
    struct fixture *f = *state;
    const char whole[] = KVS(OTHERS "," OWN);
    const char bytes[] = {'\0', '"', '}', 'A', '='};
    char text[sizeof whole];
    for (size_t at = 0; at < sizeof whole - 1; at++) {
        for (size_t i = 0; i < sizeof bytes; i++) {
            memcpy(text, whole, sizeof whole);
            text[at] = bytes[i];
            registry_begin(&f->r);
            f->r.step = REGISTRY_LIST;
            take(f, 200, text);
            assert_true(f->members.address_count <= 4);
        }
    }
}
