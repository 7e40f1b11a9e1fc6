/* Base64, and backups as JSON lines and back. */
#include "unit.h"

#include "kv/base/allocator.h"
#include "kv/base/base64.h"
#include "kv/tools/exchange.h"

#include <errno.h>
#include <zstd.h>

TEST(base64_is_that_of_the_rfc)
{
    static const char *const pairs[][2] = {{"", ""},
                                           {"f", "Zg=="},
                                           {"fo", "Zm8="},
                                           {"foo", "Zm9v"},
                                           {"foob", "Zm9vYg=="},
                                           {"fooba", "Zm9vYmE="},
                                           {"foobar", "Zm9vYmFy"}};
    struct allocator allocator = allocator_of_c_library();
    struct buffer out;
    buffer_init(&out, &allocator);
    for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++) {
        buffer_truncate(&out, 0);
        base64_encode(bytes_text(pairs[i][0]), &out);
        assert_bytes_are(buffer_bytes(&out), pairs[i][1]);
        buffer_truncate(&out, 0);
        assert_int_equal(base64_decode(bytes_text(pairs[i][1]), &out), 0);
        assert_bytes_are(buffer_bytes(&out), pairs[i][0]);
    }
    buffer_close(&out);
}

TEST(base64_returns_every_byte)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer text, back;
    uint8_t all[512];
    buffer_init(&text, &allocator);
    buffer_init(&back, &allocator);
    for (size_t i = 0; i < sizeof all; i++)
        all[i] = (uint8_t)(i * 7 + i / 256);
    for (size_t size = 0; size <= sizeof all; size++) {
        buffer_truncate(&text, 0);
        buffer_truncate(&back, 0);
        base64_encode(bytes_of(all, size), &text);
        assert_int_equal(base64_decode(buffer_bytes(&text), &back), 0);
        assert_bytes_equal(buffer_bytes(&back), bytes_of(all, size));
    }
    buffer_close(&text);
    buffer_close(&back);
}

TEST(base64_refuses_what_is_none)
{
    static const char *const bad[] = {
        "Z",    "Zg",    "Zg=",  "Zg==Zg==", "=Zg=", "Zh==",    "Zm9=",
        "Zm9 ", "Zm9\n", "Z===", "====",     "Zm-_", "Zm9vYg= "};
    struct allocator allocator = allocator_of_c_library();
    struct buffer out;
    buffer_init(&out, &allocator);
    buffer_append_text(&out, "kept");
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_int_equal(base64_decode(bytes_text(bad[i]), &out), -EINVAL);
        assert_bytes_are(buffer_bytes(&out), "kept");
    }
    buffer_close(&out);
}

static int import_all(FILE *in, FILE *out, FILE *messages)
{
    return exchange_import(in, out, messages, 256);
}

/* Runs one of the two on `in`. *out: returned, to be freed. */
static int run(int (*exchange)(FILE *, FILE *, FILE *), const char *in, size_t in_bytes, char **out,
               size_t *out_bytes)
{
    char *messages = nullptr;
    size_t messages_bytes;
    FILE *from = tmpfile(), *to = open_memstream(out, out_bytes);
    FILE *said = open_memstream(&messages, &messages_bytes);
    assert_int_equal(fwrite(in, 1, in_bytes, from), in_bytes);
    rewind(from);
    int status = exchange(from, to, said);
    fclose(from);
    fclose(to);
    fclose(said);
    assert_true((status == 0) == (messages_bytes == 0));
    free(messages);
    return status;
}

TEST(exchange_returns_the_lines_that_it_was_given)
{
    static const char lines[] = "{\"key\":\"a\",\"value\":\"\"}\n"
                                "{\"key\":\"b\",\"value\":\"\\u0000 \\\" \\\\ \\n\"}\n"
                                "{\"key_base64\":\"/w==\",\"value_base64\":\"gA==\"}\n"
                                "{\"key\":\"c\",\"value\":\"x\",\"expires_ms\":9999999999999}\n";
    char *backup = nullptr, *back = nullptr;
    size_t backup_bytes, back_bytes;
    assert_int_equal(run(import_all, lines, sizeof lines - 1, &backup, &backup_bytes), 0);
    assert_int_equal(run(exchange_export, backup, backup_bytes, &back, &back_bytes), 0);
    assert_bytes_are(bytes_of(back, back_bytes), lines);
    free(backup);
    free(back);
}

/* Imports the lines and exports them again. *back: to be freed. */
static struct bytes there_and_back(struct bytes lines, char **back)
{
    char *backup = nullptr;
    size_t backup_bytes, back_bytes;
    assert_int_equal(run(import_all, (const char *)lines.data, lines.size, &backup, &backup_bytes),
                     0);
    assert_int_equal(run(exchange_export, backup, backup_bytes, back, &back_bytes), 0);
    free(backup);
    return bytes_of(*back, back_bytes);
}

