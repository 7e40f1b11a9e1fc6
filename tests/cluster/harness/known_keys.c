/* A library for LD_PRELOAD. Deriving the key of a password takes up to a second of CPU time, and
 * most nodes of the tests have the same password. So the first node derives the key with OpenSSL,
 * and leaves it in a file of the directory KNOWN_KEYS. A node waits while that file is locked. */
#include <dlfcn.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

/* Returns -1 after an error. The node then derives its own key. */
static int open_once_unlocked(uint64_t inputs_hash, int rounds)
{
    char path[PATH_MAX];
    const char *directory = getenv("KNOWN_KEYS");
    if (directory == nullptr)
        return -1;
    (void)snprintf(path, sizeof path, "%s/%" PRIx64 "-%d", directory, inputs_hash, rounds);
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd >= 0 && flock(fd, LOCK_SH) == 0)
        flock(fd, LOCK_UN);
    return fd;
}

/* NOLINTNEXTLINE(readability-function-size): the parameters are OpenSSL's */
int PKCS5_PBKDF2_HMAC(const char *password, int password_bytes, const unsigned char *salt,
                      int salt_bytes, int rounds, const EVP_MD *digest, int key_bytes,
                      unsigned char *key)
{
    typeof(PKCS5_PBKDF2_HMAC) *derive = __extension__(typeof(derive)) dlsym(RTLD_NEXT, __func__);
    uint64_t hash[EVP_MAX_MD_SIZE / sizeof(uint64_t)] = {};
    if (HMAC(digest, password, password_bytes, salt, (size_t)salt_bytes, (unsigned char *)hash,
             nullptr) == nullptr)
        return 0;
    int fd = open_once_unlocked(hash[0], rounds), outcome = 1;
    if (fd < 0 || pread(fd, key, (size_t)key_bytes, 0) != key_bytes) {
        outcome =
            derive(password, password_bytes, salt, salt_bytes, rounds, digest, key_bytes, key);
        if (fd >= 0 && outcome == 1 && pwrite(fd, key, (size_t)key_bytes, 0) < 0)
            perror("known_keys");
    }
    if (fd >= 0)
        close(fd);
    return outcome;
}
