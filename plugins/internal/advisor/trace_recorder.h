/* The recorder queues sampled events for one client, which collects them as blocks (trace_block.h).
 *
 * The hash in a trace is SipHash-2-4 (Aumasson and Bernstein, 2012) of the store's hash. Its key is
 * random for each recording, and never leaves the node. A trace can therefore not be tested against
 * guessed key names, two traces cannot be linked by their hashes, and the seed of the store's index
 * stays secret.
 *
 * Thread: any, with no partition locked. A zeroed struct is an idle recorder. */
#ifndef PLUGINS_INTERNAL_ADVISOR_TRACE_RECORDER_H
#define PLUGINS_INTERNAL_ADVISOR_TRACE_RECORDER_H

#include "plugins/internal/advisor/feed.h"
#include "plugins/internal/advisor/trace_block.h"

#define TRACE_IDLE_MS 30000u /* A recording ends if its client does not collect for this long. */

struct trace_recorder {
    pthread_mutex_t lock; /* It is taken before the partitions' locks. */
    struct feed *feed;    /* NULL unless a recording is in progress. */
    uint64_t client_id;   /* A relaxed atomic that is 0 unless a recording is in progress. */
    uint64_t closed_id;   /* A relaxed atomic that equals client_id once that client has closed. */
    uint64_t collected_ms, secret[2];
    uint32_t one_in;
};

/* trace_recorder_start() samples one in one_in keys, or chooses that number if it is 0. It returns
 * LOOM_E_STATE if a recording is in progress, or LOOM_E_NOMEM. */
int trace_recorder_start(struct trace_recorder *r, struct store *store,
                         const struct advisor_scope *scope, uint64_t client_id, uint32_t one_in);
/* trace_recorder_collect() writes the next block to the empty text. It returns false if the client
 * has no recording. */
bool trace_recorder_collect(struct trace_recorder *r, const struct advisor_scope *scope,
                            uint64_t client_id, struct text *out);
/* trace_recorder_stop() ends the client's recording, if it has one. */
void trace_recorder_stop(struct trace_recorder *r, uint64_t client_id);
/* trace_recorder_client_closed() takes no lock, so it may be called during a busy script. */
void trace_recorder_client_closed(struct trace_recorder *r, uint64_t client_id);
/* trace_recorder_tick() ends a recording that is idle or whose client has closed. */
void trace_recorder_tick(struct trace_recorder *r);

/* trace_siphash() hashes the eight little-endian bytes of `word`. */
uint64_t trace_siphash(const uint64_t secret[2], uint64_t word);

#endif
