/* Memos: what an entry of the log says beside its records, so that connections can outlive their leader. They reach the followers
 * with their entry. They never enter the store, and stay out of the journal. docs/internals/files.md has their bodies.
 *
 *     offset  bytes
 *          0      1  enum memo_kind
 *          1      4  the number of bytes that follow */
#ifndef KV_DATA_MEMOS_H
#define KV_DATA_MEMOS_H

#include "kv/data/oplog.h"

#define MEMO_HEAD_BYTES 5u

/* An entry that would have more memos has none, and is not complete. */
#define MEMOS_BYTES_MAX (64u << 20)

/* Beyond this, the memos of an entry leave out the replies and the texts of messages. */
#define MEMOS_AMPLE_BYTES OPLOG_TAIL_BYTES

enum memo_kind {
    MEMO_AUTHOR = 'A', /* this guest has written or published */
    MEMO_RECEIPT = 'R', /* how far its input has run, and its replies */
    MEMO_MESSAGE = 'M',
    MEMO_GAP = 'G' /* from here on, the log lacks messages that no guest gets */
};

struct memo {
    enum memo_kind kind;
    struct bytes body; /* borrowed */
};

/* Takes the first memo from `rest`. False if it has no whole one. */
static inline bool memos_next(struct bytes *rest, struct memo *m)
{
    if (rest->size < MEMO_HEAD_BYTES || rest->size - MEMO_HEAD_BYTES < get_u32(rest->data + 1))
        return false;
    m->kind = (enum memo_kind)rest->data[0];
    m->body = bytes_of(rest->data + MEMO_HEAD_BYTES, get_u32(rest->data + 1));
    *rest = bytes_after(*rest, MEMO_HEAD_BYTES + m->body.size);
    return true;
}

/* Begins a memo in the entry that is being written. The caller appends exactly body_bytes to the returned buffer, which has room
 * for them. NULL if the entry has no room: it is then not complete. */
struct buffer *memos_begin(struct oplog *log, enum memo_kind kind, size_t body_bytes);

/* Notes whose records follow in the entry that is being written. author: 0 = no guest's. */
void memos_name_author(struct oplog *log, uint64_t author);

static inline bool memos_have_room(const struct oplog *log, size_t bytes)
{
    return buffer_size(&log->memos) + bytes <= MEMOS_AMPLE_BYTES;
}

#endif
