#include "look.h"

#include "../shared/approach.h"
#include "../shared/info_text.h"

#include "kv/options/escape.h"

#include <inttypes.h>
#include <stdlib.h>

/* --- samples --------------------------------------------------------------------------------- */

static uint64_t read_amount(struct remote *r)
{
    const int64_t number = remote_read(r, ':').number;
    return number > 0 ? (uint64_t)number : 0;
}

/* Appends `before` and the next reply, unless that is empty. */
static void read_label_part(struct remote *r, char label[TOP_LABEL_BYTES], const char *before)
{
    const struct bytes text = remote_read(r, '$').text;
    char escaped[TOP_LABEL_BYTES / 4];
    const size_t at = strlen(label);
    if (text.size == 0)
        return;
    escape_text(escaped, sizeof escaped, (const char *)text.data, text.size, ESCAPE_TEXT);
    snprintf(label + at, TOP_LABEL_BYTES - at, "%s%s%s", at > 0 ? " " : "", before, escaped);
}

/* A sample that stands for n calls was taken with a chance of 1/n. */
static void add_to_row(struct sums *t, const char *label, const char *partner,
                       struct call_load load)
{
    struct sums_row *row = sums_add(t, label, load);
    for (enum amount a = AMOUNT_CALLS; a < AMOUNTS && load.calls > 1; a++) {
        const double amount = (double)amount_of(load, a);
        row->variances[a] += amount * amount * (1 - 1 / (double)load.calls);
    }
    sums_add(&row->partners, partner, load);
}

static void add_sampled_key(struct member_visit *v, struct call_load load, const char *client)
{
    const int64_t database = remote_read(&v->remote, ':').number;
    const uint64_t checksum = read_amount(&v->remote);
    const struct bytes key = remote_read(&v->remote, '$').text;
    char label[TOP_LABEL_BYTES];
    uint8_t name[1 + SAMPLE_KEY_BYTES] = {(uint8_t)database};
    if (v->remote.status != 0 || database < 0)
        return;
    const size_t size = top_key_label(label, (uint64_t)database, key);
    if (checksum != 0)
        snprintf(label + size, sizeof label - size, "…#%08" PRIx32, (uint32_t)checksum);
    else if (key.size == 0)
        snprintf(label + size, sizeof label - size, "\"\"");
    add_to_row(&v->look->keys, label, client, load);
    v->look->key_calls += (double)load.calls;
    v->look->key_calls_squared += (double)load.calls * (double)load.calls;
    if (checksum == 0 && key.size < sizeof name) {
        bytes_copy(key, name + 1);
        (void)key_names_add(&v->busy, bytes_of(name, 1 + key.size)); /* only a hint */
    }
}

static void read_one_sample(struct member_visit *v)
{
    struct remote *r = &v->remote;
    char command[TOP_LABEL_BYTES] = "", client[TOP_LABEL_BYTES] = "";
    struct call_load load;
    const int64_t items = remote_read(r, '*').number;
    load.calls = read_amount(r);
    load.us = read_amount(r);
    load.bytes = read_amount(r);
    read_label_part(r, command, "");
    read_label_part(r, client, "user=");
    read_label_part(r, client, "name=");
    read_label_part(r, client, "addr=");
    add_sampled_key(v, load, client);
    for (int64_t i = 10; i < items && r->status == 0; i++) /* of a newer version */
        remote_read(r, 0);
    if (r->status != 0)
        return;
    call_load_add(&v->look->total, load);
    add_to_row(&v->look->clients, client, command, load);
    add_to_row(&v->look->commands, command, client, load);
}

static void read_waits(struct member_visit *v)
{
    struct remote *r = &v->remote;
    for (int64_t left = remote_read(r, '*').number; left > 0 && r->status == 0; left--) {
        struct wait_sum sum;
        enum wait_cause cause = WAIT_CPU;
        remote_read(r, '*');
        const struct bytes name = remote_read(r, '$').text;
        while (cause < WAIT_CAUSES && !bytes_equal(name, bytes_text(wait_cause_name(cause))))
            cause++;
        sum.count = read_amount(r);
        sum.us = read_amount(r);
        sum.longest_us = read_amount(r);
        if (cause < WAIT_CAUSES)
            v->node->waits[cause] = sum;
    }
}

