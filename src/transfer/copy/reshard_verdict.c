#include "reshard_verdict.h"

static bool exists(struct fingerprint f)
{
    return f.hash != 0;
}

static bool same(struct fingerprint a, struct fingerprint b)
{
    return a.hash == b.hash && a.expires_ms == b.expires_ms;
}

static void expire(struct reshard_key *k, uint64_t now_ms)
{
    struct fingerprint *all[] = {&k->on_old, &k->on_new, &k->note.copied, &k->note.replaced};
    for (unsigned i = 0; i < sizeof all / sizeof all[0]; i++) {
        if (all[i]->expires_ms != 0 && all[i]->expires_ms <= now_ms)
            *all[i] = (struct fingerprint){0};
    }
}

static bool new_has_changed(const struct reshard_key *k)
{
    if (k->note.state == NOTE_NONE)
        return exists(k->on_new) && !same(k->on_new, k->on_old);
    return !same(k->on_new, k->note.copied) &&
           !(k->note.state == NOTE_SENT && same(k->on_new, k->note.replaced));
}

static enum reshard_verdict judge_without_old(const struct reshard_key *k, enum reshard_step step)
{
    if (k->note.state == NOTE_NONE)
        return VERDICT_LEAVE;
    if (k->note.state == NOTE_RELEASED || !exists(k->on_new))
        return VERDICT_FORGET;
    if (!new_has_changed(k))
        return VERDICT_WITHDRAW;
    bool has_expired = !exists(k->note.copied);
    return has_expired || step == RESHARD_KEEP_NEW ? VERDICT_FORGET : VERDICT_BOTH_CHANGED;
}

enum reshard_verdict reshard_judge(struct reshard_key key, enum reshard_step step, uint64_t now_ms)
{
    expire(&key, now_ms);
    if (!exists(key.on_old))
        return judge_without_old(&key, step);
    bool old_is_noted = same(key.on_old, key.note.copied);
    if (key.note.state == NOTE_RELEASED && old_is_noted)
        return step == RESHARD_COPY ? VERDICT_LEAVE : VERDICT_RELEASE;
    /* Before the comparison: after one INCR on each shard, the copies are equal, and both are wrong. */
    if (new_has_changed(&key)) {
        if (step == RESHARD_KEEP_NEW)
            return VERDICT_RELEASE;
        return old_is_noted ? VERDICT_NEW_CHANGED : VERDICT_BOTH_CHANGED;
    }
    if (!same(key.on_old, key.on_new))
        return VERDICT_SEND;
    if (step != RESHARD_COPY)
        return VERDICT_RELEASE;
    return key.note.state == NOTE_COPIED ? VERDICT_LEAVE : VERDICT_CONFIRM;
}

enum reshard_verdict reshard_judge_leftover(struct reshard_key key, uint64_t now_ms)
{
    expire(&key, now_ms);
    return key.note.state == NOTE_RELEASED || new_has_changed(&key) ? VERDICT_NEW_CHANGED
                                                                    : VERDICT_WITHDRAW;
}
