/* A miss ratio curve is the result of one eviction policy at several limits. These functions parse
 * the limits, and show the curves as a table or as a picture. */
#ifndef TOOLS_CHECK_CURVES_H
#define TOOLS_CHECK_CURVES_H

#include "plugins/internal/advisor/candidates.h"

#define LIMITS_MAX 16u
#define TRACE_DEFAULT_LIMITS "1%,2%,5%,10%,20%,50%"

enum limit_unit {
    LIMIT_BYTES,    /* Like storage.max_memory. */
    LIMIT_KEYS,     /* Like storage.max_items. */
    LIMIT_PERCENT,  /* A share of all data in the trace, until limits_resolve() is called. */
    LIMIT_MULTIPLES /* A multiple of the limit of the traced node. */
};

struct limits {
    enum limit_unit unit;
    uint32_t n;
    double of[LIMITS_MAX]; /* They are positive, distinct and ascending. */
};

struct curve {
    const char *name;
    bool is_own; /* True if the policy is from the user's file. */
    double ratios[LIMITS_MAX];
    bool lacked_victims; /* True if the host has chosen enough victims to affect the ratios. */
};

struct curves {
    struct limits limits;
    uint32_t n;
    struct curve of[CANDIDATES_MAX];
};

/* limits_parse() parses the argument of --limits. It returns 0 or LOOM_E_CONFIG. */
int limits_parse(const char *list, struct limits *ret, struct error *error);
/* limits_resolve() turns percentages into round shares of `total`, which has the given unit. */
void limits_resolve(struct limits *limits, enum limit_unit unit, double total);

/* curves_sort() puts the best policy first: that with the lowest miss ratio at the limit of the
 * traced node, or otherwise with the lowest mean. */
void curves_sort(struct curves *curves);
/* curves_print() writes the table to the standard output. */
void curves_print(const struct curves *curves);
/* curves_draw() writes an SVG file. curves_check_path() changes nothing, and finds a mistyped path
 * before a long replay. Both return 0 or LOOM_E_IO. */
int curves_draw(const struct curves *curves, const char *trace_name, const char *path,
                struct error *error);
int curves_check_path(const char *path, struct error *error);

#endif