TEST(exchange_returns_the_empty_key)
{
    static const char *const LINES[] = {
        "{\"key\":\"\",\"value\":\"v\"}\n",
        "{\"key\":\"\",\"hash\":{\"f\":\"v\"},\"expires_ms\":9999999999999}\n",
        "{\"key\":\"a\",\"set\":[\"m\"]}\n{\"key\":\"\",\"list\":[\"1\",\"2\"]}\n"};
    for (size_t i = 0; i < sizeof LINES / sizeof LINES[0]; i++) {
        char *back = nullptr;
        assert_bytes_are(there_and_back(bytes_text(LINES[i]), &back), LINES[i]);
        free(back);
    }
}

TEST(exchange_returns_streams)
{
    static const char lines[] =
        "{\"key\":\"s\",\"stream\":[{\"last_id\":\"9-18446744073709551615\",\"max_deleted_id\":\"3-"
        "0\",\"removed\":2},"
        "{\"group\":\"g\",\"last_id\":\"5-0\",\"entries_read\":-1},"
        "{\"group\":\"Zw==\",\"consumer\":\"/w==\",\"seen_ms\":7,\"base64\":true},"
        "{\"group\":\"g\",\"consumer\":\"\",\"pending\":\"5-0\",\"delivered_ms\":7,\"deliveries\":"
        "1},"
        "{\"id\":\"5-0\",\"fields\":[\"f\",\"\\u0000\",\"f\",\"\"]},"
        "{\"id\":\"5-1\",\"fields\":[\"Zg==\",\"/"
        "w==\"],\"base64\":true}],\"expires_ms\":9999999999999}\n";
    char *back = nullptr;
    assert_bytes_are(there_and_back(bytes_text(lines), &back), lines);
    free(back);
}

TEST(exchange_refuses_streams_of_another_form)
{
    static const char *const STREAMS[] = {
        "{}",
        "[7]",
        "[{\"id\":\"1-0\"}]",
        "[{\"id\":\"1-0\",\"fields\":[\"f\"]}]",
        "[{\"id\":\"1-0\",\"fields\":[\"f\",1]}]",
        "[{\"id\":\"0-0\",\"fields\":[\"f\",\"v\"]}]",
        "[{\"id\":\"1\",\"fields\":[\"f\",\"v\"]}]",
        "[{\"id\":\"1-0\",\"fields\":[\"f\",\"v\"],\"base64\":true}]",
        "[{\"id\":\"1-0\",\"fields\":[\"f\",\"v\"],\"more\":1}]",
        "[{\"group\":\"g\",\"last_id\":\"1-0\",\"entries_read\":-2}]",
        "[{\"consumer\":\"c\",\"seen_ms\":1}]"};
    for (size_t i = 0; i < sizeof STREAMS / sizeof STREAMS[0]; i++) {
        char line[200], *backup = nullptr;
        size_t backup_bytes;
        snprintf(line, sizeof line, "{\"key\":\"s\",\"stream\":%s}\n", STREAMS[i]);
        assert_int_equal(run(import_all, line, strlen(line), &backup, &backup_bytes), 1);
        free(backup);
    }
}

TEST(exchange_returns_hashes)
{
    static const char lines[] =
        "{\"key\":\"h\",\"hash\":{\"f\":\"v\",\"\":\"\\u0000\"},\"expires_ms\":9999999999999}\n"
        "{\"key\":\"i\",\"hash\":{\"f\":\"v\"},\"hash_base64\":{\"AGY=\":\"dg==\",\"dg==\":\"/"
        "w==\"},"
        "\"database\":3}\n"
        "{\"key\":\"i\",\"value\":\"v\"}\n"
        "{\"key_base64\":\"/w==\",\"hash\":{\"f\":\"v\"}}\n";
    char *back = nullptr;
    assert_bytes_are(there_and_back(bytes_text(lines), &back), lines);
    free(back);
}

