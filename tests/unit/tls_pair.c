/* Moves bytes between two ends, and makes certificates. */
#include "tls_pair.h"

#include "kv/base/check.h"

#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

void tls_pair_open(struct tls_pair *p)
{
    memset(p, 0, sizeof *p);
    p->allocator = allocator_of_c_library();
    for (uint32_t i = 0; i < 2; i++)
        CHECK(tls_shared_init(&p->shared[i]));
}

void tls_pair_begin(struct tls_pair *p, enum tls_side side)
{
    p->ends[0] = tls_new(&p->allocator, &p->shared[0], TLS_DIALLED_PEER, nullptr);
    p->ends[1] = tls_new(&p->allocator, &p->shared[1], side, nullptr);
    CHECK(p->ends[0] != nullptr && p->ends[1] != nullptr);
}

void tls_pair_close(struct tls_pair *p)
{
    for (uint32_t i = 0; i < 2; i++) {
        if (p->ends[i] != nullptr)
            tls_free(p->ends[i]);
        tls_shared_close(&p->shared[i]);
    }
}

struct bytes tls_pair_take(struct tls_pair *p, uint32_t end)
{
    struct buffer *out = &p->ends[end]->out;
    struct bytes bytes = buffer_bytes(out);
    buffer_consume(out, bytes.size);
    return bytes;
}

bool tls_pair_shake(struct tls_pair *p)
{
    bool well = tls_shake(p->ends[0]);
    for (uint32_t to = 1; buffer_size(&p->ends[1 - to]->out) > 0; to = 1 - to) {
        CHECK(tls_hold(p->ends[to], tls_pair_take(p, 1 - to)));
        if (!p->ends[to]->established)
            well = tls_shake(p->ends[to]) && well;
    }
    return well && p->ends[0]->established && p->ends[1]->established;
}

int certificate_create(char path[CERTIFICATE_PATH_BYTES])
{
    FILE *file = tmpfile();
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *certificate = X509_new();
    X509_NAME *name = X509_NAME_new();
    CHECK(file != nullptr && key != nullptr && certificate != nullptr && name != nullptr);
    CHECK(X509_set_version(certificate, 2) == 1 &&
          ASN1_INTEGER_set(X509_get_serialNumber(certificate), 1) == 1 &&
          X509_gmtime_adj(X509_getm_notBefore(certificate), -60) != nullptr &&
          X509_gmtime_adj(X509_getm_notAfter(certificate), 3600) != nullptr &&
          X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (const uint8_t *)"localhost", -1, -1,
                                     0) == 1 &&
          X509_set_subject_name(certificate, name) == 1 &&
          X509_set_issuer_name(certificate, name) == 1 && X509_set_pubkey(certificate, key) == 1 &&
          X509_sign(certificate, key, EVP_sha256()) > 0);
    CHECK(PEM_write_X509(file, certificate) == 1 &&
          PEM_write_PrivateKey(file, key, nullptr, nullptr, 0, nullptr, nullptr) == 1 &&
          fflush(file) == 0);
    X509_NAME_free(name);
    X509_free(certificate);
    EVP_PKEY_free(key);
    int fd = dup(fileno(file));
    fclose(file);
    snprintf(path, CERTIFICATE_PATH_BYTES, "/proc/self/fd/%d", fd);
    return fd;
}
