/* A write that adds data waits in its queue while the process lacks the memory for it, or while the
 * pre-images of a snapshot exceed their bound. It cannot be refused and repeated instead, because
 * later writes of its pipeline would overtake it.
 *
 * Each wait is limited, so that it does not hold up removals for long. After a wait has timed out,
 * no write waits for the same reason until that reason has gone.
 *
 * Thread: one at a time for each struct write_wait. The caller holds no lock of a partition. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_WRITE_WAIT_H
#define PLUGINS_INTERNAL_WAL_STATE_WRITE_WAIT_H

#include "core/base/mem_limit.h"
#include "plugins/internal/wal/state/request.h"

#define WRITE_WAIT_MS 2000u
#define WRITE_WAIT_SMALL_BYTES 4096u

/* These are the times by clock_boot_ms() at which the waits end, or 0. */
struct write_wait {
    uint64_t memory_until_ms, preimages_until_ms;
};

/* write_must_wait() returns true if the request must be left for a later attempt. It first frees
 * what it can, which may take as long as store_make_space(). */
bool write_must_wait(struct write_wait *wait, struct store *store, const struct request *request,
                     uint64_t now_ms);
/* write_may_have_to_wait() returns false if most requests of a series can skip that call. */
static inline bool write_may_have_to_wait(const struct write_wait *wait,
                                          const struct request *request)
{
    return request->bytes > WRITE_WAIT_SMALL_BYTES || wait->memory_until_ms != 0 || mem_is_short();
}
/* write_awaits_preimages() is for a committed entry, which has another wait for its memory. */
bool write_awaits_preimages(struct write_wait *wait, const struct store *store);
/* write_awaits_reply_memory() is for a write that another node will execute. Its reply would be
 * lost if this node could not store it. reply_bytes is the expected size. */
bool write_awaits_reply_memory(uint64_t *until_ms, uint64_t reply_bytes);

#endif
