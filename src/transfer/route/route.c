/* Chooses a backup for each slot, and talks to the leader port of each shard. */
#define _GNU_SOURCE /* fopencookie */
#include "kv/transfer/route.h"

#include "../copy/info_text.h"
#include "../copy/steps.h"
#include "../formats/flat_file.h"
#include "kv/client/shard_text.h"
#include "pour.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

/* How often a backup asks the shards for slots that were moving. */
#define BACKUP_ROUNDS 10u

struct routing {
    struct allocator allocator;
    struct steps steps;
    char password[UPSTREAM_PASSWORD_BYTES], labels[SHARDS_MAX][sizeof "shard " + SHARD_NAME_BYTES];
    const char *entrance; /* NULL = there are no shards, and `map` has only one */
    struct shard_map map, scratch; /* `map.own` is the shard of the entrance */
    struct remote entrance_node, leaders[SHARDS_MAX];
    struct sink sinks[SHARDS_MAX];
    bool is_concerned[SHARDS_MAX];
    uint8_t wanted[SHARD_SLOTS], missing[SHARD_SLOTS];
    const char *only; /* --shard */
    bool is_partial, skips, only_tries;
    size_t source_count;
    struct source sources[]; /* the oldest first */
};

/* --- connections ------------------------------------------------------------------------------ */

static void open_address(struct routing *r, struct remote *n, const char *name, const char *address)
{
    remote_close(n);
    remote_init(n, name, &r->allocator);
    if (upstream_parse_node_address(&n->io, address, &n->address, r->password) != 0)
        n->status = STATUS_USAGE;
    remote_connect(n);
    remote_log_in(n);
}

static bool ask_for_map(struct remote *n, struct shard_map *map)
{
    remote_query(n, "RESHARD MAP");
    struct bytes text = buffer_bytes(&n->info);
    if (!shard_text_take_map(&text, map))
        remote_fail(n, STATUS_SERVER, "its answer to RESHARD MAP is no map");
    return n->status == 0;
}

static bool read_routes(struct routing *r)
{
    struct remote *n = &r->entrance_node;
    open_address(r, n, r->entrance, r->entrance);
    ask_for_map(n, &r->map);
    remote_query(n, "INFO cluster");
    r->map.own = (uint8_t)shard_map_index(&r->map, remote_field(n, "shard"));
    return steps_take_failure(&r->steps, n, NULL);
}

/* Only a leader with a majority answers. */
static struct remote *open_shard(struct routing *r, uint32_t shard)
{
    const struct shard s = r->map.shards[shard];
    struct remote *n = &r->leaders[shard];
    char address[ADDRESS_TEXT_BYTES], reason[sizeof n->io.reason] = "";
    snprintf(r->labels[shard], sizeof r->labels[shard], "shard %s", s.name);
    for (uint32_t i = s.first_node; i < s.first_node + s.node_count; i++) {
        address_text(r->map.nodes[i].host, r->map.nodes[i].port, address);
        open_address(r, n, r->labels[shard], address);
        remote_query(n, "INFO cluster");
        if (!remote_field_is(n, "shard", s.name) || !remote_field_is(n, "cluster_enabled", "1"))
            remote_fail(n, STATUS_USAGE, "it is no leader port of this shard");
        remote_try(n, "EXISTS -"); /* waits while a shard that has just started asks the others */
        if (n->status == 0)
            return n;
        /* An answer says more than a dead node. */
        if (reason[0] == '\0' || n->status != STATUS_CONNECT)
            snprintf(reason, sizeof reason, "%s: %.1500s", address, n->io.reason);
    }
    upstream_fail(&n->io, "%s", reason);
    return n;
}

static void object_to_error(struct routing *r, const char *who, int error)
{
    if (error != 0)
        steps_object(&r->steps, STATUS_FAILED, who, "%s",
                     error == -EBADMSG ? "the backup is cut off or damaged" : strerror(-error));
}

/* --- backup ----------------------------------------------------------------------------------- */

