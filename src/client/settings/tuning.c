/* Reads, checks and applies the settings that change while the node runs. */
#include "kv/client/tuning.h"

#include "kv/data/replica.h"
#include "kv/disk/storage.h"
#include "kv/peer/mesh.h"
#include "kv/peer/versions.h"

#include <inttypes.h>

#define TUNING_FORMAT 6u /* older nodes ignore these settings */
#define TUNING_MIB    (INT64_C(1) << 20)
#define TUNING_DAY_MS 86400000

_Static_assert(RDB_SAVES_RULES_BYTES <= TUNING_TEXT_BYTES, "peers get the rules of `save`");

/* The values of a setting. Only `save` is not a number. */
struct tuning_range {
    int64_t least, most;
    int64_t usual; /* without an option */
    const char *words; /* names for the numbers from 0 on, separated by ", "; NULL = digits */
    bool is_size; /* accepts units: kb, mb, gb */
    bool is_of_0_3; /* programs for 0.3.0 set it, so it is not refused during an upgrade */
};

static const struct tuning_range TUNING_RANGES[SETTING_IDS] = {
    [SETTING_FSYNC] = {.most = STORAGE_SYNC_NO,
                       .usual = STORAGE_SYNC_EVERYSEC,
                       .words = "always, everysec, no"},
    [SETTING_SCRIPT_TIMEOUT] = {.most = INT64_MAX, .usual = 5000},
    [SETTING_MAX_QUERY] = {.least = TUNING_MIB,
                           .most = TUNING_MIB << 20,
                           .usual = 1024 * TUNING_MIB,
                           .is_size = true},
    [SETTING_LATENCY] = {.most = INT64_MAX, .is_of_0_3 = true},
    [SETTING_LOG_LEVEL] = {.most = VERBOSITY_NOTHING,
                           .usual = VERBOSITY_NOTICE,
                           .words = "debug, verbose, notice, warning, nothing"},
    [SETTING_MAX_CLIENTS] = {.least = 1, .most = 1000000, .usual = 10000},
    [SETTING_MAX_MEMORY] = {.most = INT64_MAX, .is_size = true, .is_of_0_3 = true},
    [SETTING_MAX_VALUE] = {.least = TUNING_MIB,
                           .most = 512 * TUNING_MIB,
                           .usual = 16 * TUNING_MIB,
                           .is_size = true},
    [SETTING_SAVE] = {.is_of_0_3 = true},
    [SETTING_SLOWER_THAN] = {.least = -1,
                             .most = INT64_MAX,
                             .usual = SLOWLOG_THRESHOLD_US,
                             .is_of_0_3 = true},
    [SETTING_SLOWLOG_LENGTH] = {.most = SLOWLOG_LENGTH_MAX,
                                .usual = SLOWLOG_LENGTH,
                                .is_of_0_3 = true},
    [SETTING_KEEPALIVE] = {.most = INT16_MAX /* the limit of Linux */, .usual = NODE_KEEPALIVE_S},
    [SETTING_IDLE_TIMEOUT] = {.most = INT32_MAX},
    [SETTING_TRACKED_KEYS] = {.most = UINT32_MAX, .usual = 1000000, .is_of_0_3 = true},
};

/* --- where the numbers are ------------------------------------------------------------------- */

static int64_t tuning_read(const struct clients *clients, enum setting_id id)
{
    const struct node_config *config = &clients->replica->config;
    const struct storage *storage = clients->storage;
    const int64_t numbers[SETTING_IDS] = {
        [SETTING_FSYNC] = storage == NULL ? STORAGE_SYNC_NO : storage->config.sync,
        [SETTING_SCRIPT_TIMEOUT] = (int64_t)config->script_timeout_ms,
        [SETTING_MAX_QUERY] = (int64_t)config->max_query_bytes,
        [SETTING_LATENCY] = (int64_t)clients->slowlog->latency_threshold_ms,
        [SETTING_LOG_LEVEL] = config->verbosity,
        [SETTING_MAX_CLIENTS] = config->max_clients,
        [SETTING_MAX_MEMORY] = (int64_t)config->max_memory_bytes,
        [SETTING_MAX_VALUE] = (int64_t)config->max_value_bytes,
        [SETTING_SLOWER_THAN] = clients->slowlog->threshold_us,
        [SETTING_SLOWLOG_LENGTH] = (int64_t)clients->slowlog->length_max,
        [SETTING_KEEPALIVE] = config->keepalive_s,
        [SETTING_IDLE_TIMEOUT] = config->idle_timeout_s,
        [SETTING_TRACKED_KEYS] = (int64_t)config->tracked_keys_max,
    };
    return numbers[id];
}

