/* Takes the place of OpenSSL's PBKDF2 in the sanitized node of the cluster tests, with the same
 * results. OpenSSL allocates memory in each of the 600,000 rounds, and a sanitizer makes that slow:
 * it took a fifth of these tests' time. The sanitized unit tests and all plain nodes use OpenSSL's. */
#include "kv/base/check.h"

#include <nettle/pbkdf2.h>
#include <openssl/evp.h>

/* NOLINTNEXTLINE(readability-function-size): the parameters are OpenSSL's */
int PKCS5_PBKDF2_HMAC(const char *password, int password_bytes, const unsigned char *salt,
                      int salt_bytes, int rounds, const EVP_MD *digest, int key_bytes,
                      unsigned char *key)
{
    CHECK(EVP_MD_get_type(digest) == NID_sha256);
    pbkdf2_hmac_sha256((size_t)password_bytes, (const uint8_t *)password, (unsigned)rounds,
                       (size_t)salt_bytes, salt, (size_t)key_bytes, key);
    return 1;
}
