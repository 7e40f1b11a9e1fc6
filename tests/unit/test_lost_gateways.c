/* Which gateway ends the warning about a lost one. */
#include "kv/client/lost_gateways.h"
#include "unit.h"

static void tick_lost_at(struct lost_gateways *all, uint64_t ms)
{
    lost_gateways_tick(all, (struct moment){.mono_ms = ms, .wall_ms = ms}, true);
}

/* The connection ends at `ms`, after two seconds of silence. */
static void lose(struct lost_gateways *all, const char *address, uint64_t run, uint32_t connected,
                 uint64_t ms)
{
    lost_gateways_note_end(
        all, address, (struct lost_gateway){.run = run, .connected = connected, .doubt_ms = 2000});
    tick_lost_at(all, ms);
}

TEST(lost_gateway_is_replaced_only_by_one_that_has_started_after_the_loss)
{
    struct lost_gateways all = {};
    lose(&all, "10.0.0.1:1", 1, 1, 50000);
    tick_lost_at(&all, 60000);
    assert_int_equal(lost_gateways_open_since(&all), 48000);
    lost_gateways_offer(&all, (struct gateway_heir){"10.0.0.2:1", 2, 47000}, 1);
    lost_gateways_offer(&all, (struct gateway_heir){"10.0.0.1:2", 3, 47000}, 2);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_MISSING);
    lost_gateways_offer(&all, (struct gateway_heir){"10.0.0.4:1", 4, 49000}, 3);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_REPLACED);
    assert_int_equal(lost_gateways_open_since(&all), MOMENT_NEVER);
    tick_lost_at(&all, 50000 + LOST_GATEWAY_KEPT_MS);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_REPLACED);
    tick_lost_at(&all, 50001 + LOST_GATEWAY_KEPT_MS);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_UNUSED);
}

TEST(lost_gateway_is_not_replaced_by_the_restart_of_another)
{
    struct lost_gateways all = {};
    const struct gateway_heir restarted = {"10.0.0.2:2", 4, 71000};
    lose(&all, "10.0.0.1:1", 1, 2, 50000);
    tick_lost_at(&all, 60000);
    lost_gateways_offer(&all, (struct gateway_heir){"10.0.0.2:1", 2, 65000}, 1); /* a clean one */
    lose(&all, "10.0.0.2:1", 2, 1, 70000);
    lost_gateways_offer(&all, restarted, 2);
    lost_gateways_offer(&all, restarted, 2);
    tick_lost_at(&all, 80000);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_MISSING);
    assert_int_equal(all.rows[1].state, LOST_GATEWAY_REPLACED);
}

TEST(lost_gateway_is_not_replaced_by_a_clean_restart_at_its_address)
{
    struct lost_gateways all = {};
    lose(&all, "10.0.0.1:1", 1, 2, 50000);
    tick_lost_at(&all, 60000);
    lost_gateways_note_goodbye(&all, "10.0.0.1:2");
    lost_gateways_offer(&all, (struct gateway_heir){"10.0.0.1:3", 3, 65000}, 1);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_MISSING);
    lost_gateways_offer(&all, (struct gateway_heir){"10.0.0.1:4", 4, 70000}, 2);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_REPLACED);
}

TEST(lost_gateway_returns_or_restarts_although_others_have_left)
{
    struct lost_gateways all = {};
    lose(&all, "10.0.0.1:1", 1, 9, 50000);
    lose(&all, "10.0.0.2:1", 2, 8, 50000);
    tick_lost_at(&all, 60000);
    lost_gateways_note_goodbye(&all, "10.0.0.3:1");
    lost_gateways_note_return(&all, 2);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_MISSING);
    assert_int_equal(all.rows[1].state, LOST_GATEWAY_REPLACED);
    lost_gateways_offer(&all, (struct gateway_heir){"10.0.0.1:2", 3, 61000}, 2);
    assert_int_equal(all.rows[0].state, LOST_GATEWAY_REPLACED);
}
