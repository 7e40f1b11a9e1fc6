#include "story.h"

#include "kv/base/list.h"
#include "kv/client/shard_text.h"
#include "kv/data/cluster_records.h"
#include "kv/data/deadlines.h"
#include "kv/data/replica.h"
#include "kv/tools/when.h"

#include <stdio.h>

/* A journal does not say when its node has dropped the tombstone of a part, so a queue would fill the memory with them.
 * They only have to outlast the repeats of a record. */
#define STORY_TOMBSTONES_BYTES (2u << 20)

#define STORY_FREE_PAGES 256u

/* The line for a piece of a shorter string shows the whole string. */
#define STORY_SHORT_BYTES (PIECE_BYTES / 4)

/* --- the state to bring back ------------------------------------------------------------------ */

static void story_note_change(struct story *s, uint64_t ms)
{
    s->changes++;
    s->changed_ms = ms;
    s->has_expired = false;
    s->latest.ended_ms = ms < s->latest.ended_ms ? ms : s->latest.ended_ms;
}

/* last_ms: a rewind to any time from the state's first recovery point up to this one gives the state. */
static void story_end_state(struct story *s, uint64_t last_ms)
{
    struct story_state *state = &s->latest;
    if (!state->can_return || last_ms < state->first_ms)
        return;
    state->is_local = state->ended_ms <= state->first_ms;
    state->rewind_ms = state->is_local              ? state->first_ms
                       : state->ended_ms <= last_ms ? state->ended_ms - 1
                                                    : last_ms;
    s->earlier = *state;
}

static void story_take_point(struct story *s, uint64_t ms)
{
    struct viewer today = s->viewer;
    if (s->latest.changes == s->changes)
        return;
    story_end_state(s, ms - 1);
    today.now_ms = stamp_greater(today.now_ms, s->present_ms);
    s->latest =
        (struct story_state){.can_return = !s->is_away && sight_of_key(&today).type != nullptr,
                             .changes = s->changes,
                             .begun_ms = s->changed_ms,
                             .ended_ms = UINT64_MAX,
                             .first_ms = ms};
}

/* No recovery point follows the last changes. */
static void story_end_span(struct story *s)
{
    if (s->latest.changes != s->changes)
        story_end_state(s, s->latest.first_ms);
}

/* --- lines ------------------------------------------------------------------------------------ */

static struct buffer *story_add_change(struct story *s, uint64_t ms, const char *text)
{
    struct buffer *line = &log_lines_add(&s->lines, ms)->text;
    story_note_change(s, ms);
    buffer_append_text(line, text);
    return line;
}

static void story_tell_expiry(const struct story *s, const char *before, struct buffer *line)
{
    if (s->seen.expires_ms != 0)
        buffer_printf(line, "%sexpires at %s", before,
                      when_text(s->seen.expires_ms, (char[WHEN_TEXT_BYTES]){}));
}

/* A text that does not fit into the memory only leaves the line shorter. */
static void story_tell_difference(struct story *s, const struct record *of, struct buffer *line)
{
    struct buffer text;
    if (buffer_size(&s->replaced) == 0 || buffer_failed(&s->replaced))
        return;
    buffer_init(&text, s->allocator);
    sight_copy_text(&s->viewer, of, &text);
    if (!buffer_failed(&text))
        sight_describe_difference(", where", buffer_bytes(&s->replaced), buffer_bytes(&text), line);
    buffer_close(&text);
}

/* An item that comes or goes replaces nothing, so it is compared with the one shown before it. */
static void story_tell_item(struct story *s, const struct record *of, bool is_gone,
                            struct buffer *line)
{
    struct buffer text;
    buffer_init(&text, s->allocator);
    if (is_gone)
        buffer_append(&text, buffer_bytes(&s->replaced));
    else
        sight_copy_text(&s->viewer, of, &text);
    if (!buffer_failed(&text))
        sight_describe_likeness(RECORD_ITEM, buffer_bytes(&text), &s->last_cut, line);
    buffer_close(&text);
}

static void story_tell_whole(struct story *s, struct buffer *line)
{
    sight_describe(&s->viewer, &s->last_cut, line);
    story_tell_difference(s, &(struct record){.kind = RECORD_KEY}, line);
    story_tell_expiry(s, "; ", line);
}

