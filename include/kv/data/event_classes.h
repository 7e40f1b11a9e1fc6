/* The classes of keyspace events, and their letters in notify-keyspace-events. */
#ifndef KV_DATA_EVENT_CLASSES_H
#define KV_DATA_EVENT_CLASSES_H

#include "kv/base/bytes.h"

enum event_class {
    EVENT_GENERIC = 1, /* g */
    EVENT_STRING = 2, /* $ */
    EVENT_LIST = 4, /* l */
    EVENT_SET = 8, /* s */
    EVENT_HASH = 16, /* h */
    EVENT_SORTED = 32, /* z */
    EVENT_EXPIRED = 64, /* x */
    EVENT_EVICTED = 128, /* e */
    EVENT_STREAM = 256, /* t */
    EVENT_MODULE = 512, /* d: there are no modules, but A includes it */
    /* Not classes: the channels on which events are published. */
    EVENT_KEYSPACE = 1024, /* K */
    EVENT_KEYEVENT = 2048 /* E */
};

/* Fits all letters and a NUL. */
#define EVENT_LETTERS_BYTES 16u

/* Reads letters in any order. Returns NULL, or the reason why it refuses them. */
const char *event_classes_parse(struct bytes letters, unsigned *classes);

/* Writes the letters in Redis' order. Returns `letters`. */
const char *event_classes_print(unsigned classes, char letters[EVENT_LETTERS_BYTES]);

#endif
