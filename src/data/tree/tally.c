/* Adding up shares. */
#include "tally.h"

#include "kv/base/check.h"
#include "kv/data/record.h"
#include "kv/data/score.h"

static_assert(BYTES_DIGITS_MAX <= TALLY_ROOM_MASK, "a sign and 19 digits fit");

#define NOT_A_NUMBER UINT8_MAX

struct bytes tally_shown(struct bytes tally)
{
    uint8_t size = tally.data[TALLY_AT_TEXT_SIZE];
    return size == NOT_A_NUMBER ? tally_base(tally) : bytes_of(tally.data + TALLY_AT_TEXT, size);
}

static double double_of(uint64_t bits)
{
    double number;
    memcpy(&number, &bits, sizeof number);
    return number;
}

uint64_t tally_add(uint8_t kind, uint64_t sum, uint64_t delta)
{
    if (record_kinds[kind].merge != KIND_DOUBLES_ADD)
        return sum + delta;
    double score = double_of(sum) + double_of(delta);
    memcpy(&sum, &score, sizeof sum);
    return sum;
}

static struct bytes without_base(const uint8_t *tally)
{
    return bytes_of(tally, tally_bytes(tally[TALLY_AT_FORM], get_u16(tally)));
}

/* Orders the shares by their sums. In the same order, doubles have the same sum on all nodes. */
static void order_shares(uint8_t *tally, unsigned count)
{
    struct bytes all = without_base(tally);
    for (unsigned i = 1; i < count; i++) {
        struct share share = tally_share(all, i);
        unsigned at = i;
        for (; at > 0 && tally_share(all, at - 1).sum > share.sum; at--) {
            struct share greater = tally_share(all, at - 1);
            tally_put_share(tally, at, &greater);
        }
        tally_put_share(tally, at, &share);
    }
}

double tally_score(struct bytes tally, struct bytes base, uint64_t since)
{
    double total = base.size == 0 ? 0 : score_read(base);
    for (unsigned i = 0; i < tally_count(tally); i++) {
        struct share share = tally_share(tally, i);
        total += share.since >= since ? double_of(share.sum) : 0;
    }
    return __builtin_isnan(total) ? 0 : total; /* infinities can add up to no number */
}

static void sum_scores(uint8_t *tally, struct bytes base)
{
    unsigned count = get_u16(tally);
    order_shares(tally, count);
    double score = tally_score(without_base(tally), base, 0);
    tally[TALLY_AT_TEXT_SIZE] = (uint8_t)score_write(score, tally + TALLY_AT_TEXT).size;
}

/* Adds the shares that began at `since` or later to a number, and prints the sum. Returns its size. */
static inline size_t print_sum(struct bytes tally, uint64_t total, uint64_t since, uint8_t *text)
{
    for (unsigned i = 0; i < tally_count(tally); i++) {
        struct share share = tally_share(tally, i);
        total += share.since >= since && !share_is_deadline(share) ? share.sum : 0;
    }
    bool negative = total > INT64_MAX;
    text[0] = '-';
    return negative + bytes_print_u64(negative ? 0 - total : total, text + negative);
}

void tally_sum(uint8_t *tally, uint8_t kind, struct bytes base)
{
    int64_t number = 0;
    struct bytes shares = without_base(tally);
    if (record_kinds[kind].merge == KIND_DOUBLES_ADD)
        sum_scores(tally, base);
    else if (base.size > 0 && !bytes_parse_i64(base, &number))
        tally[TALLY_AT_TEXT_SIZE] = NOT_A_NUMBER;
    else
        tally[TALLY_AT_TEXT_SIZE] =
            (uint8_t)print_sum(shares, (uint64_t)number, 0, tally + TALLY_AT_TEXT);
    CHECK(tally[TALLY_AT_TEXT_SIZE] <= (tally[TALLY_AT_FORM] & TALLY_ROOM_MASK) ||
          tally[TALLY_AT_TEXT_SIZE] == NOT_A_NUMBER);
}

struct bytes tally_shown_since(struct bytes tally, uint8_t kind, uint64_t since, uint8_t *text)
{
    if (record_kinds[kind].merge == KIND_DOUBLES_ADD)
        return score_write(tally_score(tally, bytes_of(nullptr, 0), since), text);
    return bytes_of(text, print_sum(tally, 0, since, text));
}