/* An expiry writes no record. */
static void story_pass_time(struct story *s, uint64_t until_ms)
{
    struct viewer *v = &s->viewer;
    const struct record key = {.key = v->key, .database = v->database};
    while (s->seen.type != nullptr && !s->is_away) {
        uint64_t ms = s->seen.type->kind == RECORD_FIELD
                          ? store_next_deadline(v->store, &key, v->now_ms)
                          : UINT64_MAX;
        ms = s->seen.expires_ms != 0 && s->seen.expires_ms < ms ? s->seen.expires_ms : ms;
        if (ms > until_ms || ms <= v->now_ms)
            break;
        const struct viewer before = *v;
        const uint64_t size = s->seen.size;
        v->now_ms = ms;
        s->seen = sight_of_key(v);
        if (s->seen.type != nullptr && s->seen.size == size)
            continue;
        struct log_line *line = log_lines_add(&s->lines, ms);
        line->is_dated = s->has_expired = true;
        if (s->seen.type == nullptr) {
            buffer_append_text(&line->text, "expired");
            break;
        }
        sight_describe_size(&(struct key_sight){.type = s->seen.type, .size = size - s->seen.size},
                            &line->text);
        buffer_append_text(&line->text, " expired");
        sight_describe_due(&before, ms, &s->last_cut, &line->text);
    }
    v->now_ms = stamp_greater(v->now_ms, until_ms);
}

/* Returns false if clients see no change of the part. */
static bool story_tell_part(struct story *s, const struct record *rec, const struct part_sight *old)
{
    const uint64_t ms = stamp_wall_ms(rec->stamp);
    struct part_sight new;
    sight_of_part(&s->viewer, rec, &new);
    if (new.exists == old->exists &&new.digest == old->digest &&new.deadline_ms == old->deadline_ms)
        return false;
    if (!new.exists && !record_kinds[rec->kind].is_element)
        return false;
    const bool is_piece = rec->kind == RECORD_PIECE;
    if (rec->kind == RECORD_REGISTERS || (is_piece && s->seen.size < STORY_SHORT_BYTES)) {
        story_note_change(s, ms);
        story_tell_whole(s, is_piece ? &log_lines_add(&s->lines, ms)->text
                                     : log_lines_add_total(&s->lines, ms));
        return true;
    }
    const char *verb = is_piece ? "wrote" : !new.exists ? "removed" : old->exists ? "set" : "added";
    struct buffer *line = log_lines_add_element(&s->lines, ms, verb, &s->seen);
    story_note_change(s, ms);
    if (line != nullptr && is_piece) {
        sight_describe_piece(rec, old, &new, line);
    } else if (line != nullptr) {
        sight_describe_part(rec, new.exists ? &new : old, !new.exists, line);
        if (rec->kind == RECORD_ITEM && old->exists != new.exists)
            story_tell_item(s, rec, !new.exists, line);
        else
            story_tell_difference(s, rec, line);
        if (type_of_kind(rec->kind)->has_names)
            sight_describe_likeness(rec->kind, rec->part, &s->last_cut, line);
    }
    return true;
}

static void story_tell_key(struct story *s, const struct record *rec, const struct key_sight *old)
{
    const uint64_t ms = stamp_wall_ms(rec->stamp);
    const struct key_sight *new = &s->seen;
    if (new->type == nullptr && old->type != nullptr)
        story_add_change(s, ms,
                         rec->flush                ? "flushed"
                         : record_is_eviction(rec) ? "evicted"
                                                   : "deleted");
    else if (new->type != old->type || new->size != old->size || new->digest != old->digest)
        story_tell_whole(s, story_add_change(s, ms, ""));
    else if (new->expires_ms != old->expires_ms)
        story_tell_expiry(s, "",
                          story_add_change(s, ms, new->expires_ms == 0 ? "no longer expires" : ""));
}

/* --- records ---------------------------------------------------------------------------------- */

