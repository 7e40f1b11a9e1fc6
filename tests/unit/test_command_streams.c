/* Streams: what a comparison with Redis cannot show, because it depends on the time, on sizes or on peers. */
#include "client.h"

CLIENT_TEST(xadd_and_xtrim_remove_large_entries_in_short_steps)
{
    struct pair *p = *state;
    char words[1100];
    pair_start(p, 0);
    for (int i = 0; i < 120; i++) {
        snprintf(words, sizeof words, "XADD x MAXLEN ~ 20 * data %0*d", i % 2 == 0 ? 1 : 1000, i);
        pair_command(p, 0, words);
        assert_in_range(strtoul(pair_command(p, 0, "XLEN x"), NULL, 10), i < 20 ? i + 1 : 20, 35);
    }
    assert_answer(p, "XTRIM x MAXLEN ~ 19", "0");
    pair_command(p, 0, "XTRIM x MAXLEN ~ 3");
    assert_answer(p, "XLEN x", "3");
}
