/* --changes: which keys differ between two backups, and the report. */
#include "unit.h"

#include "kv/tools/changes.h"
#include "kv/tools/exchange.h"

#define A      "{\"key\":\"a\",\"value\":\"1\"}\n"
#define B      "{\"key\":\"b\",\"value\":\"1\"}\n"
#define LIB(n) "{\"library\":\"#!lua name=" n "\\nreturn\"}\n"

struct outcome {
    int status;
    char report[2048], lines[2048]; /* the export of the changes */
};

static FILE *backup_of_lines(const char *lines)
{
    FILE *in = tmpfile(), *backup = tmpfile();
    fputs(lines, in);
    rewind(in);
    assert_int_equal(exchange_import(in, backup, stderr, 256), 0);
    fclose(in);
    rewind(backup);
    return backup;
}

/* option: NULL = none. */
static struct outcome compare(const char *present, const char *then, const char *option)
{
    struct outcome o = {0};
    char path[32], word[32];
    FILE *now = backup_of_lines(present), *in = backup_of_lines(then), *out = tmpfile();
    FILE *said = fmemopen(o.report, sizeof o.report, "w");
    FILE *lines = fmemopen(o.lines, sizeof o.lines, "w");
    snprintf(path, sizeof path, "/proc/self/fd/%d", fileno(now));
    snprintf(word, sizeof word, "%s", option == NULL ? "" : option);
    o.status = changes_run((char *[]){path, option == NULL ? NULL : word, NULL}, in, out, said);
    rewind(out);
    if (o.status == 0)
        assert_int_equal(exchange_export(out, lines, stderr), 0);
    FILE *files[] = {now, in, out, said, lines};
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++)
        fclose(files[i]);
    return o;
}

static void assert_reports(struct outcome o, const char *text)
{
    if (strstr(o.report, text) == NULL)
        fail_msg("no \"%s\" in: %s", text, o.report);
}

TEST(changes_tell_all_different_values_apart)
{
    static const char *const values[] = {
        "\"value\":\"\"",
        "\"value\":\"x\"",
        "\"value\":\"x\",\"expires_ms\":9999999999998",
        "\"value\":\"x\",\"expires_ms\":9999999999999",
        "\"value\":\"x\",\"database\":1",
        "\"set\":[\"x\"]",
        "\"set\":[\"x\",\"y\"]",
        "\"list\":[\"x\"]",
        "\"list\":[\"x\",\"x\"]",
        "\"list\":[\"x\",\"y\"]",
        "\"list\":[\"y\",\"x\"]",
        "\"list\":[\"y\",\"x\"],\"expires_ms\":9999999999999",
        "\"hash\":{\"x\":\"\"}",
        "\"hash\":{\"x\":\"1\",\"y\":\"2\"}",
        "\"hash\":{\"x\":\"2\",\"y\":\"1\"}",
        "\"hash\":{\"x\":\"2\",\"y\":\"1\"},\"hash_expires_ms\":{\"x\":9999999999999}",
        "\"hash\":{\"x\":\"2\",\"y\":\"1\"},\"hash_expires_ms\":{\"y\":9999999999999}"};
    const size_t count = sizeof values / sizeof values[0];
    (void)state;
    for (size_t i = 0; i < count * count; i++) {
        char present[200], then[200];
        snprintf(present, sizeof present, A "{\"key\":\"k\",%s}\n", values[i / count]);
        snprintf(then, sizeof then, "{\"key\":\"k\",%s}\n" A, values[i % count]);
        struct outcome o = compare(present, then, NULL);
        assert_int_equal(o.status, 0);
        assert_int_equal(strstr(o.report, " changes=0 ") != NULL, i / count == i % count);
        assert_int_equal(o.lines[0] == '\0', i / count == i % count);
    }
}

TEST(changes_ignore_the_order_of_members_and_expired_keys)
{
    (void)state;
    assert_reports(compare("{\"key\":\"s\",\"set\":[\"x\",\"y\"]}\n",
                           "{\"key\":\"s\",\"set\":[\"y\",\"x\"]}\n"
                           "{\"key\":\"e\",\"value\":\"\",\"expires_ms\":1}\n",
                           NULL),
                   " changes=0 ");
}

TEST(changes_report_each_fate_with_escaped_examples)
{
    (void)state;
    struct outcome o = compare(
        A B "{\"key\":\"\\u001b[2J\\n\",\"value\":\"\",\"database\":3}\n" LIB("new"),
        A "{\"key\":\"b\",\"value\":\"2\"}\n{\"key\":\"\",\"value\":\"\"}\n" LIB("old"), NULL);
    assert_string_equal(
        o.report,
        "Keys that come back: 1 (\"\")\n"
        "Keys that get their earlier value: 1 (\"b\")\n"
        "Keys that are deleted, because they were created since: 1 (\"\\x1b[2J\\n\" in database "
        "3)\n"
        "Keys that are equal, and stay: 1 (\"a\")\n"
        "Libraries of functions that come back: 1 (\"old\")\n"
        "Libraries of functions that are deleted, because they were created since: 1 (\"new\")\n"
        "summary: changes=5 returning=1 reverted=1 deleted=1 equal=1 kept=0 libraries=2 matched=4 "
        "shrinks=0\n");
}

TEST(changes_obey_their_options)
{
    (void)state;
    assert_reports(compare(A LIB("l"), "", NULL),
                   "deleted=1 equal=0 kept=0 libraries=1 matched=1 shrinks=1");
    assert_reports(compare(A LIB("l"), "", "--keep-new"),
                   "changes=0 returning=0 reverted=0 deleted=0 equal=0 kept=1");
    assert_reports(compare(A, B LIB("l"), "--match=x*"), "No key matches");
    struct outcome o = compare(A, B LIB("l"), "--match=[b-c]");
    assert_reports(o, "changes=1 returning=1");
    assert_string_equal(o.lines, B);
    assert_int_equal(compare(A, A, "--match").status, 2);
    assert_int_equal(compare(A, A, "second").status, 2);
}

TEST(changes_put_keys_that_shrink_before_those_that_grow)
{
    (void)state;
    struct outcome o = compare("{\"key\":\"b\",\"value\":\"long\"}\n", A B, NULL);
    assert_string_equal(o.lines, B A);
}