static void story_keep_tombstone(struct story *s, const struct record *rec)
{
    struct record oldest;
    uint8_t *at = buffer_reserve(&s->tombstones, record_bytes(rec));
    s->has_failed |= at == nullptr;
    if (at == nullptr)
        return;
    record_encode(rec, at);
    buffer_added(&s->tombstones, record_bytes(rec));
    while (buffer_size(&s->tombstones) > STORY_TOMBSTONES_BYTES) {
        const int64_t size = record_read(&oldest, buffer_bytes(&s->tombstones));
        s->has_failed |= size <= 0 || store_drop(s->viewer.store, &oldest) != 0;
        if (s->has_failed)
            return;
        buffer_consume(&s->tombstones, (size_t)size);
    }
}

static void story_merge(struct story *s, const struct record *rec)
{
    s->has_failed |= replica_replay(s->viewer.store, rec) < 0;
    if (rec->tombstone && rec->kind != RECORD_KEY && !rec->drop)
        story_keep_tombstone(s, rec);
    if (store_has_removed(s->viewer.store))
        store_free_removed(s->viewer.store, STORY_FREE_PAGES);
}

static void story_take_write(struct story *s, const struct record *rec)
{
    const bool names_part = rec->kind != RECORD_KEY && rec->kind != RECORD_COUNT &&
                            rec->kind != RECORD_EXPIRY && rec->kind != RECORD_XSTATE;
    struct part_sight part;
    story_pass_time(s, rewind_time_ms(s->watcher.rewind, rec->stamp));
    if (rec->drop && rec->kind == RECORD_KEY) /* it has the stamp of the expiry's write */
        story_pass_time(s, rec->expires_ms);
    const struct key_sight old = s->seen;
    if (names_part)
        sight_of_part(&s->viewer, rec, &part);
    const bool has_text = rec->kind == RECORD_PIECE ? old.size < STORY_SHORT_BYTES
                                                    : names_part || rec->kind == RECORD_KEY;
    if (has_text && (!rec->tombstone || rec->kind == RECORD_ITEM))
        sight_copy_text(&s->viewer, rec, &s->replaced);
    story_merge(s, rec);
    s->seen = sight_of_key(&s->viewer);
    if (!s->is_away && !(names_part && story_tell_part(s, rec, &part)))
        story_tell_key(s, rec, &old);
    buffer_close(&s->replaced);
}

/* --- slots ------------------------------------------------------------------------------------ */

static bool story_slot_is_away(const struct story *s)
{
    const char *own = s->watcher.rewind->shard;
    return s->owner[0] != '\0' && own[0] != '\0' && strcmp(own, s->owner) != 0;
}

/* A move copies the key before the slot changes its owner, and deletes the original afterwards. Clients see neither. */
static void story_take_map(struct story *s, const struct record *rec)
{
    struct shard_map *map = allocator_alloc(s->allocator, sizeof *map);
    struct bytes text = rec->value;
    s->has_failed |= map == nullptr;
    if (map != nullptr && shard_text_take_map(&text, map))
        snprintf(s->owner, sizeof s->owner, "%s",
                 map->shards[map->owners[shard_slot_of(s->viewer.key)]].name);
    allocator_free(s->allocator, map);
    if (s->reads_base || story_slot_is_away(s) == s->is_away)
        return;
    const uint64_t ms = stamp_wall_ms(rec->stamp);
    story_pass_time(s, rewind_time_ms(s->watcher.rewind, rec->stamp));
    s->is_away = !s->is_away;
    s->seen = sight_of_key(&s->viewer);
    if (s->seen.type != nullptr && s->is_away)
        buffer_printf(&log_lines_add(&s->lines, ms)->text, "moved to shard %s", s->owner);
    else if (s->seen.type != nullptr)
        story_tell_whole(s, story_add_change(s, ms, "moved to this shard: "));
}

/* --- the scan --------------------------------------------------------------------------------- */

static void story_on_record(struct rewind_watcher *w, const struct record *rec)
{
    struct story *s = container_of(w, struct story, watcher);
    if (rec->kind == RECORD_CLUSTER) {
        if (bytes_equal(rec->part, bytes_text(CLUSTER_RECORD_MAP)))
            story_take_map(s, rec);
        return;
    }
    if (rec->database != s->viewer.database || s->has_failed ||
        !(rec->flush || bytes_equal(rec->key, s->viewer.key)))
        return;
    if (!s->reads_base) {
        story_take_write(s, rec);
        return;
    }
    s->base_stamp = stamp_greater(s->base_stamp, rec->flush ? 0 : rec->stamp);
    story_merge(s, rec);
}

