/* --move: moves the data of a running Redis into a cluster, or back, while the applications run.
 * docs/internals/moves.md has the steps, and why no write is lost. */
#ifndef KV_TOOLS_MOVE_H
#define KV_TOOLS_MOVE_H

/* arguments: those after --move, up to a NULL. Reads the request to switch from standard input.
 *
 * Returns the exit status: 0; 1 if the move is refused or not complete; 2 for wrong arguments; 3 if a connection fails;
 * 4 if a server answers with an error. */
int move_run(char **arguments);

#endif
