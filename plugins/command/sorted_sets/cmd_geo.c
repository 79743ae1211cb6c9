/* This file implements the geospatial commands. A geospatial index is a sorted set in which each
 * score is the geohash of a point. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "plugins/command/common/charge.h"
#include "plugins/command/sorted_sets/geohash.h"
#include "plugins/command/sorted_sets/sorted_set.h"

/* These functions parse a longitude and latitude, or a unit (*ret_m receives its length in meters).
 * They return 0, or LOOM_E_INVALID after an error reply. */
static int geo_argument_point(struct loom_call *call, uint32_t arg, struct geo_point *ret)
{
    if (loom_parse_double(call, call->argv[arg], &ret->longitude) ||
        loom_parse_double(call, call->argv[arg + 1], &ret->latitude))
        return LOOM_E_INVALID;
    if (geo_point_is_valid(*ret)) return 0;
    return loom_reply_error(call, "ERR invalid longitude,latitude pair %f,%f", ret->longitude,
                            ret->latitude);
}

static int geo_argument_unit(struct loom_call *call, uint32_t arg, double *ret_m)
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

static void geo_reply_point(struct loom_call *call, struct geo_point point)
{
    loom_reply_array(call, 2);
    reply_degrees(call, point.longitude);
    reply_degrees(call, point.latitude);
}

static void geo_reply_distance(struct loom_call *call, double distance)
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

/* ---- GEOSEARCH and GEORADIUS ----------------------------------------------------------------- */

/* The rest of the file finds the members within a circle or a box. It implements GEOSEARCH and the
 * older GEORADIUS commands. */

enum search_form {
    FORM_RADIUS = 1,     /* The center and the radius are positional arguments (GEORADIUS). */
    FORM_BY_MEMBER = 2,  /* The center is given as a member. */
    FORM_MAY_STORE = 4,  /* The STORE and STOREDIST options are accepted. */
    FORM_STORE_FIRST = 8 /* The destination key is argument 1 (GEOSEARCHSTORE). */
};

struct hit {
    struct member member;
    double distance; /* Distance from the center, in the unit of the search area. */
    size_t number;   /* Position in the order in which the hits were found. */
};

struct search {
    struct loom_call *call;
    unsigned form;
    struct collection set;
    struct area area;
    bool from_member, from_point, by_radius, with_distance, with_hash, with_point, any;
    /* 1 sorts the nearest first, -1 the farthest first, and 0 leaves the hits unsorted. */
    int direction;
    int64_t max_count; /* The COUNT option, or 0 for no limit. */
    bool stores, stores_distance;
    uint32_t store_at; /* Argument index of the last STORE or STOREDIST. */
    struct hit *hits;
    size_t n_hits, hits_capacity;
};

/* ---- the arguments of a search --------------------------------------------------------------- */

static int parse_member(struct search *s, uint32_t arg)
{
    struct loom_slice name = s->call->argv[arg];
    double score;
    if (!sorted_set_count(&s->set)) return 0; /* The set is empty, so the center is not needed. */
    if (!sorted_set_score(&s->set, name, &score))
        return loom_reply_error(s->call, "ERR member %.*s does not exist",
                                (int)(name.len < 128 ? name.len : 128), name.data);
    s->area.center = geo_point_of_score(score);
    return 0;
}

static int parse_length(struct loom_call *call, uint32_t arg, const char *label, double *ret)
{
    if (loom_slice_to_double(call->argv[arg], ret)) return 0;
    return loom_reply_error(call, "ERR need numeric %s", label);
}

static int parse_radius(struct search *s, uint32_t arg)
{
    s->by_radius = true;
    if (parse_length(s->call, arg, "radius", &s->area.radius)) return LOOM_E_INVALID;
    if (s->area.radius < 0) return loom_reply_error(s->call, "ERR radius cannot be negative");
    return geo_argument_unit(s->call, arg + 1, &s->area.unit_m);
}

static int parse_box(struct search *s, uint32_t arg)
{
    s->area.is_box = true;
    if (parse_length(s->call, arg, "width", &s->area.width) ||
        parse_length(s->call, arg + 1, "height", &s->area.height))
        return LOOM_E_INVALID;
    if (s->area.width < 0 || s->area.height < 0)
        return loom_reply_error(s->call, "ERR height or width cannot be negative");
    return geo_argument_unit(s->call, arg + 2, &s->area.unit_m);
}

