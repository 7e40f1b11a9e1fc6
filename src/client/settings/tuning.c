/* Reads, checks and applies the settings that change while the node runs. */
#include "kv/client/tuning.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"
#include "kv/disk/storage.h"
#include "kv/peer/mesh.h"
#include "output_limit.h"

#include <inttypes.h>

#define TUNING_DAY_MS 86400000

/* The default of redis-server in 0.5.0. The new default is no change of the option, so it does not end a CONFIG SET. */
#define TUNING_FORMER_MAX_VALUE "16777216"

/* The same for the default of --fsync up to 0.11.0. */
#define TUNING_FORMER_FSYNC "everysec"

static_assert(RDB_SAVES_RULES_BYTES <= TUNING_TEXT_BYTES, "peers get the rules of `save`");

/* --- where the numbers are ------------------------------------------------------------------- */

struct tuning_place {
    void *field; /* NULL = the setting has its own code */
    size_t size;
};

#define PLACE_CONFIG(field)               &config->field, sizeof config->field
#define PLACE_SLOWLOG(field)              &clients->slowlog->field, sizeof clients->slowlog->field
#define PLACE_CODE                        nullptr, 0
#define PLACE(id, name, kind, place, ...) {PLACE_##place},

static struct tuning_place tuning_place_of(const struct clients *clients, enum setting_id id)
{
    struct node_config *config = &clients->replica->config;
    const struct tuning_place places[SETTING_IDS] = {SETTINGS(PLACE)};
    CHECK(places[id].field == nullptr || places[id].size == sizeof(uint32_t) ||
          places[id].size == sizeof(int64_t));
    return places[id];
}

static int64_t tuning_read(const struct clients *clients, enum setting_id id)
{
    struct tuning_place place = tuning_place_of(clients, id);
    uint32_t narrow = 0;
    int64_t wide = 0;
    if (id == SETTING_FSYNC)
        return clients->storage == nullptr ? STORAGE_SYNC_NO : clients->storage->config.sync;
    if (place.field != nullptr)
        memcpy(place.size == sizeof narrow ? (void *)&narrow : (void *)&wide, place.field,
               place.size);
    return place.size == sizeof narrow ? narrow : wide;
}

/* Returns how many of the wanted clients the node can take. */
static uint32_t tuning_make_room(const struct clients *clients, uint32_t wanted)
{
    uint32_t before = clients->replica->config.max_clients;
    if (wanted <= before || clients->host.make_room == nullptr)
        return wanted;
    uint32_t room = clients->host.make_room(clients->host.owner, wanted);
    return room > before ? room : before;
}

static void tuning_write(struct clients *clients, enum setting_id id, int64_t number)
{
    struct tuning_place place = tuning_place_of(clients, id);
    if (id == SETTING_FSYNC && clients->storage != nullptr)
        storage_set_sync(clients->storage, (enum storage_sync)number);
    /* Without any limit, a script would never pause for the peers. */
    if (id == SETTING_SCRIPT_TIMEOUT && (number == 0 || number > TUNING_DAY_MS))
        number = TUNING_DAY_MS;
    uint32_t narrow = (uint32_t)number;
    if (place.field != nullptr)
        memcpy(place.field, place.size == sizeof narrow ? (void *)&narrow : (void *)&number,
               place.size);
}

/* --- values as text -------------------------------------------------------------------------- */

const char *tuning_print(const struct clients *clients, enum setting_id id,
                         char text[TUNING_TEXT_BYTES])
{
    if (id == SETTING_SAVE) {
        snprintf(text, TUNING_TEXT_BYTES, "%s", clients->rdb_saves.rules);
    } else if (id == SETTING_OUTPUT_LIMIT) {
        output_limit_print(&clients->replica->config, text, TUNING_TEXT_BYTES);
    } else if (SETTING_ROWS[id].kind == SETTING_KIND_WORD) {
        struct bytes word = setting_word(&SETTING_ROWS[id], tuning_read(clients, id));
        snprintf(text, TUNING_TEXT_BYTES, "%.*s", (int)word.size, (const char *)word.data);
    } else {
        snprintf(text, TUNING_TEXT_BYTES, "%" PRId64, tuning_read(clients, id));
    }
    return text;
}

static bool tuning_refuse(char *reason, const char *text)
{
    snprintf(reason, TUNING_REASON_BYTES, "%s", text);
    return false;
}

