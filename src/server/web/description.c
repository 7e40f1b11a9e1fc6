/* Makes this node's report, and joins it with those of its peers. */
#include "kv/server/description.h"

#include "activity.h"
#include "kv/base/hash.h"
#include "kv/client/gateway_list.h"
#include "kv/client/shard_map.h"
#include "kv/commands/metrics.h"
#include "kv/peer/link.h"
#include "kv/server/assessment.h"
#include "kv/server/loop.h"
#include "kv/server/view.h"
#include "waiting.h"

#include <inttypes.h>

#define REPORT_MS          500u
#define REPORT_REFRESH_MS  30000u
#define REPORT_ACTIVITY_MS 5000u
#define REPORT_IDLE_PER_S  10u /* a node with fewer commands is idle */

/* The fields of a report, each between spaces. */
static const char REPORTED[] =
    " state version cluster_id shard shard_is_closed cluster_is_lost region keys digest clients"
    " memory_bytes used_memory_cache used_memory_noncache maxmemory_effective commands_per_second"
    " memory_percent evicted_keys"
    " request_p50_us request_p99_us peers_linked peers_expected lag_ms history_oldest_ms"
    " last_backup last_offsite_copy rotation_number rotation_step rotation_id"
    " leader leader_port leader_port_published leader_port_ready leader_nodes_reached"
    " leader_nodes_needed voters voters_state voters_count voters_may_fail is_voter safe_to_stop"
    " late rests ignored_settings problem diagnosis link gateways gateway_connections "
    "gateways_relayed"
    " gateways_refused gateway_versions only_way refused_gateway lost_gateway gateway ";

/* Health checks and heartbeats change these all the time. On an idle node, that is no news. */
static const char RESTLESS[] = " clients commands_per_second request_p50_us request_p99_us link"
                               " gateway_connections refused_gateway gateway busy busy_total ";

/* --- reports -------------------------------------------------------------------------------- */

static bool has_field_of(const char *fields, struct bytes line)
{
    char word[48];
    struct bytes field = bytes_take_until(&line, ':');
    while (field.size > 0 && field.data[field.size - 1] >= '0' && field.data[field.size - 1] <= '9')
        field.size--;
    if (field.size == 0 || field.size + 3 > sizeof word)
        return false;
    word[0] = ' '; /* an idle node does this for hundreds of lines a second, so no snprintf() */
    memcpy(word + 1, field.data, field.size);
    memcpy(word + 1 + field.size, " ", sizeof " ");
    return strstr(fields, word) != nullptr;
}

/* The text may come from a peer, and goes to terminals. */
static void append_clean_line(struct buffer *out, struct bytes text)
{
    uint8_t *to = buffer_reserve(out, text.size + 1);
    if (to == nullptr)
        return;
    for (size_t i = 0; i < text.size; i++)
        to[i] = text.data[i] < ' ' ? '?' : text.data[i];
    to[text.size] = '\n';
    buffer_added(out, text.size + 1);
}

static void copy_reported(struct bytes text, struct buffer *out)
{
    while (text.size > 0) {
        struct bytes line = bytes_take_until(&text, '\n');
        if (has_field_of(REPORTED, line))
            append_clean_line(out, line);
    }
}

static void report_links(const struct members *members, struct buffer *out)
{
    unsigned count = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if (m->sender != nullptr)
            buffer_printf(out,
                          "link%u:to %s (%s): round trip %" PRIu64 " ms, sent %" PRIu64
                          " KiB%s, received %" PRIu64 " KiB\n",
                          count++, m->name, m->region[0] != '\0' ? m->region : "-",
                          distance_round_trip_ms(m), m->sent_bytes >> 10,
                          compression_is_on(m->sender) ? " compressed" : "",
                          m->received_bytes >> 10);
    }
}

