/* Decides what --reshard does with one key. No I/O.
 *
 * Two copies that differ do not show which one a client has changed. So the new shard keeps a *note* for each key that it
 * has got: what was copied. The notes are all the state of a move, so any run can continue an interrupted one. */
#ifndef KV_TRANSFER_COPY_RESHARD_VERDICT_H
#define KV_TRANSFER_COPY_RESHARD_VERDICT_H

#include <stdbool.h>
#include <stdint.h>

/* What a key holds. All zero = the key does not exist. */
struct fingerprint {
    uint64_t hash; /* of the reply to DUMP; not 0 */
    uint64_t expires_ms; /* 0 = never */
};

enum note_state {
    NOTE_NONE,
    NOTE_SENT, /* RESTORE can have failed: the new shard has `copied` or `replaced` */
    NOTE_COPIED, /* both shards had `copied` */
    NOTE_RELEASED /* the old shard may lose `copied`, so a missing key there is no client's delete */
};

struct reshard_note {
    enum note_state state;
    struct fingerprint copied, replaced;
};

struct reshard_key {
    struct fingerprint on_old, on_new;
    struct reshard_note note;
};

enum reshard_step {
    RESHARD_COPY, /* deletes nothing on the old shards */
    RESHARD_FINISH,
    RESHARD_KEEP_NEW /* as RESHARD_FINISH, but deletes the old copy even if the new one has changed */
};

enum reshard_verdict {
    VERDICT_LEAVE,
    VERDICT_SEND, /* write the key to the new shard, with NOTE_SENT */
    VERDICT_CONFIRM, /* write NOTE_COPIED */
    VERDICT_RELEASE, /* write NOTE_RELEASED; then delete the old copy; then delete the note */
    VERDICT_WITHDRAW, /* delete the new copy and the note */
    VERDICT_FORGET, /* delete the note */
    VERDICT_NEW_CHANGED, /* keep both copies, and report the key */
    VERDICT_BOTH_CHANGED
};

/* now_ms: the later of the two shards' clocks, read after the key. What has expired by then counts as missing. */
enum reshard_verdict reshard_judge(struct reshard_key key, enum reshard_step step, uint64_t now_ms);

/* For a key with a note of a move to another map, which has no `on_old`. Returns VERDICT_WITHDRAW if the copy is certainly
 * not needed, and otherwise VERDICT_NEW_CHANGED. */
enum reshard_verdict reshard_judge_leftover(struct reshard_key key, uint64_t now_ms);

#endif
