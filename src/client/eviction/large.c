/* Counts the copies of a large value, and compares them with the limits of the nodes. */
#include "kv/client/large.h"

#include "kv/client/bulk.h"
#include "kv/client/clients.h"
#include "kv/client/evict.h"
#include "kv/client/keys.h"
#include "kv/client/session.h"
#include "kv/data/replica.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

#include <inttypes.h>

/* Stays free for the other clients, and for what the kernel charges to the container. */
#define LARGE_SPARE_BYTES (UINT64_C(16) << 20)

/* Beside the request: the store, and the journal. Without a disk, the second copy is that of a reply or a backup. */
#define LARGE_COPIES 2u

/* For a smaller change of a string, asking the kernel would be much of the cost. */
#define LARGE_PATCH_BYTES (64u << 10)

/* The copy of an argument in Lua. */
#define LARGE_SCRIPT_COPIES 1u

/* --- the process ----------------------------------------------------------------------------- */

static bool large_fits_limit(const struct clients *clients, uint64_t bytes, uint64_t limit_bytes)
{
    const struct node_host *host = &clients->host;
    return host->has_room == nullptr ||
           host->has_room(host->owner, bytes + LARGE_SPARE_BYTES, limit_bytes);
}

bool large_has_room(const struct clients *clients, uint64_t bytes)
{
    return large_fits_limit(clients, bytes, clients->mesh->settings.process_bytes);
}

static bool large_refuse(struct command_call *call, uint64_t value_bytes, uint64_t wanted_bytes)
{
    struct replica *r = call->replica;
    bulk_count_refusal(call);
    notice_warn_once(&r->notices, call->now.mono_ms, "large value",
                     "refused a value of %" PRIu64 " bytes: it needs %" PRIu64
                     " bytes of free memory; give the nodes or their containers more",
                     value_bytes, wanted_bytes);
    reply_coded_error(call->reply, "OOM",
                      "a value of %" PRIu64 " bytes needs %" PRIu64
                      " bytes of free memory, which a node does not have",
                      value_bytes, wanted_bytes);
    return false;
}

bool large_admits_copies(struct command_call *call, uint64_t value_bytes, unsigned copies)
{
    bool fits = value_bytes <= LARGE_VALUE_BYTES
                    ? bulk_fits_scratch(call->clients, copies * value_bytes)
                    : large_has_room(call->clients, copies * value_bytes);
    return fits || large_refuse(call, value_bytes, copies * value_bytes);
}

/* The log adds one copy, and a follower gathers the entry in another. Outside the log, the backlog adds one, and so does each link. */
static unsigned large_copies_of_write(const struct command_call *call)
{
    if (!call->replica->has_peers)
        return LARGE_COPIES;
    return LARGE_COPIES + 1 +
           (call->session->of_leader_port ? 1 : mesh_linked_count(call->clients->mesh));
}

static bool large_ask_everywhere(struct command_call *call, uint64_t value_bytes,
                                 unsigned more_copies)
{
    uint64_t wanted = (large_copies_of_write(call) + more_copies) * value_bytes;
    return large_fits_limit(call->clients, wanted,
                            bulk_lowest_process_limit(call->clients->mesh)) ||
           large_refuse(call, value_bytes, wanted);
}

static bool large_admits_everywhere(struct command_call *call, uint64_t value_bytes,
                                    unsigned more_copies)
{
    if (value_bytes <= BULK_SMALL_BYTES)
        return true;
    if (value_bytes > LARGE_VALUE_BYTES)
        return large_ask_everywhere(call, value_bytes, more_copies);
    struct bulk b = {
        .records = 1, .record_bytes = value_bytes, .added_bytes = (1 + more_copies) * value_bytes};
    return bulk_admits(call, &b, "split the value among several keys");
}

bool large_admits_write(struct command_call *call, uint64_t value_bytes)
{
    if (value_bytes > LARGE_VALUE_BYTES && bulk_is_admitted(call) &&
        value_bytes <= large_words_bytes(call))
        return true;
    return large_admits_everywhere(call, value_bytes, 0);
}

bool large_admits_rewrite(struct command_call *call, uint64_t value_bytes)
{
    return large_admits_everywhere(call, value_bytes, 1);
}

bool large_admits_patch(struct command_call *call, uint64_t string_bytes, uint64_t patch_bytes)
{
    if (string_bytes <= LARGE_VALUE_BYTES || patch_bytes <= LARGE_PATCH_BYTES)
        return large_admits_rewrite(call, patch_bytes);
    return large_ask_everywhere(call, patch_bytes, 1);
}

/* --- the data -------------------------------------------------------------------------------- */

/* Returns the memory of the call's first key, which the value may replace. */
static uint64_t large_replaced_bytes(const struct command_call *call)
{
    struct record old;
    struct keys keys = keys_of_call(call);
    size_t at = keys_next(&keys);
    if (at == 0 || !command_look(call, call->words[at], &old))
        return 0;
    return store_key_bytes(call->replica->store, &old);
}

bool large_admits_data(struct command_call *call, uint64_t value_bytes)
{
    const char *peer;
    if (value_bytes <= LARGE_VALUE_BYTES || call->in_exec ||
        eviction_can_hold(call->replica, evict_lowest_limit(call->clients->mesh, &peer),
                          value_bytes, large_replaced_bytes(call)))
        return true;
    command_refuse_memory(call, value_bytes);
    return false;
}

/* --- requests -------------------------------------------------------------------------------- */

/* A script may write once its arguments are in Lua, and then no limit stops it. */
bool large_admits_call(struct command_call *call)
{
    const struct command *c = call->command;
    uint64_t bytes = large_words_bytes(call);
    bool is_script = command_runs_script(c);
    bool grows = (c->flags & COMMAND_GROWS) != 0 || (is_script && pause_counts_as_write(call));
    if (grows && !large_admits_data(call, bytes))
        return false;
    if (grows || (c->flags & COMMAND_PUBLISHES) != 0)
        return large_admits_everywhere(call, bytes, is_script ? LARGE_SCRIPT_COPIES : 0);
    return large_admits_copies(call, bytes, LARGE_COPIES);
}
