#include "current.h"

#include "download.h"
#include "info_text.h"
#include "observers.h"

#include "kv/client/shard_text.h"

#include <inttypes.h>
#include <stdlib.h>

enum currency { IS_CURRENT, IS_CUT_OFF, IS_BEHIND, IS_UNPROVEN };

/* A node that was frozen or cut off has its links back long before it has the writes that it has missed. TRANSFER CONFIRM
 * waits for those that its peers have now, so later writes cannot hold it up. But it needs a right, and working disks.
 * node: after tool_look(). Afterwards, it has newer fields, or has failed. */
static enum currency fetch_from_peers(struct tool *t, struct remote *node)
{
    if (!tool_has_all_writes(node))
        return IS_CUT_OFF;
    if (remote_number(node, "peers_linked") == 0)
        return IS_CURRENT;
    if (observers_disk_fails(node)) {
        struct observation said = observers_ask(t, node);
        return said.count > 0 && !said.shows_lag ? IS_CURRENT : IS_BEHIND;
    }
    node->io.timeout_s *= DOWNLOAD_PATIENCE;
    remote_run(node, "TRANSFER CONFIRM");
    /* If rename-command has removed it, only the links can tell. */
    bool is_current = node->status == 0 || remote_refused_with(node, "ERR unknown");
    bool lacks_right = remote_refused_with(node, "NOPERM");
    if (remote_refused_with(node, ""))
        node->status = 0;
    remote_query(node, "INFO everything");
    if (is_current || node->status != 0)
        return is_current ? IS_CURRENT : IS_CUT_OFF;
    struct observation said = observers_ask(t, node);
    if (!lacks_right && !said.has_failing_disk)
        return IS_CUT_OFF;
    return said.shows_lag ? IS_BEHIND : IS_CURRENT;
}

/* A node may come or go during the wait, so the majority must be sound both before and after it. */
static enum currency catch_up(struct tool *t, struct remote *node)
{
    bool had_lost = tool_majority_lost_data(node);
    enum currency currency = fetch_from_peers(t, node);
    return currency == IS_CURRENT && (had_lost || tool_majority_lost_data(node)) ? IS_UNPROVEN
                                                                                 : currency;
}

/* For a user that may not run INFO. If it may not run TRANSFER CONFIRM either, nothing speaks against the node. */
static enum currency catch_up_without_info(struct tool *t)
{
    struct remote r;
    tool_connect(t, t->node, &r);
    r.io.timeout_s *= DOWNLOAD_PATIENCE;
    remote_ask(&r, "TRANSFER CONFIRM", 0, nullptr);
    bool has_lost = bytes_equal(remote_read(&r, '+').text, bytes_text("OK majority_lost_data"));
    bool is_cut_off = r.status != 0 && !remote_refused_with(&r, "NOPERM") &&
                      !remote_refused_with(&r, "ERR unknown");
    remote_close(&r);
    return is_cut_off ? IS_CUT_OFF : has_lost ? IS_UNPROVEN : IS_CURRENT;
}

/* --- another node ----------------------------------------------------------------------------- */

/* Looks for a line that begins "name=NAME address=ADDRESS" with either of the two. */
static bool lists_peer(struct bytes peers, struct bytes name, const char *address)
{
    while (peers.size > 0) {
        struct bytes line = bytes_take_until(&peers, '\n');
        struct bytes its_name = bytes_take_word(&line), its_address = bytes_take_word(&line);
        if (bytes_equal(bytes_take_until(&its_name, '='), bytes_text("name")) &&
            bytes_equal(bytes_take_until(&its_address, '='), bytes_text("address")) &&
            (bytes_equal(its_name, name) || bytes_equal(its_address, bytes_text(address))))
            return true;
    }
    return false;
}

/* What is known of the cluster of a node that cannot be used. KV_NODES may also list other shards, whose nodes can have
 * the same names. */
struct kin {
    char shard[SHARD_NAME_BYTES + 1];
    const struct buffer *peers; /* the reply to PEERS; NULL = the node does not answer */
};

static void copy_shard_name(const struct remote *node, char name[SHARD_NAME_BYTES + 1])
{
    info_text_copy(remote_field(node, "shard"), name, SHARD_NAME_BYTES + 1);
}

