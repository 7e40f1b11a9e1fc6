/* Searches a list for a value, in its pages. A walk would also make the name of each item, which takes most of its time. */
#ifndef KV_DATA_ITEM_SEARCH_H
#define KV_DATA_ITEM_SEARCH_H

#include "kv/data/parts.h"

/* Moves a walk over a list on, until its next item has this value. Returns how many items it has skipped.
 * most: the limit for that number; the walk must have so many items left. */
uint64_t item_search(struct parts_walk *w, struct bytes value, uint64_t most);

#endif
