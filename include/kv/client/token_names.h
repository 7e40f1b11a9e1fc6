/* The names of the two users of a gateway token: token-ID-gateway and token-ID-app. */
#ifndef KV_CLIENT_TOKEN_NAMES_H
#define KV_CLIENT_TOKEN_NAMES_H

#include "kv/base/bytes.h"

#define TOKEN_LOGIN_PREFIX   "token-"
#define TOKEN_ID_DIGITS      8u /* hexadecimal, in lower case */
#define TOKEN_GATEWAY_SUFFIX "-gateway"
#define TOKEN_APP_SUFFIX     "-app"

/* True for either of the two names. */
bool token_is_login(struct bytes name);

bool token_is_app(struct bytes name);

#endif
