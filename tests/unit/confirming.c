/* Members whose confirmations are set by hand. */
#include "confirming.h"

#include "pair.h"
#include "unit.h"

void confirming_set(struct vector *v, uint64_t origin, uint64_t stamp)
{
    struct vector old = *v;
    vector_init(v, old.allocator);
    for (uint32_t i = 0; i < old.count; i++) {
        if (old.entries[i].origin != origin)
            assert_int_equal(vector_advance(v, old.entries[i].origin, old.entries[i].stamp), 0);
    }
    if (stamp != 0)
        assert_int_equal(vector_advance(v, origin, stamp), 0);
    vector_close(&old);
}

void confirming_limit(struct member *m, uint64_t origin, uint64_t stamp)
{
    confirming_set(&m->confirmed, origin, stamp);
    confirming_set(&m->awaited, origin, 0);
    confirming_set(&m->agreed, origin, 0);
}

void confirming_unlink(struct member *m)
{
    m->sender = m->receiver = nullptr;
}

void confirming_add_tail(struct confirming *t, uint64_t stamp)
{
    struct oplog *log = &t->replica->log;
    struct record rec = {.key = bytes_text("k"), .stamp = stamp, .origin = CONFIRMING_TERM};
    t->mesh->election.self.leader_port = 6379;
    log->now.promised = CONFIRMING_TERM;
    record_encode(&rec, oplog_reserve(log, record_bytes(&rec)));
    buffer_added(&log->entries, record_bytes(&rec));
    assert_int_equal(mesh_unsettled_stamp(t->mesh), stamp);
}

struct record confirming_tombstone(const struct confirming *t)
{
    return (struct record){
        .key = bytes_text("k"), .stamp = t->past, .origin = CONFIRMING_WRITER, .tombstone = true};
}

void confirming_hold(struct confirming *t, struct record rec)
{
    rec.value = rec.value.size > 0 ? rec.value : bytes_text("");
    assert_int_equal(replica_restore_record(t->replica, &rec), 0);
}

static struct member *add_member(struct confirming *t, const char *name, struct link *l)
{
    struct member *m = members_add(&t->mesh->members, bytes_text(name));
    assert_non_null(m);
    m->origin = m->run = l->origin = t->mesh->members.count;
    m->clock_ms = t->time.wall_ms;
    m->sender = m->receiver = l;
    m->format = RECORD_FORMAT;
    l->state = LINK_LIVE;
    confirming_set(&t->replica->vector, m->origin, t->now);
    return m;
}

int confirming_set_up(void **state)
{
    struct confirming *t = calloc(1, sizeof *t);
    assert_non_null(t);
    pair_set_up_1(state);
    t->pair = *state;
    t->time = t->pair->now;
    pair_start(t->pair, 0);
    t->time.wall_ms += 100000;
    t->time.mono_ms += 100000;
    t->mesh = &t->pair->nodes[0].node->mesh;
    t->replica = t->mesh->replica;
    t->replica->has_peers = true;
    t->now = clock_stamp(&t->replica->clock, t->time);
    t->past = t->now - stamp_span(60000);
    t->b = add_member(t, "b", &t->to_b);
    t->c = add_member(t, "c", &t->to_c);
    confirming_set(&t->replica->vector, t->replica->origin, t->now);
    confirming_set(&t->replica->vector, CONFIRMING_WRITER, t->now);
    confirming_set(&t->replica->vector, CONFIRMING_TERM, t->now);
    assert_int_equal(vector_copy(&t->b->confirmed, &t->replica->vector), 0);
    assert_int_equal(vector_copy(&t->c->confirmed, &t->replica->vector), 0);
    *state = t;
    return 0;
}

int confirming_tear_down(void **state)
{
    struct confirming *t = *state;
    confirming_unlink(t->b);
    confirming_unlink(t->c);
    list_init(&t->mesh->links);
    t->mesh->delta_source = nullptr;
    t->mesh->deltas_out = 0;
    pair_close(t->pair);
    free(t->pair);
    free(t);
    return 0;
}