TEST(exchange_returns_sets_lists_and_sorted_sets)
{
    static const char lines[] =
        "{\"key\":\"s\",\"set\":[\"b\",\"a\",\"\",\"\\u0000\"],\"expires_ms\":9999999999999}\n"
        "{\"key\":\"s\",\"set\":[\"a\"],\"set_base64\":[\"/w==\"],\"database\":3}\n"
        "{\"key\":\"l\",\"list\":[\"b\",\"a\",\"b\",\"\"]}\n"
        "{\"key\":\"l\",\"list_base64\":[\"/w==\",\"gA==\"]}\n"
        "{\"key\":\"l\",\"list\":[\"b\"]}\n"
        "{\"key\":\"z\",\"zset\":{\"a\":1,\"b\":0.1,\"c\":-2.5e-300,\"\":\"inf\",\"d\":\"-inf\","
        "\"e\":1e300},"
        "\"zset_base64\":{\"/w==\":-3,\"AA==\":0}}\n"
        "{\"key\":\"y\",\"zset\":{\"a\":0.30000000000000004,\"b\":9007199254740992,\"c\":1e17}}\n";
    static const char edited[] = "{\"key\":\"z\",\"zset\":{\"a\":1.50,\"b\":\"INF\",\"c\":2e1}}";
    char *back = nullptr;
    assert_bytes_are(there_and_back(bytes_text(lines), &back), lines);
    free(back);
    assert_bytes_are(
        there_and_back(bytes_text("{\"key\":\"z\",\"zset\":{\"a\":0.30000000000000004}}\n"
                                  "{\"key\":\"z\",\"zset\":{\"a\":0.1}}\n"),
                       &back),
        "{\"key\":\"z\",\"zset\":{\"a\":0.1}}\n");
    free(back);
    assert_bytes_are(there_and_back(bytes_text(edited), &back),
                     "{\"key\":\"z\",\"zset\":{\"a\":1.5,\"b\":\"inf\",\"c\":20}}\n");
    free(back);
}

TEST(exchange_divides_a_large_hash_into_lines)
{
    char *back = nullptr, *again = nullptr;
    struct allocator allocator = allocator_of_c_library();
    struct buffer lines;
    buffer_init(&lines, &allocator);
    buffer_append_text(&lines, "{\"key\":\"h\",\"hash\":{\"first\":\"v\"");
    for (int i = 0; i < 2500; i++)
        buffer_printf(&lines, ",\"%d\":\"v\"", i);
    buffer_append_text(&lines,
                       "},\"expires_ms\":9999999999999}\n{\"key\":\"i\",\"hash\":{\"f\":\"v\"}}\n");
    struct bytes three = there_and_back(buffer_bytes(&lines), &back);
    unsigned count = 0, keys = 0;
    for (size_t i = 0; i < three.size; i++) {
        count += three.data[i] == '\n';
        keys += i + 8 < three.size && memcmp(three.data + i, "\"key\":\"h", 8) == 0;
    }
    assert_int_equal(count, 4);
    assert_int_equal(keys, 3);
    /* They are still one hash: its expiry is there only once. */
    struct bytes same = there_and_back(three, &again);
    assert_true(bytes_equal(same, three));
    free(back);
    free(again);
    buffer_close(&lines);
}

TEST(exchange_leaves_out_what_has_expired)
{
    static const char line[] = "{\"key\":\"a\",\"value\":\"x\",\"expires_ms\":1}\n";
    char *backup = nullptr, *back = nullptr;
    size_t backup_bytes, back_bytes;
    assert_int_equal(run(import_all, line, sizeof line - 1, &backup, &backup_bytes), 0);
    assert_int_equal(run(exchange_export, backup, backup_bytes, &back, &back_bytes), 0);
    assert_int_equal(back_bytes, 0);
    free(backup);
    free(back);
}

TEST(exchange_finds_every_flipped_byte_and_every_cut)
{
    static const char lines[] =
        "{\"key\":\"a\",\"value\":\"one\"}\n{\"key\":\"b\",\"value\":\"2\"}\n";
    char *backup = nullptr, *back = nullptr;
    size_t backup_bytes, back_bytes;
    assert_int_equal(run(import_all, lines, sizeof lines - 1, &backup, &backup_bytes), 0);
    for (size_t at = 0; at < backup_bytes; at++) {
        backup[at] = (char)(backup[at] ^ (1 << at % 8));
        assert_int_equal(run(exchange_export, backup, backup_bytes, &back, &back_bytes), 1);
        backup[at] = (char)(backup[at] ^ (1 << at % 8));
        free(back);
        assert_int_equal(run(exchange_export, backup, at, &back, &back_bytes), 1);
        free(back);
    }
    free(backup);
}

TEST(exchange_reads_lines_as_windows_writes_them)
{
    static const char lines[] = "\xef\xbb\xbf{\"key\":\"a\",\"value\":\"1\"}\r\n"
                                "\xef\xbb\xbf{\"key\":\"b\",\"value\":\"2\"}\r\n\r\n";
    static const char utf16[] = "\xff\xfe{\0\"\0";
    char *backup = nullptr, *back = nullptr;
    size_t backup_bytes, back_bytes;
    assert_int_equal(run(import_all, lines, sizeof lines - 1, &backup, &backup_bytes), 0);
    assert_int_equal(run(exchange_export, backup, backup_bytes, &back, &back_bytes), 0);
    assert_bytes_are(bytes_of(back, back_bytes),
                     "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\"}\n");
    free(backup);
    free(back);
    assert_int_equal(run(import_all, utf16, sizeof utf16 - 1, &backup, &backup_bytes), 1);
    free(backup);
}

