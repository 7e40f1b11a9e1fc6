/* TLS between two ends in one process: who gets in, and what arrives. */
#include "kv/options/options.h"
#include "tls_pair.h"
#include "unit.h"

#include <unistd.h>
#include <uv.h>

static int set_up(void **state)
{
    struct tls_pair *p = malloc(sizeof *p);
    assert_non_null(p);
    tls_pair_open(p);
    *state = p;
    return 0;
}

static int tear_down(void **state)
{
    tls_pair_close(*state);
    free(*state);
    return 0;
}

/* A key that differs only by its first byte: deriving one takes long. */
static void add_key(struct tls_pair *p, uint32_t end, uint8_t number)
{
    struct tls_shared *s = &p->shared[end];
    struct tls_key *key = &s->keys[s->key_count++];
    memset(key, 7, sizeof *key);
    key->secret[0] = key->identity[0] = number;
}

static void connect_peers(struct tls_pair *p)
{
    add_key(p, 0, 1);
    add_key(p, 1, 1);
    tls_pair_begin(p, TLS_PEER);
    assert_true(tls_pair_shake(p));
}

/* Sends the text from the first end, and compares what comes out at the second. */
static void assert_carries(struct tls_pair *p, size_t size)
{
    char *sent = calloc(1, size), *got = calloc(1, size + 1);
    size_t arrived = 0;
    for (size_t i = 0; i < size; i++)
        sent[i] = (char)(i * 31 >> 3);
    assert_true(tls_seal(p->ends[0], bytes_of(sent, size)));
    p->ends[1]->in = tls_pair_take(p, 0);
    while (arrived < size) {
        ssize_t more = tls_open(p->ends[1], got + arrived, size + 1 - arrived);
        assert_true(more > 0);
        arrived += (size_t)more;
    }
    assert_false(tls_has_more(p->ends[1]));
    assert_int_equal(tls_open(p->ends[1], got, 1), 0);
    assert_memory_equal(sent, got, size);
    free(sent);
    free(got);
}

FIXTURE_TEST(peers_with_the_same_key_talk)
{
    struct tls_pair *p = *state;
    connect_peers(p);
    assert_carries(p, 1);
    assert_carries(p, 100000);
}

FIXTURE_TEST(the_second_key_is_accepted_and_the_first_is_used)
{
    struct tls_pair *p = *state;
    add_key(p, 0, 2);
    add_key(p, 0, 1);
    add_key(p, 1, 1);
    add_key(p, 1, 2);
    tls_pair_begin(p, TLS_PEER);
    assert_true(tls_pair_shake(p));
    assert_int_equal(p->ends[0]->identity[0], 2);
    assert_int_equal(p->ends[1]->identity[0], 2);
}

FIXTURE_TEST(peers_with_different_keys_do_not_talk)
{
    struct tls_pair *p = *state;
    add_key(p, 0, 1);
    add_key(p, 1, 2);
    tls_pair_begin(p, TLS_PEER);
    assert_false(tls_pair_shake(p));
    assert_false(p->ends[0]->established || p->ends[1]->established);
}

/* The identity is no secret: it crosses the network in plain text. */
FIXTURE_TEST(the_identity_alone_does_not_help)
{
    struct tls_pair *p = *state;
    add_key(p, 0, 1);
    add_key(p, 1, 1);
    p->shared[0].keys[0].secret[5]++;
    tls_pair_begin(p, TLS_PEER);
    assert_false(tls_pair_shake(p));
    assert_false(p->ends[0]->established || p->ends[1]->established);
}

/* OpenSSL itself would complete this handshake if the dialling side trusted the certificate. */
FIXTURE_TEST(a_certificate_does_not_replace_the_key)
{
    struct tls_pair *p = *state;
    char path[CERTIFICATE_PATH_BYTES], reason[TLS_REASON_BYTES];
    int fd = certificate_create(path);
    add_key(p, 0, 1);
    p->shared[1].clients = tls_client_context(path, path, "", &(struct options_tls){}, reason);
    assert_non_null(p->shared[1].clients);
    assert_int_equal(SSL_CTX_set_ciphersuites(p->shared[1].clients, "TLS_AES_128_GCM_SHA256"), 1);
    tls_pair_begin(p, TLS_CLIENT);
    assert_false(tls_pair_shake(p));
    assert_false(p->ends[0]->established);
    tls_free(p->ends[0]);
    tls_free(p->ends[1]);
    assert_int_equal(SSL_CTX_load_verify_file(p->shared[0].peers, path), 1);
    tls_pair_begin(p, TLS_CLIENT);
    assert_false(tls_pair_shake(p));
    assert_false(p->ends[0]->established);
    close(fd);
}

