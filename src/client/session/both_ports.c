/* Notes that the local port is used, and finds the keys that its commands are about to write. */
#include "kv/client/both_ports.h"

#include "kv/client/clients.h"
#include "kv/client/keys.h"
#include "kv/client/session.h"
#include "kv/data/replica.h"
#include "kv/leader/election.h"
#include "kv/peer/mesh.h"

/* Keys of a backup can be of a log, too, although this cluster has none. */
void both_ports_tick(struct clients *clients)
{
    struct replica *r = clients->replica;
    if (!r->has_peers || !mesh_has_leader_ports(clients->mesh))
        return;
    clients->observers += r->wrong_port.checks == 0;
    r->wrong_port.checks = BOTH_PORTS_CHECKS;
}

void both_ports_check(const struct command_call *call)
{
    struct replica *r = call->replica;
    const struct session *s = call->session;
    if (r->wrong_port.checks == 0)
        return;
    call->clients->observers -= --r->wrong_port.checks == 0;
    const struct command *row = command_row(call->command, call->words, call->word_count);
    if (row == nullptr || s->of_leader_port || s->is_tool || s->moves_keys)
        return;
    if ((row->flags & (COMMAND_WRITE | COMMAND_READONLY)) != 0)
        election_note_local_client(call->clients->mesh, call->now);
    if ((row->flags & COMMAND_WRITE) == 0)
        return;
    struct keys keys = keys_of_call(call);
    for (size_t i = keys_next(&keys); i != 0; i = keys_next(&keys)) {
        if (strncmp(keys_use(row, keys.spec - 1, call->words, call->word_count), "RO", 2) != 0)
            wrong_port_check_write(r, call->database, call->words[i]);
    }
}
