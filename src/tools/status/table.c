/* Prints an overview for people. Scripts read this table, too: a new column goes to the end. */
#include "gateways.h"
#include "overview.h"

#include "kv/options/escape.h"

#include <inttypes.h>
#include <time.h>

struct columns {
    int name_width, address_width;
    bool has_leader_port;
};

static struct shown show_field(struct bytes member, const char *field)
{
    return show_text(fields_text(member, field));
}

static struct columns measure_columns(const struct overview *s)
{
    struct columns c = {.name_width = 10, .address_width = 22};
    for (size_t i = 0; i < s->count; i++) {
        struct bytes member = overview_member(s, i);
        int name = (int)fields_text(member, "member").size;
        int address = (int)fields_text(member, "address").size;
        c.name_width = name > c.name_width ? name : c.name_width;
        c.address_width = address > c.address_width ? address : c.address_width;
        c.has_leader_port = c.has_leader_port || fields_number(member, "leader_port") != 0;
    }
    return c;
}

static void print_cells(struct columns c, const char *const cells[8])
{
    printf("%-*s %-*s %-9s %10s %6s %9s  ", c.name_width, cells[0], c.address_width, cells[1],
           cells[2], cells[3], cells[4], cells[5]);
    if (c.has_leader_port)
        printf("%-7s  %s\n", cells[6], cells[7]);
    else
        puts(cells[6]);
}

static void print_member_row(struct columns c, struct bytes m)
{
    char peers[48] = "-", lag[32] = "-", port[48] = "-";
    const char *role = description_role(m);
    if (fields_text(m, "version").size > 0) {
        snprintf(peers, sizeof peers, "%" PRIu64 "/%" PRIu64, fields_number(m, "peers_linked"),
                 fields_number(m, "peers_expected"));
        snprintf(lag, sizeof lag, "%" PRIu64 " ms", fields_number(m, "lag_ms"));
    }
    if (role[0] != '\0')
        snprintf(port, sizeof port, "%" PRIu64 "%s", fields_number(m, "leader_port"),
                 strcmp(role, "leader") == 0      ? " (leads)"
                 : strcmp(role, "no leader") == 0 ? " (no leader)"
                                                  : "");
    print_cells(c, (const char *[]){show_field(m, "member").text, show_field(m, "address").text,
                                    show_field(m, "state").text, show_field(m, "keys").text, peers,
                                    lag, show_field(m, "version").text, port});
}

static void print_member_lines(const struct overview *s, struct bytes member)
{
    struct shown name = show_field(member, "member"), region = show_field(member, "region");
    struct bytes line;
    if (strcmp(region.text, "-") != 0)
        printf("%s is in region %s\n", name.text, region.text);
    for (unsigned i = 0; (line = description_item(member, "link", i)).size > 0; i++)
        printf("  %s\n", show_text(line).text);
    for (unsigned i = 0; (line = description_item(member, "problem", i)).size > 0; i++) {
        printf("%s: %s", name.text, show_text(line).text);
        if (overview_count(s, "member", name.text) > 1)
            printf(" (shard %s)", show_field(member, "shard").text);
        putchar('\n');
    }
}

static void print_age(uint64_t then_s)
{
    uint64_t now_s = (uint64_t)time(nullptr), age_s = now_s > then_s ? now_s - then_s : 0;
    if (age_s < 600)
        printf("%" PRIu64 " s", age_s);
    else if (age_s < 36000)
        printf("%" PRIu64 " min", age_s / 60);
    else
        printf("%" PRIu64 " h", age_s / 3600);
}

static void print_history_ages(const struct overview *s)
{
    if (overview_count(s, "history_oldest_ms", "") + overview_count(s, "history_oldest_ms", "0") ==
        s->count)
        return;
    for (size_t i = 0; i < s->count; i++) {
        uint64_t oldest_s = fields_number(overview_member(s, i), "history_oldest_ms") / 1000;
        fputs(i == 0 ? "history: " : ", ", stdout);
        if (oldest_s == 0)
            putchar('-');
        else
            print_age(oldest_s);
    }
    putchar('\n');
}

