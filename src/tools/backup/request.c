#include "request.h"

#include <fnmatch.h>
#include <strings.h>
#include <unistd.h>

static bool names_dump(const char *path)
{
    const size_t suffix_bytes = strlen(".rdb");
    size_t size = strlen(path);
    if (size >= suffix_bytes && strcmp(path + size - suffix_bytes, ".zst") == 0)
        size -= suffix_bytes;
    return size >= suffix_bytes &&
           strncasecmp(path + size - suffix_bytes, ".rdb", suffix_bytes) == 0;
}

/* version: of --for; NULL = none. */
static int choose_export_form(struct tool *t, const char *version, struct copy_request *r)
{
    r->form = names_dump(r->path) ? COPY_RDB : COPY_JSON;
    if (version == NULL)
        return 0;
    bool is_oldest = strcmp(version, "0.3.0") == 0;
    if (fnmatch("0.[3-9].0", version, 0) != 0 && fnmatch("0.1[01].0", version, 0) != 0)
        return tool_misused(t, "--for takes the version that will import the file: 0.3.0, 0.4.0, "
                               "0.5.0, 0.6.0, 0.7.0, 0.8.0, 0.9.0, 0.10.0 or 0.11.0");
    if (r->form == COPY_RDB)
        return tool_misused(t, "--for writes JSON lines; choose a name that does not end in .rdb");
    r->form = is_oldest ? COPY_JSON_OF_0_3_0 : COPY_JSON;
    return 0;
}

int copy_request_read(struct tool *t, bool exports, struct copy_request *r)
{
    const char *version = NULL, *value;
    size_t paths = 0;
    *r = (struct copy_request){.path = "-", .form = COPY_BACKUP};
    for (char **at = t->words; *at != NULL; at++) {
        if (strcmp(*at, "--all-shards") == 0) {
            r->wants_all_shards = true;
        } else if (!exports && strcmp(*at, "--strict") == 0) {
            r->wants_all_shards = r->is_strict = true;
        } else if (!exports && strcmp(*at, "--with-users") == 0) {
            r->wants_users = true;
        } else if (exports && (value = tool_option_value(&at, "--for")) != NULL) {
            version = value;
        } else if ((*at)[0] == '-' && (*at)[1] != '\0') {
            return tool_unknown_word(t, *at);
        } else {
            r->path = strcmp(*at, "/dev/stdout") == 0 ? "-" : *at;
            paths++;
        }
    }
    if (paths > 1 || (paths == 0 && !exports))
        return tool_misused(t, "%s takes the name of a file, or - for stdout", t->command->name);
    if (tool_is_address(r->path))
        return tool_misused(t, "%s takes a file, not an address; only import reads a running Redis",
                            t->command->name);
    if (exports)
        return choose_export_form(t, version, r);
    return strcmp(r->path, "-") == 0 && tool_is_terminal(STDOUT_FILENO)
               ? tool_misused(t, "a backup is no text for a terminal; redirect it")
               : 0;
}