/* parse_shape_option() parses an option that only GEOSEARCH and GEOSEARCHSTORE have. It returns the
 * number of arguments that follow the keyword, or a negative LOOM_E_* code after an error reply. */
static int parse_shape_option(struct search *s, uint32_t arg)
{
    struct loom_slice word = s->call->argv[arg];
    uint32_t left = s->call->argc - arg - 1;
    if (left >= 1 && loom_slice_is(word, "frommember") && !s->from_point) {
        s->from_member = true;
        return parse_member(s, arg + 1) ? LOOM_E_INVALID : 1;
    }
    if (left >= 2 && loom_slice_is(word, "fromlonlat") && !s->from_member) {
        s->from_point = true;
        return geo_argument_point(s->call, arg + 1, &s->area.center) ? LOOM_E_INVALID : 2;
    }
    if (left >= 2 && loom_slice_is(word, "byradius") && !s->area.is_box)
        return parse_radius(s, arg + 1) ? LOOM_E_INVALID : 2;
    if (left >= 3 && loom_slice_is(word, "bybox") && !s->by_radius)
        return parse_box(s, arg + 1) ? LOOM_E_INVALID : 3;
    if (!(s->form & FORM_STORE_FIRST) || !loom_slice_is(word, "storedist"))
        return loom_reply_syntax_error(s->call);
    s->stores_distance = true;
    return 0;
}

/* parse_option() parses one option. It returns the number of arguments that follow the keyword, or
 * a negative LOOM_E_* code after an error reply. */
static int parse_option(struct search *s, uint32_t arg)
{
    struct loom_call *call = s->call;
    struct loom_slice word = call->argv[arg];
    bool more = arg + 1 < call->argc;
    if (more && loom_slice_is(word, "count")) {
        if (loom_parse_int(call, call->argv[arg + 1], &s->max_count)) return LOOM_E_INVALID;
        return s->max_count > 0 ? 1 : loom_reply_error(call, "ERR COUNT must be > 0");
    }
    if (more && s->form & FORM_MAY_STORE &&
        (loom_slice_is(word, "store") || loom_slice_is(word, "storedist"))) {
        s->stores = true;
        s->stores_distance = loom_slice_is(word, "storedist");
        s->store_at = arg;
        return 1;
    }
    if (loom_slice_is(word, "withdist")) s->with_distance = true;
    else if (loom_slice_is(word, "withhash")) s->with_hash = true;
    else if (loom_slice_is(word, "withcoord")) s->with_point = true;
    else if (loom_slice_is(word, "any")) s->any = true;
    else if (loom_slice_is(word, "asc")) s->direction = 1;
    else if (loom_slice_is(word, "desc")) s->direction = -1;
    else return s->form & FORM_RADIUS ? loom_reply_syntax_error(call) : parse_shape_option(s, arg);
    return 0;
}

static int check_search(struct search *s, uint32_t options_at)
{
    struct loom_call *call = s->call;
    struct loom_slice name = call->argv[0];
    if (s->stores && (s->with_distance || s->with_hash || s->with_point))
        return loom_reply_error(
            call, "ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
            s->form & FORM_RADIUS ? "STORE option in GEORADIUS" : "GEOSEARCHSTORE");
    if (!(s->form & FORM_RADIUS) && !s->from_member && !s->from_point)
        return loom_reply_error(call,
                                "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified "
                                "for %.*s",
                                (int)name.len, name.data);
    if (!s->by_radius && !s->area.is_box)
        return loom_reply_error(call,
                                "ERR exactly one of BYRADIUS and BYBOX can be "
                                "specified for %.*s",
                                (int)name.len, name.data);
    if (s->any && !s->max_count)
        return loom_reply_error(call, "ERR the ANY argument requires COUNT argument");
    /* The core has locked the key after the first occurrence of the keyword, so a later occurrence
     * must be refused. */
    for (uint32_t arg = options_at; arg < s->store_at; arg++)
        if (loom_slice_is(call->argv[arg], s->stores_distance ? "storedist" : "store"))
            return loom_reply_error(
                call, "ERR syntax error, STORE and STOREDIST may each be given only once");
    return 0;
}

