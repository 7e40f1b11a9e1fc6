/* Recognizes the users of gateway tokens by their names. */
#include "kv/client/token_names.h"

static bool is_token_name(struct bytes name, const char *suffix)
{
    const struct bytes prefix = bytes_text(TOKEN_LOGIN_PREFIX);
    const size_t id_end = prefix.size + TOKEN_ID_DIGITS;
    if (name.size < id_end || !bytes_equal(bytes_of(name.data, prefix.size), prefix))
        return false;
    for (const uint8_t *c = name.data + prefix.size; c < name.data + id_end; c++) {
        if ((*c < '0' || *c > '9') && (*c < 'a' || *c > 'f'))
            return false;
    }
    return bytes_equal(bytes_after(name, id_end), bytes_text(suffix));
}

bool token_is_app(struct bytes name)
{
    return is_token_name(name, TOKEN_APP_SUFFIX);
}

bool token_is_login(struct bytes name)
{
    return token_is_app(name) || is_token_name(name, TOKEN_GATEWAY_SUFFIX);
}
