/* This file implements GEOADD, GEOPOS, GEOHASH and GEODIST, and the helpers that geo.h declares. */
#include "plugins/command/sorted_sets/geo.h"

#include <math.h>
#include <stdio.h>

int geo_argument_point(struct loom_call *call, uint32_t arg, struct geo_point *ret)
{
    if (loom_parse_double(call, call->argv[arg], &ret->longitude) ||
        loom_parse_double(call, call->argv[arg + 1], &ret->latitude))
        return LOOM_E_INVALID;
    if (geo_point_is_valid(*ret)) return 0;
    return loom_reply_error(call, "ERR invalid longitude,latitude pair %f,%f", ret->longitude,
                            ret->latitude);
}

int geo_argument_unit(struct loom_call *call, uint32_t arg, double *ret_m)
{
    struct loom_slice unit = call->argv[arg];
    if (loom_slice_is(unit, "m")) *ret_m = 1;
    else if (loom_slice_is(unit, "km")) *ret_m = 1000;
    else if (loom_slice_is(unit, "ft")) *ret_m = 0.3048;
    else if (loom_slice_is(unit, "mi")) *ret_m = 1609.34;
    else return loom_reply_error(call, "ERR unsupported unit provided. please use M, KM, FT, MI");
    return 0;
}

static void reply_degrees(struct loom_call *call, double degrees)
{
    char text[32];
    size_t n = (size_t)snprintf(text, sizeof text, "%.17f", degrees);
    while (text[n - 1] == '0') n--;
    loom_reply_double_text(call, text, n - (text[n - 1] == '.'));
}

void geo_reply_point(struct loom_call *call, struct geo_point point)
{
    loom_reply_array(call, 2);
    reply_degrees(call, point.longitude);
    reply_degrees(call, point.latitude);
}

void geo_reply_distance(struct loom_call *call, double distance)
{
    char text[32]; /* The longest distance, half the equator, has 8 integer digits in feet. */
    long long n = llrint(distance * 10000);
    int bytes = snprintf(text, sizeof text, "%lld.%04lld", n / 10000, n % 10000);

    loom_reply_bulk(call, text, (size_t)bytes);
}

static void run_geoadd(struct loom_call *call)
{
    unsigned options = 0;
    bool count_changes = false;
    uint32_t first = 2;
    for (; first < call->argc; first++) {
        if (loom_slice_is(call->argv[first], "nx")) options |= PUT_NX;
        else if (loom_slice_is(call->argv[first], "xx")) options |= PUT_XX;
        else if (loom_slice_is(call->argv[first], "ch")) count_changes = true;
        else break;
    }
    if (first == call->argc || (call->argc - first) % 3 || options == (PUT_NX | PUT_XX)) {
        loom_reply_syntax_error(call);
        return;
    }
    struct collection set;
    struct geo_point point;
    int64_t counted = 0;
    for (uint32_t arg = first; arg < call->argc; arg += 3)
        if (geo_argument_point(call, arg, &point)) return;
    if (sorted_set_open(&set, call, 0)) return;
    for (uint32_t arg = first; arg < call->argc && !geo_argument_point(call, arg, &point);
         arg += 3) {
        struct member member = {call->argv[arg + 2], geo_point_to_score(point)};
        int outcome = sorted_set_put(&set, &member, options);
        if (outcome < 0) return;
        counted += outcome == PUT_ADDED || (count_changes && outcome == PUT_UPDATED);
    }
    if (!collection_commit_as(&set, LOOM_EVENT_SORTED_SET, "zadd")) loom_reply_int(call, counted);
}

static void reply_points(struct loom_call *call, bool as_text)
{
    struct collection set;
    if (sorted_set_open(&set, call, 0)) return;
    loom_reply_array(call, call->argc - 2);
    for (uint32_t arg = 2; arg < call->argc; arg++) {
        char text[GEOHASH_TEXT_BYTES];
        double score;
        if (!sorted_set_score(&set, call->argv[arg], &score)) {
            if (as_text) loom_reply_null(call);
            else loom_reply_null_array(call);
        } else if (as_text) {
            geo_point_to_text(geo_point_of_score(score), text);
            loom_reply_bulk(call, text, sizeof text);
        } else {
            geo_reply_point(call, geo_point_of_score(score));
        }
    }
}

static void run_geopos(struct loom_call *call) { reply_points(call, false); }
static void run_geohash(struct loom_call *call) { reply_points(call, true); }

static void run_geodist(struct loom_call *call)
{
    struct collection set;
    double unit_m = 1, from, to;
    if (call->argc > 5) {
        loom_reply_syntax_error(call);
        return;
    }
    if (call->argc == 5 && geo_argument_unit(call, 4, &unit_m)) return;
    if (sorted_set_open(&set, call, 0)) return;
    if (sorted_set_score(&set, call->argv[2], &from) && sorted_set_score(&set, call->argv[3], &to))
        geo_reply_distance(
            call, geo_point_distance_m(geo_point_of_score(from), geo_point_of_score(to)) / unit_m);
    else loom_reply_null(call);
}

/* clang-format off */
const struct loom_command geo_point_commands[] = {
    {.name = "geoadd", .run = run_geoadd, .arity = -5, .growth = LOOM_GROWTH_BY_ARGS,
     .keys = UPDATES, .since = "3.2.0",
     .syntax = "key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]",
     .summary = "Adds members with coordinates to a geospatial index, or updates their "
                "coordinates.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "geopos", .run = run_geopos, .arity = -2, .keys = READS, .since = "3.2.0",
     .syntax = "key [member ...]",
     .summary = "Returns the coordinates of the given members of a geospatial index."},
    {.name = "geohash", .run = run_geohash, .arity = -2, .keys = READS, .since = "3.2.0",
     .syntax = "key [member ...]",
     .summary = "Returns the standard geohash string of each given member of a geospatial index."},
    {.name = "geodist", .run = run_geodist, .arity = -4, .keys = READS, .since = "3.2.0",
     .syntax = "key member member [M|KM|FT|MI]",
     .summary = "Computes how far apart two members of a geospatial index are."},
    {0},
};
/* clang-format on */
