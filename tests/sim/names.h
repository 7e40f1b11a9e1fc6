/* The names of modes, stories, faults and features, as options and as the simulator prints them. */
#ifndef NAMES_H
#define NAMES_H

#include <stdint.h>
#include <stdio.h>

/* Each list ends with NULL. The places are those of enum parts_kinds, enum story_kind, enum fault and enum feature. */
extern const char *const mode_names[], *const story_names[], *const fault_names[],
                                                                 *const feature_names[];

/* The names for --without, in the order of enum omission. The list ends with NULL. */
extern const char *const omission_names[];

/* Finds the place of a name. Otherwise lists the right names on stderr, and returns false. option: for the message. */
bool names_find(const char *option, const char *const *names, const char *name, uint32_t *place);

/* The same for "none", or names with commas between them. *bits: one for each place. */
bool names_find_list(const char *option, const char *const *names, char *list, uint32_t *bits);

/* Prints the names whose bits are set, or "none". */
void names_print(FILE *to, const char *const *names, uint32_t bits, const char *between);

#endif