/* The node ends the connection after the backup, and only the end mark shows that it is whole. */
static int download(struct remote *n, struct source *s, struct allocator *allocator)
{
    remote_ask(n, "BACKUP", 0, NULL);
    while (n->status == 0 && upstream_read_more(&n->io) == 0) {
        struct bytes got = buffer_bytes(&n->io.replies);
        if (ftello(s->file) == 0 && got.data[n->io.parsed] == '-')
            remote_read(n, 0);
        else if (fwrite(got.data + n->io.parsed, got.size - n->io.parsed, 1, s->file) != 1)
            return -errno;
        buffer_truncate(&n->io.replies, n->io.parsed = 0);
    }
    return fflush(s->file) != 0 ? -errno : pour_survey(s, allocator);
}

/* Adds the missing slots that the shard has. If slots move meanwhile, its backup is cut off, and they stay missing. */
static void back_up_shard(struct routing *r, struct remote *n, struct source *s)
{
    *s = (struct source){.name = n->name, .file = flat_file_temporary(), .home = r->sinks};
    int error = s->file == NULL ? -errno : download(n, s, &r->allocator);
    if (steps_take_failure(&r->steps, n, NULL) && error != -EBADMSG)
        object_to_error(r, "the temporary file in TMPDIR", error);
    if (error == 0 && !s->slots.are_stated)
        steps_object(
            &r->steps, STATUS_FAILED, n->name,
            "its backup names no slots: its leader is older than 0.5.0, or cannot trust its map");
    for (uint32_t slot = 0; slot < SHARD_SLOTS && error == 0; slot++) {
        s->gives[slot] &= r->missing[slot];
        r->missing[slot] ^= s->gives[slot];
    }
    if (error == 0 && r->steps.status == 0)
        object_to_error(r, "cannot write",
                        pour(s, (uint8_t[SHARD_SLOTS]){0}, r->sinks, &r->allocator));
    if (s->file != NULL)
        fclose(s->file);
}

static void concern_owners(struct routing *r, const uint8_t slots[SHARD_SLOTS])
{
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        r->is_concerned[r->map.owners[slot]] |= slots[slot] != 0;
}

static int back_up_all(struct routing *r)
{
    memset(r->missing, 1, SHARD_SLOTS);
    if (!read_routes(r))
        return steps_go_ahead(&r->steps, stderr);
    object_to_error(
        r, "cannot write",
        pour_begin(r->sinks, stdout, r->missing, remote_time_ms(&r->entrance_node), &r->allocator));
    for (unsigned round = 0; r->steps.status == 0 && memchr(r->missing, 1, SHARD_SLOTS) != NULL;
         round++) {
        memset(r->is_concerned, 0, sizeof r->is_concerned);
        sleep(round > 0);
        if (round == BACKUP_ROUNDS)
            steps_object(&r->steps, STATUS_FAILED, NULL,
                         "no shard has sent a whole backup of the slots %s",
                         backup_slots_text(r->missing, (char[BACKUP_SLOTS_TEXT_BYTES]){0}));
        else if (round == 0 || read_routes(r))
            concern_owners(r, r->missing);
        for (uint32_t i = 0; i < r->map.shard_count; i++) {
            if (r->is_concerned[i] && steps_take_failure(&r->steps, open_shard(r, i), NULL) &&
                r->steps.status == 0)
                back_up_shard(r, &r->leaders[i], r->sources);
        }
    }
    int error = pour_end(r->sinks, -r->steps.status);
    object_to_error(r, "cannot write", r->steps.status == 0 ? error : 0);
    return steps_go_ahead(&r->steps, stderr);
}

/* --- restore: the files ----------------------------------------------------------------------- */

/* Returns the shard that has all these slots; else the number of shards. */
static uint32_t only_owner(const struct routing *r, const uint8_t slots[SHARD_SLOTS])
{
    const uint8_t *first = memchr(slots, 1, SHARD_SLOTS);
    uint32_t owner = first == NULL ? r->map.shard_count : r->map.owners[first - slots];
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        owner = slots[slot] != 0 && r->map.owners[slot] != owner ? r->map.shard_count : owner;
    return owner;
}

