/* Wraps the functions of the node that a run can leave out. */
#include "omissions.h"

#include "kv/peer/missed.h"
#include "kv/peer/renewals.h"

void real_report_contacts(struct mesh *mesh,
                          struct moment now) __asm__("__real_renewals_report_contacts");
void wrap_report_contacts(struct mesh *mesh,
                          struct moment now) __asm__("__wrap_renewals_report_contacts");
void real_missed_add(struct mesh *mesh, struct bytes name,
                     uint64_t stamp) __asm__("__real_missed_add");
void wrap_missed_add(struct mesh *mesh, struct bytes name,
                     uint64_t stamp) __asm__("__wrap_missed_add");

static uint32_t omitted;

void omissions_set(uint32_t bits)
{
    omitted = bits;
}

void wrap_report_contacts(struct mesh *mesh, struct moment now)
{
    if ((omitted & 1U << OMIT_CONTACT_REPORTS) == 0)
        real_report_contacts(mesh, now);
}

void wrap_missed_add(struct mesh *mesh, struct bytes name, uint64_t stamp)
{
    if ((omitted & 1U << OMIT_MISSED_MEMBERS) == 0)
        real_missed_add(mesh, name, stamp);
}
