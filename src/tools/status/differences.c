#include "differences.h"

#include "../shared/tool.h"
#include "kv/options/escape.h"
#include "kv/server/description.h"

#define DIFFERENCES_POLL_MS 100U
#define DIFFERENCES_POLLS   20U

static bool awaits_report(struct bytes info)
{
    struct bytes m;
    while (description_take_member(&info, &m)) {
        if (fields_is(m, "version", "") && !fields_is(m, "state", "down"))
            return true;
    }
    return false;
}

unsigned status_print_differences(struct remote *r)
{
    char name[TOOL_NAME_BYTES], line[UPSTREAM_TEXT_BYTES];
    struct waiting waiting = {};
    for (unsigned i = 0; i < DIFFERENCES_POLLS; i++) {
        remote_query(r, "INFO default members");
        if (r->status != 0)
            return 0;
        if (!awaits_report(buffer_bytes(&r->info)))
            break;
        waiting_sleep(&waiting, DIFFERENCES_POLL_MS, "the peers", "they report their settings");
    }
    struct bytes text = remote_field(r, "name");
    escape_text(name, sizeof name, (const char *)text.data, text.size, ESCAPE_TEXT);
    unsigned count = 0;
    for (; (text = description_item(buffer_bytes(&r->info), "difference", count)).size > 0;
         count++) {
        escape_text(line, sizeof line, (const char *)text.data, text.size, ESCAPE_TEXT);
        tool_say("%s: %s", name, line);
    }
    return count;
}
