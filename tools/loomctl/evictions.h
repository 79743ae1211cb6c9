/* These functions detect that a bulk write did not fit into the memory limit of its target.
 *
 * A full cache accepts every write and evicts other keys, so the replies do not reveal the loss.
 * The functions compare the target's eviction counter before and after the writes instead. The
 * result includes evictions that other clients caused in that time. The link must have no
 * outstanding replies. */
#ifndef TOOLS_LOOMCTL_EVICTIONS_H
#define TOOLS_LOOMCTL_EVICTIONS_H

#include "plugins/internal/common/json_build.h"
#include "tools/loomctl/link.h"

struct evictions {
    uint64_t n; /* The number of keys evicted between evictions_begin() and evictions_check(). */
    /* The remaining members are private. */
    enum { EVICTIONS_UNKNOWN, EVICTIONS_OF_CLUSTER, EVICTIONS_OF_NODE } scope;
    uint64_t n_before;
};

/* evictions_begin() reads the counter. If the target refuses that, the function prints a warning,
 * and evictions_check() then finds no evictions. */
void evictions_begin(struct evictions *evictions, struct link *link);
/* evictions_check() updates evictions->n. n_written is the number of keys for its message.
 * Errors: LOOM_E_NOSPACE if keys were evicted and partial is false, and the errors of the link. */
int evictions_check(struct evictions *evictions, struct link *link, uint64_t n_written,
                    bool partial, struct error *error);
/* evictions_suffix() returns the count as the end of a summary line. The text
 * is empty if no key was evicted. */
struct evictions_text {
    char text[40];
} evictions_suffix(const struct evictions *evictions);
/* evictions_json() adds the member "evicted" to a summary if a key was evicted, and returns the
 * summary. */
json_t *evictions_json(const struct evictions *evictions, json_t *summary);

#endif