size_t tally_trim(uint8_t *tally, size_t size, uint64_t since)
{
    unsigned kept = 0, count = get_u16(tally);
    struct bytes base = tally_base(bytes_of(tally, size));
    for (unsigned i = 0; i < count; i++) {
        struct share share = tally_share(bytes_of(tally, size), i);
        if (share.since >= since)
            tally_put_share(tally, kept++, &share);
    }
    size_t base_at = tally_bytes(tally[TALLY_AT_FORM], kept);
    if (base.size > 0)
        memmove(tally + base_at, base.data, base.size);
    put_u16(tally, (uint16_t)kept);
    return base_at + base.size;
}

/* --- making tallies ------------------------------------------------------------------------ */

/* A number with 19 digits. Sums beyond it can overflow, and so change their sign. */
#define MAGNITUDE_MAX UINT64_C(1000000000000000000)

/* What the shares of a new tally need. */
struct needs {
    unsigned count, flags;
    uint64_t magnitude; /* the sum without signs, up to MAGNITUDE_MAX */
    bool negative;
};

static inline void need_share(struct needs *n, const struct share *share)
{
    bool negative = share->sum > INT64_MAX;
    n->count++;
    n->flags |= (share->since != share->stamp ? TALLY_SINCE : 0u) |
                (share->sum != tally_short_sum(share->sum) ? TALLY_LONG_SUMS : 0u);
    if (share_is_deadline(*share))
        return;
    n->negative |= negative;
    n->magnitude += negative ? 0 - share->sum : share->sum;
    n->magnitude = n->magnitude < MAGNITUDE_MAX ? n->magnitude : MAGNITUDE_MAX;
}

static unsigned text_room(const struct needs *n, const struct tally_plan *plan)
{
    size_t digits = 1;
    if (record_kinds[plan->kind].merge == KIND_DOUBLES_ADD)
        return SCORE_BYTES;
    for (uint64_t limit = 10; limit <= n->magnitude; limit *= 10)
        digits++;
    if (plan->base.size > 0)
        digits = 1 + (digits > plan->base.size ? digits : plan->base.size);
    return digits + 1 < BYTES_DIGITS_MAX ? (unsigned)digits + n->negative : BYTES_DIGITS_MAX;
}

static inline bool stays(const struct tally_plan *plan, const struct share *share)
{
    return share->since >= plan->since &&
           (plan->changed == nullptr || share->id != plan->changed->id);
}

void tally_make(const struct tally_plan *plan, struct buffer *to)
{
    struct needs needs = {.count = 0};
    unsigned count = plan->old.size == 0 ? 0 : tally_count(plan->old), kept = 0;
    bool adds = plan->changed != nullptr && plan->changed->stamp != 0;
    for (unsigned i = 0; i < count; i++) {
        struct share share = tally_share(plan->old, i);
        if (stays(plan, &share))
            need_share(&needs, &share);
    }
    if (adds)
        need_share(&needs, plan->changed);
    unsigned form = needs.flags | text_room(&needs, plan);
    size_t base_at = tally_bytes(form, needs.count);
    size_t base_bytes = plan->kind == RECORD_COUNT ? 0 : plan->base.size;
    uint8_t *tally = buffer_reserve(to, base_at + base_bytes);
    if (tally == nullptr)
        return;
    put_u16(tally, (uint16_t)needs.count);
    tally[TALLY_AT_FORM] = (uint8_t)form;
    for (unsigned i = 0; kept + adds < needs.count; i++) {
        struct share share = tally_share(plan->old, i);
        if (stays(plan, &share))
            tally_put_share(tally, kept++, &share);
    }
    if (adds)
        tally_put_share(tally, kept, plan->changed);
    if (base_bytes > 0)
        memcpy(tally + base_at, plan->base.data, base_bytes);
    tally_sum(tally, plan->kind, plan->base);
    buffer_added(to, base_at + base_bytes);
}

void tally_widen(struct bytes tally, struct buffer *to)
{
    uint8_t head[TALLY_AT_TEXT + BYTES_DIGITS_MAX] = {};
    unsigned form = tally.data[TALLY_AT_FORM];
    memcpy(head, tally.data, tally_bytes(form, 0));
    head[TALLY_AT_FORM] = (uint8_t)(form - (form & TALLY_ROOM_MASK) + BYTES_DIGITS_MAX);
    buffer_append(to, bytes_of(head, sizeof head));
    buffer_append(to, bytes_after(tally, tally_bytes(form, 0)));
}
