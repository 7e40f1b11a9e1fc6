/* The random id of an installation, which all its shards share. `init` makes it, and tokens carry it. It is no secret.
 * It has a file beside the configuration, because older programs would refuse an option. */
#ifndef KV_DATA_INSTALLATION_H
#define KV_DATA_INSTALLATION_H

#include <string.h>

#define INSTALLATION_FILE      "installation.id"
#define INSTALLATION_ID_DIGITS 32u

/* True if the first line of the text is an id. */
static inline bool installation_is_id(const char *text)
{
    return strspn(text, "0123456789abcdef") == INSTALLATION_ID_DIGITS &&
           strcspn(text, "\r\n") == INSTALLATION_ID_DIGITS;
}

#endif
