/* What the nodes of a run leave out, for --without.
 *
 * One more frame gives a seed another story, and some stories are too rare to find again. So their lines in `regressions` run
 * without the frames that the nodes have learned since. The node has no such switch, so the linker wraps its functions. */
#ifndef OMISSIONS_H
#define OMISSIONS_H

#include <stdint.h>

enum omission { OMIT_CONTACT_REPORTS, OMIT_MISSED_MEMBERS };

/* bits: of enum omission. They count until the next call. */
void omissions_set(uint32_t bits);

#endif
