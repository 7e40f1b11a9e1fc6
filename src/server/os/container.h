/* Tells whether the node runs in a container, where its messages must give other advice. */
#ifndef KV_SERVER_OS_CONTAINER_H
#define KV_SERVER_OS_CONTAINER_H

#include <unistd.h>

static inline bool runs_in_container(void)
{
    return getpid() == 1 || access("/.dockerenv", F_OK) == 0 ||
           access("/run/.containerenv", F_OK) == 0;
}

#endif
