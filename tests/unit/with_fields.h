/* Runs a test of expiring keys once more, with fields that expire. The helpers of the test read `with_fields`. */
#ifndef WITH_FIELDS_H
#define WITH_FIELDS_H

#include "pair.h"
#include "unit.h"

static bool with_fields;

static inline int with_fields_tear_down(void **state)
{
    with_fields = false;
    return pair_tear_down(state);
}

/* name: of an earlier PAIR_TEST with so many nodes. */
#define ALSO_WITH_FIELDS(nodes, name)                                                              \
    TEST_WITH(name##_with_fields, pair_set_up_##nodes, with_fields_tear_down)                      \
    {                                                                                              \
        with_fields = true;                                                                        \
        name(state);                                                                               \
    }

#endif
