/* The two stored users of a gateway token: token-ID-gateway and token-ID-app. */
#ifndef KV_CLIENT_TOKEN_LOGINS_H
#define KV_CLIENT_TOKEN_LOGINS_H

#define TOKEN_LOGIN_PREFIX   "token-"
#define TOKEN_ID_DIGITS      8u /* hexadecimal, in lower case */
#define TOKEN_GATEWAY_SUFFIX "-gateway"
#define TOKEN_APP_SUFFIX     "-app"

#define TOKEN_GATEWAY_RULES "+gateway +info"
#define TOKEN_APP_RULES     "~* &* +@all -@admin"

#endif
