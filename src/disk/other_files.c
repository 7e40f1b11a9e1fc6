/* Judges a file by its name and its first bytes. */
#include "kv/disk/other_files.h"

static bool begins_with(struct bytes all, const char *text)
{
    return all.size >= strlen(text) && memcmp(all.data, text, strlen(text)) == 0;
}

static bool contains(struct bytes all, const char *text)
{
    while (all.size > 0 && !begins_with(all, text))
        all = bytes_after(all, 1);
    return all.size > 0;
}

/* endings: separated by blanks. */
static bool has_ending(const char *name, const char *endings)
{
    struct bytes all = bytes_text(name), rest = bytes_text(endings);
    while (rest.size > 0) {
        struct bytes end = bytes_take_word(&rest);
        if (all.size >= end.size && bytes_equal(bytes_after(all, all.size - end.size), end))
            return true;
    }
    return false;
}

static bool is_text(struct bytes content)
{
    for (size_t i = 0; i < content.size; i++) {
        uint8_t c = content.data[i];
        if (c == 0 || (c < ' ' && strchr("\t\n\f\r\033", c) == nullptr))
            return false;
    }
    return true;
}

bool other_file_is_harmless(const char *name)
{
    struct bytes all = bytes_text(name);
    bool is_rotated_log = contains(all, ".log.") || contains(all, ".log-");
    bool is_unfinished_by_redis = begins_with(all, "temp-") && has_ending(name, ".rdb .aof");
    return is_rotated_log || is_unfinished_by_redis ||
           has_ending(name, ".log .conf .acl .pid .pem .crt .key .secret");
}

bool other_file_has_backup_name(const char *name)
{
    return !other_file_is_harmless(name) &&
           has_ending(name, ".backup .rdb .jsonl .zst .gz .part .partial .filepart");
}

bool other_file_may_have_keys(const char *name, struct bytes beginning)
{
    if (beginning.size > OTHER_FILE_BEGINNING_BYTES)
        beginning.size = OTHER_FILE_BEGINNING_BYTES;
    if (other_file_is_harmless(name) || begins_with(beginning, "\177ELF"))
        return false;
    bool is_json = begins_with(beginning, "{") && contains(beginning, "\"key");
    bool has_commands = contains(beginning, "\r\n$");
    bool is_armored = begins_with(beginning, "-----BEGIN PGP MESSAGE") ||
                      begins_with(beginning, "-----BEGIN AGE");
    return is_json || has_commands || is_armored || !is_text(beginning);
}