/* field: a Unix time, which a node reports only if it makes such copies. */
static void print_copy_ages(const struct overview *s, const char *title, const char *field)
{
    if (overview_count(s, field, "") == s->count)
        return;
    for (size_t i = 0; i < s->count; i++) {
        struct bytes member = overview_member(s, i);
        fputs(i == 0 ? title : ", ", stdout);
        if (fields_number(member, field) == 0) {
            fputs(fields_is(member, field, "") ? "-" : "none yet", stdout);
        } else {
            print_age(fields_number(member, field));
            fputs(" ago", stdout);
        }
    }
    putchar('\n');
}

/* A lone voter is left out: it may be a redis-server, with the promise of Redis. */
static void print_unsynced_voters(const struct overview *s)
{
    size_t count = 0;
    for (size_t i = 0; i < s->count; i++) {
        struct bytes m = overview_member(s, i);
        if (fields_is(m, "is_voter", "1") && fields_number(m, "voters_count") > 1 &&
            (fields_is(m, "fsync", "everysec") || fields_is(m, "fsync", "no")))
            printf("%s%s", count++ == 0 ? "fsync: " : ", ", show_field(m, "member").text);
    }
    if (count > 0)
        printf(" %s not sync each write, so a power cut can lose acknowledged writes\n",
               count == 1 ? "does" : "do");
}

/* A node that hears a leader knows the voters best. Its own answer beats a report, which may predate a failure.
 * 0 = the member knows none. */
static int knowledge_of_voters(struct bytes m)
{
    if (fields_is(m, "voters", "") || fields_is(m, "voters", "-"))
        return 0;
    return 1 + 4 * !fields_is(m, "leader", "-") + 2 * fields_is(m, "is_self", "1") +
           fields_is(m, "is_leader", "1");
}

static void print_voters_of(struct bytes m)
{
    struct shown voters = show_field(m, "voters");
    fputs("voters: ", stdout);
    for (const char *c = voters.text; *c != '\0'; c++)
        printf(*c == ',' ? "%c " : "%c", *c);
    if (fields_is(m, "leader", "-"))
        fputs("; they have no leader", stdout);
    else if (fields_is(m, "voters_state", "changing"))
        fputs("; a change is running", stdout);
    else if (fields_number(m, "voters_may_fail") == 0)
        fputs("; no more may fail", stdout);
    else
        printf("; %" PRIu64 " more may fail", fields_number(m, "voters_may_fail"));
    if (!fields_is(m, "shard", ""))
        printf(" (shard %s)", show_field(m, "shard").text);
    putchar('\n');
}

static void print_voters_of_shards(const struct overview *s)
{
    for (size_t i = 0; i < s->count;) {
        struct bytes best = overview_member(s, i), shard = fields_text(best, "shard");
        for (; i < s->count && bytes_equal(fields_text(overview_member(s, i), "shard"), shard);
             i++) {
            if (knowledge_of_voters(overview_member(s, i)) > knowledge_of_voters(best))
                best = overview_member(s, i);
        }
        if (knowledge_of_voters(best) > 0)
            print_voters_of(best);
    }
}

static void print_mib(uint64_t bytes)
{
    printf("%.1f MiB", (double)bytes / (1U << 20));
}

static void print_cache_share_of(struct bytes m)
{
    const uint64_t other = fields_number(m, "used_memory_noncache");
    const uint64_t limit = fields_number(m, "maxmemory_effective");
    (void)fputs("memory: ", stdout);
    print_mib(fields_number(m, "used_memory_cache"));
    (void)fputs(" cache, ", stdout);
    print_mib(other);
    (void)fputs(" other keys: ", stdout);
    if (limit == 0) {
        (void)fputs("no limit", stdout);
    } else {
        printf("%" PRIu64 " %% of ", other * 100 / limit);
        print_mib(limit);
    }
    if (!fields_is(m, "shard", ""))
        printf(" (shard %s)", show_field(m, "shard").text);
    putchar('\n');
}

/* Only nodes with cache-keys report these figures. The members of a shard have the same keys, so one speaks for all: the
 * leader, if it can. */
