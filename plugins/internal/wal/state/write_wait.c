/* This file decides whether a write waits for memory (see write_wait.h). */
#include "plugins/internal/wal/state/write_wait.h"

#include <sys/param.h>

#include "core/base/clock.h"
#include "core/store/compact.h"
#include "core/store/logged.h"
#include "plugins/internal/common/mem_limit_part.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "plugins/internal/wal/records/transaction_log.h"

/* Earlier writes usually free the memory within this time, so no client is closed before. */
#define DEMAND_AFTER_MS 200u

static bool goes_on_waiting(uint64_t *until_ms, bool has_reason)
{
    if (!has_reason) *until_ms = 0;
    else if (*until_ms == 0) *until_ms = clock_boot_ms() + WRITE_WAIT_MS;
    return has_reason && clock_boot_ms() < *until_ms;
}

bool write_awaits_preimages(struct write_wait *wait, const struct store *store)
{
    return goes_on_waiting(&wait->preimages_until_ms, checkpoint_full(store));
}

bool write_awaits_reply_memory(uint64_t *until_ms, uint64_t reply_bytes)
{
    return goes_on_waiting(until_ms,
                           reply_bytes > MEM_STEP_BYTES && !mem_is_available(reply_bytes));
}

static bool adds_data(const struct request *request)
{
    if (request->command == NULL) return true; /* It is a chunk of an upload. */
    uint32_t flags = request->transaction != NULL ? transaction_flags_of(request->transaction)
                                                  : request->command->flags;

    return (flags & COMMAND_GROWS) || ((flags & COMMAND_SCRIPT) && (flags & COMMAND_WRITE));
}

static bool write_has_memory(uint64_t bytes) { return !mem_is_short() && mem_is_available(bytes); }

/* demand_memory() makes clients give memory back. Unlike a command, mem_prepay() may use half of
 * the reserve and leaves no margin, so the demand includes both. */
static void demand_memory(uint64_t bytes)
{
    uint64_t reserve = mem_limit_get().reserve_bytes;

    if (mem_prepay(bytes + MIN(MEM_MARGIN_FACTOR * bytes, reserve) + reserve / 2, 0))
        mem_prepay_end();
}

bool write_must_wait(struct write_wait *wait, struct store *store, const struct request *request,
                     uint64_t now_ms)
{
    if (!adds_data(request)) return false;
    if (write_awaits_preimages(wait, store)) return true;
    bool is_ordinary = request->bytes <= mem_limit_part(HEADROOM_ORDINARY_PARTS);
    /* A logged value is also copied into its log entry and into the WAL. */
    uint64_t bytes = MEM_STEP_BYTES + (!is_ordinary          ? 0
                                       : store_logged(store) ? 3
                                                             : 1) *
                                          request->bytes;

    if (write_has_memory(bytes)) return goes_on_waiting(&wait->memory_until_ms, false);
    if (!goes_on_waiting(&wait->memory_until_ms, true)) return false;
    store_make_space(store, now_ms);
    if (clock_boot_ms() + WRITE_WAIT_MS >= wait->memory_until_ms + DEMAND_AFTER_MS)
        demand_memory(bytes);
    return goes_on_waiting(&wait->memory_until_ms, !write_has_memory(bytes));
}
