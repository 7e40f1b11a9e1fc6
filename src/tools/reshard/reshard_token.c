/* A recovery with an older token would wait for a shard that has been removed. So the operator gets a new one. */
#include "reshard_state.h"

#include "../shared/local_node.h"
#include "../shared/tool.h"
#include "kv/options/options.h"

#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

static bool is_on_member(struct reshard *r)
{
    struct options o;
    return geteuid() == 0 && local_node_read_service_file(&o) &&
           shard_map_find(&r->map, o.advertise.host, o.leader_port) != nullptr;
}

static bool print_members_token(void)
{
    char *argv[] = {(char[]){"simple-kv"}, (char[]){"init"}, (char[]){"--token"}, nullptr};
    pid_t child;
    int result;
    return posix_spawn(&child, "/proc/self/exe", nullptr, nullptr, argv, environ) == 0 &&
           waitpid(child, &result, 0) == child && result == 0;
}

/* The token has the cluster's password, so it must not get into the log of a script. */
void reshard_offer_token(struct reshard *r)
{
    if (tool_is_terminal(STDOUT_FILENO) && is_on_member(r) && print_members_token())
        fputs("Store this token in place of the old one. Keep it secret.\n", r->messages);
    else
        fputs("If you have stored a token for members, replace it: `sudo simple-kv init --token` "
              "prints one without the emptied shard.\n",
              r->messages);
}
