/* detector.h - how sure we are that a peer is gone: the phi accrual failure detector (Hayashibara,
 * Defago, Yared and Katayama, 2004).
 *
 * Not yes or no but a number that grows while nothing comes: with phi = 1 one silence in 10 like
 * this one is a false alarm, with 8 one in 100,000,000.  What is usual is learned from the last
 * DETECTOR_WINDOW intervals.  The tail of the normal distribution is the logistic approximation of
 * Bowling et al. (2009), computed as a logarithm, so that phi is finite however long the silence.
 *
 * It guides what is forwarded, readiness and metrics; never elections nor what Raft sends.
 *
 * Thread: [owner].  Times are milliseconds of a clock that never jumps; should it go back, no time
 * has passed.  Cost: O(1), sums are kept as whole numbers and never drift.
 */
#ifndef PLUGINS_WAL_REPLICA_TRANSPORT_DETECTOR_H
#define PLUGINS_WAL_REPLICA_TRANSPORT_DETECTOR_H

#include <stdbool.h>
#include <stdint.h>

#define DETECTOR_WINDOW 200
#define DETECTOR_PHI_MAX 1000.0 /* more certainty is of no use */

struct detector { /* zeroed: nothing has been heard */
    bool heard;
    uint64_t last_ms;
    uint32_t n, next;          /* intervals in the window; where the next one goes */
    uint64_t sum, sum_squares; /* of them */
    uint32_t intervals_ms[DETECTOR_WINDOW];
};

/* detector_heartbeat - something came from the peer.  Whatever comes in the same millisecond is one
 * heartbeat.  A silence that raised suspicion counts as twice the usual interval: an outage teaches
 * little, a link that has become slow is learned in a few steps. */
void detector_heartbeat(struct detector *detector, uint64_t now_ms);
/* detector_phi - 0 to DETECTOR_PHI_MAX.  0 until the first heartbeat: nothing is known of a peer
 * that never said anything; a caller that expects one of it calls detector_heartbeat() to begin
 * with. */
double detector_phi(const struct detector *detector, uint64_t now_ms);
bool detector_suspects(const struct detector *detector, uint64_t now_ms);
/* detector_mean_ms - the usual interval; 0: nothing is known yet. */
double detector_mean_ms(const struct detector *detector);

#endif
