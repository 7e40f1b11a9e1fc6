/* The leader's table of gateways that it refuses. */
#include "kv/client/refused_gateways.h"
#include "unit.h"

#include <stdio.h>

static void knock(struct refused_gateways *all, unsigned machine, uint64_t mono_ms)
{
    char address[TUNNEL_ADDRESS_BYTES];
    snprintf(address, sizeof address, "[fd00::%u]:%u", machine, (unsigned)(mono_ms % 60000));
    refused_gateways_note(all, address, (struct moment){.mono_ms = mono_ms});
}

static uint32_t shown_at(const struct refused_gateways *all, uint64_t mono_ms)
{
    const struct refused_gateway *shown[REFUSED_GATEWAYS_MAX];
    return refused_gateways_shown(all, (struct moment){.mono_ms = mono_ms}, shown);
}

TEST(refused_gateways_show_after_ten_seconds_of_attempts_until_fifteen_of_silence)
{
    struct refused_gateways all = {};
    knock(&all, 1, 0);
    knock(&all, 1, 9999);
    assert_int_equal(shown_at(&all, 10000), 0);
    knock(&all, 1, 10000);
    assert_int_equal(shown_at(&all, 24999), 1);
    assert_int_equal(shown_at(&all, 25000), 0);
    knock(&all, 1, 25000);
    assert_int_equal(shown_at(&all, 25000), 0);
}

TEST(refused_gateways_keep_a_live_row_in_a_crowd)
{
    const struct refused_gateway *shown[REFUSED_GATEWAYS_MAX];
    struct refused_gateways all = {};
    for (uint64_t ms = 0; ms <= 60000; ms += 10) {
        if (ms % 2000 == 0)
            knock(&all, 1, ms);
        knock(&all, 2 + (unsigned)ms / 10, ms);
    }
    assert_int_equal(refused_gateways_shown(&all, (struct moment){.mono_ms = 60000}, shown), 1);
    assert_string_equal(shown[0]->ip, "[fd00::1]");
    assert_int_equal(shown[0]->first_mono_ms, 0);
}
