/* Asks the kernel about Docker's bridges. */
#include "kv/server/docker_bridge.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* Docker names the bridge of any other network, such as Compose's, after the start of its id. */
#define DOCKER_NETWORK_PREFIX "br-"
#define DOCKER_NETWORK_DIGITS 12u

bool docker_bridge_address(char ip[INET_ADDRSTRLEN])
{
    struct ifreq request = {.ifr_name = DOCKER_BRIDGE};
    struct sockaddr_in address;
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    bool is_found = ioctl(fd, SIOCGIFADDR, &request) == 0;
    close(fd);
    memcpy(&address, &request.ifr_addr, sizeof address);
    return is_found && inet_ntop(AF_INET, &address.sin_addr, ip, INET_ADDRSTRLEN) != nullptr;
}

/* Returns the index of the interface that has received the end of the handshake, or 0. */
static int docker_bridge_arrival(int fd)
{
    const int on = 1;
    struct in_pktinfo info;
    alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof info)] = {};
    struct cmsghdr header;
    socklen_t size = sizeof control;
    if (setsockopt(fd, IPPROTO_IP, IP_PKTINFO, &on, sizeof on) != 0 ||
        getsockopt(fd, IPPROTO_IP, IP_PKTOPTIONS, control, &size) != 0)
        return 0;
    memcpy(&header, control, sizeof header);
    memcpy(&info, control + CMSG_LEN(0), sizeof info);
    return header.cmsg_level == IPPROTO_IP && header.cmsg_type == IP_PKTINFO ? info.ipi_ifindex : 0;
}

bool docker_bridge_carries(int fd, char interface[IF_NAMESIZE])
{
    const size_t prefix = strlen(DOCKER_NETWORK_PREFIX);
    struct ifreq request = {.ifr_ifindex = docker_bridge_arrival(fd)};
    bool is_known = ioctl(fd, SIOCGIFNAME, &request) == 0;
    snprintf(interface, IF_NAMESIZE, "%s", is_known ? request.ifr_name : "?");
    return strcmp(interface, DOCKER_BRIDGE) == 0 || strcmp(interface, DOCKER_SWARM_BRIDGE) == 0 ||
           (strncmp(interface, DOCKER_NETWORK_PREFIX, prefix) == 0 &&
            strspn(interface + prefix, "0123456789abcdef") == DOCKER_NETWORK_DIGITS);
}
