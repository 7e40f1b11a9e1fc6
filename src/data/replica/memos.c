/* Collects the memos of the entry that is being written. */
#include "kv/data/memos.h"

/* The id, and a byte that tells this memo from those of other authors. Nodes of 0.5.0 ignore the byte. */
#define KILLED_BYTES (sizeof(uint64_t) + 1)

struct buffer *memos_begin(struct oplog *log, enum memo_kind kind, size_t body_bytes)
{
    size_t size = MEMO_HEAD_BYTES + body_bytes;
    bool fits = log->writes_memos && !log->lacks_memos &&
                buffer_size(&log->memos) + size <= MEMOS_BYTES_MAX;
    uint8_t *at = fits ? buffer_reserve(&log->memos, size) : NULL;
    if (at == NULL) {
        log->lacks_memos = true;
        return NULL;
    }
    at[0] = (uint8_t)kind;
    put_u32(at + 1, (uint32_t)body_bytes);
    buffer_added(&log->memos, MEMO_HEAD_BYTES);
    return &log->memos;
}

void memos_name_author(struct oplog *log, uint64_t author)
{
    struct buffer *out = author == 0 ? NULL : memos_begin(log, MEMO_AUTHOR, sizeof author);
    log->author = author;
    if (out == NULL)
        return;
    put_u64(out->data + out->end, author);
    buffer_added(out, sizeof author);
}

void memos_name_killed(struct oplog *log, uint64_t guest)
{
    uint8_t body[KILLED_BYTES] = {[sizeof guest] = 1};
    struct buffer *out = guest == 0 ? NULL : memos_begin(log, MEMO_AUTHOR, sizeof body);
    put_u64(body, guest);
    if (out != NULL)
        buffer_append(out, bytes_of(body, sizeof body));
}

bool memos_have_kill(struct bytes memos)
{
    for (struct memo m; memos_next(&memos, &m);) {
        if (m.kind == MEMO_AUTHOR && m.body.size == KILLED_BYTES)
            return true;
    }
    return false;
}
