/* These functions keep the target of a bulk write from evicting, and verify that it did not.
 *
 * A full cache accepts every write and evicts other keys, so the replies do not reveal the loss.
 * LOOM.RESTORING makes it refuse the writes instead. The eviction counter is compared as well,
 * because Redis lacks that command. The result includes evictions that other clients caused in
 * that time. Finally the keys are counted, because a cluster in cache mode loses them without an
 * eviction when a node fails. The link must have no outstanding replies. */
#ifndef TOOLS_LOOMCTL_TRANSFER_EVICTIONS_H
#define TOOLS_LOOMCTL_TRANSFER_EVICTIONS_H

#include "plugins/internal/common/json_build.h"
#include "tools/loomctl/client/link.h"
#include "tools/loomctl/transfer/walk.h"

struct evictions {
    uint64_t n; /* The number of keys evicted between evictions_begin() and evictions_check(). */
    bool are_allowed;
    /* The remaining members are private. */
    enum { EVICTIONS_UNKNOWN, EVICTIONS_OF_CLUSTER, EVICTIONS_OF_NODE } scope;
    uint64_t n_before;
    uint64_t began_ms, began_ns; /* The target's Unix time at the start, and the monotonic time. */
    /* n_lasting[db][i] keys expire between 2^i and 2^(i+1) ms after began_ms. */
    uint64_t n_lasting[WALK_DATABASES][64];
    uint64_t suspended_ns; /* The time of the last LOOM.RESTORING BEGIN, or 0 after END. */
};

/* evictions_begin() reads the counter. It fails if the target refuses that, unless evictions are
 * allowed. */
int evictions_begin(struct evictions *evictions, struct link *link, bool are_allowed,
                    struct error *error);
/* evictions_suspend() must precede every batch of writes. evictions_resume() reverses it, which the
 * target does by itself after 30 seconds. */
int evictions_suspend(struct evictions *evictions, struct link *link, struct error *error);
int evictions_resume(struct evictions *evictions, struct link *link, struct error *error);
/* evictions_expect() notes a written key that must exist until a Unix time. */
void evictions_expect(struct evictions *evictions, uint64_t db, uint64_t until_ms);
/* evictions_check() resumes eviction and updates evictions->n. n_written is the number of keys for
 * its message. It may select another database.
 * Errors: LOOM_E_NOSPACE if keys were evicted or lost without permission, and the errors of the
 * link. */
int evictions_check(struct evictions *evictions, struct link *link, uint64_t n_written,
                    struct error *error);
/* evictions_suffix() returns the count as the end of a summary line. The text
 * is empty if no key was evicted. */
struct evictions_text {
    char text[40];
} evictions_suffix(const struct evictions *evictions);
/* evictions_json() adds the member "evicted" to a summary if a key was evicted, and returns the
 * summary. */
json_t *evictions_json(const struct evictions *evictions, json_t *summary);

#endif
