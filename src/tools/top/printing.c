#include "printing.h"

#include "culprits.h"
#include "kv/options/escape.h"
#include "kv/server/description.h"

#include <inttypes.h>

struct cell {
    char text[TOOL_NAME_BYTES];
};

/* Returns a number with the first of the units at which it is below ten times the factor. units: ends with NULL. */
static struct cell short_cell(uint64_t number, uint64_t factor, const char *const *units)
{
    struct cell c;
    for (; number >= 10 * factor && units[1] != nullptr; units++)
        number /= factor;
    snprintf(c.text, sizeof c.text, "%" PRIu64 "%s", number, *units);
    return c;
}

static struct cell count_cell(uint64_t count)
{
    return short_cell(count, 1000, (const char *[]){"", "k", "M", nullptr});
}

static struct cell bytes_cell(uint64_t bytes)
{
    return short_cell(bytes, 1024, (const char *[]){"B", "K", "M", "G", nullptr});
}

/* 0 = there were no requests. */
static struct cell time_cell(uint64_t us)
{
    return us == 0 ? (struct cell){"-"}
                   : short_cell(us, 1000, (const char *[]){"us", "ms", "s", nullptr});
}

static struct cell field_cell(struct bytes member, const char *field)
{
    const struct bytes text = fields_text(member, field);
    struct cell c;
    escape_text(c.text, sizeof c.text, (const char *)text.data, text.size, ESCAPE_TEXT);
    return c;
}

/* --- nodes ----------------------------------------------------------------------------------- */

/* Each shard names its own members, so two can have the same name. */
static struct cell name_cell(const struct look *l, size_t index)
{
    const struct bytes m = overview_member(&l->members, index);
    struct cell name = field_cell(m, "member"), both;
    if (overview_count(&l->members, "member", name.text) < 2)
        return name;
    snprintf(both.text, sizeof both.text, "%.100s/%.100s", field_cell(m, "shard").text, name.text);
    return both;
}

static void print_figures(struct buffer *out, struct bytes m)
{
    char peers[48];
    snprintf(peers, sizeof peers, "%" PRIu64 "/%" PRIu64, fields_number(m, "peers_linked"),
             fields_number(m, "peers_expected"));
    buffer_printf(
        out, "%7s %6s %6s %7s %7" PRIu64 " %6s %8s\n",
        count_cell(fields_number(m, "commands_per_second")).text,
        time_cell(fields_number(m, "request_p50_us")).text,
        time_cell(fields_number(m, "request_p99_us")).text,
        bytes_cell(fields_number(m, "memory_bytes")).text, fields_number(m, "clients"), peers,
        short_cell(fields_number(m, "lag_ms"), 1000, (const char *[]){"ms", "s", nullptr}).text);
}

/* Of a node's problems, these two need the list MEMORY to be solved. `status` shows all. */
static void print_cache_problems(struct buffer *out, const struct look *l, size_t index)
{
    const struct bytes m = overview_member(&l->members, index);
    char field[32];
    struct bytes diagnosis;
    for (unsigned i = 0; (diagnosis = description_item(m, "diagnosis", i)).size > 0; i++) {
        const struct bytes id = bytes_take_word(&diagnosis);
        (void)snprintf(field, sizeof field, "problem%u", i);
        if (bytes_equal(id, bytes_text("cache-crowded")) ||
            bytes_equal(id, bytes_text("cache-unmatched")))
            buffer_printf(out, "%s: %s\n", name_cell(l, index).text, field_cell(m, field).text);
    }
}

static void print_node_table(struct buffer *out, const struct look *l)
{
    int width = 15;
    for (size_t i = 0; i < l->members.count; i++) {
        const int own = (int)strlen(name_cell(l, i).text);
        width = l->nodes[i].is_chosen && own > width ? own : width;
    }
    buffer_printf(out, "%-*s %-8s %7s %6s %6s %7s %7s %6s %8s\n", width, "NODE", "STATE", "CMDS/S",
                  "50%", "99%", "MEMORY", "CLIENTS", "PEERS", "PEER LAG");
    for (size_t i = 0; i < l->members.count; i++) {
        const struct bytes m = overview_member(&l->members, i);
        if (!l->nodes[i].is_chosen)
            continue;
        buffer_printf(out, "%-*s %-8s ", width, name_cell(l, i).text, field_cell(m, "state").text);
        if (fields_text(m, "version").size > 0)
            print_figures(out, m);
        else if (fields_text(m, "problem0").size > 0)
            buffer_printf(out, "%s\n", field_cell(m, "problem0").text);
        else
            buffer_append_text(out, "has reported no figures yet\n");
    }
    for (size_t i = 0; i < l->members.count; i++) {
        if (l->nodes[i].trouble[0] != '\0')
            buffer_printf(out, "%s: %s\n", name_cell(l, i).text, l->nodes[i].trouble);
        if (l->nodes[i].is_chosen)
            print_cache_problems(out, l, i);
    }
}