static void print_own_report(const struct node *n, struct moment now, struct buffer *out)
{
    struct buffer info;
    buffer_init(&info, n->replica.allocator);
    info_print_for_report(&n->clients, now, &info);
    copy_reported(buffer_bytes(&info), out);
    buffer_close(&info);
    if (n->mesh.election.self.region[0] != '\0')
        report_links(&n->mesh.members, out);
    gateway_list_print(&n->clients, now, GATEWAY_LIST_REPORTED, out);
}

static void report_activity(const struct node *n, struct moment now, struct report_pace *pace,
                            struct buffer *out)
{
    if (n->mesh.election.leader != &n->mesh.election.self)
        return;
    if (now.mono_ms < pace->activity_mono_ms) {
        buffer_append_text(out, pace->activity);
        return;
    }
    const size_t before = buffer_size(out);
    activity_print(&n->clients, now, out);
    if (buffer_failed(out))
        return;
    const struct bytes lines = bytes_after(buffer_bytes(out), before);
    snprintf(pace->activity, sizeof pace->activity, "%.*s", (int)lines.size,
             (const char *)lines.data);
    pace->activity_mono_ms = now.mono_ms + REPORT_ACTIVITY_MS;
}

static uint32_t checksum_of_news(struct bytes report)
{
    if (fields_number(report, "commands_per_second") >= REPORT_IDLE_PER_S)
        return hash_checksum(report);
    uint32_t sum = 0;
    while (report.size > 0) {
        const struct bytes line = bytes_take_until(&report, '\n');
        sum += has_field_of(RESTLESS, line) ? 1 : hash_checksum(line);
    }
    return sum;
}

static void send_news(struct mesh *mesh, struct moment now, struct report_pace *pace,
                      struct bytes report, bool is_awaited)
{
    const uint32_t checksum = checksum_of_news(report);
    if (!is_awaited && checksum == pace->checksum && now.mono_ms < pace->refresh_mono_ms)
        return;
    pace->checksum = checksum;
    pace->refresh_mono_ms = now.mono_ms + REPORT_REFRESH_MS;
    report_send(mesh, report);
}

/* The next tick repeats the request. */
static void want_reports(const struct members *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->list[i]->receiver != nullptr)
            members->list[i]->receiver->report.is_requested = false;
    }
}

/* --- the description ------------------------------------------------------------------------ */

static const char *state_without_report(const struct view *v, const struct view_node *n)
{
    const struct address *a = n->address;
    if (view_is_linked(n))
        return (n->refusals & REPLICA_DISK_FAILS) != 0 ? "readonly" : "up";
    if (view_is_starting(n))
        return "joining";
    bool runs = n->links_to || n->links_from || view_witness(v, n) != nullptr ||
                (a != nullptr && address_is_refused(a) && a->refusal != REFUSED_STRANGER);
    return runs ? "unlinked" : "down";
}

static void describe_without_report(const struct view *v, const struct view_node *n,
                                    struct buffer *out)
{
    const struct address *a = n->address;
    const struct shard_map *map = v->node->clients.shards;
    buffer_printf(out, "state:%s\n", state_without_report(v, n));
    if (map != nullptr)
        buffer_printf(out, "shard:%s\n", map->shards[map->own].name);
    if (view_is_linked(n)) {
        buffer_printf(out, "leader_port:%u\n", (unsigned)n->member->leader_port);
        return;
    }
    buffer_printf(out, "problem0:not linked to %s: ", v->node->replica.config.name);
    append_clean_line(out,
                      bytes_text(a != nullptr && a->reason[0] != 0 ? a->reason : "no answer yet"));
}

static void find_own_address(const struct node *n, char text[ADDRESS_TEXT_BYTES])
{
    const struct node_config *config = &n->replica.config;
    const struct members *members = &n->mesh.members;
    const char *host = config->advertise_host;
    for (uint32_t i = 0; i < members->address_count && host[0] == '\0'; i++) {
        const struct address *a = members->addresses[i];
        if (a->own && a->list == 0) /* otherwise the name can stand for all nodes */
            host = a->host;
    }
    if (host[0] != '\0')
        address_text(host, config->advertise_port, text);
}

