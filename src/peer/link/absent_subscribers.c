/* Keeps the topics of the last leader while its subscribers resume. */
#include "kv/peer/absent_subscribers.h"

#include "kv/data/replica_log.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

/* Returns NULL if there is no room. The caller gives a new topic its clients. */
static struct topic *absent_topic(struct absent_subscribers *a, const struct topic *like)
{
    if (a->topics.bytes >= TOPICS_BYTES_MAX)
        return topics_find(&a->topics, like->kind, topic_name(like));
    return topics_add(&a->topics, like->kind, topic_name(like));
}

/* No sum: the subscribers of the leader before the last one may be the same. */
static void absent_at_least(struct absent_subscribers *a, const struct topic *theirs)
{
    struct topic *topic = absent_topic(a, theirs);
    if (topic != nullptr && topic->clients < theirs->clients)
        topic->clients = theirs->clients;
}

void absent_subscribers_take(const struct link *l)
{
    if (l == nullptr || l->role != LINK_RECEIVER || l->member == nullptr)
        return;
    const struct election *e = &l->mesh->election;
    struct absent_subscribers *a = &l->mesh->absent;
    if (l->member != e->leader || a->change == e->changes)
        return;
    a->member = l->member;
    a->change = e->changes;
    a->until_mono_ms = 0;
    for (uint32_t kind = 0; kind < TOPIC_KINDS; kind++) {
        for (const struct topic *t = l->topics.all[kind]; t != nullptr; t = t->hh.next)
            absent_at_least(a, t);
    }
}

void absent_subscribers_note_more(const struct link *l, const struct topic *topic)
{
    if (l->member == l->mesh->absent.member && l->member != l->mesh->election.leader)
        absent_at_least(&l->mesh->absent, topic);
}

void absent_subscribers_add(struct mesh *mesh, const struct topic *topic)
{
    struct topic *absent = absent_topic(&mesh->absent, topic);
    mesh->absent.until_mono_ms = 0;
    if (absent != nullptr)
        absent->clients++;
}

void absent_subscribers_subtract(struct mesh *mesh, const struct topic *topic)
{
    struct topic *absent = topics_find(&mesh->absent.topics, topic->kind, topic_name(topic));
    if (absent == nullptr)
        return;
    if (absent->clients > 1)
        absent->clients--;
    else
        topics_remove(&mesh->absent.topics, absent);
}

void absent_subscribers_tick(struct mesh *mesh, struct moment now)
{
    struct absent_subscribers *a = &mesh->absent;
    if (mesh->election.leader == nullptr || a->until_mono_ms == 0)
        a->until_mono_ms = now.mono_ms + replica_resume_ms(mesh->replica);
    if (now.mono_ms < a->until_mono_ms)
        return;
    topics_close(&a->topics);
    a->member = nullptr;
    a->change = 0;
}
