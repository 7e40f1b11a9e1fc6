/* Sends a resumed subscriber the messages that the log has after its position. */
#include "memo_index.h"

#include "kv/base/hash.h"
#include "kv/client/events.h"
#include "kv/client/pubsub.h"
#include "kv/data/replica_log.h"
#include "kv/leader/bypass.h"
#include "kv/peer/mesh.h"

#include <stdlib.h>

/* --- events that are not in the log ---------------------------------------------------------- */

static bool ends_with_text(struct bytes name, const char *end)
{
    size_t size = strlen(end);
    return name.size >= size && memcmp(name.data + name.size - size, end, size) == 0;
}

/* Looks only at the plain bytes with which a pattern begins. */
static bool may_match_prefix(struct bytes pattern, const char *prefix)
{
    for (size_t i = 0; i < pattern.size && prefix[i] != 0; i++) {
        uint8_t byte = pattern.data[i];
        if (byte != (uint8_t)prefix[i])
            return byte == '*' || byte == '?' || byte == '[' || byte == '\\';
    }
    return true;
}

static bool may_hear_removals(const struct topic *topic)
{
    struct bytes name = topic_name(topic);
    if (topic->kind == TOPIC_PATTERN)
        return may_match_prefix(name, PUBSUB_KEYSPACE) || may_match_prefix(name, PUBSUB_KEYEVENT);
    return pubsub_begins_with(name, PUBSUB_KEYSPACE) ||
           (pubsub_begins_with(name, PUBSUB_KEYEVENT) &&
            (ends_with_text(name, "expired") || ends_with_text(name, ":evicted") ||
             ends_with_text(name, ":del")));
}

/* Each node finds expired keys at its own time, and evicts outside the log. So such an event could be lost, or come twice. */
static bool removes_outside_log(const struct clients *clients, struct moment now)
{
    const struct replica *r = clients->replica;
    uint64_t expired_ms = clients->logged.expired_mono_ms;
    return (expired_ms != 0 && now.mono_ms - expired_ms < replica_resume_ms(r)) ||
           ((clients->events & EVENT_EXPIRED) != 0 && store_has_expiring(r->store)) ||
           ((clients->events & EVENT_EVICTED) != 0 && eviction_is_on(&r->config));
}

static bool may_miss_removals(const struct session *s, struct moment now)
{
    if (!removes_outside_log(s->clients, now))
        return false;
    for (enum topic_kind kind = TOPIC_CHANNEL; kind <= TOPIC_PATTERN; kind++) {
        const struct subscription *at = nullptr;
        for (const struct topic *t; (t = pubsub_next(s, kind, &at)) != nullptr;) {
            if (may_hear_removals(t))
                return true;
        }
    }
    return false;
}

/* --- messages in the log --------------------------------------------------------------------- */

struct replay {
    struct session *session;
    struct moment now;
    struct oplog_position after;
    struct buffer matches; /* struct memo_match */
};

static void collect_messages(struct replay *p, uint64_t key)
{
    struct memo_search search = memo_index_search(p->session->clients, key, p->after);
    for (struct memo_match m; memo_index_next(&search, &m);) {
        if (m.memo.kind == MEMO_MESSAGE)
            buffer_append(&p->matches, bytes_of(&m, sizeof m));
    }
}

static void collect_channels(struct replay *p, enum topic_kind kind)
{
    const struct subscription *at = nullptr;
    for (const struct topic *t; (t = pubsub_next(p->session, kind, &at)) != nullptr;)
        collect_messages(p, hash_key(topic_name(t)) | 1);
}

/* The log is one buffer. */
static int compare_matches(const void *a, const void *b)
{
    const uint8_t *first = ((const struct memo_match *)a)->memo.body.data;
    const uint8_t *second = ((const struct memo_match *)b)->memo.body.data;
    return first < second ? -1 : first > second;
}

/* False if the subscriber needs a text that the log lacks. */
static bool replay_message(struct replay *p, uint64_t term, struct bytes body)
{
    struct session *s = p->session;
    struct logged_message about;
    struct message m;
    if (!logged_messages_read(body, &m, &about))
        return false;
    if (!oplog_is_before(p->after, (struct oplog_position){term, about.stamp}))
        return true;
    size_t before = buffer_size(&s->out);
    pubsub_repeat(s, p->now, &m);
    s->clients->receipts.work +=
        pubsub_count(s, TOPIC_PATTERN) + (buffer_size(&s->out) - before) / MEMO_INDEX_WORK_BYTES;
    return !s->failed && (!about.lacks_text || buffer_size(&s->out) == before);
}

static bool replay_sealed(struct replay *p)
{
    if (pubsub_count(p->session, TOPIC_PATTERN) > 0) {
        collect_messages(p, MEMO_INDEX_MESSAGES);
    } else {
        collect_channels(p, TOPIC_CHANNEL);
        collect_channels(p, TOPIC_SHARD);
    }
    struct memo_match *all = (void *)p->matches.data;
    size_t count = buffer_size(&p->matches) / sizeof *all;
    bool is_whole = !buffer_failed(&p->matches);
    if (count > 1)
        qsort(all, count, sizeof *all, compare_matches);
    for (size_t i = 0; is_whole && i < count; i++) {
        if (i == 0 || compare_matches(&all[i - 1], &all[i]) != 0) /* channels can share a chain */
            is_whole = replay_message(p, all[i].term, all[i].memo.body);
    }
    return is_whole;
}

static bool replay_unsealed(struct replay *p)
{
    struct clients *clients = p->session->clients;
    const struct oplog *log = &clients->replica->log;
    struct bytes rest = buffer_bytes(&log->memos);
    bool is_whole = !log->lacks_memos;
    for (struct memo m; is_whole && memos_next(&rest, &m); clients->receipts.work++) {
        if (m.kind == MEMO_MESSAGE)
            is_whole = replay_message(p, log->term, m.body);
        else if (m.kind == MEMO_GAP)
            is_whole = !oplog_is_before(p->after, logged_messages_read_gap(m.body, log->term));
    }
    return is_whole;
}

static void end_absence(const struct session *s)
{
    for (enum topic_kind kind = TOPIC_CHANNEL; kind <= TOPIC_SHARD; kind++) {
        const struct subscription *at = nullptr;
        for (const struct topic *t; (t = pubsub_next(s, kind, &at)) != nullptr;)
            absent_subscribers_subtract(s->clients->mesh, t);
    }
}

enum obstacle receipts_resume(struct session *s, struct moment now,
                              const struct receipts_found *found)
{
    struct replay p = {.session = s, .now = now, .after = found->point.position};
    bool is_bypassed = bypass_may_follow(s->clients->mesh, p.after);
    s->route->receipts.may_lack_publish = is_bypassed;
    if (!pubsub_is_subscribed(s))
        return OBSTACLE_NONE;
    end_absence(s);
    if (is_bypassed || s->clients->mesh->election.hides_tail || may_miss_removals(s, now) ||
        memo_index_cover(s->clients, p.after) != OBSTACLE_NONE)
        return OBSTACLE_MESSAGE;
    buffer_init(&p.matches, s->clients->replica->allocator);
    bool is_whole = replay_sealed(&p) && replay_unsealed(&p);
    buffer_close(&p.matches);
    return is_whole ? OBSTACLE_NONE : OBSTACLE_MESSAGE;
}
