/* Wraps the functions of the node that a run can leave out. */
#include "omissions.h"

#include "kv/peer/renewals.h"

void real_report_contacts(struct mesh *mesh,
                          struct moment now) __asm__("__real_renewals_report_contacts");
void wrap_report_contacts(struct mesh *mesh,
                          struct moment now) __asm__("__wrap_renewals_report_contacts");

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