static int compare_ages(const void *a, const void *b)
{
    const struct source *x = a, *y = b;
    return (x->created_ms > y->created_ms) - (x->created_ms < y->created_ms);
}

/* The newest file that names a slot has it. A file that names none is written over the older ones. */
static void choose_slots(struct routing *r)
{
    uint8_t covered[SHARD_SLOTS] = {0};
    bool are_named = true;
    qsort(r->sources, r->source_count, sizeof *r->sources, compare_ages);
    for (struct source *s = r->sources + r->source_count; s-- > r->sources;) {
        are_named &= s->slots.are_named;
        for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
            s->gives[slot] &= covered[slot] ^ 1;
            covered[slot] |= s->gives[slot] & s->slots.are_named;
        }
    }
    uint32_t only =
        r->only != NULL ? shard_map_index(&r->map, bytes_text(r->only)) : r->map.shard_count;
    if (r->only != NULL && only == r->map.shard_count)
        steps_object(&r->steps, STATUS_USAGE, "--shard", "there is no shard %s", r->only);
    if (r->only == NULL && are_named && !r->is_partial && only_owner(r, covered) == r->map.own)
        only = r->map.own;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        r->wanted[slot] = only == r->map.shard_count || r->map.owners[slot] == only;
        r->missing[slot] = r->wanted[slot] && covered[slot] == 0;
    }
    if (are_named && !r->is_partial && memchr(r->missing, 1, SHARD_SLOTS) != NULL)
        steps_object(&r->steps, STATUS_FAILED, NULL,
                     "no file has the slots %s. Add the backups that have them%s. To write only "
                     "what the files have, add --partial",
                     backup_slots_text(r->missing, (char[BACKUP_SLOTS_TEXT_BYTES]){0}),
                     only == r->map.shard_count && r->entrance != NULL
                         ? ", or name one shard with --shard"
                         : "");
}

/* A shard that has lost its data goes on making periodic backups, which are then the newest. */
static void check_superseded(struct routing *r, const struct source *s)
{
    uint64_t older = 0, newer = 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        if (r->wanted[slot] == 0 || s->gives[slot] != 0 ||
            (s->slots.are_named && s->slots.named[slot] == 0))
            continue;
        older += s->keys[slot];
        for (const struct source *t = s + 1; t < r->sources + r->source_count; t++)
            newer += t->gives[slot] != 0 ? t->keys[slot] : 0;
    }
    if (newer * 10 < older)
        steps_object(
            &r->steps, STATUS_FAILED, s->name,
            "it has %" PRIu64 " keys in slots for which newer files have only %" PRIu64
            ". If those are from after a loss, leave them out; otherwise leave out this file",
            older, newer);
}

/* Only the local port of a shard has other databases. They return to the shard that has the slots of their backup. */
static void aim_source(struct routing *r, struct source *s)
{
    check_superseded(r, s);
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        s->gives[slot] &= r->wanted[slot];
    concern_owners(r, s->gives);
    if (s->slots.are_named && memchr(s->gives, 1, SHARD_SLOTS) == NULL)
        return;
    uint32_t home = r->entrance == NULL  ? 0
                    : s->slots.are_named ? only_owner(r, s->slots.named)
                                         : r->map.shard_count;
    s->home = home < r->map.shard_count ? &r->sinks[home] : NULL;
    if (s->database != 0 && s->home == NULL && r->skips)
        fprintf(stderr, "%s: skipping all databases but 0\n", s->name);
    else if (s->database != 0 && s->home == NULL)
        steps_object(&r->steps, STATUS_FAILED, s->name,
                     "it has keys in database %u, but shards have only database 0 "
                     "(--skip-unsupported writes the rest)",
                     (unsigned)s->database);
}

/* --- restore: the shards ---------------------------------------------------------------------- */

