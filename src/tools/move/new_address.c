#include "new_address.h"

#include "../shared/approach.h"
#include "../shared/leader_port.h"
#include "protection.h"

#include <inttypes.h>
#include <stdlib.h>

#define LOGIN_FORM "USER:PASSWORD@"

void new_address_find(struct tool *t, const struct tool_node *node, struct bytes host,
                      char words[NEW_ADDRESS_BYTES])
{
    struct remote r;
    approach_ask(t, node, "INFO all", &r);
    uint64_t own = remote_number(&r, "leader_port"), port = 0;
    const bool is_forwarded = own != 0 && leader_port_way_of(&r) == LEADER_PORT_FORWARDED;
    if (own != 0)
        port =
            is_forwarded ? strtoull(r.address.port, nullptr, 10) : leader_port_find_reachable(&r);
    /* The tool's own password proves nothing: it also has one for an open node beside it. */
    const bool needs_login = r.status == 0 && r.address.password[0] != '\0' &&
                             protection_find(&r.address, r.name) == PROTECTION_LOGIN;
    const char *scheme = r.address.ca != nullptr ? "rediss" : "redis";
    const char *login = needs_login ? LOGIN_FORM : "";
    if (r.status != 0)
        snprintf(words, NEW_ADDRESS_BYTES, "a leader port (%s status lists them)", t->cli);
    else if (own == 0)
        snprintf(words, NEW_ADDRESS_BYTES,
                 "%s://%s%.*s:%s. This is a local port: %s has no leader port "
                 "(docs/guide/guarantees.md)",
                 scheme, login, (int)host.size, host.data, r.address.port, node->name);
    else if (port == 0)
        snprintf(words, NEW_ADDRESS_BYTES,
                 "the address at which they reach port %" PRIu64 " of %s, its leader port", own,
                 node->name);
    else
        snprintf(words, NEW_ADDRESS_BYTES, "%s://%s%.*s:%" PRIu64 "%s", scheme, login,
                 (int)host.size, host.data, port,
                 needs_login && is_forwarded
                     ? " (with a gateway, use the URL that `simple-kv join` has printed)"
                     : "");
    remote_close(&r);
}