static void describe_member(const struct view *v, const struct view_node *n, struct buffer *out)
{
    const struct election *e = &v->node->mesh.election;
    char address[ADDRESS_TEXT_BYTES] = "-";
    if (n->self)
        find_own_address(v->node, address);
    else if (n->address != nullptr || n->member->host[0] != '\0')
        view_address(n, address);
    /* By their reports, two members could lead at once. */
    bool leads = e->leader != nullptr && e->leader == (n->self ? &e->self : n->member);
    buffer_printf(out, "member:%s\naddress:%s\nis_self:%d\nis_leader:%d\n",
                  n->name != nullptr ? n->name : address, address, n->self, leads);
    if (n->self)
        print_own_report(v->node, v->now, out);
    else if (n->member != nullptr && report_of(n->member).size > 0)
        copy_reported(report_of(n->member), out);
    else
        describe_without_report(v, n, out);
}

static void list_other_shards(const struct shard_map *map, struct buffer *out)
{
    char address[ADDRESS_TEXT_BYTES];
    unsigned count = 0;
    for (const struct shard_node *n = map->nodes; n < map->nodes + map->node_count; n++) {
        address_text(n->host, n->port, address);
        if (n->shard != map->own)
            buffer_printf(out, "shard_node%u:%s %s\n", count++, map->shards[n->shard].name,
                          address);
    }
}

void description_print(struct loop *l, struct buffer *out)
{
    struct view v;
    want_reports(&l->node->mesh.members);
    view_take(&v, l->node, &l->past, loop_now(l));
    if (l->node->clients.shards != nullptr)
        list_other_shards(l->node->clients.shards, out);
    for (const struct view_node *n = v.nodes; n < v.nodes + v.count; n++) {
        describe_member(&v, n, out);
        if (n->self || n->member != nullptr)
            comparison_describe_fsync(l, n->self ? nullptr : n->member, out);
    }
}

const struct member *description_followed(const struct node *n)
{
    const struct election *e = &n->mesh.election;
    return e->leader != &e->self ? e->leader : nullptr;
}

void description_print_gateways(const struct node *n, struct moment now, struct buffer *out)
{
    const struct election *e = &n->mesh.election;
    if (e->leader == &e->self)
        gateway_list_print(&n->clients, now, GATEWAY_LIST_REPORTED, out);
    else if (e->leader != nullptr)
        copy_reported(report_of(e->leader), out);
}

/* --- ticks ---------------------------------------------------------------------------------- */

static enum severity judge_own_shard(struct loop *l, struct moment now, struct bytes own_report)
{
    struct assessment assessment = {};
    struct view v;
    struct buffer member;
    view_take(&v, l->node, &l->past, now);
    assessment_add_member(&assessment, own_report, nullptr, nullptr);
    for (const struct view_node *n = v.nodes; n < v.nodes + v.count; n++) {
        if (n->self)
            continue;
        buffer_init(&member, l->node->replica.allocator);
        describe_member(&v, n, &member);
        if (!buffer_failed(&member))
            assessment_add_member(&assessment, buffer_bytes(&member), nullptr, nullptr);
        buffer_close(&member);
    }
    return assessment.severity;
}

