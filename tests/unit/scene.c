/* Writes the frames of the election by hand. leader/requests.c and leader/entries.c have their formats. */
#include "scene.h"

#include "kv/base/hash.h"

static void point_at_node(struct scene *s)
{
    s->mesh = &s->node->node->mesh;
    s->election = &s->mesh->election;
    s->replica = s->mesh->replica;
    s->log = &s->replica->log;
}

struct scene scene_of(void **state, uint32_t node)
{
    struct pair *p = *state;
    struct scene s = {.pair = p, .index = node, .node = &p->nodes[node]};
    if (s.node->disk == nullptr)
        pair_add_disks(p);
    for (uint32_t i = 0; i < p->size; i++) /* for the file of the last bypass */
        p->nodes[i].disk->disk.create_now = memory_disk_create_now;
    pair_start_with_leader(p);
    for (uint32_t i = 0; i < p->size; i++) {
        for (uint32_t k = 0; k < i; k++)
            pair_cut(p, i, k);
    }
    point_at_node(&s);
    s.start = s.log->now.end;
    assert_false(oplog_has_tail(s.log));
    return s;
}

struct scene scene_with_everysec(void **state, uint32_t node)
{
    struct pair *p = *state;
    pair_add_disks(p);
    p->nodes[node].storage.sync = STORAGE_SYNC_EVERYSEC;
    return scene_of(state, node);
}

static void withdraw_other_bids(struct scene *s, uint32_t bidder)
{
    for (uint32_t i = 0; i < s->pair->size; i++) {
        if (i != s->index && i != bidder)
            scene_request(s, i, (struct vote_request){});
    }
}

struct scene scene_of_candidate(void **state)
{
    struct scene s = scene_of(state, B);
    withdraw_other_bids(&s, B);
    return s;
}

void scene_settle(struct scene *s)
{
    s->is_busy = false;
    s->election->due = true;
    node_turn(s->node->node, pair_now(s->pair, s->index)); /* as in the shell: before any output */
    for (int i = 0; i < 4; i++) /* a turn in which nothing moves can still prepare the next one */
        pair_settle(s->pair);
}

void scene_start(struct scene *s)
{
    pair_start(s->pair, s->index);
    point_at_node(s);
    scene_settle(s);
}

void scene_fail_disk(struct scene *s)
{
    s->node->disk->dials.write_error_one_in = 1;
    s->log->is_unnoted = true; /* so that the node has something to write */
    scene_settle(s);
    scene_settle(s);
    assert_true(s->replica->outbox.blocked);
}

void scene_silence(struct scene *s, uint32_t peer)
{
    uint64_t heard_ms = s->pair->now.mono_ms - s->replica->config.leader_timeout_ms;
    scene_link_to(s, peer)->heard_mono_ms = scene_link_from(s, peer)->heard_mono_ms = heard_ms;
    scene_settle(s);
}

void scene_replace(struct scene *s, uint32_t peer)
{
    scene_link_to(s, peer)->profile.identity.id += 2;
    s->election->quorum.is_stale = true;
    scene_settle(s);
}

uint64_t scene_term(const struct scene *s, uint32_t terms)
{
    return s->start.term + ((uint64_t)terms << OPLOG_RANDOM_BITS);
}

struct oplog_position scene_at(const struct scene *s, uint32_t terms, uint32_t stamps)
{
    return (struct oplog_position){scene_term(s, terms), s->start.stamp + stamps};
}

bool scene_leads(const struct scene *s)
{
    return election_is_leader(s->election);
}

struct visitor *scene_ask(struct scene *s, const char *request)
{
    struct visitor *v = visitor_new(s->pair, s->index);
    assert_string_equal(visitor_ask(v, request), "");
    return v;
}

bool scene_shows(struct scene *s, const char *key)
{
    char line[64];
    snprintf(line, sizeof line, "EXISTS %s", key);
    const char *reply = pair_command(s->pair, s->index, line);
    if (strcmp(reply, "1") == 0)
        return true;
    assert_string_equal(reply, "0");
    return false;
}

/* --- frames --- */

static struct buffer new_payload(struct scene *s)
{
    struct buffer payload;
    buffer_init(&payload, &s->pair->wire_allocator);
    return payload;
}

static void put_position(struct buffer *out, struct oplog_position at)
{
    frame_put_u64(out, at.term);
    frame_put_u64(out, at.stamp);
}

/* payload: taken. */
static void deliver(struct scene *s, struct link *l, link_handler *handler, struct buffer *payload)
{
    struct frame_reader reader = {.rest = buffer_bytes(payload)};
    l->heard_mono_ms = s->pair->now.mono_ms;
    handler(l, pair_now(s->pair, s->index), &reader);
    buffer_close(payload);
    if (reader.failed)
        link_fail(l, "it sent a malformed frame");
    if (!s->is_busy)
        scene_settle(s);
}

/* --- the peers as voters --- */

struct link *scene_link_to(const struct scene *s, uint32_t peer)
{
    return pair_link(s->pair, s->index, peer, LINK_SENDER);
}

struct vote_answer scene_next_vote(const struct scene *s, uint32_t peer)
{
    const struct vote *v = &scene_link_to(s, peer)->vote;
    struct vote_answer a = v->answer;
    a.round = v->told.round;
    a.number = a.number != 0 ? a.number : 100;
    a.flags &= ~(VOTE_FOLLOWS | VOTE_REPORTS);
    a.flags |= v->told.term > a.promised ? VOTE_PROMISES : 0;
    a.promised = stamp_greater(a.promised, v->told.term);
    return a;
}

