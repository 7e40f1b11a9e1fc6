/* The table of kinds. */
#include "kv/data/kind.h"

#include "kv/data/piece.h"
#include "kv/data/registers.h"
#include "kv/data/xstream.h"

/* A key holds a stream whichever of these parts it has. */
#define OF_STREAM(kind) .format = 4, .place = (kind), .holds = RECORD_XENTRY, .is_element = true

/* The place of a kind is its number, unless the kind must come before all others. */
const struct kind record_kinds[KINDS] = {
    [RECORD_KEY] = {.format = 1, .holds = RECORD_KEY},
    [RECORD_EXPIRY] = {.format = 4, .place = 0, .holds = RECORD_KEY},
    [RECORD_COUNT] = {.format = 3,
                      .place = RECORD_COUNT,
                      .holds = RECORD_COUNT,
                      .merge = KIND_INTEGERS_ADD},
    [RECORD_FIELD] = {.format = 3,
                      .place = RECORD_FIELD,
                      .holds = RECORD_FIELD,
                      .merge = KIND_INTEGERS_ADD,
                      .is_element = true},
    [RECORD_MEMBER] = {.format = 3,
                       .place = RECORD_MEMBER,
                       .holds = RECORD_MEMBER,
                       .is_element = true},
    [RECORD_ITEM] = {.format = 3,
                     .place = RECORD_ITEM,
                     .holds = RECORD_ITEM,
                     .is_element = true,
                     .name_order = true,
                     .wakes = true},
    [RECORD_SCORE] = {.format = 3,
                      .place = RECORD_SCORE,
                      .holds = RECORD_SCORE,
                      .merge = KIND_DOUBLES_ADD,
                      .is_element = true,
                      .is_sorted = true,
                      .wakes = true},
    [RECORD_PIECE] = {.format = 4,
                      .place = RECORD_PIECE,
                      .holds = RECORD_PIECE,
                      .name_order = true,
                      .is_valid = piece_is_valid,
                      .apply = piece_apply},
    [RECORD_REGISTERS] = {.format = 4,
                          .place = RECORD_REGISTERS,
                          .holds = RECORD_REGISTERS,
                          .name_order = true,
                          .is_valid = registers_are_valid,
                          .apply = registers_apply},
    [RECORD_XSTATE] = {OF_STREAM(RECORD_XSTATE), .is_valid = xstate_is_valid},
    [RECORD_XGROUP] = {OF_STREAM(RECORD_XGROUP), .is_valid = xgroup_is_valid},
    [RECORD_XCONSUMER] = {OF_STREAM(RECORD_XCONSUMER), .name_order = true,
                          .is_valid = xconsumer_is_valid},
    [RECORD_XPENDING] = {OF_STREAM(RECORD_XPENDING), .name_order = true,
                         .is_valid = xpending_is_valid},
    [RECORD_XENTRY] = {OF_STREAM(RECORD_XENTRY), .name_order = true, .wakes = true,
                       .is_valid = xentry_is_valid},
    [RECORD_RANK] = {.place = RECORD_RANK,
                     .holds = RECORD_SCORE,
                     .is_element = true,
                     .name_order = true,
                     .is_sorted = true},
};
