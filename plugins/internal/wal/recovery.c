/* This file runs recovery on its own thread and logs its progress. New clients wait for a short
 * recovery, and receive -LOADING during a longer one. */
#include <inttypes.h>

#include "core/base/log.h"
#include "core/server/listen.h"
#include "plugins/internal/wal/clock_file.h"
#include "plugins/internal/wal/recovery/fit.h"
#include "plugins/internal/wal/state/node.h"
#include "plugins/internal/wal/wal_plugin.h"

#define PROGRESS_MS 1000
/* Clients wait this long for a recovery that finds no data, which only creates and syncs files. */
#define EMPTY_RECOVERY_MS 10000
#define EVICTING_MS 100
#define CATCH_UP_NS 30000000000u
/* Recovery is stuck after this many reports without progress. One entry can take long to replay. */
#define IDLE_REPORTS_MAX 300

/* ---- progress -------------------------------------------------------------------------------- */

const char *recovery_phase_name(enum wal_node_phase phase)
{
    switch (phase) {
    case WAL_NODE_OPENING: return "opening";
    case WAL_NODE_LOADING: return "loading a snapshot";
    case WAL_NODE_REPLAYING: return "replaying the log";
    case WAL_NODE_READY: return "ready";
    case WAL_NODE_FAILED: return "failed";
    case WAL_NODE_CLOSED: return "closed";
    }
    return "unknown";
}

static void on_progress(uv_timer_t *timer)
{
    struct recovery *r = timer->data;
    struct wal_node_status status;
    uint64_t now_ns = clock_monotonic_ns(), entries, ns = now_ns - r->seen_ns;

    wal_node_status(r->server->wal_node, &status);
    entries = status.replayed_entries - r->seen_entries;
    r->seen_entries = status.replayed_entries;
    r->seen_ns = now_ns;
    bool is_idle = entries == 0 && status.done_bytes == r->seen_bytes &&
                   status.disk_fault == DISK_FAULT_NONE && !status.snapshot_running;

    STORE_RELAXED(r->n_idle_reports, is_idle ? r->n_idle_reports + 1 : 0);
    r->seen_bytes = status.done_bytes;
    if (status.replayed_entries > 0 || (status.phase == WAL_NODE_LOADING && status.all_bytes > 0) ||
        status.disk_fault != DISK_FAULT_NONE)
        listeners_delay(r->server, 0);
    LOG_INFO("persistence",
             "recovery in progress: %s: %u %%, %" PRIu64 " of %" PRIu64 " MiB, %" PRIu64
             " entries, %.0f entries/s",
             recovery_phase_name(status.phase), status.percent, status.done_bytes >> 20,
             status.all_bytes >> 20, status.replayed_entries,
             ns == 0 ? 0.0 : (double)entries * 1e9 / (double)ns);
}

bool recovery_is_stuck(const struct server *server)
{
    return LOAD_RELAXED(wal_plugin_of(server)->recovery.n_idle_reports) >= IDLE_REPORTS_MAX;
}

/* on_evicting() logs the evictions after a start. A member applies its newest entries only when it
 * hears from the leader, so it may exceed a limit although the recovered data did not. */
static void on_evicting(uv_timer_t *timer)
{
    struct recovery *r = timer->data;
    struct partition_stats stats;

    if (fit_check(r->server->store, RESTORE_OFF, NULL) != 0) return;
    store_stats(r->server->store, &stats);
    uint64_t n = stats.evictions > r->n_evictions ? stats.evictions - r->n_evictions : 0;

    if (n == 0 && clock_monotonic_ns() - r->seen_ns < CATCH_UP_NS) return;
    uv_timer_stop(timer);
    if (n > 0)
        LOG_WARN("persistence",
                 "loaded data reduced to the limits: %" PRIu64
                 " keys were evicted since the start, "
                 "and %" PRIu64 " are left",
                 n, stats.n_items);
}

static void report_recovered(struct recovery *r)
{
    const struct server *server = r->server;
    struct wal_node_status status;
    struct partition_stats stats;

    wal_node_status(server->wal_node, &status);
    store_stats(server->store, &stats);
    LOG_INFO("persistence",
             "recovery complete: %" PRIu64 " keys in %u Raft group%s, persistence.dir = %s",
             stats.n_items, status.n_groups, status.n_groups == 1 ? "" : "s",
             wal_config(server->config)->persistence.dir);
    if (wal_node_lacks_keys(server->wal_node)) return; /* These keys are not the final ones. */
    if (status.excess[0] != '\0')
        LOG_WARN("persistence", "loaded data exceed a limit, so keys are evicted: %s",
                 status.excess);
    else if (server->cluster == NULL || status.all_bytes == 0) return;
    r->n_evictions = status.n_replayed_evictions;
    uv_timer_start(&r->progress, on_evicting, EVICTING_MS, EVICTING_MS);
}

/* ---- the recovery thread --------------------------------------------------------------------- */

static void *recover(void *arg)
{
    struct recovery *r = arg;

    r->rc = wal_node_recover(r->server->wal_node, &r->error);
    uv_async_send(&r->ended);
    return NULL;
}

static void on_ended(uv_async_t *ended)
{
    struct recovery *r = ended->data;
    struct server *server = r->server;

    if (!r->running) return;
    pthread_join(r->thread, NULL);
    r->running = false;
    uv_timer_stop(&r->progress);
    if (r->rc == 0) {
        clock_file_resume(server, wal_node_newest_timestamp_ms(server->wal_node));
        report_recovered(r);
    }
    server_loaded(server, r->rc == 0 ? NULL : &r->error);
}

int recovery_begin(struct server *server, struct error *error)
{
    struct recovery *r = &wal_plugin_of(server)->recovery;
    int rc;

    if (server->wal_node == NULL) return 0;
    rc = uv_async_init(&server->uv, &r->ended, on_ended);
    if (rc != 0)
        return error_set(error, LOOM_E_IO, "cannot start recovery: uv_async_init() failed: %s",
                         uv_strerror(rc));
    uv_timer_init(&server->uv, &r->progress);
    r->ended.data = r->progress.data = r;
    r->server = server;
    r->seen_ns = clock_monotonic_ns();
    if (pthread_create(&r->thread, NULL, recover, r) != 0)
        return error_set(
            error, LOOM_E_IO,
            "cannot start the recovery thread: check the limit on threads (ulimit -u)");
    r->running = true;
    disk_monitor_start(server);
    listeners_delay(server, EMPTY_RECOVERY_MS);
    uv_update_time(&server->uv); /* The loop has not run yet, so its time is that of the start. */
    uv_timer_start(&r->progress, on_progress, LISTEN_SHORT_LOAD_MS, PROGRESS_MS);
    return 0;
}

void recovery_cancel(struct server *server)
{
    if (wal_plugin_of(server)->recovery.running) wal_node_cancel(server->wal_node);
}

void recovery_close(struct server *server)
{
    struct recovery *r = &wal_plugin_of(server)->recovery;

    if (r->server == NULL) return;
    recovery_cancel(server);
    if (r->running) pthread_join(r->thread, NULL);
    uv_close((uv_handle_t *)&r->ended, NULL);
    uv_close((uv_handle_t *)&r->progress, NULL);
}
