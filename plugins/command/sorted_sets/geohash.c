/* This file computes the cells of the geohash grid and distances on a sphere. */
#include "plugins/command/sorted_sets/geohash.h"

#include <math.h>
#include <stdint.h>

#define STEPS 26
#define LONGITUDE_LIMIT 180.0
#define LATITUDE_LIMIT 85.05112878 /* The square Mercator projection ends at this latitude. */
#define EARTH_RADIUS_M 6372797.560856
#define MERCATOR_LIMIT_M 20037726.37
#define DEGREE (3.14159265358979323846 / 180.0)

/* A cell of a grid that has 2^steps by 2^steps cells. */
struct cell {
    uint32_t x, y;
    int steps;
};

static uint32_t index_of(double degrees, double limit, int steps)
{
    return (uint32_t)((degrees + limit) / (2 * limit) * (double)(1u << steps));
}

static double edge_of(uint32_t index, double limit, int steps)
{
    return -limit + index / (double)(1u << steps) * (2 * limit);
}

static struct cell cell_of(struct geo_point point, double latitude_limit, int steps)
{
    return (struct cell){index_of(point.longitude, LONGITUDE_LIMIT, steps),
                         index_of(point.latitude, latitude_limit, steps), steps};
}

static uint64_t cell_bits(struct cell cell)
{
    uint64_t bits = 0;
    /* One extra bit is needed for a point exactly on the upper limit. */
    for (int i = 0; i <= STEPS; i++)
        bits |= (uint64_t)((cell.x >> i & 1) << 1 | (cell.y >> i & 1)) << 2 * i;
    return bits;
}

static uint32_t even_bits(uint64_t bits)
{
    bits &= UINT64_C(0x5555555555555555);
    bits = (bits | bits >> 1) & UINT64_C(0x3333333333333333);
    bits = (bits | bits >> 2) & UINT64_C(0x0f0f0f0f0f0f0f0f);
    bits = (bits | bits >> 4) & UINT64_C(0x00ff00ff00ff00ff);
    bits = (bits | bits >> 8) & UINT64_C(0x0000ffff0000ffff);
    return (uint32_t)(bits | bits >> 16);
}

static double middle_of(uint32_t index, double limit)
{
    double middle = (edge_of(index, limit, STEPS) + edge_of(index + 1, limit, STEPS)) / 2;
    return fmax(-limit, fmin(middle, limit));
}

/* ---- points --------------------------------------------------------------------------------- */

bool geo_point_is_valid(struct geo_point point)
{
    return fabs(point.longitude) <= LONGITUDE_LIMIT && fabs(point.latitude) <= LATITUDE_LIMIT;
}

double geo_point_to_score(struct geo_point point)
{
    return (double)cell_bits(cell_of(point, LATITUDE_LIMIT, STEPS));
}

struct geo_point geo_point_of_score(double score)
{
    uint64_t bits = score >= 0 && score < 0x1p64 ? (uint64_t)score : 0;
    return (struct geo_point){middle_of(even_bits(bits >> 1), LONGITUDE_LIMIT),
                              middle_of(even_bits(bits), LATITUDE_LIMIT)};
}

void geo_point_to_text(struct geo_point point, char ret[GEOHASH_TEXT_BYTES])
{
    uint64_t bits = cell_bits(cell_of(point, 90, STEPS));
    for (int i = 0; i < 10; i++)
        ret[i] = "0123456789bcdefghjkmnpqrstuvwxyz"[bits >> (2 * STEPS - 5 * (i + 1)) & 31];
    ret[10] = '0'; /* The 52 bits do not fill the eleventh character. */
}

static double meridian_distance_m(double from_latitude, double to_latitude)
{
    return EARTH_RADIUS_M * fabs(to_latitude * DEGREE - from_latitude * DEGREE);
}

double geo_point_distance_m(struct geo_point a, struct geo_point b)
{
    double v = sin((b.longitude * DEGREE - a.longitude * DEGREE) / 2);
    if (fabs(v) <= 1e-15) return meridian_distance_m(a.latitude, b.latitude);
    double u = sin((b.latitude * DEGREE - a.latitude * DEGREE) / 2);
    double haversine = u * u + cos(a.latitude * DEGREE) * cos(b.latitude * DEGREE) * v * v;
    return 2.0 * EARTH_RADIUS_M * asin(sqrt(fmin(haversine, 1)));
}

/* ---- areas ---------------------------------------------------------------------------------- */

