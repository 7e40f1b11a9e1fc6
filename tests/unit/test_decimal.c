/* The shortest text of a double. */
#include "unit.h"

#include "kv/base/decimal.h"
#include "kv/base/random.h"

#include <stdio.h>
#include <stdlib.h>

static const char *printed(double number, char text[DECIMAL_BYTES_MAX])
{
    text[decimal_print(number, (uint8_t *)text)] = 0;
    return text;
}

TEST(decimal_print_has_the_layout_of_redis)
{
    static const char *const TEXTS[] = {"0",
                                        "-0",
                                        "0.1",
                                        "-3.3",
                                        "0.30000000000000004",
                                        "0.000001",
                                        "1e-7",
                                        "0.0012345678",
                                        "1.2345678e-4",
                                        "1700000000.123456",
                                        "1.7000000001234567e+9",
                                        "100000000000000000",
                                        "4611686018427387904",
                                        "9223372036854776000",
                                        "1e+19",
                                        "5e-324",
                                        "-1.7976931348623157e+308",
                                        "-2.2250738585072014e-308",
                                        "inf",
                                        "-inf",
                                        "nan"};
    char text[DECIMAL_BYTES_MAX];
    for (size_t i = 0; i < sizeof TEXTS / sizeof TEXTS[0]; i++)
        assert_string_equal(printed(strtod(TEXTS[i], nullptr), text), TEXTS[i]);
}

static void assert_shortest(double number)
{
    char text[DECIMAL_BYTES_MAX];
    char shorter[DECIMAL_BYTES_MAX];
    int digits = 0;
    assert_true(strtod(printed(number, text), nullptr) == number);
    for (const char *at = text + strspn(text, "0."); *at != 0 && *at != 'e'; at++)
        digits += *at != '.';
    if (digits == 1 || strchr(text, '.') == nullptr)
        return;
    (void)snprintf(shorter, sizeof shorter, "%.*e", digits - 2, number);
    assert_true(strtod(shorter, nullptr) != number);
}

TEST(decimal_print_reads_back_and_needs_all_its_digits)
{
    struct random random;
    random_init(&random, unit_seed("decimal_print_reads_back_and_needs_all_its_digits"));
    double power = 0x1p-80;
    for (int i = 0; i < 160; i++) {
        assert_shortest(power);
        assert_shortest(power * (1 - 0x1p-53));
        for (int j = 0; j < 20; j++) {
            assert_shortest(power * (1 + (double)random_below(&random, 1ULL << 52) * 0x1p-52));
            assert_shortest((double)random_below(&random, 1000000) / 1000);
        }
        power *= 2;
    }
}
