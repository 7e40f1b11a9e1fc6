/* Judges the address of a client that needs no password. */
#include "far_clients.h"

#include "container.h"

#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <uv.h>

/* IPv4 addresses have the form ::ffff:10.0.0.2, in which the kernel shows them with --bind ::. */
#define FAR_IP_BYTES    16u
#define FAR_IPV4_OFFSET 12u

struct far_network {
    const char *ip;
    unsigned bits;
};

static const struct far_network FAR_LOOPBACK[] = {{"127.0.0.0", 8}, {"::1", 128}, {nullptr, 0}};

/* The Internet routes none of these. VPNs and the networks of pods also use the last three. */
static const struct far_network FAR_PRIVATE[] = {
    {"10.0.0.0", 8}, {"172.16.0.0", 12}, {"192.168.0.0", 16}, {"169.254.0.0", 16}, {"fc00::", 7},
    {"fe80::", 10},  {"100.64.0.0", 10}, {"198.18.0.0", 15},  {"240.0.0.0", 4},    {nullptr, 0}};

/* Docker Desktop and Podman Desktop run containers in a virtual machine, and its host connects from here.
 * docker/haproxy/entrypoint.sh has a copy. */
static const struct far_network FAR_DESKTOP[] = {
    {"192.168.65.0", 24}, {"192.168.127.1", 32}, {nullptr, 0}};

static void far_map_ipv4(const void *ipv4, uint8_t ip[FAR_IP_BYTES])
{
    static const uint8_t prefix[FAR_IPV4_OFFSET] = {[10] = 0xff, [11] = 0xff};
    memcpy(ip, prefix, sizeof prefix);
    memcpy(ip + FAR_IPV4_OFFSET, ipv4, FAR_IP_BYTES - FAR_IPV4_OFFSET);
}

static bool far_parse(const char *text, uint8_t ip[FAR_IP_BYTES])
{
    struct in_addr ipv4;
    if (uv_inet_pton(AF_INET, text, &ipv4) != 0)
        return uv_inet_pton(AF_INET6, text, ip) == 0;
    far_map_ipv4(&ipv4, ip);
    return true;
}

static bool far_is_listed(const uint8_t ip[FAR_IP_BYTES], const struct far_network *list)
{
    for (; list->ip != nullptr; list++) {
        uint8_t first[FAR_IP_BYTES];
        const unsigned bits = list->bits + (strchr(list->ip, ':') ? 0 : 8 * FAR_IPV4_OFFSET);
        const unsigned whole = bits / 8, rest = bits % 8;
        if (far_parse(list->ip, first) && memcmp(ip, first, whole) == 0 &&
            (rest == 0 || (ip[whole] ^ first[whole]) >> (8 - rest) == 0))
            return true;
    }
    return false;
}

/* A container's network may have any addresses. On the public network of a real interface, the neighbours are strangers. */
static bool far_is_container_interface(const char *name)
{
    struct ethtool_drvinfo info = {.cmd = ETHTOOL_GDRVINFO};
    struct ifreq request = {.ifr_data = (void *)&info};
    const int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    snprintf(request.ifr_name, sizeof request.ifr_name, "%s", name);
    const bool is_known = ioctl(fd, SIOCETHTOOL, &request) == 0;
    close(fd);
    return is_known && strcmp(info.driver, "veth") == 0;
}

static bool far_is_near_interface(const uint8_t ip[FAR_IP_BYTES], const uv_interface_address_t *at)
{
    uint8_t own[FAR_IP_BYTES], mask[FAR_IP_BYTES];
    if (at->address.address4.sin_family == AF_INET6) {
        memcpy(own, &at->address.address6.sin6_addr, sizeof own);
        memcpy(mask, &at->netmask.netmask6.sin6_addr, sizeof mask);
    } else {
        far_map_ipv4(&at->address.address4.sin_addr, own);
        far_map_ipv4(&at->netmask.netmask4.sin_addr, mask);
        memset(mask, 0xff, FAR_IPV4_OFFSET);
    }
    for (size_t i = 0; i < FAR_IP_BYTES; i++) {
        if (((ip[i] ^ own[i]) & mask[i]) != 0)
            return false;
    }
    return memcmp(ip, own, sizeof own) == 0 || far_is_listed(ip, FAR_PRIVATE) ||
           far_is_container_interface(at->name);
}

/* Asks each time, because a running container can get another network. */
static bool far_is_in_own_network(const uint8_t ip[FAR_IP_BYTES])
{
    uv_interface_address_t *interfaces;
    int count;
    bool is_found = false;
    if (uv_interface_addresses(&interfaces, &count) != 0)
        return false;
    for (int i = 0; i < count && !is_found; i++)
        is_found = far_is_near_interface(ip, &interfaces[i]);
    uv_free_interface_addresses(interfaces, count);
    return is_found;
}

bool far_clients_are_unpublished(const struct options *o)
{
    return options_is_loopback(o->publish) && runs_in_container();
}

const char *far_clients_judge(const struct options *o, const char *ip)
{
    /* Docker before version 28 also routes the packets of other machines to unpublished ports. */
    const bool is_unpublished = far_clients_are_unpublished(o);
    uint8_t bytes[FAR_IP_BYTES];
    if (far_parse(ip, bytes) && (far_is_listed(bytes, FAR_LOOPBACK) ||
                                 far_is_listed(bytes, is_unpublished ? FAR_DESKTOP : FAR_PRIVATE) ||
                                 far_is_in_own_network(bytes)))
        return nullptr;
    return is_unpublished ? "its host and its own Docker networks" : "private addresses";
}
