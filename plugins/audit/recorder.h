/* recorder.h - events on their way to the disk: a bounded queue for each chain, and one thread.
 *
 * A reporter copies the event under a lock that is never held during I/O.  An event that finds
 * its queue full is dropped; so are refusals beyond RECORDER_REFUSALS_MAX a second, or beyond
 * RECORDER_REFUSALS_EACH from one address.  Drops are counted, and their number becomes a line.
 * While the disk refuses, events stay in their queue and are tried again every second.
 *
 * Thread: recorder_open and recorder_close [control], the rest [any-thread].
 */
#ifndef PLUGINS_AUDIT_RECORDER_H
#define PLUGINS_AUDIT_RECORDER_H

#include "core/server/audit.h"
#include "plugins/audit/trail.h"

#define RECORDER_QUEUE 2048u /* events of one chain */
#define RECORDER_REFUSALS_MAX 200u
#define RECORDER_REFUSALS_EACH 20u
#define RECORDER_WAIT_MS 5000u

struct recorder;

struct recorder_status {
    uint64_t n_written, n_overflowed, n_thinned, n_refused;
    struct chain_head heads[CHAINS];
    struct error failure; /* code 0: every chain's last write has worked */
};

/* recorder_open - makes the folder and locks it; each chain gets a line with the sentence before
 * this returns.  A disk that refuses is an error only if is_required.  Borrows the strings.
 * LOOM_E_IO, LOOM_E_BUSY, LOOM_E_NOMEM. */
int recorder_open(const struct trail_settings *settings, const char *node_id, bool is_required,
                  const char *sentence, struct recorder **ret, struct error *error);
/* recorder_close - writes what waits, if the disk takes it, and logs the anchor.  NULL is fine. */
void recorder_close(struct recorder *recorder);

/* recorder_add - false: dropped.  With wait, true only once the line is durable: that may take
 * RECORDER_WAIT_MS.  If the disk refuses, the event is kept as denied. */
bool recorder_add(struct recorder *recorder, enum chain chain, const struct audit_event *event,
                  bool wait);
void recorder_status(struct recorder *recorder, struct recorder_status *ret);
/* recorder_anchor - those of all chains, separated by commas. */
char *recorder_anchor(const struct recorder_status *status, char ret[CHAINS * CHAIN_ANCHOR_BYTES]);

#endif
