/* What --reshard does with one key. */
#include "unit.h"

#include "../../src/transfer/copy/reshard_verdict.h"

#define NOW_MS 1000

static const struct fingerprint MISSING = {0}, X = {1, 0}, Y = {2, 0}, Z = {3, 0};
static const struct fingerprint X_UNTIL_LATER = {1, NOW_MS + 1}, X_UNTIL_NOW = {1, NOW_MS};

static struct reshard_key key_of(struct fingerprint on_old, struct fingerprint on_new,
                                 enum note_state state, struct fingerprint copied)
{
    return (struct reshard_key){on_old, on_new, {.state = state, .copied = copied}};
}

static enum reshard_verdict finish(struct fingerprint on_old, struct fingerprint on_new,
                                   enum note_state state, struct fingerprint copied)
{
    return reshard_judge(key_of(on_old, on_new, state, copied), RESHARD_FINISH, NOW_MS);
}

TEST(reshard_releases_only_what_the_new_shard_has_got)
{
    const struct fingerprint all[] = {MISSING, X, Y, X_UNTIL_LATER};
    for (unsigned i = 0; i < 4 * 4 * 4 * 4; i++) {
        unsigned on_old = i % 4, on_new = i / 4 % 4, copied = i / 16 % 4;
        enum note_state noted = i / 64;
        struct reshard_key key = key_of(all[on_old], all[on_new], noted, all[copied]);
        assert_int_not_equal(reshard_judge(key, RESHARD_COPY, NOW_MS), VERDICT_RELEASE);
        if (reshard_judge(key, RESHARD_FINISH, NOW_MS) == VERDICT_RELEASE)
            assert_true(on_old == on_new || (noted == NOTE_RELEASED && on_old == copied));
    }
}

TEST(reshard_follows_a_write_on_the_old_shard)
{
    assert_int_equal(finish(Y, X, NOTE_COPIED, X), VERDICT_SEND);
    assert_int_equal(finish(X_UNTIL_LATER, X, NOTE_COPIED, X), VERDICT_SEND);
    assert_int_equal(finish(MISSING, X, NOTE_COPIED, X), VERDICT_WITHDRAW);
}

TEST(reshard_never_undoes_a_write_on_the_new_shard)
{
    assert_int_equal(finish(X, Y, NOTE_COPIED, X), VERDICT_NEW_CHANGED);
    assert_int_equal(finish(X, MISSING, NOTE_COPIED, X), VERDICT_NEW_CHANGED);
    assert_int_equal(finish(X, Y, NOTE_NONE, MISSING), VERDICT_BOTH_CHANGED);
    assert_int_equal(finish(Z, Y, NOTE_COPIED, X), VERDICT_BOTH_CHANGED);
    assert_int_equal(finish(Y, Y, NOTE_COPIED, X), VERDICT_BOTH_CHANGED);
    assert_int_equal(finish(MISSING, Y, NOTE_COPIED, X), VERDICT_BOTH_CHANGED);
}

TEST(reshard_takes_neither_its_own_delete_nor_a_failed_copy_for_a_client)
{
    assert_int_equal(finish(MISSING, X, NOTE_RELEASED, X), VERDICT_FORGET);
    assert_int_equal(finish(X, MISSING, NOTE_SENT, X), VERDICT_SEND);
}

TEST(reshard_takes_no_expiry_for_a_client)
{
    assert_int_equal(finish(X_UNTIL_NOW, MISSING, NOTE_COPIED, X_UNTIL_NOW), VERDICT_FORGET);
    assert_int_equal(finish(MISSING, X_UNTIL_NOW, NOTE_COPIED, X_UNTIL_NOW), VERDICT_FORGET);
    assert_int_equal(finish(X, MISSING, NOTE_COPIED, X_UNTIL_NOW), VERDICT_SEND);
    assert_int_equal(finish(MISSING, X, NOTE_COPIED, X_UNTIL_NOW), VERDICT_FORGET);
}

TEST(reshard_calls_off_only_a_copy_that_is_not_needed)
{
    assert_int_equal(reshard_judge_leftover(key_of(MISSING, X, NOTE_COPIED, X), NOW_MS),
                     VERDICT_WITHDRAW);
    assert_int_equal(reshard_judge_leftover(key_of(MISSING, Y, NOTE_COPIED, X), NOW_MS),
                     VERDICT_NEW_CHANGED);
    assert_int_equal(reshard_judge_leftover(key_of(MISSING, X, NOTE_RELEASED, X), NOW_MS),
                     VERDICT_NEW_CHANGED);
}
