/* How far a member has come in `simple-kv init --rotate`. That command keeps it in a file beside the configuration, and
 * tokens carry the file. It has no secret: a line with the four numbers of the struct, and then the certificates of the
 * replaced CA. */
#ifndef KV_DATA_ROTATION_H
#define KV_DATA_ROTATION_H

#include "kv/base/bytes.h"

#define ROTATION_FILE       "rotation.state"
#define ROTATION_LINE_BYTES 96u

enum rotation_step {
    ROTATION_ACCEPTS = 1, /* the member accepts both passwords and CAs, and uses the old ones */
    ROTATION_USES, /* it uses the new ones */
    ROTATION_DROPS /* it has only the new ones */
};

/* Zeros = the installation has its first secrets. */
struct rotation {
    uint64_t number; /* counts the rotations, so that no old token can undo one */
    uint64_t step;
    uint64_t id; /* rotation_mark() of the new password, which is random */
    uint64_t both_cas; /* that of a file with the new CA and the old one; 0 = there is no CA */
};

/* digest: a SHA-256. */
static inline uint32_t rotation_mark(const uint8_t *digest)
{
    return get_u32(digest);
}

/* Returns zeros if the first line of the text is not valid. */
static inline struct rotation rotation_read(struct bytes text)
{
    struct bytes line = bytes_take_until(&text, '\n');
    struct rotation r = {};
    const bool is_read = bytes_parse_u64(bytes_take_word(&line), &r.number) &&
                         bytes_parse_u64(bytes_take_word(&line), &r.step) &&
                         bytes_parse_u64(bytes_take_word(&line), &r.id) &&
                         bytes_parse_u64(bytes_take_word(&line), &r.both_cas);
    return is_read && r.step >= ROTATION_ACCEPTS && r.step <= ROTATION_DROPS ? r
                                                                             : (struct rotation){};
}

static inline bool rotation_is_unfinished(const struct rotation *r)
{
    return r->step == ROTATION_ACCEPTS || r->step == ROTATION_USES;
}

#endif
