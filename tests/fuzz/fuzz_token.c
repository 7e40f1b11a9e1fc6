/* Any bytes as the token that `join` reads. A token that it accepts has no field that could add a line to the configuration.
 * This target calls nothing that connects to a token's hosts. */
#include "input.h"

#include "../../src/tools/setup/setup.h"

#include "kv/base/base64.h"

#include <openssl/sha.h>
#include <stdlib.h>
#include <unistd.h>

#define RAW         1u /* the input is the pasted text; otherwise, the content of a sound token */
#define CHECK_BYTES 6u

static void wrap_content(struct bytes content, struct buffer *text)
{
    uint8_t hash[SHA256_DIGEST_LENGTH];
    struct buffer plain;
    buffer_init(&plain, text->allocator);
    SHA256(content.data, content.size, hash);
    buffer_append(&plain, content);
    buffer_append(&plain, bytes_of(hash, CHECK_BYTES));
    buffer_append_text(text, "kv1_");
    base64_encode(buffer_bytes(&plain), text);
    buffer_append_text(text, "_end\n");
    buffer_close(&plain);
}

static void use_token(struct setup *s)
{
    const struct join_token *token = &s->token;
    for (enum join_field field = 0; field < JOIN_FIELDS; field++)
        CHECK((field >= JOIN_CERTIFICATE && field <= JOIN_CA_KEY) ||
              strchr(token->fields[field], '\n') == nullptr);
    for (size_t i = 0; i < token->setting_count; i++)
        CHECK(strchr(token->settings[i].value, '\n') == nullptr);
    for (struct bytes rest = bytes_text(token->fields[JOIN_PEERS]); rest.size > 0;) {
        struct options_address a = {.port = setup_token_port(s)};
        address_read(address_take(&rest), &a);
    }
    const struct shard_map *map = setup_carried_map(s);
    if (map == nullptr)
        return;
    setup_parse_map(s, setup_map_text(s, map), nullptr);
    setup_list_shard(s, map, map->shards, setup_token_port(s), ",");
    setup_set_shard_line(s, join_token_setting(token, "shards")->content, setup_token_shard(s),
                         "10.0.0.9:6379");
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct tool tool = {.speaker = "simple-kv"};
    struct fuzz_input in;
    struct buffer text;
    char path[FUZZ_PATH_BYTES];
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    tool.allocator = allocator_of_c_library();
    buffer_init(&text, &tool.allocator);
    if ((in.choices & RAW) != 0)
        buffer_append(&text, in.rest);
    else
        wrap_content(in.rest, &text);
    const int fd = fuzz_file(buffer_bytes(&text), path);
    CHECK(lseek(fd, 0, SEEK_SET) == 0 && dup2(fd, STDIN_FILENO) == STDIN_FILENO);
    struct setup *s = calloc(1, sizeof *s);
    CHECK(s != nullptr);
    s->tool = &tool;
    if (join_token_read(s) == 0)
        use_token(s);
    setup_free_texts(s);
    free(s);
    if (fd != STDIN_FILENO)
        close(fd);
    buffer_close(&text);
    return 0;
}