TEST(exchange_exports_what_zstd_has_packed_unless_it_is_cut)
{
    static const char line[] = "{\"key\":\"a\",\"value\":\"one\"}\n";
    char *backup = nullptr, *back = nullptr, packed[1024];
    size_t backup_bytes, back_bytes;
    assert_int_equal(run(import_all, line, sizeof line - 1, &backup, &backup_bytes), 0);
    size_t packed_bytes = ZSTD_compress(packed, sizeof packed, backup, backup_bytes, 1);
    assert_false(ZSTD_isError(packed_bytes));
    assert_int_equal(run(exchange_export, packed, packed_bytes, &back, &back_bytes), 0);
    assert_bytes_are(bytes_of(back, back_bytes), line);
    free(back);
    for (size_t cut = 0; cut < packed_bytes; cut++) {
        assert_int_equal(run(exchange_export, packed, cut, &back, &back_bytes), 1);
        free(back);
    }
    free(backup);
}

/* Returns what the import says of lines that it refuses; to be freed. */
static char *import_refuses(const char *lines, size_t bytes)
{
    char *backup = nullptr, *messages = nullptr;
    size_t backup_bytes, messages_bytes;
    FILE *in = tmpfile(), *out = open_memstream(&backup, &backup_bytes);
    FILE *said = open_memstream(&messages, &messages_bytes);
    assert_int_equal(fwrite(lines, 1, bytes, in), bytes);
    rewind(in);
    assert_int_equal(import_all(in, out, said), 1);
    fclose(in);
    fclose(out);
    fclose(said);
    free(backup);
    return messages;
}

TEST(exchange_says_what_is_wrong_with_a_line)
{
    static const char *const lines[][2] = {
        {"\"hash\":\"v\"", "expected \"hash\" to look like {\"field\":\"value\"}\n"},
        {"\"hash\":{\"a\":\"v\",\"f\":1}",
         "expected \"hash\" to look like {\"field\":\"value\"}; see \"f\""},
        {"\"hash\":{\"f\":\"v\"},\"value\":\"v\"",
         "one of \"value\", \"hash\", \"set\", \"list\", \"zset\" and \"stream\""},
        {"\"hash_base64\":{\"f\":\"v\"}", "with its texts in base64; see \"f\""},
        {"\"hash\":{\"f\":\"v\"},\"more\\n\":1", "; see \"more\\n\"\n"},
        {"\"expires_ms\":1", "expected a \"key\", one of \"value\""},
        {"\"\":1", "; see \"\""},
        {"\"value\":1", "expected one text, \"value\" or \"value_base64\""},
        {"\"value_base64\":\"a\"", "\"value_base64\" is no base64"},
        {"\"value\":\"v\",\"expires_ms\":0", "a whole number over 0"},
        {"\"value\":\"v\",\"database\":256", "expected \"database\" to be a whole number"},
        {"\"set\":{\"a\":1}", "expected \"set\" to look like [\"member\",\"member\"]\n"},
        {"\"set\":[1]", "expected \"set\" to look like"},
        {"\"set_base64\":[\"a\"]", "with its texts in base64"},
        {"\"list\":[[]]", "expected \"list\" to look like [\"first\",\"second\"]"},
        {"\"list\":[\"a\"],\"list_base64\":[\"AA==\"]", "; see \"list_base64\""},
        {"\"zset\":[\"a\"]", "expected \"zset\" to look like {\"member\":1.5,\"last\":\"inf\"}\n"},
        {"\"zset\":{\"a\":\"1\"}", "; see \"a\""},
        {"\"zset\":{\"a\":\"--inf\"}", "; see \"a\""},
        {"\"zset_base64\":{\"a\":1}", "with its texts in base64; see \"a\""},
    };
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        char line[200];
        snprintf(line, sizeof line, "{\"key\":\"k\",%s}", lines[i][0]);
        char *said = import_refuses(line, strlen(line));
        if (strstr(said, "simple-kv: line 1: ") != said || strstr(said, lines[i][1]) == nullptr)
            fail_msg("%s: %s", line, said);
        free(said);
    }
}

TEST(exchange_tells_of_a_malformed_line_in_one_clean_line)
{
    static const char line[] = "{\"key\":\"a\",\"value\":\"\\\n\x1b\n";
    char *said = import_refuses(line, sizeof line - 1);
    size_t bytes = strlen(said);
    assert_non_null(strstr(said, "simple-kv: line 1: this is no JSON object: "));
    for (size_t i = 0; i + 1 < bytes; i++)
        assert_true((unsigned char)said[i] >= ' ');
    assert_int_equal(said[bytes - 1], '\n');
    free(said);
}
