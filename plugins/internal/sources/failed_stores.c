/* This file decides when failed stores are a fault of the node (failed_stores.h). */
#include "plugins/internal/sources/failed_stores.h"

void failed_stores_add(struct failed_stores *failed, struct failed_store store, uint64_t now_ms)
{
    if (failed->since_ms == 0 || now_ms >= failed->last_ms + FAILED_STORES_PAUSE_MIN_MS) {
        /* A row that always fails is retried forever, and follows the leader. */
        if (!store.is_first_attempt) return;
        failed->since_ms = now_ms;
        failed->first_row_hash = store.row_hash;
        failed->has_several_rows = false;
    }
    failed->last_ms = now_ms;
    failed->has_several_rows |= store.is_in_batch || store.row_hash != failed->first_row_hash;
    if (!failed->has_several_rows || now_ms < failed->since_ms + FAILED_STORES_FAULT_MS ||
        now_ms < failed->until_ms)
        return;
    failed->pause_ms = failed->pause_ms == 0 ? FAILED_STORES_PAUSE_MIN_MS : 2 * failed->pause_ms;
    if (failed->pause_ms > FAILED_STORES_PAUSE_MAX_MS)
        failed->pause_ms = FAILED_STORES_PAUSE_MAX_MS;
    failed->from_ms = now_ms;
    failed->until_ms = now_ms + failed->pause_ms;
}

bool failed_stores_tick(struct failed_stores *failed, bool is_impaired, uint64_t now_ms)
{
    if (now_ms >= failed->until_ms) return false;
    /* The delay keeps the leadership from circling while the database is read-only for all. It has
     * a limit, because the fault may have ended everywhere but at the last leader. */
    if (!is_impaired && now_ms <= failed->from_ms + FAILED_STORES_DELAY_MAX_MS)
        failed->until_ms = now_ms + failed->pause_ms;
    return true;
}