/* Other shards can have nodes of the same name, so only the address proves that `node` is a peer of `r`. */
static bool has_member_at(struct remote *r, const struct tool_node *node)
{
    char address[UPSTREAM_TEXT_BYTES];
    bool is_localhost = strncmp(node->address, "localhost:", strlen("localhost:")) == 0;
    snprintf(address, sizeof address, "127.0.0.1%s", strrchr(node->address, ':'));
    struct upstream_reply peers = remote_try(r, "PEERS");
    while (peers.kind == '$' && peers.text.size > 0) {
        struct bytes line = bytes_take_until(&peers.text, '\n');
        struct bytes its = info_text_word(line, "address");
        if (info_text_word(line, "run_id").size > 0 &&
            !info_text_word_is(line, "state", "forgotten") &&
            (bytes_equal(its, bytes_text(node->address)) ||
             (is_localhost && bytes_equal(its, bytes_text(address)))))
            return true;
    }
    return false;
}

static bool is_on_this_machine(const struct tool_node *node)
{
    struct bytes address = bytes_text(node->address), host = bytes_take_until(&address, ':');
    return bytes_equal(host, bytes_text("localhost")) || strncmp(node->address, "127.", 4) == 0 ||
           strncmp(node->address, "[::1]", 5) == 0;
}

bool current_ask_others_for_shard(struct tool *t, char shard[SHARD_NAME_BYTES + 1])
{
    bool has_shards = false, is_disputed = false;
    for (size_t i = 0; i < t->node_count; i++) {
        const struct tool_node *node = &t->nodes[i];
        struct remote r;
        if (node == t->node)
            continue;
        if (tool_look(t, node, &r) == 0 && remote_field(&r, "shard").size > 0) {
            char its[SHARD_NAME_BYTES + 1];
            copy_shard_name(&r, its);
            has_shards = true;
            /* On another machine, a loopback address means another node. */
            if ((is_on_this_machine(node) || !is_on_this_machine(t->node)) &&
                has_member_at(&r, t->node)) {
                is_disputed = is_disputed || (shard[0] != '\0' && strcmp(shard, its) != 0);
                memcpy(shard, its, sizeof its);
            }
        }
        remote_close(&r);
    }
    return !has_shards || (shard[0] != '\0' && !is_disputed);
}

static bool can_stand_in(const struct kin *k, const struct tool_node *node, const struct remote *r)
{
    return tool_has_all_writes(r) && remote_number(r, "peers_linked") > 0 &&
           bytes_equal(remote_field(r, "shard"), bytes_text(k->shard)) &&
           (k->peers == nullptr ||
            lists_peer(buffer_bytes(k->peers), remote_field(r, "name"), node->address));
}

/* Takes a current node. If there is none, a node whose majority has lost data is still better than one without a majority. */
static void choose_stand_in(struct tool *t, const struct kin *k, struct current *c)
{
    const struct tool_node *first = t->node;
    const char *why = c->is_behind || c->majority_lost_data ? "may lack writes"
                      : c->is_stale                         ? "is cut off, or still joins"
                                                            : "does not answer";
    for (size_t i = 0; i < t->node_count && (t->node == first || c->is_stale); i++) {
        const struct tool_node *node = &t->nodes[i];
        struct remote r;
        if (node == first)
            continue;
        bool may_serve = tool_look(t, node, &r) == 0 && can_stand_in(k, node, &r);
        enum currency currency = may_serve ? catch_up(t, &r) : IS_CUT_OFF;
        if (currency == IS_CURRENT || (currency == IS_UNPROVEN && !c->majority_lost_data)) {
            *c = (struct current){.is_stale = currency == IS_UNPROVEN,
                                  .majority_lost_data = currency == IS_UNPROVEN,
                                  .is_empty = remote_field_is(&r, "keys", "0")};
            t->node = node;
        }
        remote_close(&r);
    }
    if (t->node != first)
        tool_say("%s %s; reading from %s", first->name, why, t->node->name);
}

