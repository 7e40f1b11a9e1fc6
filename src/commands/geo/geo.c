/* Commands on places, which are members of sorted sets: their scores are geohashes. */
#include "geo.h"
#include "../shared/internal.h"
#include "../zset/sorted_sets.h"
#include "kv/commands/table.h"

#include <inttypes.h>
#include <stdio.h>

/* --- words and replies --------------------------------------------------------------------- */

bool geo_read_place(struct command_call *call, size_t index, struct place *at)
{
    if (!command_double(call, index, &at->longitude) ||
        !command_double(call, index + 1, &at->latitude))
        return false;
    if (at->longitude >= -GEOHASH_LONGITUDE_MAX && at->longitude <= GEOHASH_LONGITUDE_MAX &&
        at->latitude >= -GEOHASH_LATITUDE_MAX && at->latitude <= GEOHASH_LATITUDE_MAX)
        return true;
    reply_error(call->reply, "invalid longitude,latitude pair %f,%f", at->longitude, at->latitude);
    return false;
}

bool geo_read_unit(struct command_call *call, size_t index, double *metres)
{
    static const struct {
        const char *name;
        double metres;
    } units[] = {{"m", 1}, {"km", 1000}, {"ft", 0.3048}, {"mi", 1609.34}};
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
        *metres = units[i].metres;
        if (command_word_is(call, index, units[i].name))
            return true;
    }
    reply_error(call->reply, "unsupported unit provided. please use M, KM, FT, MI");
    return false;
}

/* With four digits after the point. */
void geo_reply_distance(struct reply *r, double distance)
{
    char text[32];
    uint64_t parts = (uint64_t)__builtin_llrint(distance * 10000);
    snprintf(text, sizeof text, "%" PRIu64 ".%04" PRIu64, parts / 10000, parts % 10000);
    reply_value_text(r, text);
}

void geo_reply_place(struct reply *r, struct place at)
{
    char text[FLOAT_BYTES_MAX];
    reply_list(r, 2);
    reply_digits(r, bytes_of(text, command_print_float(text, at.longitude)));
    reply_digits(r, bytes_of(text, command_print_float(text, at.latitude)));
}

/* --- commands ------------------------------------------------------------------------------ */

static bool find_place(struct db_elements *set, struct bytes name, struct place *at)
{
    struct db_element member;
    bool found = db_elements_get(set, name, &member);
    if (found)
        *at = geohash_place(member.score);
    return found;
}

static void cmd_geoadd(struct command_call *call)
{
    struct buffer list;
    struct place at;
    size_t index = 2;
    unsigned options =
        sorted_set_options(call, ADDING_NEW | ADDING_OLD | ADDING_COUNTS_CHANGES, &index);
    if (index == call->word_count || (call->word_count - index) % 3 != 0 ||
        (options & (ADDING_NEW | ADDING_OLD)) == (ADDING_NEW | ADDING_OLD)) {
        reply_error_syntax(call->reply);
        return;
    }
    buffer_init(&list, db_allocator(call));
    for (; index < call->word_count; index += 3) {
        if (!geo_read_place(call, index, &at)) {
            buffer_close(&list);
            return;
        }
        scored_add(&list, call->words[index + 2], geohash_score(at));
    }
    sorted_set_add(call, options, &list, 3);
}

static void cmd_geodist(struct command_call *call)
{
    struct db_elements set;
    struct place a, b;
    double unit = 1;
    if (call->word_count > 5) {
        reply_error_syntax(call->reply);
        return;
    }
    if ((call->word_count == 5 && !geo_read_unit(call, 4, &unit)) ||
        !db_elements_read(call, call->words[1], DB_ZSET, &set))
        return;
    if (find_place(&set, call->words[2], &a) && find_place(&set, call->words[3], &b))
        geo_reply_distance(call->reply, geohash_distance(a, b) / unit);
    else
        reply_missing(call->reply);
}

static void cmd_geohash(struct command_call *call)
{
    struct db_elements set;
    struct place at;
    char text[GEOHASH_TEXT_BYTES];
    if (!db_elements_read(call, call->words[1], DB_ZSET, &set))
        return;
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++) {
        if (find_place(&set, call->words[i], &at)) {
            geohash_print(at, text);
            reply_value(call->reply, bytes_of(text, sizeof text));
        } else {
            reply_missing(call->reply);
        }
    }
}

static void cmd_geopos(struct command_call *call)
{
    struct db_elements set;
    struct place at;
    if (!db_elements_read(call, call->words[1], DB_ZSET, &set))
        return;
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++) {
        if (find_place(&set, call->words[i], &at))
            geo_reply_place(call->reply, at);
        else
            reply_missing_list(call->reply);
    }
}

const struct command commands_geo[] = {
    {"GEOADD", cmd_geoadd, "geo", ACCESS_WRITE, .arity = -5, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS,
     .usage = "key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]",
     .summary = "Adds locations to a sorted set, or moves them.", .claims = claims_of_zadd},
    {"GEODIST", cmd_geodist, "geo", ACCESS_READ, .arity = -4, .keys = {KEY(1, "RO access")},
     .flags = READONLY, .usage = "key member member [M|KM|FT|MI]",
     .summary = "Returns the distance between two locations."},
    {"GEOHASH", cmd_geohash, "geo", ACCESS_READ, .arity = -2, .keys = {KEY(1, "RO access")},
     .flags = READONLY, .usage = "key [member ...]",
     .summary = "Returns the geohashes of locations."},
    {"GEOPOS", cmd_geopos, "geo", ACCESS_READ, .arity = -2, .keys = {KEY(1, "RO access")},
     .flags = READONLY, .usage = "key [member ...]",
     .summary = "Returns the longitudes and latitudes of locations."},
    {},
};
