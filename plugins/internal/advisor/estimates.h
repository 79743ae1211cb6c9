/* This header defines the results of one node's advisor, and their form in a message to the other
 * nodes. */
#ifndef PLUGINS_INTERNAL_ADVISOR_ESTIMATES_H
#define PLUGINS_INTERNAL_ADVISOR_ESTIMATES_H

#include <math.h>

#include "plugins/common/pack.h"
#include "plugins/internal/advisor/candidates.h"

#define ESTIMATES_NAME_BYTES 72u
#define ESTIMATES_PACKED_BYTES 4096u
#define CURVE_POINTS 5u
#define CURVE_CURRENT 2u /* The point at the present limit. */
extern const double curve_scales[CURVE_POINTS];

/* These numbers are part of the message. */
enum advisor_state {
    ADVISOR_FILLING, /* The cache is too empty for any miniature to evict. */
    ADVISOR_COLLECTING,
    ADVISOR_PROVISIONAL, /* There are figures, but they do not support advice. */
    ADVISOR_READY,
    ADVISOR_FOLLOWING, /* The node leads no Raft group. */
    ADVISOR_NO_LIMIT,
    ADVISOR_NO_EVICTION,
    ADVISOR_TIERED,
    ADVISOR_DISABLED,
    ADVISOR_STATES
};

/* These are the signs that the miniatures do not represent the real cache. The numbers are part of
 * the message. */
enum advisor_doubt {
    DOUBT_NONE,
    DOUBT_UNKNOWN_KEYS, /* The real cache hits keys that no miniature contains. */
    DOUBT_CHANGING,     /* The cache is being filled, emptied or loaded. */
    DOUBT_MISMATCH,     /* The miniature of the policy in use does not miss as the cache does. */
    ADVISOR_DOUBTS
};

struct policy_estimate {
    char name[ESTIMATES_NAME_BYTES]; /* The name of the plugin. */
    double miss_ratio;
};

struct estimates {
    char node[ESTIMATES_NAME_BYTES], policy[ESTIMATES_NAME_BYTES];
    enum advisor_state state;
    enum advisor_doubt doubt;
    bool only_expiring;
    uint64_t max_bytes, max_items;
    uint64_t reserved_bytes; /* The databases' own limits, which max_bytes does not include. */
    bool is_bound_by_items;  /* True if the cache is nearer to max_items than to max_bytes. */
    double fill;             /* The used part of the limit. */
    double led_share;        /* The part of the node's keys that the estimates cover. */
    double progress;         /* The sampled part of the reads that advice needs, up to 1. */
    double rate;             /* The share of the keys that is sampled. */
    double n_reads, n_sampled_reads;
    uint64_t observed_s;   /* The time since the counts began. */
    bool supports_halving; /* True if the evidence is strong enough for advice that evicts keys. */
    /* The remaining members are valid only if estimates_have_figures() returns true. */
    double miss_ratio;    /* The measured ratio. */
    double current_ratio; /* The estimate for the policy in use. */
    uint32_t n_policies;
    struct policy_estimate policies[CANDIDATES_MAX];
    bool has_curve;
    double curve[CURVE_POINTS];
};

static inline bool estimates_have_figures(const struct estimates *estimates)
{
    return estimates->state == ADVISOR_PROVISIONAL || estimates->state == ADVISOR_READY;
}

/* estimates_error() returns how far the miniature of the policy in use is from the real cache on
 * the same keys. The estimate for that policy includes half of the difference (see advisor.c). */
static inline double estimates_error(const struct estimates *estimates)
{
    return 2 * fabs(estimates->current_ratio - estimates->miss_ratio);
}

void estimates_pack(struct pack *p, const struct estimates *estimates);
/* estimates_unpack() returns false if the message is malformed or has another version. */
bool estimates_unpack(struct loom_slice message, struct estimates *ret);

#endif