static int parse_search(struct search *s)
{
    uint32_t options_at = s->form & FORM_STORE_FIRST ? 3 : 2;
    if (s->form & FORM_RADIUS) {
        options_at = s->form & FORM_BY_MEMBER ? 5 : 6;
        if (s->form & FORM_BY_MEMBER ? parse_member(s, 2)
                                     : geo_argument_point(s->call, 2, &s->area.center))
            return LOOM_E_INVALID;
        /* GEORADIUSBYMEMBER does not parse the radius if the set is empty. */
        s->by_radius = s->form & FORM_BY_MEMBER && !sorted_set_count(&s->set);
        if (!s->by_radius && parse_radius(s, options_at - 2)) return LOOM_E_INVALID;
    }
    for (uint32_t arg = options_at; arg < s->call->argc; arg++) {
        int taken = parse_option(s, arg);
        if (taken < 0) return taken;
        arg += (uint32_t)taken;
    }
    return check_search(s, options_at);
}

/* ---- searching ------------------------------------------------------------------------------ */

static int add_hit(struct search *s, struct member member, double distance_m)
{
    if (s->n_hits == s->hits_capacity) {
        s->hits_capacity = s->hits_capacity ? 2 * s->hits_capacity : 64;
        struct hit *hits = loom_temp_alloc(s->call, s->hits_capacity * sizeof *hits);
        if (!hits) return LOOM_E_NOMEM;
        if (s->n_hits) memcpy(hits, s->hits, s->n_hits * sizeof *hits);
        s->hits = hits;
    }
    s->hits[s->n_hits] = (struct hit){member, distance_m / s->area.unit_m, s->n_hits};
    s->n_hits++;
    return 0;
}

static int collect_hits(struct search *s)
{
    struct score_range ranges[AREA_CELLS];
    size_t n_ranges = sorted_set_count(&s->set) ? area_cover(&s->area, ranges) : 0;
    for (size_t i = 0; i < n_ranges; i++) {
        struct cursor at;
        collection_seek(&s->set, SORTED_SET_BY_SCORE,
                        sorted_set_below(&s->set, ranges[i].min, false), &at);
        for (; at.valid && member_at(&at).score < ranges[i].end; cursor_next(&at)) {
            struct member member = member_at(&at);
            double distance_m;
            if (!area_contains(&s->area, geo_point_of_score(member.score), &distance_m)) continue;
            if (add_hit(s, member, distance_m)) return LOOM_E_NOMEM;
            if (s->any && s->n_hits == (uint64_t)s->max_count) return 0;
        }
    }
    return 0;
}

static inline int compare_hits(const void *left, const void *right, void *search)
{
    const struct hit *a = left, *b = right;
    bool is_descending = ((const struct search *)search)->direction < 0;
    if (a->distance != b->distance) return (a->distance < b->distance) != is_descending ? -1 : 1;
    return (a->number > b->number) - (a->number < b->number);
}

static void reply_hits(const struct search *s)
{
    struct loom_call *call = s->call;
    unsigned n_extras = (unsigned)s->with_distance + s->with_hash + s->with_point;
    loom_reply_array(call, s->n_hits);
    for (size_t i = 0; i < s->n_hits; i++) {
        struct member member = s->hits[i].member;
        if (n_extras) loom_reply_array(call, 1 + n_extras);
        loom_reply_bulk(call, member.name.data, member.name.len);
        if (s->with_distance) geo_reply_distance(call, s->hits[i].distance);
        if (s->with_hash) loom_reply_int(call, (int64_t)member.score);
        if (s->with_point) geo_reply_point(call, geo_point_of_score(member.score));
    }
}

static void store_hits(const struct search *s)
{
    struct member *members = loom_temp_alloc(s->call, (s->n_hits + 1) * sizeof *members);
    if (!members) return;
    for (size_t i = 0; i < s->n_hits; i++) {
        members[i] = s->hits[i].member;
        if (s->stores_distance) members[i].score = s->hits[i].distance;
    }
    uint32_t key = s->form & FORM_STORE_FIRST ? 0 : s->stores_distance ? s->call->n_keys - 1 : 1;
    sorted_set_store(s->call, key, members, s->n_hits,
                     s->form & FORM_STORE_FIRST ? "geosearchstore" : "georadiusstore");
}

