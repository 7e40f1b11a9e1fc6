/* Adding up shares. */
#include "tally.h"

#include "kv/base/check.h"
#include "kv/data/record.h"
#include "kv/data/score.h"

enum { AT_TEXT_SIZE = 2, AT_TEXT = 3 };
_Static_assert(AT_TEXT + BYTES_DIGITS_MAX == TALLY_HEAD_BYTES, "a sign and 19 digits fit");

#define NOT_A_NUMBER UINT8_MAX

struct bytes tally_shown(struct bytes tally)
{
    uint8_t size = tally.data[AT_TEXT_SIZE];
    return size == NOT_A_NUMBER ? tally_base(tally) : bytes_of(tally.data + AT_TEXT, size);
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

/* Orders the shares by their sums. In the same order, doubles have the same sum on all nodes. */
static void order_shares(uint8_t *tally, unsigned count)
{
    struct bytes all = bytes_of(tally, tally_bytes(count, 0));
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
    double score = tally_score(bytes_of(tally, tally_bytes(count, 0)), base, 0);
    tally[AT_TEXT_SIZE] = (uint8_t)score_write(score, tally + AT_TEXT).size;
}

/* Adds the shares that began at `since` or later to a number, and prints the sum. Returns its size. */
static inline size_t print_sum(struct bytes tally, uint64_t total, uint64_t since, uint8_t *text)
{
    for (unsigned i = 0; i < tally_count(tally); i++) {
        struct share share = tally_share(tally, i);
        total += share.since >= since ? share.sum : 0;
    }
    bool negative = total > INT64_MAX;
    text[0] = '-';
    return negative + bytes_print_u64(negative ? 0 - total : total, text + negative);
}

void tally_sum(uint8_t *tally, uint8_t kind, struct bytes base)
{
    int64_t number = 0;
    struct bytes shares = bytes_of(tally, tally_bytes(get_u16(tally), 0));
    if (record_kinds[kind].merge == KIND_DOUBLES_ADD)
        sum_scores(tally, base);
    else if (base.size > 0 && !bytes_parse_i64(base, &number))
        tally[AT_TEXT_SIZE] = NOT_A_NUMBER;
    else
        tally[AT_TEXT_SIZE] = (uint8_t)print_sum(shares, (uint64_t)number, 0, tally + AT_TEXT);
}

struct bytes tally_shown_since(struct bytes tally, uint8_t kind, uint64_t since, uint8_t *text)
{
    if (record_kinds[kind].merge == KIND_DOUBLES_ADD)
        return score_write(tally_score(tally, bytes_of(NULL, 0), since), text);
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
    if (base.size > 0)
        memmove(tally + tally_bytes(kept, 0), base.data, base.size);
    put_u16(tally, (uint16_t)kept);
    return tally_bytes(kept, base.size);
}
