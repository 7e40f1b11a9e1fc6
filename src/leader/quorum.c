/* Which sets of voters may decide. */
#include "kv/leader/voting.h"

void quorum_count(struct headcount *t, const struct vote *v)
{
    bool is_blank = (v->answer.flags & VOTE_BLANK) != 0 && v->needs == 0;
    t->blank += is_blank;
    t->intact += !is_blank;
}

/* Rule 7. A quorum must share an intact node with every earlier majority. If it has all nodes, it has all that is left. If
 * most nodes are blank, the cluster is new, or has lost more than any rule could keep. */
bool quorum_is_reached(const struct election *e, struct headcount t)
{
    uint32_t majority = e->voters / 2 + 1, all = t.intact + t.blank;
    return all >= majority &&
           (t.intact > e->voters - majority || all >= e->voters || t.blank >= majority);
}

struct vote *quorum_vote_of(const struct member *m, struct moment now)
{
    if (!election_hears(m->sender, now))
        return NULL;
    struct vote *v = &m->sender->vote;
    return v->answer.number != 0 && (v->answer.flags & VOTE_COUNTS) != 0 ? v : NULL;
}

uint64_t quorum_value(const struct mesh *mesh, struct moment now,
                      uint64_t (*value_of)(const struct vote *v))
{
    const struct election *e = &mesh->election;
    const struct vote *sorted[MEMBERS_MAX];
    struct headcount t = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct vote *v = quorum_vote_of(mesh->members.list[i], now);
        if (v == NULL)
            continue;
        uint32_t at = count++;
        for (; at > 0 && value_of(sorted[at - 1]) < value_of(v); at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = v;
    }
    uint64_t value = e->own.answer.number == 0 ? 0 : value_of(&e->own);
    quorum_count(&t, &e->own);
    for (uint32_t i = 0; !quorum_is_reached(e, t); i++) {
        if (i == count)
            return 0;
        quorum_count(&t, sorted[i]);
        value = value_of(sorted[i]) < value ? value_of(sorted[i]) : value;
    }
    return value;
}