/* Returns how many of the wanted clients the node can take. */
static uint32_t tuning_make_room(const struct clients *clients, uint32_t wanted)
{
    uint32_t before = clients->replica->config.max_clients;
    if (wanted <= before || clients->host.make_room == NULL)
        return wanted;
    uint32_t room = clients->host.make_room(clients->host.owner, wanted);
    return room > before ? room : before;
}

static void tuning_write(struct clients *clients, enum setting_id id, int64_t number)
{
    struct node_config *config = &clients->replica->config;
    switch (id) {
    case SETTING_FSYNC:
        if (clients->storage != NULL)
            storage_set_sync(clients->storage, (enum storage_sync)number);
        break;
    case SETTING_SCRIPT_TIMEOUT: /* without any limit, a script would never pause for the peers */
        config->script_timeout_ms =
            number == 0 || number > TUNING_DAY_MS ? TUNING_DAY_MS : (uint64_t)number;
        break;
    case SETTING_MAX_QUERY:
        config->max_query_bytes = (uint64_t)number;
        break;
    case SETTING_LATENCY:
        clients->slowlog->latency_threshold_ms = (uint64_t)number;
        break;
    case SETTING_LOG_LEVEL:
        config->verbosity = (enum verbosity)number;
        break;
    case SETTING_MAX_CLIENTS:
        config->max_clients = (uint32_t)number;
        break;
    case SETTING_MAX_MEMORY:
        config->max_memory_bytes = (uint64_t)number;
        break;
    case SETTING_MAX_VALUE:
        config->max_value_bytes = (uint64_t)number;
        break;
    case SETTING_SLOWER_THAN:
        clients->slowlog->threshold_us = number;
        break;
    case SETTING_SLOWLOG_LENGTH:
        clients->slowlog->length_max = (uint64_t)number;
        break;
    case SETTING_KEEPALIVE:
        config->keepalive_s = (uint32_t)number;
        break;
    case SETTING_IDLE_TIMEOUT:
        config->idle_timeout_s = (uint32_t)number;
        break;
    case SETTING_TRACKED_KEYS:
        config->tracked_keys_max = (uint64_t)number;
        break;
    default:
        break;
    }
}

/* --- values as text -------------------------------------------------------------------------- */

static struct bytes tuning_word(const char *words, int64_t number)
{
    for (; number > 0; number--)
        words += strcspn(words, ",") + 2;
    return bytes_of(words, strcspn(words, ","));
}

