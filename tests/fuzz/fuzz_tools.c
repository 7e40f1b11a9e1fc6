/* Any bytes as the replies that `status`, `top`, `call` and `restore` interpret, or as the records that `log` describes.
 * Replies come from a file, so nothing connects. */
#include "input.h"

#include "../../src/disk/rewind_skews.h"
#include "../../src/tools/call/merging.h"
#include "../../src/tools/log/story.h"
#include "../../src/tools/restore/saved_settings.h"
#include "../../src/tools/shards/user_tables.h"
#include "../../src/tools/shared/node_users.h"
#include "../../src/tools/status/events.h"
#include "../../src/tools/top/culprits.h"
#include "../../src/tools/top/printing.h"

#include <stdlib.h>

enum choice {
    DESCRIPTION,
    SAMPLES,
    MEMORY,
    USERS,
    SHARD_REPLIES,
    EVENTS,
    SETTINGS,
    RECORDS,
    CHOICES
};

#define MEMBERS_AT_MOST      8u
#define TOP_ROWS             5u
#define CONNECTIONS_AT_MOST  8u
#define STRING_BYTES_AT_MOST (1u << 20)
#define PRESENT_MS           UINT64_C(2000000000000)

/* Up to the next NUL, or all that is left. */
static struct bytes take_section(struct bytes *rest)
{
    const struct bytes all = *rest, section = bytes_take_until(rest, '\0');
    return all.size > 0 && all.data[section.size] == '\0' ? section : all;
}

/* The caller closes the remote, and then the file. */
static FILE *feed_replies(struct remote *r, struct bytes replies)
{
    char path[FUZZ_PATH_BYTES];
    FILE *file = fdopen(fuzz_file(replies, path), "r");
    CHECK(file != nullptr && fseek(file, 0, SEEK_SET) == 0);
    CHECK(upstream_attach(&r->io, file) == 0);
    return file;
}

/* The same for a new remote. */
static FILE *attach_replies(struct remote *r, struct bytes replies, struct allocator *allocator)
{
    remote_init(r, "fuzz", allocator);
    return feed_replies(r, replies);
}

/* Closes `l`. */
static void print_look(struct look *l, const struct memory_use *memory, struct allocator *allocator)
{
    struct buffer out;
    buffer_init(&out, allocator);
    culprits_rank(l);
    top_print(&out, l, memory, TOP_ROWS);
    buffer_close(&out);
    look_close(l);
}

static void read_description(struct bytes text, struct allocator *allocator)
{
    struct look l = {.nodes = sums_allocate(MEMBERS_AT_MOST * sizeof *l.nodes)};
    struct overview *s = &l.members;
    struct buffer gateways;
    s->members = sums_allocate(MEMBERS_AT_MOST * sizeof *s->members);
    for (struct bytes member; s->count < MEMBERS_AT_MOST && description_take_member(&text, &member);
         s->count++) {
        buffer_init(&s->members[s->count], allocator);
        buffer_append(&s->members[s->count], member);
        l.nodes[s->count].is_chosen = true;
    }
    buffer_init(&s->differences, allocator);
    buffer_init(&gateways, allocator);
    overview_gateways(s, &gateways);
    buffer_close(&gateways);
    if (s->count > 0) {
        overview_print_table(s, true);
        (void)overview_print_json(s);
    }
    print_look(&l, &(struct memory_use){}, allocator);
}

/* replies: to HOTKEYS SAMPLES, and then to INFO and the commands that measure keys. */
static void read_load(struct bytes replies, bool has_samples, struct allocator *allocator)
{
    struct look l = {.has_samples = true};
    struct look_node node = {};
    struct member_visit v = {.look = &l, .node = &node};
    struct memory_use memory = {};
    FILE *file = attach_replies(&v.remote, replies, allocator);
    buffer_init(&l.members.differences, allocator);
    if (has_samples)
        look_read_samples(&v);
    remote_query(&v.remote, "INFO default");
    memory_use_add(&memory, &v.remote, &v.busy);
    print_look(&l, &memory, allocator);
    memory_use_clear(&memory);
    key_names_clear(&v.busy);
    remote_close(&v.remote);
    CHECK(fclose(file) == 0);
}

static void read_users(struct bytes replies, struct allocator *allocator)
{
    char names[NODE_USERS_NAMES_BYTES];
    struct remote r;
    struct node_users users;
    FILE *file = attach_replies(&r, replies, allocator);
    node_users_read(&users, &r);
    const struct bytes stored = buffer_bytes(&users.stored);
    (void)node_users_differ(buffer_bytes(&users.of_files), stored, names);
    CHECK(!node_users_differ(stored, stored, names) && names[0] == '\0');
    node_users_close(&users);
    remote_close(&r);
    CHECK(fclose(file) == 0);
}

/* replies: a line with the command's name; then the reply of one shard, a NUL, and that of another. */
static void merge_replies(struct bytes replies, struct allocator *allocator)
{
    const struct bytes command = bytes_take_until(&replies, '\n');
    struct remote remotes[2];
    struct merging_part parts[2];
    FILE *files[2];
    size_t count = 0;
    for (size_t i = 0; i < 2; i++) {
        struct remote *r = &remotes[i];
        files[i] = attach_replies(r, take_section(&replies), allocator);
        parts[count] = (struct merging_part){r, remote_read(r, 0)};
        count += r->status == 0;
    }
    if (count > 0)
        merging_print(command, parts, count);
    for (size_t i = 0; i < 2; i++) {
        remote_close(&remotes[i]);
        CHECK(fclose(files[i]) == 0);
    }
}

