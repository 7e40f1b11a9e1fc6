/* simple-kv --relay [HOST:PORT [leader]], through which the installed kv-cli reaches the nodes as a subcommand does. So the script
 * needs no openssl, and never sees a password that the program has found.
 *
 * With an address, it connects, logs in, and joins stdin and stdout to the line protocol until the node closes the
 * connection. On stderr it prints RELAY_CONNECTED, and "simple-kv: REASON" after a failure.
 * With "leader", it first makes the connection one of the leader port. If the node refuses, it prints that, and sends nothing.
 * Without an address, it prints that of the local node, if there is one. */
#ifndef KV_TOOLS_RELAY_H
#define KV_TOOLS_RELAY_H

#define RELAY_CONNECTED "CONNECTION ESTABLISHED" /* kv-cli.sh has a copy */

/* arguments: those after --relay, up to a NULL. Returns the exit status. */
int relay_run(char **arguments);

#endif
