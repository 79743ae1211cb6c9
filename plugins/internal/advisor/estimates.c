/* This file encodes and decodes the results of a node's advisor (see estimates.h). A later release
 * may append fields without changing the version. */
#include "plugins/internal/advisor/estimates.h"

#define ESTIMATES_VERSION 1u
#define RATIO_UNIT 1e9 /* A ratio from 0 to 1 travels as a multiple of its inverse. */

const double curve_scales[CURVE_POINTS] = {0.25, 0.5, 1, 2, 4};

static void pack_ratio(struct pack *p, double ratio)
{
    pack_u32(p, (uint32_t)((ratio < 1 ? ratio : 1) * RATIO_UNIT + 0.5));
}

static double unpack_ratio(struct unpack *u)
{
    double ratio = unpack_u32(u) / RATIO_UNIT;

    u->bad |= ratio > 1;
    return ratio;
}

void estimates_pack(struct pack *p, const struct estimates *e)
{
    const double ratios[] = {e->fill, e->led_share,  e->progress,
                             e->rate, e->miss_ratio, e->current_ratio};

    pack_u8(p, ESTIMATES_VERSION);
    pack_text(p, e->node);
    pack_text(p, e->policy);
    pack_u8(p, (uint8_t)e->state);
    pack_u8(p, (uint8_t)e->doubt);
    pack_u8(p, (uint8_t)(e->only_expiring | e->has_curve << 1 | e->is_bound_by_items << 2 |
                         e->supports_halving << 3));
    pack_u64(p, e->max_bytes);
    pack_u64(p, e->max_items);
    pack_u64(p, e->reserved_bytes);
    pack_u64(p, (uint64_t)e->n_reads);
    pack_u64(p, (uint64_t)e->n_sampled_reads);
    pack_u64(p, e->observed_s);
    for (size_t i = 0; i < sizeof ratios / sizeof *ratios; i++) pack_ratio(p, ratios[i]);
    for (uint32_t i = 0; i < CURVE_POINTS; i++) pack_ratio(p, e->curve[i]);
    pack_u8(p, (uint8_t)e->n_policies);
    for (uint32_t i = 0; i < e->n_policies; i++) {
        pack_text(p, e->policies[i].name);
        pack_ratio(p, e->policies[i].miss_ratio);
    }
}

bool estimates_unpack(struct loom_slice message, struct estimates *e)
{
    struct unpack u = unpack_of(message);
    double *const ratios[] = {&e->fill, &e->led_share,  &e->progress,
                              &e->rate, &e->miss_ratio, &e->current_ratio};

    *e = (struct estimates){0};
    if (unpack_u8(&u) != ESTIMATES_VERSION) return false;
    unpack_text(&u, e->node, sizeof e->node);
    unpack_text(&u, e->policy, sizeof e->policy);
    uint8_t state = unpack_u8(&u), doubt = unpack_u8(&u), flags = unpack_u8(&u);

    if (state >= ADVISOR_STATES || doubt >= ADVISOR_DOUBTS) return false;
    e->state = state;
    e->doubt = doubt;
    e->only_expiring = flags & 1;
    e->has_curve = flags & 2;
    e->is_bound_by_items = flags & 4;
    e->supports_halving = flags & 8;
    e->max_bytes = unpack_u64(&u);
    e->max_items = unpack_u64(&u);
    e->reserved_bytes = unpack_u64(&u);
    e->n_reads = (double)unpack_u64(&u);
    e->n_sampled_reads = (double)unpack_u64(&u);
    e->observed_s = unpack_u64(&u);
    for (size_t i = 0; i < sizeof ratios / sizeof *ratios; i++) *ratios[i] = unpack_ratio(&u);
    for (uint32_t i = 0; i < CURVE_POINTS; i++) e->curve[i] = unpack_ratio(&u);
    if ((e->n_policies = unpack_u8(&u)) > CANDIDATES_MAX) return false;
    for (uint32_t i = 0; i < e->n_policies; i++) {
        unpack_text(&u, e->policies[i].name, sizeof e->policies[i].name);
        e->policies[i].miss_ratio = unpack_ratio(&u);
    }
    return !u.bad;
}
