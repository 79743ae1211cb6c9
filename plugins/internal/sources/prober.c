/* This file determines whether a member of a cluster reaches the database of a source. A node that
 * does not loses its groups and its clients, so only a probe can show that the database is back. */
#include "plugins/internal/sources/worker.h"

#define PROBE_EVERY_MS 1000u
/* This leaves time for a probe of each row, because a single row may fail or hang. */
#define UNREACHABLE_MS 2500u
/* This row takes turns with the only row that a node knows, which may be one that always fails. */
#define SPARE_ID "0"

static bool is_unreachable(const struct source *source, uint64_t now_ms)
{
    return source->probe.silent_ms != 0 && now_ms >= source->probe.silent_ms + UNREACHABLE_MS;
}

/* remember_row() keeps the two most recent ids. The caller holds sources.lock. */
static void remember_row(struct source *source, const struct loom_source_row *row)
{
    struct probed_row *rows = source->probe.rows;

    if (row->id_bytes > sizeof rows->id ||
        (rows->exists &&
         slice_equal(slice_of(rows->id, rows->bytes), slice_of(row->id, row->id_bytes))))
        return;
    rows[1].exists = rows->exists;
    rows[1].bytes = rows->bytes;
    memcpy(rows[1].id, rows->id, rows->bytes);
    rows->exists = true;
    rows->bytes = row->id_bytes;
    memcpy(rows->id, row->id, row->id_bytes);
}

void prober_record(struct worker_thread *worker, const struct work_item *item)
{
    struct source *source = worker->source;
    bool is_probe = worker->step == prober_step, has_answer = item->result <= ITEM_ROW_BUSY;

    /* A plugin may reject an id without a query, but a probe must not be repeated forever. */
    if (sources.server->cluster == NULL || (item->result == ITEM_REJECTED && !is_probe)) return;
    pthread_mutex_lock(&sources.lock);
    uint64_t now_ms = clock_boot_ms();

    if (!is_probe && (has_answer || !source->probe.rows->exists)) remember_row(source, &item->row);
    /* An outage that has ended explains the stores that failed during it. */
    if (has_answer && (worker->is_storing || is_unreachable(source, now_ms)))
        source->probe.stores = (struct failed_stores){0};
    else if (worker->is_storing)
        failed_stores_add(&source->probe.stores,
                          (struct failed_store){
                              .row_hash = sources_hash(slice_of(item->row.id, item->row.id_bytes)),
                              .is_first_attempt = item->is_first_attempt,
                              .is_in_batch = worker->batch.n_rows > 1},
                          now_ms);
    source->probe.fails_loads |= worker->step == loader_step;
    if (has_answer) {
        source->probe.fails_loads = false;
        source->probe.silent_ms = 0;
    } else if (source->probe.silent_ms == 0 && !is_probe) {
        source->probe.silent_ms = now_ms;
        workers_wake_one(&source->probe.idle);
    }
    pthread_mutex_unlock(&sources.lock);
}

void prober_step(struct worker_thread *worker)
{
    struct source *source = worker->source;
    struct work_item *item = NULL;

    pthread_mutex_lock(&sources.lock);
    uint64_t now_ms = clock_boot_ms();

    if (!source_is_on(source)) source->probe.silent_ms = 0;
    if (source->probe.silent_ms == 0) {
        worker_idle(worker, &source->probe.idle, WORKER_IDLE_MS);
    } else if (now_ms < worker->due_ms) {
        worker_idle(worker, &source->probe.idle, worker->due_ms - now_ms);
    } else {
        const struct probed_row *row = &source->probe.rows[worker->n_failures++ % 2];

        worker->due_ms = now_ms + PROBE_EVERY_MS;
        item = worker_add_item(worker, row->exists ? slice_of(row->id, row->bytes)
                                                   : slice_of_text(SPARE_ID));
    }
    pthread_mutex_unlock(&sources.lock);
    if (item == NULL) return;
    worker->layout = source_layout(source);
    item_set_row(item, item->key);
    worker_call(worker, false, NULL);
}

void prober_forget_failed_stores(void)
{
    pthread_mutex_lock(&sources.lock);
    SOURCES_EACH (source) source->probe.stores = (struct failed_stores){0};
    pthread_mutex_unlock(&sources.lock);
}

void prober_count_faults(bool is_impaired, uint8_t *ret_n_leader_sources, uint8_t *ret_n_databases)
{
    uint32_t n_leader_sources = refusals_count(), n_databases = 0;

    pthread_mutex_lock(&sources.lock);
    uint64_t now_ms = clock_boot_ms();

    SOURCES_EACH (source) {
        bool is_down = is_unreachable(source, now_ms);
        bool is_unwritable = failed_stores_tick(&source->probe.stores, is_impaired, now_ms);

        /* The leader stores a row, but the client's own node loads it. */
        n_leader_sources += source_writes(source) && (is_down || is_unwritable);
        n_databases += is_down && source->probe.fails_loads;
    }
    pthread_mutex_unlock(&sources.lock);
    *ret_n_leader_sources = (uint8_t)n_leader_sources;
    *ret_n_databases = (uint8_t)n_databases;
}