/* The reasons are those of Redis. */
static bool tuning_parse(enum setting_id id, struct bytes value, int64_t *number, char *reason)
{
    const struct setting_row *row = &SETTING_ROWS[id];
    *number = 0;
    if (id == SETTING_SAVE)
        return rdb_saves_are_rules(value) || tuning_refuse(reason, "Invalid save parameters");
    if (id == SETTING_RDB_COMPRESSION)
        return setting_parse(row, value, number) ||
               tuning_refuse(reason, "argument must be 'yes' or 'no'");
    if (row->kind == SETTING_KIND_WORD) {
        snprintf(reason, TUNING_REASON_BYTES, "argument(s) must be one of the following: %s",
                 row->words);
        return setting_parse(row, value, number);
    }
    if (row->kind == SETTING_KIND_SIZE && !setting_parse(row, value, number))
        return tuning_refuse(reason, "argument must be a memory value");
    /* Unlike a redis.conf, a command may not have leading zeros. */
    if (row->kind == SETTING_KIND_NUMBER && !command_parse_integer(value, number))
        return tuning_refuse(reason, "argument couldn't be parsed into an integer");
    snprintf(reason, TUNING_REASON_BYTES,
             "argument must be between %" PRId64 " and %" PRId64 " inclusive", row->least,
             row->most);
    return *number >= row->least && *number <= row->most;
}

/* --- changes --------------------------------------------------------------------------------- */

static bool tuning_output_limit_fits(const struct node_config *config, struct bytes value,
                                     char *reason)
{
    struct unread_limit limit;
    const char *refusal = output_limit_parse(config, value, &limit);
    if (refusal == nullptr && limit.hard_bytes != UNREAD_UNLIMITED &&
        limit.hard_bytes != config->subscriber_limit.hard_bytes &&
        limit.hard_bytes > config->max_output_total_bytes)
        refusal = "all clients together may leave less unread; raise --max-output-total";
    return refusal == nullptr || tuning_refuse(reason, refusal);
}

/* Like tuning_check(), only for this node. */
static bool tuning_fits(const struct clients *clients, enum setting_id id, struct bytes value,
                        char *reason)
{
    int64_t number;
    if (id == SETTING_OUTPUT_LIMIT)
        return tuning_output_limit_fits(&clients->replica->config, value, reason);
    if (!tuning_parse(id, value, &number, reason))
        return false;
    if (id == SETTING_SAVE && value.size > 0 && clients->rdb_saves.name == nullptr)
        return tuning_refuse(reason, "this node writes no dump; start it with --save");
    if (id == SETTING_FSYNC && number != STORAGE_SYNC_NO && clients->storage == nullptr)
        return tuning_refuse(reason, "this node has no journal; start it with --data-dir");
    if (id != SETTING_MAX_CLIENTS)
        return true;
    uint32_t room = tuning_make_room(clients, (uint32_t)number);
    snprintf(reason, TUNING_REASON_BYTES,
             "The operating system is not able to handle the specified number of clients, try with "
             "%" PRIu32,
             room);
    return room == number;
}

bool tuning_check(const struct command_call *call, enum setting_id id, struct bytes value,
                  char reason[TUNING_REASON_BYTES])
{
    char text[TUNING_TEXT_BYTES];
    if (bytes_equal(value, bytes_text(tuning_print(call->clients, id, text))))
        return true; /* also if only an option can set this value */
    return tuning_fits(call->clients, id, value, reason);
}

static void tuning_keep_option(struct clients *clients, enum setting_id id)
{
    char text[TUNING_TEXT_BYTES];
    struct shared_setting *shared = &clients->mesh->settings.all[id];
    if (id == SETTING_MAX_VALUE && clients->replica->config.has_redis_max_value &&
        !shared->has_option)
        shared->noted_option = TUNING_FORMER_MAX_VALUE;
    if (id == SETTING_FSYNC && clients->replica->config.has_default_fsync && !shared->has_option)
        shared->noted_option = TUNING_FORMER_FSYNC;
    settings_keep_option(&clients->mesh->settings, id, tuning_print(clients, id, text));
}

/* Returns false with a reason, and changes nothing, if the value does not fit this node. */
static bool tuning_apply(struct clients *clients, enum setting_id id, struct bytes value,
                         char *reason)
{
    struct shared_setting *shared = &clients->mesh->settings.all[id];
    int64_t number;
    tuning_keep_option(clients, id);
    shared->has_arrived = shared->overrides_option = false;
    /* An option may be outside of the range that CONFIG SET allows. */
    if (!bytes_equal(value, bytes_text(shared->option)) && !tuning_fits(clients, id, value, reason))
        return false;
    (void)tuning_parse(id, value, &number, reason);
    if (id == SETTING_SAVE) {
        bytes_copy(value, (uint8_t *)clients->rdb_saves.rules);
        clients->rdb_saves.rules[value.size] = 0;
    } else if (id == SETTING_OUTPUT_LIMIT) {
        struct node_config *config = &clients->replica->config;
        (void)output_limit_parse(config, value, &config->subscriber_limit);
    } else {
        tuning_write(clients, id, number);
    }
    if (id == SETTING_MAX_MEMORY)
        settings_tell_limit(&clients->mesh->settings, clients->replica->config.max_memory_bytes);
    return true;
}

