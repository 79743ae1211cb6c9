/* This file fetches values from tiered storage for a group's worker (see prefetch.h). */
#include "plugins/internal/wal/state/prefetch.h"

#include <unistd.h>

#include "core/command/transaction.h"
#include "core/store/extension.h"

/* One call pauses at most this often, for PAUSE_US each time. */
#define PAUSES_MAX 100u
#define PAUSE_US 50u

/* paused_for() pauses and returns true if a fetch is in progress and the call may still wait. */
static bool paused_for(enum tier_value value, uint32_t *n_pauses_left)
{
    if (value == TIER_READY || value == TIER_FAILED || *n_pauses_left == 0) return false;
    --*n_pauses_left;
    usleep(PAUSE_US);
    return true;
}

static enum tier_value fetch_request(struct store *store, const struct request *request,
                                     uint64_t now_ms)
{
    enum tier_value worst = TIER_READY;

    if (request->origin == REQUEST_OF_CLIENT || request->command == NULL) return worst;
    if (request->transaction == NULL)
        return store_tier(store)->fetch_ahead(store, request->command, request->argc, request->argv,
                                              request->db, now_ms);
    for (const struct queued *q = request->transaction->first; q != NULL; q = q->next) {
        if (q->has_reply) continue;
        enum tier_value value =
            store_tier(store)->fetch_ahead(store, q->command, q->argc, q->argv, q->db, now_ms);

        if (value > worst) worst = value;
    }
    return worst;
}

static bool fetch_requests(struct store *store, const struct request *request, uint32_t n,
                           uint64_t now_ms, uint32_t n_pauses)
{
    bool has_missed = false;

    for (; request != NULL && n > 0; request = request->next, n--) {
        enum tier_value value;

        do value = fetch_request(store, request, now_ms);
        while (paused_for(value, &n_pauses));
        has_missed |= value != TIER_READY;
    }
    return has_missed;
}

void prefetch_requests(struct store *store, const struct request *first, uint32_t n,
                       uint64_t now_ms)
{
    if (fetch_requests(store, first, n, now_ms, 0))
        fetch_requests(store, first, n, now_ms, PAUSES_MAX);
}

/* needed_key() returns false if the record needs no old value, or is malformed. */
static bool needed_key(struct store *store, const struct effect_record *record,
                       struct store_key *ret)
{
    struct loom_slice name = record->key;
    uint8_t db = record->db;

    if (record->kind == EFFECT_LINK && record->body.len > 0) {
        db = (uint8_t)record->body.data[0];
        name = slice_of(record->body.data + 1, record->body.len - 1);
    } else if (record->kind != EFFECT_DELTA && record->kind != EFFECT_SPLICE) {
        return false;
    }
    if (db >= STORE_DBS || name.len > STORE_KEY_MAX) return false;
    store_key_make(store, name, db, ret);
    return true;
}

static bool fetch_records(struct store *store, const struct log_entry *entry, uint32_t n_pauses)
{
    int64_t budget_bytes = store_tier(store)->fetch_budget_bytes(store);
    struct effect_record record = {0};
    struct loom_slice rest = entry->records;
    bool has_missed = false;
    struct store_key key;

    while (budget_bytes > 0 && log_entry_next(&rest, &record, NULL) == 1) {
        if (!needed_key(store, &record, &key)) continue;
        enum tier_value value = store_tier(store)->fetch(&key, &budget_bytes, entry->timestamp_ms);

        while (paused_for(value, &n_pauses)) {
            int64_t one_value_bytes = 1;

            value = store_tier(store)->fetch(&key, &one_value_bytes, entry->timestamp_ms);
        }
        has_missed |= value != TIER_READY;
    }
    return has_missed;
}

void prefetch_entry(struct store *store, const struct log_entry *entry)
{
    if (fetch_records(store, entry, 0)) fetch_records(store, entry, PAUSES_MAX);
}
