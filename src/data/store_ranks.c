/* Ranks: the members of sorted sets once more, in the order of their scores.
 *
 * They are in the same tree, behind the members. The name of a rank is the score and then the member; its stamp is
 * the oldest `since` of the member. So whatever ends the member, ends the rank, too. */
#include "store_merge.h"

#include "kv/data/score.h"

#include <errno.h>

/* Where a member is ranked, and since when. */
struct rank {
    uint64_t score, since;
};

/* Returns the rank of a member without what began before `since`. Its since is UINT64_MAX if nothing is left. */
static struct rank rank_from(const struct cell *c, uint64_t since)
{
    bool own = c->stamp != 0 && c->since >= since;
    struct rank rank = {.since = own ? c->since : UINT64_MAX};
    if (!c->counted) {
        rank.score = score_read_order(c->value);
        return rank;
    }
    rank.score =
        score_order(tally_score(c->value, own ? tally_base(c->value) : bytes_of(NULL, 0), since));
    for (unsigned i = 0; i < tally_count(c->value); i++) {
        uint64_t begun = tally_share(c->value, i).since;
        if (begun >= since && begun < rank.since)
            rank.since = begun;
    }
    return rank;
}

static bool find_rank(struct merge *m, uint64_t score, struct bytes member, struct tree_place *at)
{
    struct target target = target_of_rank(score, member);
    tree_find(&m->tree, &target, at);
    return at->found;
}

static int add_rank(struct merge *m, struct rank rank, struct bytes member)
{
    struct tree_place at;
    struct target target = target_of_rank(rank.score, member);
    struct cell c = {.name = {NULL, SCORE_BYTES + member.size},
                     .stamp = rank.since,
                     .since = rank.since,
                     .kind = RECORD_RANK};
    tree_find(&m->tree, &target, &at);
    CHECK(!at.found);
    uint8_t *cell = tree_put(&m->tree, &target, &at, cell_bytes(&c));
    if (cell == NULL)
        return -ENOMEM;
    uint8_t *name = cell + cell_head(cell_flags(&c));
    put_u64(name, __builtin_bswap64(rank.score));
    if (member.size > 0)
        memcpy(name + SCORE_BYTES, member.data, member.size);
    c.name.data = name;
    cell_write(&c, cell);
    tree_written(&m->tree, &at, target.order, &SUM_EMPTY);
    return 0;
}

static void note_since(struct merge *m, struct rank rank, struct bytes member)
{
    struct tree_place at;
    CHECK(find_rank(m, rank.score, member, &at));
    struct sum before = cell_sum(tree_cell(&at), NULL);
    uint8_t *cell = at.page->cells + at.offset;
    put_u64(cell + cell_stamp_at(cell[0]), rank.since);
    tree_written(&m->tree, &at, part_order_of(RECORD_RANK, rank.score), &before);
}

int store_rank_add(struct merge *m, const struct cell *member)
{
    return add_rank(m, rank_from(member, 0), member->name);
}

void store_rank_correct(struct merge *m, const struct cell *member)
{
    note_since(m, rank_from(member, 0), member->name);
}

void store_rank_remove(struct merge *m, uint64_t score, struct bytes member)
{
    struct tree_place at;
    CHECK(find_rank(m, score, member, &at));
    tree_remove(&m->tree, &at);
}

/* --- before a trim ------------------------------------------------------------------------- */

/* Gives the member the rank that it has after the trim. Returns 0 or -ENOMEM. */
static int rank_anew(struct merge *m, struct bytes member, struct rank before, struct rank after)
{
    struct buffer *name = &m->store->tally; /* the one in the tree will move */
    if (after.score == before.score) {
        note_since(m, after, member);
        return 0;
    }
    buffer_truncate(name, 0);
    buffer_append(name, member);
    if (!buffer_failed(name))
        return add_rank(m, after, buffer_bytes(name));
    buffer_close(name);
    return -ENOMEM;
}

static void rank_as_before(struct merge *m, struct bytes member, struct rank before,
                           struct rank after)
{
    struct tree_place at;
    if (after.score == before.score)
        note_since(m, before, member);
    else if (find_rank(m, after.score, member, &at))
        tree_remove(&m->tree, &at);
}

/* Visits the members of which a trim leaves only some increments. It reads no other pages than the trim does, so an
 * EXPIRE, which trims nothing, reads none. */
static int change_ranks(struct merge *m, uint64_t since, bool trims)
{
    if (m->tree.root == NULL || tree_greatest_kind(m->tree.root) != RECORD_RANK)
        return 0;
    uint64_t i = tree_rank_from(&m->tree, part_order_of(RECORD_SCORE, 0));
    struct tree_place at;
    struct cell c;
    for (bool in_page = false; in_page || tree_find_mixed(&m->tree, since, &i, &at); i++) {
        cell_read(tree_cell(&at), &c);
        if (c.kind == RECORD_RANK)
            break;
        struct rank before = rank_from(&c, 0), after = rank_from(&c, since);
        if (before.since == after.since || after.since == UINT64_MAX) {
            in_page = at.slot + 1u < at.page->node.count && tree_next(&at);
            continue;
        }
        in_page = false; /* the member keeps its place, but its page may be replaced */
        if (!trims)
            rank_as_before(m, c.name, before, after);
        else if (rank_anew(m, c.name, before, after) != 0)
            return -ENOMEM;
    }
    return 0;
}

int store_ranks_prepare(struct merge *m, uint64_t since)
{
    int error = change_ranks(m, since, true);
    if (error != 0)
        store_ranks_keep(m, since);
    return error;
}

void store_ranks_keep(struct merge *m, uint64_t since)
{
    change_ranks(m, since, false);
}