static void search(struct loom_call *call, unsigned form)
{
    struct search s = {.call = call, .form = form, .stores = form & FORM_STORE_FIRST};
    if (sorted_set_open(&s.set, call, s.stores ? 1 : 0) || parse_search(&s) || collect_hits(&s))
        return;
    if (s.n_hits && (s.direction || (s.max_count && !s.any)))
        array_introsort(
            (struct array_order){sizeof *s.hits, NULL, compare_hits, &s, charge_call, call},
            (char *)s.hits, s.n_hits);
    if (s.max_count && s.n_hits > (uint64_t)s.max_count) s.n_hits = (size_t)s.max_count;
    if (s.stores) store_hits(&s);
    else reply_hits(&s);
}

static void run_geosearch(struct loom_call *call) { search(call, 0); }
static void run_geosearchstore(struct loom_call *call) { search(call, FORM_STORE_FIRST); }
static void run_radius(struct loom_call *call) { search(call, FORM_RADIUS | FORM_MAY_STORE); }
static void run_radius_ro(struct loom_call *call) { search(call, FORM_RADIUS); }
static void run_bymember_ro(struct loom_call *call) { search(call, FORM_RADIUS | FORM_BY_MEMBER); }
static void run_bymember(struct loom_call *call)
{
    search(call, FORM_RADIUS | FORM_BY_MEMBER | FORM_MAY_STORE);
}

/* clang-format off */
#define AFTER(word_, from_) \
    {.access = LOOM_KEY_OVERWRITE, .first = 1, .last = 1, .search_from = from_, .keyword = word_}
#define MAY_STORE(from_) \
    {LOOM_KEY(LOOM_KEY_READ, 1), AFTER("store", from_), AFTER("storedist", from_)}
#define ORDER "[ASC|DESC] [COUNT count [ANY]]"
#define WITH ORDER " [WITHCOORD] [WITHDIST] [WITHHASH]"
#define SHAPE "FROMMEMBER member|FROMLONLAT longitude latitude " \
              "BYRADIUS radius unit|BYBOX width height unit "
const struct loom_command geo_search_commands[] = {
    {.name = "geosearch", .run = run_geosearch, .arity = -7, .keys = READS, .since = "6.2.0",
     .syntax = "key " SHAPE WITH,
     .summary = "Returns the members of a geospatial index that lie within a circle or a box."},
    {.name = "geosearchstore", .run = run_geosearchstore, .arity = -8,
     .growth = LOOM_GROWTH_MEASURED,
     .keys = {LOOM_KEY(LOOM_KEY_OVERWRITE, 1), LOOM_KEY(LOOM_KEY_READ, 2)}, .since = "6.2.0",
     .syntax = "destination source " SHAPE ORDER " [STOREDIST]",
     .summary = "Stores the members of a geospatial index that lie within a circle or a box."},
    {.name = "georadius", .run = run_radius, .arity = -6, .growth = LOOM_GROWTH_MEASURED,
     .keys = MAY_STORE(6), .since = "3.2.0",
     .syntax = "key longitude latitude radius unit " WITH " [STORE key|STOREDIST key]",
     .summary = "Returns or stores the members within a radius of a point."},
    {.name = "georadius_ro", .run = run_radius_ro, .arity = -6, .keys = READS, .since = "3.2.10",
     .syntax = "key longitude latitude radius unit " WITH,
     .summary = "Returns the members within a radius of a point; it cannot store them."},
    {.name = "georadiusbymember", .run = run_bymember, .arity = -5, .growth = LOOM_GROWTH_MEASURED,
     .keys = MAY_STORE(5), .since = "3.2.0",
     .syntax = "key member radius unit " WITH " [STORE key|STOREDIST key]",
     .summary = "Returns or stores the members within a radius of another member."},
    {.name = "georadiusbymember_ro", .run = run_bymember_ro, .arity = -5, .keys = READS,
     .since = "3.2.10", .syntax = "key member radius unit " WITH,
     .summary = "Returns the members within a radius of another member; it cannot store them."},
    {0},
};
/* clang-format on */