/* A node that gives up says why. The other shards go on. */
static ssize_t send_to_shard(void *remote, const char *data, size_t size)
{
    struct remote *n = remote;
    if (n->status == 0)
        buffer_append(&n->io.requests, bytes_of(data, size));
    if (n->status == 0 && upstream_send(&n->io) != 0) {
        struct bytes why = remote_read(n, 0).text;
        remote_fail(n, STATUS_SERVER, "it has given up: %.*s", (int)why.size, why.data);
    }
    return (ssize_t)size;
}

/* Sends each shard its keys, after the line `mode`. Without shards, they go to standard output. */
static void pour_all(struct routing *r, const char *mode)
{
    FILE *streams[SHARDS_MAX] = {0};
    uint64_t created_ms = r->sources[r->source_count - 1].created_ms;
    int error = 0;
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        if (r->entrance == NULL) {
            streams[i] = stdout;
        } else if (r->is_concerned[i]) {
            remote_ask(&r->leaders[i], "RESTORE", 0, NULL);
            buffer_append_text(&r->leaders[i].io.requests, mode);
            streams[i] =
                fopencookie(&r->leaders[i], "w", (cookie_io_functions_t){.write = send_to_shard});
        }
        int begun = pour_begin(&r->sinks[i], streams[i], r->wanted, created_ms, &r->allocator);
        error = begun != 0 || (r->is_concerned[i] && streams[i] == NULL) ? -ENOMEM : error;
    }
    for (size_t i = 0; i < r->source_count && error == 0; i++)
        error = pour(&r->sources[i], r->map.owners, r->sinks, &r->allocator);
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        error = pour_end(&r->sinks[i], error);
        if (streams[i] != NULL)
            fclose(streams[i]);
        if (error != 0)
            remote_fail(&r->leaders[i], STATUS_FAILED, "it has not got all its keys");
    }
    object_to_error(r, "cannot copy the keys", error);
}

/* The shards go through their keys without writing them, and name what they would refuse or overwrite. */
static void try_shards(struct routing *r)
{
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        struct remote *n = r->is_concerned[i] ? open_shard(r, i) : NULL;
        if (n == NULL)
            continue;
        remote_query(n, "RESHARD");
        if (!remote_field_is(n, "live", "yes"))
            remote_fail(n, STATUS_FAILED,
                        "a node runs 0.3.0, or has not shown its version; upgrade it or forget it");
        if (ask_for_map(n, &r->scratch) && r->scratch.version.slots != r->map.version.slots)
            remote_fail(n, STATUS_FAILED,
                        "it has other slots than %s knows; give all nodes the same map, or finish "
                        "the reshard",
                        r->entrance);
    }
    pour_all(r, "CHECK\n");
    for (struct remote *n = r->leaders; n < r->leaders + r->map.shard_count; n++) {
        struct bytes lines =
            r->is_concerned[n - r->leaders] ? remote_read(n, '$').text : bytes_text("");
        uint64_t overwritten = info_text_number(lines, "overwritten_keys");
        if (overwritten > 0)
            fprintf(stderr,
                    "%s: keys that are overwritten: %" PRIu64
                    "; written after the backup was made: %" PRIu64 "\n",
                    n->name, overwritten, info_text_number(lines, "newer_keys"));
        while (lines.size > 0) {
            struct bytes line = bytes_take_until(&lines, '\n');
            if (bytes_equal(bytes_take_until(&line, ':'), bytes_text("obstacle")))
                steps_object(&r->steps, STATUS_SERVER, n->name, "%.*s", (int)line.size, line.data);
        }
        steps_take_failure(&r->steps, n,
                           strstr(n->io.reason, "not a backup") != NULL
                               ? "its leader is older than 0.5.0; upgrade it"
                               : NULL);
    }
}