struct current current_choose_node(struct tool *t)
{
    struct remote r;
    struct kin k = {};
    bool answers = tool_look(t, t->node, &r) == 0;
    copy_shard_name(&r, k.shard);
    /* If a node refuses for another reason, the tool gets its own answer. */
    bool is_down = remote_is_busy(&r) || (!answers && !remote_refused_with(&r, ""));
    enum currency currency = answers                             ? catch_up(t, &r)
                             : remote_refused_with(&r, "NOPERM") ? catch_up_without_info(t)
                                                                 : IS_CURRENT;
    struct current c = {.is_stale = currency != IS_CURRENT,
                        .is_behind = currency == IS_BEHIND,
                        .majority_lost_data = currency == IS_UNPROVEN};
    c.is_empty = answers && remote_field_is(&r, "keys", "0");
    if (c.is_stale) {
        remote_close(&r); /* it may still be waiting */
        tool_connect(t, t->node, &r);
        remote_query(&r, "PEERS");
        k.peers = &r.info;
    }
    if (t->named == nullptr && is_down && !current_ask_others_for_shard(t, k.shard))
        tool_say(
            "%s does not answer, and its shard is unknown, because no shard or several have a peer "
            "at %s. Name a node of the shard that you want with -n NODE.",
            t->node->name, t->node->address);
    else if (t->named == nullptr && (answers ? c.is_stale : is_down))
        choose_stand_in(t, &k, &c);
    remote_close(&r);
    return c;
}

/* --- shards ----------------------------------------------------------------------------------- */

/* After the version, each shard has a line with its name and nodes. With only --cluster-enabled, it has no nodes. */
static uint32_t count_shards_with_nodes(struct bytes map)
{
    uint32_t count = 0;
    bytes_take_until(&map, '\n');
    for (struct bytes line; (line = bytes_take_until(&map, '\n')).size > 0;) {
        bytes_take_word(&line);
        count += bytes_take_word(&line).size > 0;
    }
    return count;
}

/* With only --cluster-enabled, a node stores no map. */
static bool has_all_slots(struct tool *t)
{
    struct remote r;
    tool_connect(t, t->node, &r);
    remote_query(&r, "TRANSFER STATUS");
    bool has_all = r.status == 0 && remote_field_is(&r, "all_slots", "yes");
    remote_close(&r);
    return has_all;
}

/* The caller closes `r`, which has the failure if the node does not tell. */
static struct current_shard ask_for_shard(struct tool *t, struct remote *r)
{
    struct current_shard s = {};
    if (tool_look(t, t->node, r) == 0)
        copy_shard_name(r, s.name);
    if (s.name[0] == '\0')
        return s;
    download_map(r);
    if (r->status == 0) {
        s.count = count_shards_with_nodes(buffer_bytes(&r->info));
        if (s.count == 0)
            s.name[0] = '\0';
    } else if (remote_refused_with(r, "NOPERM") && has_all_slots(t)) {
        s.name[0] = '\0';
        r->status = 0;
    }
    return s;
}

struct current_shard current_find_shard(struct tool *t)
{
    struct remote r;
    struct current_shard s = ask_for_shard(t, &r);
    remote_close(&r);
    return s;
}

bool current_find_slots(struct tool *t, uint8_t slots[SHARD_SLOTS])
{
    struct remote r;
    struct current_shard s = ask_for_shard(t, &r);
    struct shard_map *map = s.count > 0 ? calloc(1, sizeof *map) : nullptr;
    struct bytes text = buffer_bytes(&r.info);
    bool is_known = map != nullptr && shard_text_take_map(&text, map);
    uint32_t own = is_known ? shard_map_index(map, bytes_text(s.name)) : 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        slots[slot] = !is_known || map->owners[slot] == own;
    free(map);
    remote_close(&r);
    return memchr(slots, 0, SHARD_SLOTS) != nullptr;
}

int current_require_shard(struct tool *t, bool insists, struct current_shard *s)
{
    struct remote r;
    int status = 0;
    *s = ask_for_shard(t, &r);
    if (r.status != 0 && (insists || s->name[0] != '\0' || !remote_refused_with(&r, "")))
        status = tool_complain(t, t->node, &r);
    remote_close(&r);
    return status;
}