static void story_begin_span(struct story *s)
{
    story_end_span(s);
    s->latest.can_return = false;
    s->reads_base = true;
    s->base_stamp = s->viewer.now_ms = 0;
    s->owner[0] = '\0';
    buffer_truncate(&s->tombstones, 0);
    if (s->viewer.store != nullptr)
        store_free(s->viewer.store);
    s->viewer.store = store_new(s->allocator, s->present_ms);
    s->has_failed |= s->viewer.store == nullptr;
}

static void story_take_base(struct story *s, uint64_t stamp)
{
    const bool has_existed = s->seen.type != nullptr && !s->is_away;
    const char *when = s->has_span ? "after a gap in the history: " : "when the history begins: ";
    stamp = stamp_greater(stamp, s->base_stamp);
    s->reads_base = false;
    s->has_span = true;
    s->is_away = story_slot_is_away(s);
    s->viewer.now_ms = rewind_time_ms(s->watcher.rewind, stamp);
    s->seen = sight_of_key(&s->viewer);
    if (s->seen.type != nullptr && !s->is_away)
        story_tell_whole(s, story_add_change(s, stamp_wall_ms(stamp), when));
    else if (has_existed)
        buffer_append_text(story_add_change(s, stamp_wall_ms(stamp), when), "the key is gone");
}

static void story_begin_pass(struct story *s)
{
    s->lines.count = s->changes = 0;
    buffer_close(&s->last_cut);
    s->earlier = s->latest = (struct story_state){};
    s->seen = (struct key_sight){};
    s->has_expired = s->has_span = s->is_away = false;
    s->reads_base = true;
}

static void story_end(struct story *s)
{
    const struct rewind *r = s->watcher.rewind;
    const size_t count = buffer_size(&r->spans) / sizeof(struct rewind_span);
    const struct rewind_span *spans = (const void *)buffer_bytes(&r->spans).data;
    if (count > 0 && !s->reads_base) {
        const uint64_t end_ms = spans[count - 1].newest_ms;
        story_pass_time(s, end_ms == REWIND_LATEST ? s->present_ms : end_ms);
    }
    story_end_span(s);
    s->earlier.begun_ms = rewind_time_ms(r, stamp_of_wall(s->earlier.begun_ms));
    s->earlier.rewind_ms = rewind_time_ms(r, stamp_of_wall(s->earlier.rewind_ms));
    s->on_end(s);
}

static void story_on_sight(struct rewind_watcher *w, enum rewind_sight sight, uint64_t stamp)
{
    struct story *s = container_of(w, struct story, watcher);
    if (s->has_failed)
        return;
    switch (sight) {
    case REWIND_SEES_PASS:
        story_begin_pass(s);
        break;
    case REWIND_SEES_START:
        story_begin_span(s);
        break;
    case REWIND_SEES_BASE:
        story_take_base(s, stamp);
        break;
    case REWIND_SEES_POINT:
        story_take_point(s, stamp_wall_ms(stamp));
        break;
    case REWIND_SEES_END:
        story_end(s);
        break;
    }
}

void story_init(struct story *s, struct allocator *allocator, struct bytes key, uint8_t database,
                uint64_t present_ms)
{
    memset(s, 0, sizeof *s);
    s->watcher = (struct rewind_watcher){.on_record = story_on_record, .on_sight = story_on_sight};
    s->allocator = allocator;
    s->viewer = (struct viewer){.key = key, .database = database};
    s->present_ms = present_ms;
    log_lines_init(&s->lines, allocator);
    buffer_init(&s->replaced, allocator);
    buffer_init(&s->last_cut, allocator);
    buffer_init(&s->tombstones, allocator);
}

void story_close(struct story *s)
{
    log_lines_close(&s->lines);
    buffer_close(&s->last_cut);
    buffer_close(&s->tombstones);
    if (s->viewer.store != nullptr)
        store_free(s->viewer.store);
}