static void print_long_waits(struct buffer *out, const struct look *l)
{
    static const char *const CAUSES[WAIT_CAUSES] = {"the CPU", "the disk", "peers"};
    bool has_waits = false;
    buffer_append_text(out, "LONG WAITS\n");
    for (size_t i = 0; i < l->members.count; i++) {
        for (enum wait_cause cause = WAIT_CPU; cause < WAIT_CAUSES; cause++) {
            const struct wait_sum sum = l->nodes[i].waits[cause];
            if (!culprits_have_wait(sum))
                continue;
            has_waits = true;
            buffer_printf(out, "  %s waited for %s: %" PRIu64 " ms", name_cell(l, i).text,
                          CAUSES[cause], sum.us / 1000);
            if (sum.count > 1)
                buffer_printf(out, " (%" PRIu64 " times, at most %" PRIu64 " ms)", sum.count,
                              sum.longest_us / 1000);
            buffer_append_text(out, "\n");
        }
    }
    if (!has_waits)
        buffer_append_text(out, "  none\n");
}

/* --- lists ----------------------------------------------------------------------------------- */

static double percent_of(uint64_t part, uint64_t total)
{
    return total == 0 ? 0 : part >= total ? 100 : 100 * (double)part / (double)total;
}

/* Returns how many rows it has printed. link: stands between a row and its partner. */
static unsigned print_busiest(struct buffer *out, const struct look *l, const struct sums *t,
                              const char *link, unsigned rows)
{
    unsigned count = 0;
    for (const struct sums_row *row = sums_next(t, nullptr);
         row != nullptr && row->rank > 0 && count < rows; row = sums_next(t, row), count++) {
        const char *partner = culprits_partner(l, row);
        buffer_printf(out, "  %3.0f%% calls %3.0f%% time %3.0f%% bytes  %s",
                      percent_of(row->load.calls, l->total.calls),
                      percent_of(row->load.us, l->total.us),
                      percent_of(row->load.bytes, l->total.bytes), row->label);
        if (partner != nullptr)
            buffer_printf(out, "  %s %s", link, partner);
        buffer_append_text(out, "\n");
    }
    return count;
}

static void print_hot_keys(struct buffer *out, const struct look *l, unsigned rows)
{
    const unsigned blind = culprits_blind_percent(l);
    buffer_append_text(out, "HOT KEYS\n");
    const unsigned count = print_busiest(out, l, &l->keys, "by", rows);
    if (l->hides_keys)
        buffer_append_text(out, "  hidden: only users who may read every key see keys\n");
    else if (blind == 100 && count == 0)
        buffer_append_text(out, "  too few samples\n");
    else if (blind > 0 && blind < 100)
        buffer_printf(out, "  too few samples to find a key with less than %u%% of the calls\n",
                      blind);
    else if (count == 0)
        buffer_append_text(out, "  none\n");
}

static void print_memory_use(struct buffer *out, const struct memory_use *m, unsigned rows)
{
    struct sums all = {};
    memory_use_explain(m, &all);
    if (m->class_bytes[KEYS_CACHE] + m->class_bytes[KEYS_OTHER] > 0)
        buffer_printf(out, "MEMORY  %s cache, %s other keys\n",
                      bytes_cell(m->class_bytes[KEYS_CACHE]).text,
                      bytes_cell(m->class_bytes[KEYS_OTHER]).text);
    else
        buffer_append_text(out, "MEMORY\n");
    for (const struct sums_row *row = nullptr;
         rows-- > 0 && (row = sums_next(&all, row)) != nullptr;)
        buffer_printf(out, "  %3.0f%% %7s %6s %-4s  %s\n",
                      percent_of(row->load.bytes, m->data_bytes), bytes_cell(row->load.bytes).text,
                      count_cell(row->load.calls).text, row->load.calls == 1 ? "key" : "keys",
                      row->label);
    if (m->missed_bytes > 0)
        buffer_printf(out, "  %3.0f%% %7s not in the sample; redis-cli --memkeys reads all keys\n",
                      percent_of(m->missed_bytes, m->data_bytes), bytes_cell(m->missed_bytes).text);
    else if (sums_count(&all) == 0)
        buffer_append_text(out, "  almost empty\n");
    sums_clear(&all);
}

/* Otherwise "none" would clear a node that was too busy to answer. */
static void print_missing_nodes(struct buffer *out, const struct look *l)
{
    const char *joint = "; without ";
    for (size_t i = 0; i < l->members.count; i++) {
        if (!l->nodes[i].is_chosen || l->nodes[i].has_samples)
            continue;
        buffer_printf(out, "%s%s", joint, name_cell(l, i).text);
        if (fields_is(overview_member(&l->members, i), "is_leader", "1"))
            buffer_append_text(out, " (the leader)");
        joint = ", ";
    }
    buffer_append_text(out, "\n");
}

void top_print(struct buffer *out, const struct look *l, const struct memory_use *memory,
               unsigned rows)
{
    print_node_table(out, l);
    if (!l->has_samples)
        return;
    buffer_printf(out, "\nThe last minute, estimated: calls %s, time %s, bytes %s",
                  count_cell(l->total.calls).text, time_cell(l->total.us).text,
                  bytes_cell(l->total.bytes).text);
    print_missing_nodes(out, l);
    print_long_waits(out, l);
    print_hot_keys(out, l, rows);
    buffer_append_text(out, "BUSY CLIENTS\n");
    if (print_busiest(out, l, &l->clients, "with", rows) == 0)
        buffer_append_text(out, "  none\n");
    buffer_append_text(out, "COSTLY COMMANDS\n");
    if (print_busiest(out, l, &l->commands, "by", rows) == 0)
        buffer_append_text(out, "  none\n");
    if (memory->shards > 0)
        print_memory_use(out, memory, rows);
}
