/* Which options --help shows. */
#include "unit.h"

#include "../../src/options/options_table.h"

TEST(options_print_help_shows_each_option_of_a_node_once_and_no_task)
{
    char *text = nullptr, line[64];
    size_t bytes = 0;
    FILE *out = open_memstream(&text, &bytes);
    assert_non_null(out);
    options_print_help(out);
    assert_int_equal(fclose(out), 0);
    for (const struct option *o = OPTION_TABLE; o < OPTION_TABLE + OPTION_COUNT; o++) {
        int count = 0;
        snprintf(line, sizeof line, "\n  --%s ", o->name);
        for (const char *at = text; (at = strstr(at, line)) != nullptr; at++)
            count++;
        if (count != (option_is_for_task(o) || o == &OPTION_TABLE[OPTION_GATEWAY_ID] ? 0 : 1))
            fail_msg("--%s is there %d times", o->name, count);
    }
    free(text);
}
