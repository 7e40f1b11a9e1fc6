#include "kv/tools/route.h"

#include "routing.h"

#include <signal.h>
#include <stdlib.h>

int route_run(char **arguments)
{
    size_t count = 0;
    while (arguments[count] != NULL)
        count++;
    bool backs_up = count == 2 && strcmp(arguments[0], "backup") == 0;
    bool lowers = count == 1 && strcmp(arguments[0], "old-header") == 0;
    if (!backs_up && !lowers && (count < 5 || strcmp(arguments[0], "restore") != 0)) {
        fputs("simple-kv: --route takes backup HOST:PORT, old-header, or restore HOST:PORT "
              "[OPTION…] -- NAME "
              "PATH…\n",
              stderr);
        return STATUS_USAGE;
    }
    struct routing *r = calloc(1, sizeof *r + (count / 2 + 1) * sizeof *r->sources);
    if (r == NULL) {
        fputs("simple-kv: out of memory\n", stderr);
        return STATUS_FAILED;
    }
    r->allocator = allocator_of_c_library();
    r->entrance = !backs_up && !lowers && strcmp(arguments[1], "-") == 0 ? NULL : arguments[1];
    signal(SIGPIPE, SIG_IGN);
    int status = backs_up ? routing_back_up(r)
                 : lowers ? routing_print_old_header(r)
                          : routing_restore(r, arguments + 2);
    remote_close(&r->entrance_node);
    for (uint32_t i = 0; i < SHARDS_MAX; i++)
        remote_close(&r->leaders[i]);
    for (size_t i = 0; i < r->source_count; i++)
        pour_close(&r->sources[i]);
    free(r);
    return status;
}
