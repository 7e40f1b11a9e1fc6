/* Reads the ids of entries from the words of a call. */
#include "streams.h"

#include <stdckdint.h>

/* Redis refuses longer ones, even if they only begin with zeros. */
#define ID_WORD_BYTES_MAX 127u

/* Like Redis, accepts spaces, a plus and zeros before the number. */
static bool parse_number(struct bytes text, uint64_t *number)
{
    size_t i = 0;
    while (i < text.size && (text.data[i] == ' ' || (text.data[i] >= '\t' && text.data[i] <= '\r')))
        i++;
    i += i < text.size && text.data[i] == '+';
    if (i == text.size)
        return false;
    for (*number = 0; i < text.size; i++) {
        unsigned digit = (unsigned)text.data[i] - '0';
        if (digit > 9 || ckd_mul(number, *number, 10) || ckd_add(number, *number, digit))
            return false;
    }
    return true;
}

bool xid_parse(struct bytes text, struct xid *id)
{
    size_t dash = 0;
    if (text.size > ID_WORD_BYTES_MAX)
        return false;
    while (dash < text.size && text.data[dash] != '-')
        dash++;
    return parse_number(bytes_of(text.data, dash), &id->ms) &&
           (dash == text.size || parse_number(bytes_after(text, dash + 1), &id->sequence));
}

static bool parse_or_refuse(struct command_call *call, struct bytes text, struct xid *id)
{
    if (xid_parse(text, id))
        return true;
    reply_error(call->reply, "Invalid stream ID specified as stream command argument");
    return false;
}

bool xid_of_word(struct command_call *call, struct bytes text, struct xid *id)
{
    *id = XID_ZERO;
    return parse_or_refuse(call, text, id);
}

static bool parse_extreme(struct bytes text, struct xid *id)
{
    if (text.size != 1 || (text.data[0] != '-' && text.data[0] != '+'))
        return false;
    *id = text.data[0] == '-' ? XID_ZERO : XID_MAX;
    return true;
}

bool xid_of_bound(struct command_call *call, struct bytes text, struct xid *id)
{
    return parse_extreme(text, id) || xid_of_word(call, text, id);
}

static bool is_excluded(struct bytes text)
{
    return text.size > 1 && text.data[0] == '(';
}

bool xid_of_start(struct command_call *call, struct bytes text, struct xid *id)
{
    if (!is_excluded(text))
        return xid_of_bound(call, text, id);
    if (!xid_of_word(call, bytes_after(text, 1), id))
        return false;
    if (xid_increment(id))
        return true;
    reply_error(call->reply, "invalid start ID for the interval");
    return false;
}

bool xid_of_end(struct command_call *call, struct bytes text, struct xid *id)
{
    *id = XID_MAX;
    if (!is_excluded(text))
        return parse_extreme(text, id) || parse_or_refuse(call, text, id);
    if (!parse_or_refuse(call, bytes_after(text, 1), id))
        return false;
    if (xid_compare(*id, XID_ZERO) == 0) {
        reply_error(call->reply, "invalid end ID for the interval");
        return false;
    }
    *id = id->sequence > 0 ? (struct xid){id->ms, id->sequence - 1}
                           : (struct xid){id->ms - 1, UINT64_MAX};
    return true;
}

bool xids_are_valid(struct command_call *call, size_t first, size_t end)
{
    struct xid id;
    for (size_t i = first; i < end; i++) {
        if (!xid_of_word(call, call->words[i], &id))
            return false;
    }
    return true;
}