void tuning_set(struct command_call *call, enum setting_id id, struct bytes value)
{
    char text[TUNING_TEXT_BYTES], reason[TUNING_REASON_BYTES];
    struct settings *settings = &call->clients->mesh->settings;
    settings->limit_is_trusted = settings->limit_is_trusted || id == SETTING_MAX_MEMORY;
    if (!tuning_apply(call->clients, id, value, reason))
        return;
    call->replica->config.has_redis_max_value &= id != SETTING_MAX_VALUE;
    call->replica->config.syncs_when_grown &= id != SETTING_FSYNC;
    if (call->session->of_leader_port)
        settings_set(settings, id, clock_stamp(&call->replica->clock, call->now),
                     tuning_print(call->clients, id, text));
    /* The client relies on the new mode from the reply on, so a power cut must not bring the old one back. */
    if (call->session->of_leader_port && id == SETTING_FSYNC && call->replica->waits_for_sync)
        call->session->stores_settings = true;
}

void tuning_use_defaults(struct clients *clients)
{
    for (enum setting_id id = 0; id < SETTING_IDS; id++) {
        if (SETTING_ROWS[id].is_direct && tuning_read(clients, id) == 0)
            tuning_write(clients, id, SETTING_ROWS[id].usual);
    }
}

void tuning_start_with(struct clients *clients, enum setting_id id, int64_t number)
{
    const struct setting_row *row = &SETTING_ROWS[id];
    int64_t valid = number < row->least ? row->least : number > row->most ? row->most : number;
    tuning_write(clients, id, valid);
    if (valid != number)
        notice_add(&clients->replica->notices, NOTICE_INFO,
                   "Redis setting %s: the node uses %" PRId64 ", which is the limit", row->name,
                   valid);
}

static void tuning_adopt(struct clients *clients, enum setting_id id, const char *chosen)
{
    struct replica *r = clients->replica;
    struct shared_setting *shared = &clients->mesh->settings.all[id];
    char before[TUNING_TEXT_BYTES], reason[TUNING_REASON_BYTES];
    bool was_usual = id == SETTING_MAX_VALUE
                         ? config_chosen_value_bytes(&r->config) == CONFIG_VALUE_BYTES
                     : id == SETTING_FSYNC ? r->config.has_default_fsync
                                           : tuning_read(clients, id) == SETTING_ROWS[id].usual;
    r->config.has_redis_max_value &= id != SETTING_MAX_VALUE || !setting_holds(shared);
    tuning_print(clients, id, before);
    if (!tuning_apply(clients, id, bytes_text(chosen), reason)) {
        notice_add(&r->notices, NOTICE_WARN, "CONFIG SET %s \"%s\" has no effect on this node: %s",
                   settings_name(id), shared->text, reason);
    } else if (setting_holds(shared) && strcmp(before, shared->text) != 0) {
        shared->overrides_option =
            !was_usual && clock_wall_ms(&r->clock, shared->stamp) < clock_started_ms(&r->clock);
        notice_add(
            &r->notices, shared->overrides_option ? NOTICE_WARN : NOTICE_INFO,
            "%s is \"%s\", not \"%s\": CONFIG SET on the leader port has set it for all nodes",
            settings_name(id), shared->text, before);
    }
}

void tuning_follow(struct clients *clients)
{
    struct settings *settings = &clients->mesh->settings;
    for (enum setting_id id = 0; id < SETTING_IDS; id++) {
        if (settings->all[id].stamp == 0 || SETTING_ROWS[id].is_always_shared)
            continue;
        tuning_keep_option(clients, id);
        const char *chosen = settings_choose(settings, id, &clients->replica->notices);
        if (settings->all[id].has_arrived)
            tuning_adopt(clients, id, chosen);
    }
}

void tuning_follow_growth(struct clients *clients)
{
    struct replica *r = clients->replica;
    struct mesh *mesh = clients->mesh;
    struct shared_setting *shared = &mesh->settings.all[SETTING_FSYNC];
    if (r->loading || (members_expected(&mesh->members) == 0 && mesh->election.voters <= 1))
        return;
    r->config.syncs_when_grown = false;
    tuning_keep_option(clients, SETTING_FSYNC);
    snprintf(shared->option, sizeof shared->option, "always");
    if (setting_holds(shared))
        return;
    tuning_write(clients, SETTING_FSYNC, STORAGE_SYNC_ALWAYS);
    notice_add(&r->notices, NOTICE_INFO,
               "appendfsync is now \"always\", the default of a cluster: this node has peers");
}