void scene_send_vote(struct scene *s, uint32_t peer, struct vote_answer a)
{
    struct buffer out = new_payload(s);
    frame_put_u64(&out, a.round);
    frame_put_u64(&out, a.number);
    frame_put_u64(&out, a.promised);
    frame_put_u64(&out, a.kept);
    put_position(&out, a.merged);
    frame_put_u16(&out, (uint16_t)a.flags);
    if ((a.flags & VOTE_REPORTS) != 0) {
        frame_put_u64(&out, s->led_ms);
        vector_encode(&s->pair->nodes[peer].node->replica.vector, &out);
        put_position(&out, s->bypass);
    }
    deliver(s, scene_link_to(s, peer), link_on_vote, &out);
}

void scene_vote(struct scene *s, uint32_t peer)
{
    scene_send_vote(s, peer, scene_next_vote(s, peer));
}

void scene_vote_with(struct scene *s, uint32_t peer, unsigned flags)
{
    struct vote_answer a = scene_next_vote(s, peer);
    a.flags = flags;
    scene_send_vote(s, peer, a);
}

void scene_acknowledge(struct scene *s, uint32_t peer)
{
    struct vote_answer a = scene_next_vote(s, peer);
    a.kept = s->log->now.end.stamp;
    scene_send_vote(s, peer, a);
}

void scene_report(struct scene *s, uint32_t peer)
{
    scene_vote_with(s, peer, scene_next_vote(s, peer).flags | VOTE_REPORTS);
}

void scene_elect(struct scene *s, uint32_t peer)
{
    scene_vote(s, peer);
    scene_report(s, peer);
    scene_vote(s, peer);
}

/* --- the peers as candidates and leaders --- */

struct link *scene_link_from(const struct scene *s, uint32_t peer)
{
    return pair_link(s->pair, s->index, peer, LINK_RECEIVER);
}

struct vote_answer scene_answer_to(const struct scene *s, uint32_t peer)
{
    return scene_link_from(s, peer)->candidacy.told;
}

struct vote_answer scene_request(struct scene *s, uint32_t peer, struct vote_request q)
{
    struct link *l = scene_link_from(s, peer);
    struct buffer out = new_payload(s);
    frame_put_u64(&out, l->candidacy.request.round + 1);
    frame_put_u64(&out, q.term);
    put_position(&out, q.merged);
    frame_put_u64(&out, q.commits);
    frame_put_u64(&out, q.wall_ms);
    const unsigned reach = q.is_stuck ? CANDIDATE_REACH_STUCK : 0;
    frame_put_u16(&out, (uint16_t)(q.flags | reach << CANDIDATE_REACH_SHIFT));
    frame_put_u32(&out, UINT32_MAX); /* the best rank */
    frame_put_u16(&out, q.healthy_voters);
    put_position(&out, s->bypass);
    deliver(s, l, link_on_candidate, &out);
    return scene_answer_to(s, peer);
}

struct vote_answer scene_campaign(struct scene *s, uint32_t peer, uint64_t term)
{
    struct vote_request q = {.term = term, .merged = s->start, .flags = CANDIDATE_ABLE};
    withdraw_other_bids(s, peer);
    return scene_request(s, peer, q);
}

struct vote_answer scene_lead(struct scene *s, uint32_t peer, uint64_t term,
                              struct oplog_position committed)
{
    struct vote_request q = {.term = term, .merged = committed, .flags = CANDIDATE_LEADS};
    withdraw_other_bids(s, peer);
    return scene_request(s, peer, q);
}

/* --- entries --- */

static void put_entry(struct buffer *out, const struct scene_entry *e)
{
    uint8_t body[ROSTER_BYTES_MAX];
    size_t size = 0;
    if (e->key != nullptr) {
        struct record rec = {
            .key = bytes_text(e->key), .value = bytes_text("v"), .origin = e->at.term};
        for (rec.stamp = e->at.stamp - e->earlier_writes; rec.stamp <= e->at.stamp; rec.stamp++) {
            assert_true(size + record_bytes(&rec) <= sizeof body);
            record_encode(&rec, body + size);
            size += record_bytes(&rec);
        }
    } else {
        size = roster_encode(e->roster, body);
    }
    put_position(out, e->after);
    put_position(out, e->at);
    frame_put_u64(out, size | (uint64_t)(e->key == nullptr) << 63);
    buffer_append(out, bytes_of(body, size - e->missing_bytes));
}

void scene_send_entry(struct scene *s, struct link *l, struct scene_entry e)
{
    struct buffer out = new_payload(s);
    bool is_report = l->role == LINK_SENDER;
    uint64_t term = is_report ? l->vote.told.term : l->candidacy.request.term;
    uint64_t vote = is_report ? l->vote.answer.number : s->election->number;
    frame_put_u64(&out, hash_mix(term, e.vote != 0 ? e.vote : vote) | 1);
    frame_put_u16(&out, e.begins_flow);
    put_entry(&out, &e);
    deliver(s, l, link_on_entries, &out);
}

void scene_send_write(struct scene *s, struct link *l, struct oplog_position after,
                      struct oplog_position at, const char *key)
{
    scene_send_entry(s, l, (struct scene_entry){.after = after, .at = at, .key = key});
}

void scene_send_voters(struct scene *s, struct link *l, struct oplog_position after,
                       struct oplog_position at, const struct roster *roster)
{
    scene_send_entry(s, l, (struct scene_entry){.after = after, .at = at, .roster = roster});
}

void scene_append(struct scene *s, uint32_t peer, struct oplog_position at, const char *key)
{
    scene_send_write(s, scene_link_from(s, peer), s->log->now.end, at, key);
}
