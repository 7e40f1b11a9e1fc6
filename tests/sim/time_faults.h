/* What happens to the clocks of real machines, for --with time: all are stepped at once, a machine is suspended, or it boots
 * with a wrong clock. The fault "clock" only changes the clock of one running node. */
#ifndef TIME_FAULTS_H
#define TIME_FAULTS_H

#include <stdint.h>

struct sim;
struct sim_node;
struct sim_plan;

/* Adds the fault "clock", or takes the feature from a run whose story needs right clocks. */
void time_faults_plan(struct sim_plan *plan);

/* Injects one of these faults. */
void time_faults_strike(struct sim *s);

/* In a run with a leader port: injects several, one after the other, while the clients go on. */
void time_faults_tell(struct sim *s);

/* Ends a suspend early, if there is one. */
void time_faults_wake(const struct sim *s, struct sim_node *n);

/* Call it before each tick of a node. */
void time_faults_look(struct sim *s, const struct sim_node *n);

/* Returns the latest time of expiry for which a leader may lack a key. One wrong clock does not move this time. */
uint64_t time_faults_agreed_ms(const struct sim *s);

#endif
