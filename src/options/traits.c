#include "kv/options/traits.h"

#include "options_gateway.h"

bool options_traits(const struct options *o, size_t index, struct option_traits *out)
{
    if (index >= OPTION_COUNT)
        return false;
    const struct option *option = &OPTION_TABLE[index];
    *out = (struct option_traits){
        .name = option->name,
        .path = option->kind == OPTION_PATH ? (const char *)o + option->offset : nullptr,
        .is_shared = option->scope != OPTION_OWN,
        .suits_gateway = options_gateway_takes(o, (enum option_id)index, false)};
    return true;
}

bool options_take_fixed_words(const char *name)
{
    const struct option *option = option_find_in_any_case(name);
    return option != nullptr && (option->kind == OPTION_CHOICE || option->kind == OPTION_WORD ||
                                 option->kind == OPTION_NUMBER || option->kind == OPTION_SIZE ||
                                 option->kind == OPTION_TIME);
}