void look_read_samples(struct member_visit *v)
{
    struct remote *r = &v->remote;
    remote_ask(r, "HOTKEYS SAMPLES", 0, nullptr);
    remote_read(r, '*');
    v->shows_keys = read_amount(r) != 0;
    read_waits(v);
    for (int64_t left = remote_read(r, '*').number; left > 0 && r->status == 0; left--)
        read_one_sample(v);
    v->node->has_samples = r->status == 0;
    v->look->has_samples |= r->status == 0;
    v->look->hides_keys |= r->status == 0 && !v->shows_keys;
}

/* --- members --------------------------------------------------------------------------------- */

static bool is_same_shard(struct bytes a, struct bytes b)
{
    return bytes_equal(fields_text(a, "shard"), fields_text(b, "shard"));
}

/* The description has no realms, so that of a member that has answered stands for its shard. */
static struct hallmarks expect_member(const struct member_visit *v)
{
    const struct look *l = v->look;
    struct hallmarks expected = hallmarks_of_member(v->member);
    for (size_t i = 0; i < l->members.count && expected.realm[0] == '\0'; i++) {
        if (l->nodes[i].has_samples && is_same_shard(overview_member(&l->members, i), v->member))
            memcpy(expected.realm, l->nodes[i].realm, sizeof expected.realm);
    }
    return expected;
}

/* During a long script, a node refuses INFO, but not HOTKEYS. */
static void connect_to_member(struct member_visit *v, struct tool *t, struct tool_node *at)
{
    struct remote *r = &v->remote;
    const struct hallmarks expected = expect_member(v);
    approach_member(t, at, "INFO default", &expected, r);
    info_text_copy(remote_field(r, "realm"), v->node->realm, sizeof v->node->realm);
    if (remote_refused_with(r, "BUSY ")) {
        remote_close(r);
        approach_ask(t, at, nullptr, r);
    }
}

static void note_trouble(struct member_visit *v, const char *address)
{
    const struct remote *r = &v->remote;
    char text[2 * UPSTREAM_TEXT_BYTES];
    if (remote_refused_with(r, "ERR unknown command"))
        snprintf(text, sizeof text, "no samples: it has HOTKEYS renamed");
    else if (remote_refused_with(r, "NOPERM") && !v->node->has_samples)
        snprintf(text, sizeof text, "no samples: the user needs +info and +hotkeys");
    else if (remote_refused_with(r, "NOPERM"))
        snprintf(text, sizeof text, "no memory: the user needs +scan, +select and +memory|usage");
    else
        snprintf(text, sizeof text, "no %s from %.100s: %.300s",
                 v->node->has_samples ? "memory" : "samples", address, r->io.reason);
    escape_text(v->node->trouble, sizeof v->node->trouble, text, strlen(text), ESCAPE_TEXT);
}

/* Returns true if it has added the member's shard to `memory`, which may be NULL. */
static bool visit_member(struct look *l, struct tool *t, size_t index, struct memory_use *memory)
{
    struct member_visit v = {l, &l->nodes[index], overview_member(&l->members, index)};
    const struct bytes reached = fields_text(v.member, "reached_at");
    const struct bytes address = reached.size > 0 ? reached : fields_text(v.member, "address");
    struct tool_node at = {};
    escape_text(at.address, sizeof at.address, (const char *)address.data, address.size,
                ESCAPE_TEXT);
    snprintf(at.name, sizeof at.name, "%.*s", (int)sizeof at.name - 1, at.address);
    connect_to_member(&v, t, &at);
    look_read_samples(&v);
    const bool measures = memory != nullptr && v.shows_keys && fields_is(v.member, "state", "up") &&
                          buffer_size(&v.remote.info) > 0;
    if (measures)
        memory_use_add(memory, &v.remote, &v.busy);
    const bool has_answered = v.remote.status == 0;
    if (!has_answered)
        note_trouble(&v, at.address);
    key_names_clear(&v.busy);
    remote_close(&v.remote);
    return measures && has_answered;
}

