/* This header defines the results of one node's advisor, and their form in a message to the other
 * nodes. */
#ifndef PLUGINS_INTERNAL_ADVISOR_ESTIMATES_H
#define PLUGINS_INTERNAL_ADVISOR_ESTIMATES_H

#include "core/base/pack.h"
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
    ADVISOR_READY,
    ADVISOR_FOLLOWING, /* The node leads no Raft group. */
    ADVISOR_NO_LIMIT,
    ADVISOR_NO_EVICTION,
    ADVISOR_TIERED,
    ADVISOR_DISABLED,
    ADVISOR_STATES
};

struct policy_estimate {
    char name[ESTIMATES_NAME_BYTES]; /* The name of the plugin. */
    double miss_ratio;
};

struct estimates {
    char node[ESTIMATES_NAME_BYTES], policy[ESTIMATES_NAME_BYTES];
    enum advisor_state state;
    bool only_expiring;
    uint64_t max_bytes, max_items;
    uint64_t reserved_bytes; /* The databases' own limits, which max_bytes does not include. */
    bool is_bound_by_items;  /* True if the cache is nearer to max_items than to max_bytes. */
    double fill;             /* The used part of the limit. */
    double progress;         /* The part of the necessary reads that has been sampled, up to 1. */
    double rate;             /* The share of the keys that is sampled. */
    double n_reads, n_sampled_reads;
    /* The remaining ratios are valid only in the state ADVISOR_READY. */
    double miss_ratio;    /* The measured ratio. */
    double current_ratio; /* The estimate for the policy in use. */
    uint32_t n_policies;
    struct policy_estimate policies[CANDIDATES_MAX];
    bool has_curve;
    double curve[CURVE_POINTS];
};

void estimates_pack(struct pack *p, const struct estimates *estimates);
/* estimates_unpack() returns false if the message is malformed or has another version. */
bool estimates_unpack(struct loom_slice message, struct estimates *ret);

#endif
