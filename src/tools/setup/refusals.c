/* Tells the operator why decide.c refuses a command, and what to do instead. */
#include "setup.h"

#include "kv/base/check.h"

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

static int refuse_own_writes(const struct setup *s, const char *danger)
{
    return tool_fail(s->tool, STATUS_FAILED,
                     "this node has its own writes, which %s; nothing was changed.\n"
                     "Stop the node, move %s away, and join again. To keep its keys, first run "
                     "`simple-kv export`, and import them later",
                     danger, s->data_dir);
}

static int refuse_for_data(const struct setup *s, enum setup_refusal refusal)
{
    switch (refusal) {
    case REFUSE_OTHER_LIST:
        return refuse_stranger(s,
                               "other addresses (`join --replace` also corrects a mistyped one)");
    case REFUSE_OTHER_CLUSTER:
        return refuse_stranger(s, "other addresses or another name");
    case REFUSE_OTHER_PASSWORD:
        return refuse_stranger(s, "another password than the token's");
    case REFUSE_NO_PASSWORD:
        return refuse_stranger(s, "no password");
    case REFUSE_OUTDATED_PASSWORD:
        return tool_fail(s->tool, STATUS_FAILED,
                         "this node has another password than the members; nothing was "
                         "changed.\nIf they have only replaced theirs, copy it into %s. If they "
                         "were set up anew, this node's data must not return: first move %s away",
                         s->old.password_file, s->data_dir);
    case REFUSE_NOT_FIRST:
        return tool_fail(
            s->tool, STATUS_FAILED,
            "run init only on the first machine of the list, %s. On this one, run: simple-kv join",
            s->machines->address.host);
    case REFUSE_SEAT_IN_USE:
        return tool_fail(
            s->tool, STATUS_FAILED,
            "the member %s still runs at %s; nothing was changed. Check this machine's --address",
            s->self->name, s->self->address.host);
    case REFUSE_MERGING_WRITES:
        return refuse_own_writes(s, "could overwrite or delete the cluster's keys");
    case REFUSE_ABANDONING_WRITES:
        return refuse_own_writes(s, "a gateway would not serve");
    case REFUSE_GUESSING_TLS:
        return tool_fail(s->tool, STATUS_FAILED,
                         "this node already has %s, and TLS would cut off its clients on other "
                         "machines; nothing was changed.\nAdd --tls, and give them a gateway or "
                         "the new certificate. Or add --no-tls, and their password and data cross "
                         "the network unencrypted",
                         s->role == SETUP_LONE ? "keys" : "peers");
    case REFUSE_DROPPING_TLS:
        return tool_fail(
            s->tool, STATUS_FAILED,
            "this node has TLS, and its clients may depend on it; nothing was "
            "changed.\nLeave out --no-tls, or first remove tls-cert and tls-key from %s",
            s->config);
    default:
        CHECK(refusal == REFUSE_LOSING_MEMORY);
        return tool_fail(
            s->tool, STATUS_FAILED,
            "%s has no data-dir, so a restart could lose the node's keys; make a backup, "
            "and stop the node first",
            s->config);
    }
}

int setup_refuse(const struct setup *s, enum setup_refusal refusal)
{
    switch (refusal) {
    case SETUP_ALLOWED:
        return 0;
    case REFUSE_INIT_FORM:
        return tool_misused(
            s->tool,
            "init takes either the addresses of all machines, as in `init 10.0.0.1 "
            "10.0.0.2 10.0.0.3`, or on a member one of --token, --update, --tls and --rotate");
    case REFUSE_GATEWAY_WITHOUT_TOKEN:
        return tool_misused(s->tool, "--gateway needs --token");
    case REFUSE_SHARD_FORM:
        return tool_misused(s->tool,
                            "--shard takes the addresses of the new machines, as in `init --shard "
                            "10.0.0.4 10.0.0.5 10.0.0.6`, and none of --token, --update and --tls");
    case REFUSE_NO_TLS_FORM:
        return tool_misused(s->tool,
                            "--no-tls takes the addresses of a new cluster, and neither --tls nor "
                            "--shard; a shard has TLS if its cluster has");
    case REFUSE_IS_NO_MEMBER:
        return tool_fail(s->tool, STATUS_FAILED,
                         "this machine is in no cluster. Run `init --shard` on a member, and "
                         "`simple-kv join` on the new machines.\nWithout a cluster, first run "
                         "`simple-kv init HOST…`");
    case REFUSE_REPLACE_AND_ADD:
        return tool_misused(s->tool, "join takes either --replace or --add");
    case REFUSE_SEAT_FOR_GATEWAY:
        return tool_misused(
            s->tool, "this is a token for a gateway; a new member needs that of `init --token`%s",
            s->request.is_added ? ""
                                : ". No gateway of this machine uses the address of --replace");
    case REFUSE_GATEWAY_OPTION:
        return tool_misused(
            s->tool, "this is a token for members; %s needs that of `init --token --gateway`",
            s->request.wants_containers ? "--containers" : "--nearest");
    case REFUSE_IS_GATEWAY:
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s is for a gateway. Run init on a member, and give join here only the "
                         "token of `init --token --gateway`.\nTo make this machine a node instead, "
                         "stop the gateway, and empty that file",
                         s->config);
    case REFUSE_IS_MEMBER:
        return tool_fail(
            s->tool, STATUS_FAILED,
            "this is a token for a gateway, but %s is for a member; nothing was changed.\nFor a "
            "gateway beside the member, give --dir a new directory",
            s->config);
    default:
        return refuse_for_data(s, refusal);
    }
}
