/* Reads and writes the letters of notify-keyspace-events. */
#include "kv/data/event_classes.h"

/* One for each bit of enum event_class. */
static const char LETTERS[] = "g$lshzxetdKE";

/* What the letter A stands for. */
#define ALL_CLASSES (EVENT_KEYSPACE - 1u)

const char *event_classes_parse(struct bytes letters, unsigned *classes)
{
    const char *missing = nullptr;
    *classes = 0;
    for (size_t i = 0; i < letters.size; i++) {
        uint8_t letter = letters.data[i];
        const char *known = memchr(LETTERS, letter, sizeof LETTERS - 1);
        if (known != nullptr)
            *classes |= 1u << (known - LETTERS);
        else if (letter == 'A')
            *classes |= ALL_CLASSES;
        else if (letter == 'm')
            missing = "simple-kv has no 'keymiss' events: leave out the letter 'm'";
        else if (letter == 'n')
            missing = "simple-kv has no 'new' events: leave out the letter 'n'";
        else
            return "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.";
    }
    return missing;
}

const char *event_classes_print(unsigned classes, char letters[EVENT_LETTERS_BYTES])
{
    size_t size = 0;
    if ((classes & ALL_CLASSES) == ALL_CLASSES) {
        letters[size++] = 'A';
        classes &= ~ALL_CLASSES;
    }
    for (unsigned i = 0; LETTERS[i] != 0; i++) {
        if ((classes >> i & 1) != 0)
            letters[size++] = LETTERS[i];
    }
    letters[size] = 0;
    return letters;
}