static struct tool tool_of(struct allocator *allocator)
{
    static const struct subcommand COMMAND = {.name = "fuzz"};
    static struct tool_node node = {.name = "n1", .address = "n1:8080"};
    static char *words[] = {nullptr};
    return (struct tool){.command = &COMMAND,
                         .arguments = words,
                         .words = words,
                         .nodes = &node,
                         .node_count = 1,
                         .node = &node,
                         .program = "simple-kv",
                         .speaker = "simple-kv",
                         .cli = "simple-kv",
                         .allocator = *allocator};
}

static struct {
    struct bytes replies; /* of the further connections, with NULs between them */
    FILE *files[CONNECTIONS_AT_MOST];
    size_t count;
} connections;

/* The linker puts this in the place of remote_connect(). */
void connect_to_replies(struct remote *r) __asm__("__wrap_remote_connect");

void connect_to_replies(struct remote *r)
{
    if (connections.replies.size == 0 || connections.count == CONNECTIONS_AT_MOST)
        remote_fail(r, STATUS_CONNECT, "Connection refused");
    if (r->status == 0)
        connections.files[connections.count++] =
            feed_replies(r, take_section(&connections.replies));
}

static void read_events(struct bytes replies, struct allocator *allocator)
{
    struct tool t = tool_of(allocator);
    connections.replies = replies;
    (void)status_print_events(&t);
    while (connections.count > 0)
        CHECK(fclose(connections.files[--connections.count]) == 0);
}

/* replies: the settings of a backup, a NUL, and the replies of the node. */
static void restore_settings(struct bytes replies, struct allocator *allocator)
{
    struct tool t = tool_of(allocator);
    struct user_tables *tables = sums_allocate(sizeof *tables);
    struct saved_users u = {
        .tool = &t, .takes_foreign = true, .backups = tables, .backup_count = 1};
    struct remote node;
    const struct visit v = {.node = &node};
    buffer_init(&tables->records, allocator);
    buffer_init(&tables->setups, allocator);
    CHECK(user_tables_put_setup(tables, take_section(&replies), bytes_text("")));
    FILE *file = attach_replies(&node, replies, allocator);
    saved_settings_plan(&u, &v);
    saved_settings_write(&u, &v);
    remote_close(&node);
    CHECK(fclose(file) == 0);
    buffer_close(&tables->records);
    buffer_close(&tables->setups);
    free(tables);
}

/* No key or value may send a control character to the terminal. */
static void print_story(struct story *s)
{
    struct buffer out;
    buffer_init(&out, s->allocator);
    log_lines_print(&s->lines, s->watcher.rewind, &out);
    const struct bytes text = buffer_bytes(&out);
    for (size_t i = 0; i < text.size; i++)
        CHECK(text.data[i] == '\n' || (text.data[i] >= ' ' && text.data[i] != 0x7f));
    buffer_close(&out);
}

/* records: their checksums do not count. The story is that of the first one's key. in_base: how many a snapshot has. */
static void tell_story(struct bytes records, size_t in_base, struct allocator *allocator)
{
    static struct story s;
    const struct skews skews = {};
    struct rewind r;
    struct record rec;
    struct rewind_watcher *w = &s.watcher;
    int64_t size = record_read(&rec, records);
    if (size <= 0)
        return;
    rewind_init(&r, allocator, nullptr, nullptr);
    r.skews = &skews;
    buffer_append(&r.spans, bytes_of(&(struct rewind_span){.newest_ms = REWIND_LATEST},
                                     sizeof(struct rewind_span)));
    story_init(&s, allocator, rec.key, rec.database, PRESENT_MS);
    s.on_end = print_story;
    w->rewind = &r;
    w->on_sight(w, REWIND_SEES_PASS, 0);
    w->on_sight(w, REWIND_SEES_START, 0);
    for (size_t i = 0; (size = record_read(&rec, records)) > 0; i++) {
        if (i == in_base)
            w->on_sight(w, REWIND_SEES_BASE, rec.stamp);
        /* `log` builds a whole string that may be a HyperLogLog, so a far piece takes much memory by design. */
        if (rec.kind != RECORD_PIECE || piece_offset(rec.part) < STRING_BYTES_AT_MOST)
            w->on_record(w, &rec);
        if (i >= in_base)
            w->on_sight(w, REWIND_SEES_POINT, rec.stamp);
        records = bytes_after(records, (size_t)size);
    }
    w->on_sight(w, REWIND_SEES_END, 0);
    story_close(&s);
    rewind_close(&r);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct failing_allocator heap;
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    failing_allocator_init(&heap);
    const enum choice choice = in.choices % CHOICES;
    if (choice == DESCRIPTION)
        read_description(in.rest, &heap.allocator);
    else if (choice == USERS)
        read_users(in.rest, &heap.allocator);
    else if (choice == SHARD_REPLIES)
        merge_replies(in.rest, &heap.allocator);
    else if (choice == EVENTS)
        read_events(in.rest, &heap.allocator);
    else if (choice == SETTINGS)
        restore_settings(in.rest, &heap.allocator);
    else if (choice == RECORDS)
        tell_story(in.rest, in.choices / CHOICES, &heap.allocator);
    else
        read_load(in.rest, choice == SAMPLES, &heap.allocator);
    fuzz_check_released(&heap);
    return 0;
}
