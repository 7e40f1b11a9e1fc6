/* Keeps the names of keys that have expired, until the node announces them. */
#include "store_merge.h"

/* In store.expired, each key is: database (1), size (4), bytes. */
#define NOTE_HEAD_BYTES 5u

void store_note_expired_after(struct store *s, uint64_t wall_ms)
{
    s->notes_after_ms = wall_ms;
}

/* Out of memory, the key is not announced. */
void store_note_expired(struct store *s, const struct record *key, uint64_t expires_ms)
{
    if (expires_ms <= s->notes_after_ms)
        return;
    uint8_t *at = buffer_reserve(&s->expired, NOTE_HEAD_BYTES + key->key.size);
    s->expired.failed = false;
    if (at == NULL)
        return;
    at[0] = key->database;
    put_u32(at + 1, (uint32_t)key->key.size);
    if (key->key.size > 0)
        memcpy(at + NOTE_HEAD_BYTES, key->key.data, key->key.size);
    buffer_added(&s->expired, NOTE_HEAD_BYTES + key->key.size);
}

bool store_has_expired(const struct store *s)
{
    return buffer_size(&s->expired) > 0;
}

bool store_take_expired(struct store *s, uint8_t *database, struct bytes *key)
{
    struct bytes rest = bytes_after(buffer_bytes(&s->expired), s->expired_taken);
    if (rest.size == 0) {
        buffer_close(&s->expired);
        s->expired_taken = 0;
        return false;
    }
    *database = rest.data[0];
    *key = bytes_of(rest.data + NOTE_HEAD_BYTES, get_u32(rest.data + 1));
    s->expired_taken += NOTE_HEAD_BYTES + key->size;
    return true;
}
