/* These functions convert between points on the earth and sorted set scores. A score interleaves 26
 * bits of longitude with 26 bits of latitude.
 *
 * The grid, the earth's radius and the order of arithmetic operations are the same as in Redis, so
 * that scores and distances are identical. Sines and cosines come from the C library. */
#ifndef PLUGINS_COMMAND_SORTED_SETS_GEOHASH_H
#define PLUGINS_COMMAND_SORTED_SETS_GEOHASH_H

#include <stdbool.h>
#include <stddef.h>

#define GEOHASH_TEXT_BYTES 11
#define AREA_CELLS 9

struct geo_point {
    double longitude, latitude; /* Coordinates in degrees. */
};

/* A search area, which is a circle or a box. radius, width and height are in units of unit_m
 * meters. */
struct area {
    struct geo_point center;
    bool is_box;
    double radius, width, height, unit_m;
};

struct score_range {
    double min, end; /* The range includes min and excludes end. */
};

bool geo_point_is_valid(struct geo_point point);
double
geo_point_to_score(struct geo_point point); /* geo_point_to_score() requires a valid point. */
/* geo_point_of_score() returns the center of the score's grid cell. It accepts any score. */
struct geo_point geo_point_of_score(double score);
/* geo_point_to_text() writes the standard geohash string, without a NUL. */
void geo_point_to_text(struct geo_point point, char ret[GEOHASH_TEXT_BYTES]);
double geo_point_distance_m(struct geo_point a, struct geo_point b);

/* area_contains() returns true if the point is inside the area. *ret_distance_m is then its
 * distance from the center in meters. */
bool area_contains(const struct area *area, struct geo_point point, double *ret_distance_m);
/* area_cover() computes disjoint score ranges that together cover the area. It returns the number
 * of ranges. */
size_t area_cover(const struct area *area, struct score_range ret[AREA_CELLS]);

#endif
