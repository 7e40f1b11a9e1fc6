/* Collects the memos of the entry that is being written. */
#include "kv/data/memos.h"

struct buffer *memos_begin(struct oplog *log, enum memo_kind kind, size_t body_bytes)
{
    size_t size = MEMO_HEAD_BYTES + body_bytes;
    bool fits = !log->lacks_memos && buffer_size(&log->memos) + size <= MEMOS_BYTES_MAX;
    uint8_t *at = fits ? buffer_reserve(&log->memos, size) : nullptr;
    if (at == nullptr) {
        log->lacks_memos = true;
        return nullptr;
    }
    at[0] = (uint8_t)kind;
    put_u32(at + 1, (uint32_t)body_bytes);
    buffer_added(&log->memos, MEMO_HEAD_BYTES);
    return &log->memos;
}

void memos_name_author(struct oplog *log, uint64_t author)
{
    struct buffer *out = author == 0 ? nullptr : memos_begin(log, MEMO_AUTHOR, sizeof author);
    log->author = author;
    if (out == nullptr)
        return;
    put_u64(out->data + out->end, author);
    buffer_added(out, sizeof author);
}
