/* Notes requests for a dump.rdb, and applies the rules of `save`. */
#include "kv/client/rdb_saves.h"

#include "kv/data/replica.h"

uint64_t rdb_saves_ask_rewrite(struct rdb_saves *s, struct moment now, struct oplog_position needed)
{
    if (s->name == nullptr)
        return 0;
    if (s->wanted == s->begun || oplog_is_before(s->needed, needed))
        s->needed = needed;
    s->wanted = s->begun + 1;
    s->wanted_mono_ms = now.mono_ms;
    return s->wanted;
}

uint64_t rdb_saves_ask(struct rdb_saves *s, struct moment now, struct oplog_position needed)
{
    s->dump_wanted = rdb_saves_ask_rewrite(s, now, needed);
    return s->dump_wanted;
}

void rdb_saves_note_failure(struct rdb_saves *s, struct moment now)
{
    if (s->name == nullptr || s->ended < s->wanted)
        return;
    s->dump_wanted = s->ended = s->begun = ++s->wanted;
    s->dump_has_failed = true;
    s->ended_mono_ms = now.mono_ms;
}

uint64_t rdb_saves_changes(const struct rdb_saves *s, const struct replica *r)
{
    return r->changed_records - s->saved_records + s->may_be_old;
}

static bool take_number(struct bytes *rules, uint64_t *number)
{
    return bytes_parse_u64(bytes_take_word(rules), number);
}

bool rdb_saves_are_rules(struct bytes text)
{
    uint64_t seconds, changes;
    bool is_valid = text.size < RDB_SAVES_RULES_BYTES;
    while (is_valid && text.size > 0)
        is_valid = take_number(&text, &seconds) && take_number(&text, &changes);
    return is_valid;
}

bool rdb_saves_is_due(const struct rdb_saves *s, const struct replica *r, struct moment now)
{
    struct bytes rules = bytes_text(s->rules);
    uint64_t seconds, changes;
    uint64_t passed_ms =
        now.mono_ms - (s->ended_mono_ms == 0 ? r->started.mono_ms : s->ended_mono_ms);
    if (s->wanted > s->ended || (s->dump_has_failed && passed_ms < RDB_SAVES_RETRY_MS))
        return false;
    while (take_number(&rules, &seconds) && take_number(&rules, &changes)) {
        if (passed_ms / 1000 >= seconds && rdb_saves_changes(s, r) >= changes)
            return true;
    }
    return false;
}