static void print_cache_shares(const struct overview *s)
{
    for (size_t i = 0; i < s->count;) {
        struct bytes best = {}, shard = fields_text(overview_member(s, i), "shard");
        for (; i < s->count && bytes_equal(fields_text(overview_member(s, i), "shard"), shard);
             i++) {
            const struct bytes m = overview_member(s, i);
            if (!fields_is(m, "used_memory_cache", "") &&
                (best.size == 0 || fields_is(m, "is_leader", "1")))
                best = m;
        }
        if (best.size > 0)
            print_cache_share_of(best);
    }
}

static bool is_first_with_its_id(const struct overview *s, size_t index)
{
    const struct bytes id = fields_text(overview_member(s, index), "cluster_id");
    for (size_t i = 0; i < index; i++) {
        if (bytes_equal(fields_text(overview_member(s, i), "cluster_id"), id))
            return false;
    }
    return id.size > 0 && !bytes_equal(id, bytes_text("-"));
}

/* Each shard has its own id. If there are several, each line names its nodes. */
static void print_cluster_ids(const struct overview *s)
{
    size_t ids = 0;
    for (size_t i = 0; i < s->count; i++)
        ids += is_first_with_its_id(s, i);
    for (size_t i = 0; i < s->count; i++) {
        if (!is_first_with_its_id(s, i))
            continue;
        const struct shown id = show_field(overview_member(s, i), "cluster_id");
        printf("cluster-id: %s", id.text);
        for (size_t k = i; k < s->count && ids > 1; k++) {
            if (fields_is(overview_member(s, k), "cluster_id", id.text))
                printf("%s%s", k == i ? " (" : ", ",
                       show_field(overview_member(s, k), "member").text);
        }
        puts(ids > 1 ? ")" : "");
    }
}

static void print_gateways_of(const struct overview *s)
{
    struct buffer lines;
    buffer_init(&lines, s->differences.allocator);
    overview_gateways(s, &lines);
    status_print_gateways_line(buffer_bytes(&lines));
    buffer_close(&lines);
}

static void print_count_of(size_t count, const char *what)
{
    if (count > 0)
        printf(", %zu %s", count, what);
}

static void print_overview_summary(const struct overview *s)
{
    static const char *const STATES[] = {"joining", "readonly", "refused", "unlinked", "down"};
    size_t loose = 0, with_port = 0, unled = 0;
    for (size_t i = 0; i < s->count; i++) {
        struct bytes m = overview_member(s, i);
        if (!fields_is(m, "state", "up"))
            continue;
        loose += fields_number(m, "peers_linked") != fields_number(m, "peers_expected");
        with_port += description_role(m)[0] != '\0';
        unled += strcmp(description_role(m), "no leader") == 0;
    }
    printf("%zu of %zu up", overview_count(s, "state", "up"), s->count);
    for (size_t i = 0; i < sizeof STATES / sizeof STATES[0]; i++)
        print_count_of(overview_count(s, "state", STATES[i]), STATES[i]);
    print_count_of(loose, "not linked to all peers");
    if (overview_doubts_data(s))
        fputs(", data not equal yet", stdout);
    if (unled > 0 && unled == with_port)
        fputs(", no leader", stdout);
    else
        print_count_of(unled, "without a leader");
    putchar('\n');
}

void overview_print_table(const struct overview *s, bool shows_history)
{
    struct columns c = measure_columns(s);
    print_cells(c, (const char *[]){"NODE", "ADDRESS", "STATE", "KEYS", "PEERS", "PEER LAG",
                                    "VERSION", "LEADER PORT"});
    for (size_t i = 0; i < s->count; i++)
        print_member_row(c, overview_member(s, i));
    for (size_t i = 0; i < s->count; i++)
        print_member_lines(s, overview_member(s, i));
    for (struct bytes rest = buffer_bytes(&s->differences); rest.size > 0;)
        printf("shards: %s\n", show_text(bytes_take_until(&rest, '\n')).text);
    if (overview_severity(s) > SEVERITY_OK)
        printf("health: %s\n", severity_name(overview_severity(s)));
    print_cluster_ids(s);
    if (shows_history)
        print_history_ages(s);
    print_copy_ages(s, "last-backup: ", "last_backup");
    print_copy_ages(s, "last-offsite-copy: ", "last_offsite_copy");
    print_cache_shares(s);
    print_gateways_of(s);
    print_unsynced_voters(s);
    print_voters_of_shards(s);
    print_overview_summary(s);
}
