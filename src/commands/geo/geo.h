/* Shared by the commands on places. */
#ifndef KV_COMMANDS_GEO_GEO_H
#define KV_COMMANDS_GEO_GEO_H

#include "geohash.h"
#include "kv/client/command.h"

/* Read a place or a unit of length from the words from `index` on, or reply with an error. */
bool geo_read_place(struct command_call *call, size_t index, struct place *at);
bool geo_read_unit(struct command_call *call, size_t index, double *metres);

void geo_reply_distance(struct reply *r, double distance);
void geo_reply_place(struct reply *r, struct place at);

#endif
