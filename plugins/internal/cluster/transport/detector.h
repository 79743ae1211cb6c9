/* The phi accrual failure detector estimates how likely it is that a peer has failed (Hayashibara,
 * Defago, Yared and Katayama, 2004).
 *
 * The result is a number, phi, that grows while no message arrives. At phi = 1, one in 10 silences
 * of this length is a false alarm. At phi = 8, one in 100,000,000 is. The distribution of intervals
 * is estimated from the last DETECTOR_WINDOW intervals. The tail of the normal distribution uses
 * the logistic approximation of Bowling et al. (2009). It is computed as a logarithm, so phi stays
 * finite however long the silence lasts.
 *
 * The detector affects forwarding, readiness and metrics. It never affects elections or Raft
 * messages.
 *
 * Times are milliseconds of a monotonic clock. If the clock does go backwards, no time counts as
 * elapsed.
 * Thread: [locked].
 * Cost: O(1). The sums are integers, so they accumulate no rounding error. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_DETECTOR_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_DETECTOR_H

#include <stdint.h>

#define DETECTOR_WINDOW 200
/* Phi is capped here, because larger values add no information. */
#define DETECTOR_PHI_MAX 1000.0

struct detector { /* A zeroed detector has received no heartbeat yet. */
    bool started;
    uint64_t last_ms;
    /* The silence that the last heartbeat announced, which does not count. The caller sets it. */
    uint32_t pause_ms;
    uint32_t n, next; /* Number of intervals in the window, and index of the next one to write. */
    uint64_t sum, sum_squares; /* Sum of the intervals in the window, and sum of their squares. */
    uint32_t intervals_ms[DETECTOR_WINDOW];
};

/* detector_heartbeat() records that a message arrived from the peer. All messages in the same
 * millisecond count as one heartbeat. A silence long enough to raise suspicion is recorded as at
 * most twice the mean interval. An outage thus barely changes the estimate, while a connection that
 * has become slow is learned in a few steps. */
void detector_heartbeat(struct detector *detector, uint64_t now_ms);
/* detector_phi() returns the suspicion level, from 0 to DETECTOR_PHI_MAX. It returns 0 until the
 * first heartbeat. A caller that expects messages from a new peer therefore calls
 * detector_heartbeat() once at the start. */
double detector_phi(const struct detector *detector, uint64_t now_ms);
/* detector_suspects() returns true if phi has reached the threshold of 8. */
bool detector_suspects(const struct detector *detector, uint64_t now_ms);
/* detector_mean_ms() returns the mean interval between heartbeats, or 0 before the first
 * heartbeat. */
double detector_mean_ms(const struct detector *detector);

#endif