const char *tuning_print(const struct clients *clients, enum setting_id id,
                         char text[TUNING_TEXT_BYTES])
{
    if (id == SETTING_SAVE) {
        snprintf(text, TUNING_TEXT_BYTES, "%s", clients->rdb_saves.rules);
    } else if (TUNING_RANGES[id].words != NULL) {
        struct bytes word = tuning_word(TUNING_RANGES[id].words, tuning_read(clients, id));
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
    const struct tuning_range *range = &TUNING_RANGES[id];
    uint64_t bytes = 0;
    *number = 0;
    if (id == SETTING_SAVE)
        return rdb_saves_are_rules(value) || tuning_refuse(reason, "Invalid save parameters");
    if (range->words != NULL) {
        while (*number <= range->most &&
               !bytes_equal_ignoring_case(value, tuning_word(range->words, *number)))
            ++*number;
        snprintf(reason, TUNING_REASON_BYTES, "argument(s) must be one of the following: %s",
                 range->words);
        return *number <= range->most;
    }
    if (range->is_size && (!bytes_parse_size(value, &bytes) || bytes > INT64_MAX))
        return tuning_refuse(reason, "argument must be a memory value");
    *number = (int64_t)bytes;
    if (!range->is_size && !command_parse_integer(value, number))
        return tuning_refuse(reason, "argument couldn't be parsed into an integer");
    snprintf(reason, TUNING_REASON_BYTES,
             "argument must be between %" PRId64 " and %" PRId64 " inclusive", range->least,
             range->most);
    return *number >= range->least && *number <= range->most;
}

/* --- changes --------------------------------------------------------------------------------- */

/* Like tuning_check(), only for this node. */
static bool tuning_fits(const struct clients *clients, enum setting_id id, struct bytes value,
                        char *reason)
{
    int64_t number;
    if (!tuning_parse(id, value, &number, reason))
        return false;
    if (id == SETTING_SAVE && value.size > 0 && clients->rdb_saves.name == NULL)
        return tuning_refuse(reason, "this node writes no dump; start it with --save");
    if (id == SETTING_FSYNC && number != STORAGE_SYNC_NO && clients->storage == NULL)
        return tuning_refuse(reason, "this node has no journal; start it with --data-dir");
    if (id == SETTING_FSYNC && number != STORAGE_SYNC_ALWAYS && clients->replica->always_syncs)
        return tuning_refuse(reason, "this node was started with --fsync always, and relies on "
                                     "that after a power cut; restart it with the new value");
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
    return tuning_fits(call->clients, id, value, reason) &&
           (!call->session->of_leader_port || TUNING_RANGES[id].is_of_0_3 ||
            versions_allow(call->clients->mesh, TUNING_FORMAT, reason, TUNING_REASON_BYTES));
}

static void tuning_keep_option(struct clients *clients, enum setting_id id)
{
    char text[TUNING_TEXT_BYTES];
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
    if (tuning_apply(call->clients, id, value, reason) && call->session->of_leader_port)
        settings_set(settings, id, clock_stamp(&call->replica->clock, call->now),
                     tuning_print(call->clients, id, text));
}

void tuning_start_with(struct clients *clients, const char *name, int64_t number)
{
    for (enum setting_id id = SETTING_FIRST_TUNED; id < SETTING_IDS; id++) {
        const struct tuning_range *range = &TUNING_RANGES[id];
        if (strcmp(name, settings_name(id)) != 0)
            continue;
        int64_t valid = number < range->least  ? range->least
                        : number > range->most ? range->most
                                               : number;
        tuning_write(clients, id, valid);
        if (valid != number)
            notice_add(&clients->replica->notices, NOTICE_INFO,
                       "Redis setting %s: the node uses %" PRId64 ", which is the limit", name,
                       valid);
    }
}

static void tuning_adopt(struct clients *clients, enum setting_id id, const char *chosen)
{
    struct replica *r = clients->replica;
    struct shared_setting *shared = &clients->mesh->settings.all[id];
    char before[TUNING_TEXT_BYTES], reason[TUNING_REASON_BYTES];
    bool was_usual = tuning_read(clients, id) == TUNING_RANGES[id].usual;
    tuning_print(clients, id, before);
    if (!tuning_apply(clients, id, bytes_text(chosen), reason)) {
        notice_add(&r->notices, NOTICE_WARN, "CONFIG SET %s \"%s\" has no effect on this node: %s",
                   settings_name(id), shared->text, reason);
    } else if (setting_holds(shared) && strcmp(before, shared->text) != 0) {
        shared->overrides_option = !was_usual && stamp_wall_ms(shared->stamp) < r->started.wall_ms;
        notice_add(
            &r->notices, shared->overrides_option ? NOTICE_WARN : NOTICE_INFO,
            "%s is \"%s\", not \"%s\": CONFIG SET on the leader port has set it for all nodes",
            settings_name(id), shared->text, before);
    }
}

void tuning_follow(struct clients *clients)
{
    struct settings *settings = &clients->mesh->settings;
    for (enum setting_id id = SETTING_FIRST_TUNED; id < SETTING_IDS; id++) {
        if (settings->all[id].stamp == 0)
            continue;
        tuning_keep_option(clients, id);
        const char *chosen = settings_choose(settings, id, &clients->replica->notices);
        if (settings->all[id].has_arrived)
            tuning_adopt(clients, id, chosen);
    }
}
