/* Requests, sends and keeps reports.
 *
 * REPORT: lines "field:value", up to the end of the payload */
#include "kv/base/hash.h"
#include "kv/peer/wire.h"

static bool carries_reports(const struct link *l, enum link_role role)
{
    return l->role == role && l->proven && (l->state == LINK_HOLD || l->state == LINK_LIVE) &&
           link_has_room(l);
}

bool report_request(struct mesh *mesh)
{
    bool is_awaited = false;
    list_for_each (item, &mesh->links) {
        struct link *l = container_of(item, struct link, all);
        if (carries_reports(l, LINK_SENDER) && l->report.is_requested)
            is_awaited = is_awaited || l->report.told_checksum == 0;
        if (carries_reports(l, LINK_RECEIVER) && !l->report.is_requested) {
            link_send_setting(l, REPORT_REQUEST, 1, "");
            l->report.is_requested = true;
        }
    }
    return is_awaited;
}

void report_send(struct mesh *mesh, struct bytes text)
{
    if (text.size == 0) /* the memory was full */
        return;
    text.size = text.size < REPORT_BYTES_MAX ? text.size : REPORT_BYTES_MAX;
    uint32_t checksum = hash_checksum(text) | 1;
    list_for_each (item, &mesh->links) {
        struct link *l = container_of(item, struct link, all);
        if (!carries_reports(l, LINK_SENDER))
            l->report.told_checksum = 0; /* it misses this report, so it awaits the next one */
        if (!carries_reports(l, LINK_SENDER) || !l->report.is_requested ||
            l->report.told_checksum == checksum)
            continue;
        l->report.told_checksum = checksum;
        size_t begun = frame_begin(&l->out);
        buffer_append(&l->out, text);
        frame_end(&l->out, begun, FRAME_REPORT);
    }
}

void link_on_report(struct link *l, struct moment, struct frame_reader *payload)
{
    buffer_close(&l->report.text);
    buffer_append(&l->report.text, payload->rest);
    l->report.is_unread = true;
}

struct bytes report_of(const struct member *m)
{
    return m->receiver != nullptr ? buffer_bytes(&m->receiver->report.text) : bytes_text("");
}