/* The leader comes first, because its samples know the keys that may be giants. */
static void visit_shard(struct look *l, struct tool *t, size_t first, size_t end,
                        struct memory_use *memory)
{
    for (int turn = 0; turn < 3; turn++) {
        for (size_t i = first; i < end; i++) {
            const struct bytes m = overview_member(&l->members, i);
            const int own = fields_is(m, "is_leader", "1") ? 0
                            : fields_is(m, "is_self", "1") ? 1
                                                           : 2;
            if (own == turn && l->nodes[i].is_chosen && !fields_is(m, "state", "down") &&
                visit_member(l, t, i, memory))
                memory = nullptr;
        }
    }
}

static bool is_member_called(struct bytes member, const struct tool *t, const char *word)
{
    const struct tool_node *listed = tool_find_node(t, word);
    struct bytes name = bytes_text(word);
    const struct bytes shard = bytes_take_until(&name, '/'); /* as the table shows a namesake */
    return fields_is(member, "member", word) || fields_is(member, "address", word) ||
           (bytes_equal(fields_text(member, "shard"), shard) &&
            bytes_equal(fields_text(member, "member"), name)) ||
           (listed != nullptr && !listed->is_unnamed &&
            fields_is(member, "reached_at", listed->address));
}

/* If no node has answered, only KV_NODES has names. */
static int refuse_unknown_member(const struct look *l, const struct tool *t, const char *word)
{
    char names[TOOL_COMMAND_BYTES / 2] = "";
    const size_t count = l->members.count > 0 ? l->members.count : t->node_count;
    if (l->members.count == 0 && t->nodes[0].is_unnamed)
        return l->members.status;
    for (size_t i = 0; i < count; i++) {
        const struct bytes name = l->members.count > 0
                                      ? fields_text(overview_member(&l->members, i), "member")
                                      : bytes_text(t->nodes[i].name);
        const size_t at = strlen(names);
        snprintf(names + at, sizeof names - at, " %.*s", (int)name.size, (const char *)name.data);
    }
    return tool_misused(t, "no node \"%s\"; the nodes are%s", word, names);
}

/* Returns the exit status. */
static int choose_members(struct look *l, const struct tool *t)
{
    for (size_t i = 0; i < l->members.count; i++) {
        const struct bytes m = overview_member(&l->members, i);
        l->nodes[i].is_chosen = t->named != nullptr ? fields_is(m, "reached_at", t->named->address)
                                                    : t->words[0] == nullptr;
    }
    for (char **word = t->words; *word != nullptr; word++) {
        bool exists = false;
        for (size_t i = 0; i < l->members.count; i++) {
            if (is_member_called(overview_member(&l->members, i), t, *word))
                exists = l->nodes[i].is_chosen = true;
        }
        if (!exists && (l->members.count > 0 || tool_find_node(t, *word) == nullptr))
            return refuse_unknown_member(l, t, *word);
    }
    return l->members.count == 0 ? l->members.status : 0;
}

int look_take(struct look *l, struct tool *t, struct memory_use *memory)
{
    *l = (struct look){};
    overview_take(&l->members, t);
    const size_t count = l->members.count;
    l->nodes = sums_allocate(count * sizeof *l->nodes);
    const int status = choose_members(l, t);
    for (size_t first = 0, end = 0; status == 0 && !t->local.is_gateway && first < count;
         first = end) {
        while (end < count && is_same_shard(overview_member(&l->members, first),
                                            overview_member(&l->members, end)))
            end++;
        visit_shard(l, t, first, end, memory);
    }
    return status;
}

void look_close(struct look *l)
{
    overview_close(&l->members);
    free(l->nodes);
    sums_clear(&l->keys);
    sums_clear(&l->clients);
    sums_clear(&l->commands);
}