bool area_contains(const struct area *area, struct geo_point point, double *ret_distance_m)
{
    if (area->is_box) {
        struct geo_point same_latitude = {area->center.longitude, point.latitude};
        if (meridian_distance_m(point.latitude, area->center.latitude) >
                area->height * area->unit_m / 2 ||
            geo_point_distance_m(point, same_latitude) > area->width * area->unit_m / 2)
            return false;
    }
    *ret_distance_m = geo_point_distance_m(area->center, point);
    return area->is_box || *ret_distance_m <= area->radius * area->unit_m;
}

/* estimate_steps() returns the grid precision at which a cell is about as large as the area. */
static int estimate_steps(const struct area *area)
{
    double x = area->width / 2, y = area->height / 2, latitude = fabs(area->center.latitude);
    double reach_m = (area->is_box ? sqrt(x * x + y * y) : area->radius) * area->unit_m;
    int steps = -1 - (latitude > 66) - (latitude > 80);
    if (reach_m == 0) return STEPS;
    for (; reach_m < MERCATOR_LIMIT_M && steps < STEPS; reach_m *= 2) steps++;
    return steps < 1 ? 1 : steps;
}

struct bounds {
    double west, east, south, north;
};

static struct bounds area_bounds(const struct area *area)
{
    struct geo_point c = area->center;
    double x_m = area->unit_m * (area->is_box ? area->width / 2 : area->radius);
    double y_m = area->unit_m * (area->is_box ? area->height / 2 : area->radius);
    double y = y_m / EARTH_RADIUS_M / DEGREE;
    double x =
        x_m / EARTH_RADIUS_M / cos((c.latitude + (c.latitude < 0 ? -y : y)) * DEGREE) / DEGREE;
    return (struct bounds){c.longitude - x, c.longitude + x, c.latitude - y, c.latitude + y};
}

/* cell_beside() returns the cell that is `east` columns and `north` rows away. Indexes wrap around,
 * as longitudes do. */
static struct cell cell_beside(struct cell cell, int east, int north)
{
    uint32_t mask = (1u << cell.steps) - 1;
    return (struct cell){east ? (cell.x + (uint32_t)east) & mask : cell.x,
                         north ? (cell.y + (uint32_t)north) & mask : cell.y, cell.steps};
}

/* cell_bounds() returns the outer edges of the block of cells within `reach` cells of this cell. A
 * reach of 0 gives the edges of the cell itself. */
static struct bounds cell_bounds(struct cell cell, int reach)
{
    struct cell low = cell_beside(cell, -reach, -reach), high = cell_beside(cell, reach, reach);
    return (struct bounds){edge_of(low.x, LONGITUDE_LIMIT, cell.steps),
                           edge_of(high.x + 1, LONGITUDE_LIMIT, cell.steps),
                           edge_of(low.y, LATITUDE_LIMIT, cell.steps),
                           edge_of(high.y + 1, LATITUDE_LIMIT, cell.steps)};
}

size_t area_cover(const struct area *area, struct score_range ret[AREA_CELLS])
{
    /* These are the (east, north) offsets of the nine cells. Their order determines the order of an
     * unsorted reply. */
    static const int moves[AREA_CELLS][2] = {{0, 0}, {0, 1},  {0, -1}, {1, 0},  {-1, 0},
                                             {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    struct cell middle = cell_of(area->center, LATITUDE_LIMIT, estimate_steps(area));
    struct bounds wanted = area_bounds(area), has = cell_bounds(middle, 1);
    if (middle.steps > 1 && (has.north < wanted.north || has.south > wanted.south ||
                             has.east < wanted.east || has.west > wanted.west))
        middle = cell_of(area->center, LATITUDE_LIMIT, middle.steps - 1);
    has = cell_bounds(middle, 0);
    size_t n = 0;
    for (size_t i = 0; i < AREA_CELLS; i++) {
        int east = moves[i][0], north = moves[i][1], shift = 2 * (STEPS - middle.steps);
        bool needless =
            (north < 0 && has.south < wanted.south) || (north > 0 && has.north > wanted.north) ||
            (east < 0 && has.west < wanted.west) || (east > 0 && has.east > wanted.east);
        if (needless && middle.steps >= 2) continue;
        uint64_t bits = cell_bits(cell_beside(middle, east, north));
        ret[n] = (struct score_range){(double)(bits << shift), (double)((bits + 1) << shift)};
        size_t same = 0;
        while (ret[same].min != ret[n].min) same++;
        n += same == n;
    }
    return n;
}
