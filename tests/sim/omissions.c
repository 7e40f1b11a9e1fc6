/* Wraps the functions of the node that a run can leave out. */
#include "omissions.h"

#include "kv/peer/mesh.h"
#include "kv/peer/renewals.h"

void real_report_contacts(struct mesh *mesh,
                          struct moment now) __asm__("__real_renewals_report_contacts");
void wrap_report_contacts(struct mesh *mesh,
                          struct moment now) __asm__("__wrap_renewals_report_contacts");
void real_membership_check(struct mesh *mesh, struct moment now,
                           uint32_t linked) __asm__("__real_membership_check");
void wrap_membership_check(struct mesh *mesh, struct moment now,
                           uint32_t linked) __asm__("__wrap_membership_check");
void real_membership_time_out(struct mesh *mesh, struct member *m,
                              uint64_t wall_ms) __asm__("__real_membership_time_out");
void wrap_membership_time_out(struct mesh *mesh, struct member *m,
                              uint64_t wall_ms) __asm__("__wrap_membership_time_out");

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

/* Removes the missed names that were added after the first `count`. */
static void omit_missed(struct members *members, uint32_t count)
{
    if ((omitted & 1U << OMIT_MISSED_MEMBERS) != 0 && members->missed_count > count)
        members->missed_count = count;
}

void wrap_membership_check(struct mesh *mesh, struct moment now, uint32_t linked)
{
    uint32_t count = mesh->members.missed_count;
    real_membership_check(mesh, now, linked);
    omit_missed(&mesh->members, count);
}

void wrap_membership_time_out(struct mesh *mesh, struct member *m, uint64_t wall_ms)
{
    uint32_t count = mesh->members.missed_count;
    real_membership_time_out(mesh, m, wall_ms);
    omit_missed(&mesh->members, count);
}
