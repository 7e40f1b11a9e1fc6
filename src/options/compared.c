/* Prints the compared options as an operator would write them. */
#include "kv/options/compared.h"

#include "kv/base/check.h"
#include "kv/data/event_classes.h"
#include "kv/options/value.h"
#include "options_table.h"

#include <inttypes.h>
#include <stdio.h>

static struct running_value compared_value(const struct options *o, const struct option *option,
                                           const struct running_value *running)
{
    const void *field = (const char *)o + option->offset;
    for (; running->field != nullptr; running++) {
        if (running->field == field)
            return *running;
    }
    if (option->kind == OPTION_WORD)
        return (struct running_value){.text = field};
    if (option->size == sizeof(uint16_t))
        return (struct running_value){.number = *(const uint16_t *)field};
    if (option->size == sizeof(uint32_t))
        return (struct running_value){.number = *(const uint32_t *)field};
    CHECK(option->size == sizeof(uint64_t));
    return (struct running_value){.number = *(const uint64_t *)field};
}

static void compared_choice(const char *choices, uint64_t index, char out[VALUE_TEXT_BYTES_MAX])
{
    for (; index > 0; index--)
        choices += strcspn(choices, "|") + 1;
    (void)snprintf(out, VALUE_TEXT_BYTES_MAX, "%.*s", (int)strcspn(choices, "|"), choices);
}

static const char *compared_text(const struct option *option, uint64_t number,
                                 char room[VALUE_TEXT_BYTES_MAX])
{
    if (number == OPTIONS_NO_NUMBER)
        return option->default_text;
    if (option->kind == OPTION_EVENTS)
        return number == 0 ? "off" : event_classes_print((unsigned)number, room);
    if (option->kind == OPTION_SIZE)
        value_format_size(room, number);
    else if (option->kind == OPTION_TIME)
        value_format_time(room, number);
    else if (option->kind == OPTION_CHOICE)
        compared_choice(option->placeholder, number, room);
    else
        (void)snprintf(room, VALUE_TEXT_BYTES_MAX, "%" PRIu64, number);
    return room;
}

void options_each_compared(const struct options *o, const struct running_value *running,
                           compared_fn *take, void *user)
{
    char room[VALUE_TEXT_BYTES_MAX];
    for (const struct option *option = OPTION_TABLE; option < OPTION_TABLE + OPTION_COUNT;
         option++) {
        if (option->scope != OPTION_COMPARED || option->kind == OPTION_PATH)
            continue;
        const struct running_value v = compared_value(o, option, running);
        take(user, option->name,
             v.text != nullptr ? v.text : compared_text(option, v.number, room));
    }
}
