#include "pull.h"

#include "../shards/fanout_backup.h"
#include "../shared/download.h"
#include "../shared/observers.h"

#include <errno.h>

/* A node answers COUNT also while it refuses writes, but not while it waits for a disk that hangs. */
static bool pull_is_served(struct remote *r)
{
    if (r->status != 0)
        return false;
    remote_query(r, "INFO everything");
    if (r->status == 0 && observers_disk_fails(r) && remote_field_is(r, "state", "readonly"))
        return true;
    if (remote_refused_with(r, "")) /* the user of a backup need not have the right */
        r->status = 0;
    return remote_run(r, "COUNT");
}

int pull_prepare(struct tool *t, struct pull *p)
{
    struct remote r;
    if (p->of_all_shards)
        return 0;
    p->current = current_choose_node(t);
    tool_connect(t, t->node, &r);
    int status = pull_is_served(&r) ? 0 : tool_complain(t, t->node, &r);
    remote_close(&r);
    if (status == 0 && p->current.is_behind)
        tool_warn(t,
                  "%s lags, or its disk fails, so it may lack writes of other nodes (%s status "
                  "shows more)",
                  t->node->name, t->cli);
    else if (status == 0 && p->current.majority_lost_data)
        tool_warn(t, "%s " TOOL_MAJORITY_LOST_DATA " (%s status shows which nodes are up)",
                  t->node->name, t->cli);
    else if (status == 0 && p->current.is_stale)
        tool_warn(t,
                  "%s does not reach a majority of the nodes, so it may lack their writes (%s "
                  "status shows which nodes are up)",
                  t->node->name, t->cli);
    return status;
}

static int pull_from_node(struct tool *t, struct pull *p, FILE *out)
{
    struct remote r;
    int status = 0;
    tool_connect(t, t->node, &r);
    switch (download_backup(&r, out)) {
    case DOWNLOAD_WHOLE:
        break;
    case DOWNLOAD_REFUSED:
        status = tool_complain(t, t->node, &r);
        break;
    case DOWNLOAD_BROKEN:
    case DOWNLOAD_SILENT:
        status = tool_fail(t, STATUS_CONNECT, "the backup of %s was not complete: %s",
                           t->node->name, r.io.reason);
        break;
    case DOWNLOAD_UNWRITTEN:
        p->write_error = errno;
        status = STATUS_FAILED;
        break;
    }
    remote_close(&r);
    return status;
}

static int pull_from_shards(struct tool *t, struct pull *p, FILE *out)
{
    struct fanout_backup b = {.tool = t,
                              .out = out,
                              .keys_before = p->keys_before,
                              .takes_lost_shards = p->takes_lost_shards};
    int status = fanout_join_backups(&b, &t->steps);
    p->strays = b.strays;
    p->shrunk_shards = b.shrunk_shards;
    p->write_error = b.write_error;
    if (b.temporary_error != 0)
        tool_cannot_copy(t, "the backup of a shard", b.temporary_error, "");
    if (tool_go_ahead(t) != 0)
        tool_fail(t, status, "the backup of all shards was not complete");
    return status;
}

int pull_backup(struct tool *t, struct pull *p, FILE *out)
{
    return p->of_all_shards ? pull_from_shards(t, p, out) : pull_from_node(t, p, out);
}