FIXTURE_TEST(altered_and_repeated_bytes_end_the_connection)
{
    struct tls_pair *p = *state;
    char plain[16];
    connect_peers(p);
    assert_true(tls_seal(p->ends[0], bytes_text("once")));
    struct bytes record = tls_pair_take(p, 0);
    p->ends[1]->in = record;
    assert_int_equal(tls_open(p->ends[1], plain, sizeof plain), 4);
    p->ends[1]->in = record;
    assert_int_equal(tls_open(p->ends[1], plain, sizeof plain), UV_EPROTO);
}

FIXTURE_TEST(unread_answers_to_key_updates_are_limited)
{
    struct tls_pair *p = *state;
    char plain[16];
    ssize_t opened = 0;
    uint32_t count = 0;
    connect_peers(p);
    while (opened == 0) {
        assert_true(count++ < 1000);
        assert_int_equal(SSL_key_update(p->ends[0]->ssl, SSL_KEY_UPDATE_REQUESTED), 1);
        assert_int_equal(SSL_do_handshake(p->ends[0]->ssl), 1);
        p->ends[1]->in = tls_pair_take(p, 0);
        opened = tls_open(p->ends[1], plain, sizeof plain);
    }
    assert_int_equal(opened, UV_EPROTO);
    assert_true(count > 100);
}

FIXTURE_TEST(the_end_is_told)
{
    struct tls_pair *p = *state;
    char plain[16];
    connect_peers(p);
    tls_end(p->ends[0]);
    p->ends[1]->in = tls_pair_take(p, 0);
    assert_int_equal(tls_open(p->ends[1], plain, sizeof plain), UV_EOF);
}

/* Returns the group on which a gateway agrees with a node that allows these groups. */
static long connect_gateway(struct tls_pair *p, const char *groups)
{
    char path[CERTIFICATE_PATH_BYTES], reason[TLS_REASON_BYTES];
    int fd = certificate_create(path);
    p->shared[0].nodes = tls_node_context("", "", path, reason);
    p->shared[1].clients = tls_client_context(path, path, "", &(struct options_tls){}, reason);
    close(fd);
    assert_int_equal(SSL_CTX_set1_groups_list(p->shared[1].clients, (char *)(uintptr_t)groups), 1);
    tls_pair_begin(p, TLS_CLIENT);
    p->ends[0]->side = TLS_DIALLED_NODE;
    p->ends[0]->name = "localhost";
    assert_true(tls_pair_shake(p));
    assert_carries(p, 100000);
    return SSL_get_negotiated_group(p->ends[0]->ssl);
}

FIXTURE_TEST(a_gateway_offers_the_fast_group_first)
{
    long group = connect_gateway(*state, "P-384:X25519");
    if (OPENSSL_version_major() == 3 && OPENSSL_version_minor() < 5)
        assert_int_equal(group, NID_X25519);
}

FIXTURE_TEST(a_gateway_takes_the_group_that_a_node_demands)
{
    assert_int_equal(connect_gateway(*state, "P-384"), NID_secp384r1);
}

TEST(tls_derive_depends_on_password_and_cluster)
{
    struct tls_shared none = {};
    struct tls_key a, b;
    unit_skip_in_valgrind(); /* it takes long on purpose: minutes there */
    assert_true(tls_derive(&none, bytes_text("correct-horse-battery"), "simple-kv", &a));
    assert_true(tls_derive(&none, bytes_text("correct-horse-battery"), "simple-kv", &b));
    assert_memory_equal(&a, &b, sizeof a);
    assert_true(tls_derive(&none, bytes_text("correct-horse-battery"), "another", &b));
    assert_memory_not_equal(a.secret, b.secret, sizeof a.secret);
    assert_true(tls_derive(&none, bytes_text("correct-horse-batterz"), "simple-kv", &b));
    assert_memory_not_equal(a.secret, b.secret, sizeof a.secret);
    assert_memory_not_equal(a.identity, b.identity, sizeof a.identity);
}

TEST(tls_derive_keeps_the_key_of_a_password_that_it_has)
{
    struct tls_shared shared = {.key_count = TLS_KEYS_MAX};
    struct tls_key key;
    for (uint8_t i = 0; i < TLS_KEYS_MAX; i++) {
        struct tls_key *old = &shared.keys[i];
        memset(old, i, sizeof *old); /* no key that could be derived */
        SHA256(&i, 1, old->digest);
        assert_true(tls_derive(&shared, bytes_of(&i, 1), "simple-kv", &key));
        assert_memory_equal(&key, old, sizeof key);
    }
}
