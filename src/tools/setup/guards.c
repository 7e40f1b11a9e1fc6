/* Keeps clusters apart. Nodes that meet merge their writes, so a stranger's flush would delete keys. */
#include "setup.h"

#include "kv/disk/segment_reader.h"

#include <dirent.h>

#define GUARD_READ_BYTES 65536u

/* A node can have members without --peers: those that have dialled it. */
static bool knows_members(const struct setup *s)
{
    return s->old.peer_count > 0 || s->old.discover[0] != '\0' || s->has_met_members;
}

/* A file without records has only a few marks, so its beginning decides. True if in doubt. */
static bool file_has_records(const char *data, const char *name)
{
    char path[PATH_MAX];
    uint8_t beginning[GUARD_READ_BYTES];
    struct segment_reader reader = {0};
    struct segment_entry entry;
    snprintf(path, sizeof path, "%s/%s", data, name);
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return true;
    struct bytes rest = bytes_of(beginning, fread(beginning, 1, sizeof beginning, file));
    fclose(file);
    int64_t taken = segment_reader_begin(&reader, rest, true);
    while (taken > 0 && reader.records == 0) {
        rest = bytes_after(rest, (size_t)taken);
        taken = segment_reader_next(&reader, rest, true, &entry);
    }
    return !bytes_are_zero(rest) || reader.records > 0;
}

bool setup_has_writes(const struct setup *s)
{
    DIR *files = opendir(s->data_dir);
    bool has_writes = false;
    if (files == NULL)
        return errno != ENOENT;
    for (const struct dirent *e; !has_writes && (e = readdir(files)) != NULL;) {
        const char *name = e->d_name;
        if (strstr(name, "journal-") == name || strstr(name, "snapshot-") == name)
            has_writes = file_has_records(s->data_dir, name);
    }
    closedir(files);
    return has_writes;
}

static int refuse_stranger(const struct setup *s, const char *difference)
{
    return tool_fail(s->tool, STATUS_FAILED,
                     "this node belongs to another cluster, with %s; nothing was changed.\n"
                     "If it has your data, keep it: run `simple-kv init --token` here, and "
                     "`simple-kv join --add` or `simple-kv join --replace OLD` on a machine with a "
                     "new address.\n"
                     "Only to give up its data and backups, stop the node, move %s and the files "
                     "in %s away, and create an empty %s",
                     difference, s->data_dir, s->home, s->config);
}

static int check_restart_keeps_data(const struct setup *s)
{
    if (s->dir != NULL || s->old.data_dir[0] != '\0' || !s->tool->local.is_found)
        return 0;
    return tool_fail(s->tool, STATUS_FAILED,
                     "%s has no data-dir, so a restart could lose the node's keys; make a backup, "
                     "and stop the node first",
                     s->config);
}

static bool answers_as_cluster(struct setup *s, struct machine *m)
{
    setup_ask(s, m);
    return m->answer == MACHINE_READY ? remote_number(&m->remote, "members") > 0
                                      : m->answer != MACHINE_SILENT;
}

static int check_cluster_is_new(struct setup *s)
{
    for (struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        if (m != s->self && answers_as_cluster(s, m))
            return tool_fail(
                s->tool, STATUS_FAILED,
                "a cluster already runs at %s; nothing was changed.\nTo return into it, run "
                "`simple-kv init --token` there, and `simple-kv join` here. To begin a new one, "
                "first stop that node",
                m->remote.name);
    }
    return 0;
}

int setup_check_init(struct setup *s)
{
    const bool is_repeated = setup_has_same_list(s);
    if (knows_members(s) && !is_repeated && !s->is_correction)
        return refuse_stranger(s,
                               "other addresses (`join --replace` also corrects a mistyped one)");
    if (knows_members(s) && s->old_password[0] == '\0')
        return refuse_stranger(s, "no password");
    /* Otherwise the same command on each machine would make three passwords. */
    if (!is_repeated && s->self != s->machines)
        return tool_fail(
            s->tool, STATUS_FAILED,
            "run init only on the first machine of the list, %s. On this one, run: simple-kv join",
            s->machines->address.host);
    const int status = check_restart_keeps_data(s);
    return status != 0 || is_repeated ? status : check_cluster_is_new(s);
}

static int refuse_own_writes(const struct setup *s, const char *danger)
{
    return tool_fail(s->tool, STATUS_FAILED,
                     "this node has its own writes, which %s; nothing was changed.\n"
                     "Stop the node, move %s away, and join again. To keep its keys, first run "
                     "`simple-kv export`, and import them later",
                     danger, s->data_dir);
}

int setup_check_join(struct setup *s)
{
    const bool has_password = strcmp(s->old_password, s->token.fields[JOIN_PASSWORD]) == 0;
    const bool has_cluster = strcmp(s->old.cluster, s->token.fields[JOIN_CLUSTER]) == 0 &&
                             (2 * setup_known_count(s) > setup_member_count(s) ||
                              (s->self->name != NULL && s->self->runs));
    const bool is_repeated =
        has_password && has_cluster && setup_find_machine(s, &s->old.advertise) == s->self;
    const bool may_lose_password =
        s->is_correction && strcmp(s->old.password_file, setup_path(s, SETUP_SECRET_FILE)) == 0;
    if (s->has_met_members && has_cluster && !has_password && s->self->name != NULL &&
        s->old_password[0] != '\0')
        return tool_fail(s->tool, STATUS_FAILED,
                         "this node has another password than the members; nothing was "
                         "changed.\nIf they have only replaced theirs, copy it into %s. If they "
                         "were set up anew, this node's data must not return: first move %s away",
                         s->old.password_file, s->data_dir);
    if ((knows_members(s) || s->old_password[0] != '\0') && !has_password && !may_lose_password)
        return refuse_stranger(s, "another password than the token's");
    if (knows_members(s) && !has_cluster && !s->is_correction)
        return refuse_stranger(s, "other addresses or another name");
    if (s->has_met_members || is_repeated)
        return check_restart_keeps_data(s);
    if (setup_has_writes(s))
        return refuse_own_writes(s, "could overwrite or delete the cluster's keys");
    if (s->self->runs && s->self->name != NULL)
        return tool_fail(
            s->tool, STATUS_FAILED,
            "the member %s still runs at %s; nothing was changed. Check this machine's --address",
            s->self->name, s->self->address.host);
    return check_restart_keeps_data(s);
}

int setup_check_gateway(struct setup *s)
{
    /* In a container, KV_DATA_DIR may be that of a member beside the gateway. */
    if (options_are_for_gateway(&s->old) || (s->dir != NULL && s->text[0] == '\0'))
        return 0;
    if (knows_members(s))
        return tool_fail(
            s->tool, STATUS_FAILED,
            "this is a token for a gateway, but %s is for a member; nothing was changed.\nFor a "
            "gateway beside the member, add --dir with a new directory",
            s->config);
    return setup_has_writes(s) ? refuse_own_writes(s, "a gateway would not serve")
                               : check_restart_keeps_data(s);
}