void description_tick(struct loop *l, struct moment now, struct report_pace *pace)
{
    struct mesh *mesh = &l->node->mesh;
    const struct shard_map *map = l->node->clients.shards;
    const bool has_links = !list_is_empty(&mesh->links);
    const bool is_probed = map != nullptr && map->node_count > 0 && !mesh->replica->loading;
    struct buffer report;
    bool is_awaited = report_request(mesh);
    if ((!has_links && !is_probed) || (!is_awaited && now.mono_ms < pace->look_mono_ms))
        return;
    pace->look_mono_ms = now.mono_ms + REPORT_MS;
    buffer_init(&report, mesh->replica->allocator);
    if (has_links)
        comparison_print(l, &report);
    print_own_report(l->node, now, &report);
    if (is_awaited)
        pace->activity_mono_ms = 0;
    if (has_links) {
        waiting_print(l, now, &report);
        gateway_list_print_expected(&l->node->clients, &report);
        report_activity(l->node, now, pace, &report);
    }
    if (has_links && !buffer_failed(&report))
        send_news(mesh, now, pace, buffer_bytes(&report), is_awaited);
    if (is_probed && !buffer_failed(&report)) {
        l->severity = judge_own_shard(l, now, buffer_bytes(&report));
        l->worst_problem = assessment_worst_problem(buffer_bytes(&report));
    }
    buffer_close(&report);
}

/* --- reading it ----------------------------------------------------------------------------- */

static void skip_to_member(struct bytes *text)
{
    const struct bytes head = bytes_text("member:");
    while (text->size > 0 &&
           (text->size < head.size || !bytes_equal(bytes_of(text->data, head.size), head)))
        bytes_take_until(text, '\n');
}

bool description_take_member(struct bytes *rest, struct bytes *member)
{
    skip_to_member(rest);
    *member = *rest;
    bytes_take_until(rest, '\n');
    skip_to_member(rest);
    member->size -= rest->size;
    return member->size > 0;
}

const char *description_role(struct bytes member)
{
    if (fields_number(member, "leader_port") == 0)
        return "";
    if (fields_is(member, "is_leader", "1"))
        return "leader";
    return fields_is(member, "leader_port_ready", "0") ? "no leader" : "follower";
}

bool description_take_pair(struct bytes *rest, struct bytes *name, struct bytes *value)
{
    if (rest->size == 0)
        return false;
    const uint8_t *comma = memchr(rest->data, ',', rest->size);
    *value = bytes_of(rest->data, comma != nullptr ? (size_t)(comma - rest->data) : rest->size);
    *rest = bytes_after(*rest, value->size + (comma != nullptr));
    *name = bytes_take_until(value, '=');
    return true;
}

struct bytes description_pair(struct bytes pairs, const char *name)
{
    struct bytes found, value;
    while (description_take_pair(&pairs, &found, &value)) {
        if (bytes_equal(found, bytes_text(name)))
            return value;
    }
    return bytes_text("");
}

uint64_t description_pair_number(struct bytes pairs, const char *name)
{
    uint64_t number;
    return bytes_parse_u64(description_pair(pairs, name), &number) ? number : 0;
}

static void sum_up_versions(struct bytes leader, struct buffer *out)
{
    const uint64_t gateways = fields_number(leader, "gateways");
    struct bytes rest = fields_text(leader, "gateway_versions"), version, text;
    uint64_t count;
    for (const char *before = "; ";
         description_take_pair(&rest, &version, &text) && bytes_parse_u64(text, &count);
         before = ", ") {
        if (count == gateways)
            buffer_printf(out, "%s%s ", before, count == 1 ? "it runs" : "all run");
        else
            buffer_printf(out, "%s%" PRIu64 " run%s ", before, count, count == 1 ? "s" : "");
        buffer_append(out, version);
        if (bytes_equal(version, bytes_text("other")))
            buffer_append_text(out, " versions");
    }
}

void description_sum_up_gateways(struct bytes leader, struct buffer *out)
{
    const uint64_t connections = fields_number(leader, "gateway_connections");
    const uint64_t relayed = fields_number(leader, "gateways_relayed");
    buffer_printf(out, "with %" PRIu64 " connection%s%s", connections, connections == 1 ? "" : "s",
                  fields_number(leader, "gateways") > 1 ? " in total" : "");
    if (relayed > 0)
        buffer_printf(out, "; %" PRIu64 " relayed", relayed);
    sum_up_versions(leader, out);
}