/* RUN ends any reshard, and a later one ends these connections. Each shard replies when a majority has its keys. */
static void write_shards(struct routing *r)
{
    uint64_t total = 0, keys = 0;
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        if (!r->is_concerned[i])
            continue;
        remote_query(open_shard(r, i), "RESHARD");
        remote_run(&r->leaders[i], "RESHARD RUN %d", (int)getpid());
        steps_take_failure(&r->steps, &r->leaders[i], "nothing was written");
    }
    if (r->steps.status != 0)
        return;
    pour_all(r, "");
    for (struct remote *n = r->leaders; n < r->leaders + r->map.shard_count; n++) {
        if (!r->is_concerned[n - r->leaders])
            continue;
        struct bytes reply = remote_read(n, '+').text; /* such as: OK 12 keys */
        bytes_take_until(&reply, ' ');
        if (steps_take_failure(&r->steps, n, "run the command again") &&
            bytes_parse_u64(bytes_take_until(&reply, ' '), &keys))
            fprintf(stderr, "%s: %" PRIu64 " keys\n", n->name, keys);
        total += keys;
    }
    if (r->steps.status == 0)
        printf("OK %" PRIu64 " keys\n", total);
}

static int restore_files(struct routing *r, char **words)
{
    for (; *words != NULL && strcmp(*words, "--") != 0; words++) {
        r->is_partial |= strcmp(*words, "--partial") == 0;
        r->only_tries |= strcmp(*words, "--try") == 0;
        r->skips |= strcmp(*words, "--skip-unsupported") == 0;
        r->only = strncmp(*words, "--shard=", 8) == 0 ? *words + 8 : r->only;
    }
    for (words += *words != NULL; words[0] != NULL && words[1] != NULL; words += 2) {
        struct source *s = &r->sources[r->source_count++];
        *s = (struct source){.name = words[0], .file = fopen(words[1], "rbe")};
        object_to_error(r, s->name, s->file == NULL ? -errno : pour_survey(s, &r->allocator));
    }
    if (r->source_count == 0)
        steps_object(&r->steps, STATUS_USAGE, NULL, "expected -- NAME PATH");
    if (r->entrance == NULL)
        shard_map_init_whole(&r->map, "-");
    if (r->steps.status != 0 || (r->entrance != NULL && !read_routes(r)))
        return steps_go_ahead(&r->steps, stderr);
    choose_slots(r);
    for (size_t i = 0; i < r->source_count; i++)
        aim_source(r, &r->sources[i]);
    if (r->entrance != NULL)
        try_shards(r);
    if (r->steps.status != 0)
        steps_object(&r->steps, STATUS_FAILED, NULL, "nothing was written");
    else if (r->entrance == NULL)
        pour_all(r, "");
    else if (!r->only_tries)
        write_shards(r);
    return steps_go_ahead(&r->steps, stderr);
}

int route_run(char **arguments)
{
    size_t count = 0;
    while (arguments[count] != NULL)
        count++;
    bool backs_up = count == 2 && strcmp(arguments[0], "backup") == 0;
    if (!backs_up && (count < 5 || strcmp(arguments[0], "restore") != 0)) {
        fputs("simple-kv: --route takes backup HOST:PORT, or restore HOST:PORT [OPTION…] -- NAME "
              "PATH…\n",
              stderr);
        return STATUS_USAGE;
    }
    struct routing *r = calloc(1, sizeof *r + count / 2 * sizeof *r->sources);
    if (r == NULL) {
        fputs("simple-kv: out of memory\n", stderr);
        return STATUS_FAILED;
    }
    r->allocator = allocator_of_c_library();
    r->entrance = !backs_up && strcmp(arguments[1], "-") == 0 ? NULL : arguments[1];
    signal(SIGPIPE, SIG_IGN);
    int status = backs_up ? back_up_all(r) : restore_files(r, arguments + 2);
    remote_close(&r->entrance_node);
    for (uint32_t i = 0; i < SHARDS_MAX; i++)
        remote_close(&r->leaders[i]);
    for (size_t i = 0; i < r->source_count; i++) {
        if (r->sources[i].file != NULL)
            fclose(r->sources[i].file);
    }
    free(r);
    return status;
}
