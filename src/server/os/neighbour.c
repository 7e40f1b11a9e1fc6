/* Compares an IP address with those of the network interfaces. */
#include "neighbour.h"

#include <uv.h>

static bool is_in_network(const uint8_t *ip, const uv_interface_address_t *own)
{
    bool v6 = own->address.address4.sin_family == AF_INET6;
    const uint8_t *address = v6 ? own->address.address6.sin6_addr.s6_addr
                                : (const uint8_t *)&own->address.address4.sin_addr;
    const uint8_t *mask = v6 ? own->netmask.netmask6.sin6_addr.s6_addr
                             : (const uint8_t *)&own->netmask.netmask4.sin_addr;
    size_t size = v6 ? sizeof(struct in6_addr) : sizeof(struct in_addr);
    bool gateway = !own->is_internal;
    for (size_t i = 0; i < size; i++) {
        if (((ip[i] ^ address[i]) & mask[i]) != 0)
            return false;
        gateway = gateway && (ip[i] & ~mask[i]) == (i + 1 == size);
    }
    return !gateway;
}

bool neighbour_is(const char *ip)
{
    uint8_t bytes[sizeof(struct in6_addr)] = {};
    int family = uv_inet_pton(AF_INET, ip, bytes) == 0 ? AF_INET : AF_INET6, count;
    uv_interface_address_t *interfaces;
    bool found = false;
    if (uv_inet_pton(family, ip, bytes) != 0 || uv_interface_addresses(&interfaces, &count) != 0)
        return false;
    for (int i = 0; i < count && !found; i++)
        found = interfaces[i].address.address4.sin_family == family &&
                is_in_network(bytes, &interfaces[i]);
    uv_free_interface_addresses(interfaces, count);
    return found;
}
