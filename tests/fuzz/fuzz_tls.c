/* TLS from outside: any bytes instead of a handshake; and a connection between two ends whose
 * ciphertext somebody alters. What arrives must be what was sent, up to where the connection ends. */
#include "input.h"
#include "kv/options/options.h"
#include "tls_pair.h"

#include <unistd.h>

#define TO_A_CLIENT_PORT 1u /* the end with a certificate reads the input */
#define ALTERS           2u /* the input alters a connection that stands */

static void add_keys(struct tls_pair *p)
{
    for (uint32_t i = 0; i < 2; i++) {
        memset(&p->shared[i].keys[0], 7, sizeof p->shared[i].keys[0]);
        p->shared[i].key_count = 1;
    }
}

/* The input is the beginning of a connection. */
static void greet(struct tls_pair *p, struct fuzz_input *in)
{
    struct tls *t = p->ends[1];
    bool well = true;
    while (in->rest.size > 0 && well) {
        size_t size;
        uint8_t *piece = fuzz_piece(in, &size);
        well = tls_hold(t, bytes_of(piece, size)) && tls_shake(t);
        free(piece);
        CHECK(!t->established);
    }
}

/* Each byte of the input is added to one byte of the ciphertext; 0 leaves it as it is. */
static void alter(struct tls_pair *p, struct bytes edits)
{
    static const char sent[] = "what was sent, in several records of TLS, one after another";
    char got[sizeof sent];
    size_t arrived = 0;
    ssize_t more = 1;
    CHECK(tls_pair_shake(p));
    for (size_t i = 0; i < sizeof sent; i += 12)
        CHECK(
            tls_seal(p->ends[0], bytes_of(sent + i, sizeof sent - i < 12 ? sizeof sent - i : 12)));
    struct bytes wire = tls_pair_take(p, 0);
    uint8_t *altered = fuzz_copy(wire);
    for (size_t i = 0; i < edits.size && i < wire.size; i++)
        altered[i] = (uint8_t)(altered[i] + edits.data[i]);
    p->ends[1]->in = bytes_of(altered, wire.size);
    while (more > 0 && arrived < sizeof sent) {
        more = tls_open(p->ends[1], got + arrived, sizeof sent - arrived);
        arrived += more > 0 ? (size_t)more : 0;
    }
    CHECK(memcmp(sent, got, arrived) == 0);
    free(altered);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct tls_pair p;
    char path[CERTIFICATE_PATH_BYTES], reason[TLS_REASON_BYTES];
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    bool alters = (in.choices & ALTERS) != 0, to_client = (in.choices & TO_A_CLIENT_PORT) != 0;
    tls_pair_open(&p);
    add_keys(&p);
    if (to_client && !alters) {
        int fd = certificate_create(path);
        p.shared[1].clients = tls_client_context(path, path, "", &(struct options_tls){}, reason);
        CHECK(p.shared[1].clients != nullptr);
        close(fd);
    }
    tls_pair_begin(&p, to_client && !alters ? TLS_CLIENT : TLS_PEER);
    if (alters)
        alter(&p, in.rest);
    else
        greet(&p, &in);
    tls_pair_close(&p);
    return 0;
}
