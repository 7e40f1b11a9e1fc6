/* Reads the files that `init` puts beside the configuration: see kv/data/installation.h and rotation.h. */
#include "credentials_internal.h"

#include <stdio.h>

/* A failure may only be a lack of descriptors, so the callers keep what they have. */
static bool read_line_beside_config(const struct loop *l, const char *name, char *line, int size)
{
    const char *config = l->options->config_path, *slash = strrchr(config, '/');
    char path[sizeof l->options->config_path + sizeof INSTALLATION_FILE + sizeof ROTATION_FILE];
    if (slash == nullptr)
        return false;
    (void)snprintf(path, sizeof path, "%.*s/%s", (int)(slash - config), config, name);
    FILE *file = fopen(path, "re");
    if (file == nullptr)
        return false;
    const bool is_read = fgets(line, size, file) != nullptr;
    (void)fclose(file);
    return is_read;
}

void credentials_read_installation(const struct loop *l)
{
    char line[INSTALLATION_ID_DIGITS + 2];
    if (read_line_beside_config(l, INSTALLATION_FILE, line, sizeof line) &&
        installation_is_id(line))
        memcpy(l->node->clients.installation_id, line, INSTALLATION_ID_DIGITS);
}

void credentials_read_rotation(struct credentials *c)
{
    char line[ROTATION_LINE_BYTES];
    if (read_line_beside_config(c->loop, ROTATION_FILE, line, sizeof line))
        c->rotation = rotation_read(bytes_text(line));
}

void credentials_show_rotation(const struct credentials *c)
{
    if (!c->deriving && !c->invalid[CREDENTIALS_PASSWORD] && !c->invalid[CREDENTIALS_CERTIFICATE])
        c->loop->node->clients.rotation = c->rotation;
}
