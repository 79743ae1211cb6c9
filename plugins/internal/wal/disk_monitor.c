/* This file runs the timer that watches the disk of the data directory, and logs when the disk
 * stalls and when it responds again. It also saves whether restored keys are protected. The timer
 * itself never calls the disk. */
#include <errno.h>

#include "core/base/log.h"
#include "core/store/restore.h"
#include "plugins/internal/disk/disk_bounded.h"
#include "plugins/internal/wal/state/sequencer.h"
#include "plugins/internal/wal/wal_plugin.h"

#define OBSERVE_MS 100
/* The disk is probed this often. With the default of persistence.stall_timeout, a stall of an idle
 * disk is reported after at most 4.5 s. */
#define PROBE_MS 500
#define SAVE_WAIT_MS 100

bool disk_monitor_load_protection(struct server *server)
{
    int rc = state_file_read(disk_real(), wal_data_dir(server), STATE_FILE_RESTORED, NULL, NULL);

    /* wal_node_open() reports and repairs a damaged marker. */
    return wal_plugin_of(server)->disk_monitor.is_protection_saved =
               rc == 0 || rc == LOOM_E_CORRUPT;
}

/* Restored keys may exceed a limit slightly, so a restart without the protection would evict some.
 * A failed attempt is repeated at the next observation. */
static void save_protection(struct server *server, struct disk_monitor *monitor)
{
    bool is_protected = store_restore_phase(server->store) != RESTORE_OFF;

    if (is_protected == monitor->is_protection_saved || !wal_node_ready(server->wal_node)) return;
    int rc = disk_bounded_save(wal_data_dir(server), STATE_FILE_RESTORED,
                               slice_of(is_protected ? "" : NULL, 0), SAVE_WAIT_MS);

    if (rc == 0 || rc == -ETIMEDOUT) monitor->is_protection_saved = is_protected;
}

static void on_observe(uv_timer_t *timer)
{
    struct server *server = timer->data;
    struct disk_monitor *monitor = &wal_plugin_of(server)->disk_monitor;
    uint32_t timeout_ms = wal_config(server->config)->persistence.stall_timeout_ms;
    uint64_t now_ms = uv_now(&server->uv);
    bool is_stalled = wal_node_watch_disk(server->wal_node, now_ms, timeout_ms);

    if (!is_stalled) save_protection(server, monitor);
    if (now_ms >= monitor->next_probe_ms && !LOAD_RELAXED(server->stopping)) {
        monitor->next_probe_ms = now_ms + PROBE_MS;
        wal_node_probe_disk(server->wal_node);
    }
    if (is_stalled == monitor->is_stalled) return;
    monitor->is_stalled = is_stalled;
    if (is_stalled) {
        METRIC_ADD(monitor->n_stalls, 1);
        LOG_ERROR("persistence",
                  "disk stalled: an operation in %s has not returned for %u ms "
                  "(persistence.stall_timeout). Nothing can be written there until it returns. "
                  "Check the device and the kernel's log",
                  wal_data_dir(server), timeout_ms);
    } else {
        LOG_INFO("persistence", "disk responds again: operations in %s complete",
                 wal_data_dir(server));
    }
}

void disk_monitor_start(struct server *server)
{
    uv_timer_t *timer = &wal_plugin_of(server)->disk_monitor.timer;

    uv_timer_init(&server->uv, timer);
    timer->data = server;
    uv_timer_start(timer, on_observe, OBSERVE_MS, OBSERVE_MS);
}

void disk_monitor_stop(struct server *server)
{
    uv_timer_t *timer = &wal_plugin_of(server)->disk_monitor.timer;

    if (timer->data != NULL) uv_close((uv_handle_t *)timer, NULL);
    timer->data = NULL;
}
