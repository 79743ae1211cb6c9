/* Advice combines the estimates of all nodes, adds one recommendation, and presents both as JSON or
 * as text. Each node counts in proportion to the reads of the Raft groups that it leads.
 *
 * Thread: any. The functions have no global state. */
#ifndef PLUGINS_INTERNAL_ADVISOR_ADVICE_H
#define PLUGINS_INTERNAL_ADVISOR_ADVICE_H

#include "core/base/text.h"
#include "plugins/internal/advisor/estimates.h"

enum advice_action { ADVICE_NONE, ADVICE_KEEP, ADVICE_POLICY, ADVICE_MEMORY };

struct advice {
    const struct estimates *nodes; /* The borrowed input. */
    size_t n_nodes;
    /* The combined estimates, with the best policy first. The policy in use and the limits are
     * those of the busiest node. */
    struct estimates total;
    enum advice_action action; /* ADVICE_NONE unless total.state is ADVISOR_READY. */
    uint32_t point;            /* For ADVICE_MEMORY, the recommended point of the curve. */
    char message[512];
    char command[160]; /* The command that applies the recommendation, or "". */
};

/* advice_make() combines n_nodes estimates, of which the first are those of this node. */
void advice_make(const struct estimates *nodes, size_t n_nodes, struct advice *ret);
/* advice_state_name() returns the name that the JSON report and INFO use. */
const char *advice_state_name(enum advisor_state state);
/* advice_limit() returns a limit at one point of the curve. */
uint64_t advice_limit(uint64_t limit, uint32_t point);

void advice_write_json(const struct advice *advice, bool is_cluster, struct text *out);
void advice_write_text(const struct advice *advice, bool is_cluster, struct text *out);

#endif
