/* This file determines whether a member of a cluster reaches the database of a source. A node that
 * does not loses its groups and its clients, so only a probe can show that the database is back. */
#include "plugins/internal/sources/worker.h"

#define PROBE_EVERY_MS 1000u
/* This leaves time for a probe of each row, because a single row may fail or hang. */
#define UNREACHABLE_MS 2500u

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
    if (!is_probe && (has_answer || !source->probe.rows[1].exists))
        remember_row(source, &item->row);
    source->probe.fails_loads |= worker->step == loader_step;
    if (has_answer) {
        source->probe.fails_loads = false;
        source->probe.silent_ms = 0;
    } else if (source->probe.silent_ms == 0 && !is_probe) {
        source->probe.silent_ms = clock_boot_ms();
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
        const struct probed_row *rows = source->probe.rows;
        const struct probed_row *row = &rows[rows[1].exists && ++worker->n_failures % 2 == 0];

        worker->due_ms = now_ms + PROBE_EVERY_MS;
        item = worker_add_item(worker, slice_of(row->id, row->bytes));
    }
    pthread_mutex_unlock(&sources.lock);
    if (item == NULL) return;
    worker->layout = source_layout(source);
    item_set_row(item, item->key);
    worker_call(worker, false, NULL);
}

void prober_count_faults(uint8_t *ret_n_leader_sources, uint8_t *ret_n_databases)
{
    uint32_t n_leader_sources = refusals_count(), n_databases = 0;

    pthread_mutex_lock(&sources.lock);
    SOURCES_EACH (source) {
        uint64_t silent_ms = source->probe.silent_ms;

        if (silent_ms == 0 || clock_boot_ms() < silent_ms + UNREACHABLE_MS) continue;
        /* The leader stores a row, but the client's own node loads it. */
        n_leader_sources += source_writes(source);
        n_databases += source->probe.fails_loads;
    }
    pthread_mutex_unlock(&sources.lock);
    *ret_n_leader_sources = (uint8_t)n_leader_sources;
    *ret_n_databases = (uint8_t)n_databases;
}
