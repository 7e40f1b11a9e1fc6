#include "hallmarks.h"

#include "info_text.h"

static void take_cluster_id(struct hallmarks *h, struct bytes fields)
{
    if (!fields_is(fields, "cluster_id", "-"))
        info_text_copy(fields_text(fields, "cluster_id"), h->cluster_id, sizeof h->cluster_id);
}

struct hallmarks hallmarks_of_cluster(struct bytes info)
{
    struct hallmarks h = {};
    info_text_copy(fields_text(info, "cluster"), h.cluster, sizeof h.cluster);
    info_text_copy(fields_text(info, "realm"), h.realm, sizeof h.realm);
    /* A node that has started empty, or was just upgraded, draws an id. It takes that of its cluster when they meet. */
    if (fields_is(info, "reaches_majority", "1") && !fields_is(info, "state", "joining"))
        take_cluster_id(&h, info);
    return h;
}

struct hallmarks hallmarks_of_member(struct bytes member)
{
    struct hallmarks h = {};
    info_text_copy(fields_text(member, "member"), h.name, sizeof h.name);
    if (fields_is(member, "state", "up"))
        take_cluster_id(&h, member);
    return h;
}

static bool shows_expected(struct bytes info, const char *field, const char *expected)
{
    return expected[0] == '\0' || fields_is(info, field, expected);
}

static bool are_equal_if_known(const char *a, const char *b)
{
    return a[0] == '\0' || b[0] == '\0' || strcmp(a, b) == 0;
}

/* A copy of a disk has the id of the original, so an equal id does not make up for another name or realm. */
bool hallmarks_match(const struct hallmarks *expected, struct bytes info)
{
    const struct hallmarks found = hallmarks_of_cluster(info);
    const struct bytes run_id = fields_text(info, "run_id"), run = bytes_text(expected->run_id);
    if (!shows_expected(info, "name", expected->name) ||
        !shows_expected(info, "entrance", expected->entrance) ||
        !shows_expected(info, "cluster", expected->cluster) ||
        !shows_expected(info, "shard", expected->shard))
        return false;
    if (run.size > 0)
        return run_id.size >= run.size && bytes_equal(bytes_of(run_id.data, run.size), run);
    return are_equal_if_known(expected->cluster_id, found.cluster_id) &&
           (expected->needs_equal_realm ? strcmp(expected->realm, found.realm) == 0
                                        : are_equal_if_known(expected->realm, found.realm));
}
