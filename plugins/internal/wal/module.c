/* This file defines the wal plugin's struct module, with its startup and shutdown steps. */
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/plugin/bundled.h"
#include "core/server/audit.h"
#include "core/server/run.h"
#include "plugins/internal/disk/disk_owned.h"
#include "plugins/internal/wal/clock_file.h"
#include "plugins/internal/wal/cmd_backup.h"
#include "plugins/internal/wal/files/copy_watch.h"
#include "plugins/internal/wal/files/format.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/state/dedup.h"
#include "plugins/internal/wal/wal_plugin.h"

#define FLUSH_MS 10000
/* Time limit for the snapshot of SHUTDOWN SAVE, which precedes the flush. */
#define SNAPSHOT_MS 60000
#define REPLICATION_MS 10000

/* ---- opening --------------------------------------------------------------------------------- */

/* on_fatal() exits the process after an unrecoverable error. The usual cause is a failed write to
 * the WAL. The WAL's contents are then unknown, so no further reply may be sent. The caller may
 * hold locks. */
static void on_fatal(void *arg, const struct error *error)
{
    (void)arg;
    LOG_ERROR("persistence", "fatal persistence error: %s. The node exits immediately",
              error->text);
    fprintf(stderr, "loomcache: %s\n", error->text);
    fflush(stderr);
    _exit(EXIT_BROKEN);
}

/* `loomctl restore` runs without a node and cannot write to the audit log. So report_restore()
 * records the restore at the first start on the restored directory. */
static void report_restore(struct server *server)
{
    struct wal_node_status status;

    wal_node_status(server->wal_node, &status);
    if (status.restored_ms == 0) return;
    audit_report(server, &(struct audit_event){AUDIT_BACKUP, .outcome = AUDIT_DONE},
                 "restore: %s holds a backup that was taken at %" PRIu64 " (unix ms)",
                 wal_data_dir(server), status.restored_ms);
}

/* wal_module_prepare() refuses a data directory of an unsupported version, and that of a member if
 * the node is standalone. It runs before any plugin opens a port or a directory, so a
 * refused start changes nothing. */
static int wal_module_prepare(struct server *server, struct error *error)
{
    const char *dir = wal_config(server->config)->persistence.dir;
    char path[PATH_MAX];

    if (!server->config->server.persistence_enabled) return 0;
    if (format_check_directory(disk_real(), dir, error) != 0) return error->code = LOOM_E_CONFIG;
    snprintf(path, sizeof path, "%s/cluster", dir);
    const struct config_key *is_member = config_find(server->config, "cluster.enabled");

    if ((is_member != NULL && is_member->value.as.boolean) || access(path, F_OK) != 0) return 0;
    if (!bundled_is_left_out(bundled_find("cluster")))
        return error_set(error, LOOM_E_CONFIG,
                         "cannot start: data directory %.160s belongs to a member of a cluster, "
                         "but cluster.enabled is false. Run loomcache with the cluster's settings, "
                         "or restore a backup into another directory. Nothing was changed",
                         dir);
    return error_set(error, LOOM_E_CONFIG,
                     "cannot start: data directory %.160s needs plugin cluster (cluster.so), which "
                     "is disabled: it belongs to a member of a cluster. Remove cluster from "
                     "[plugins] disable, or use another directory. Nothing was changed",
                     dir);
}

/* volume_bytes() returns the size of the file system on which dir is or will be created, or 0 if
 * the size is unknown. */
static uint64_t volume_bytes(const char *dir)
{
    char path[PATH_MAX];
    struct statvfs found;

    snprintf(path, sizeof path, "%s", dir);
    if (statvfs(path, &found) != 0 && statvfs(dirname(path), &found) != 0) return 0;
    return (uint64_t)found.f_blocks * found.f_frsize;
}

/* lower_default() lowers a size to `mib` MiB, unless the operator has set it. */
static int lower_default(struct config *config, const char *name, uint64_t mib, struct error *error)
{
    const struct config_key *key = config_find(config, name);

    if (key->origin != CONFIG_FROM_DEFAULT || key->value.as.integer <= mib << 20) return 0;
    LOG_INFO("persistence", "default lowered for a small volume: %s = %" PRIu64 "MiB", name, mib);
    return config_correct(config, name, mib << 20, error);
}

/* fit_to_volume() lowers the defaults that would take up most of a small volume. */
static int fit_to_volume(struct config *config, struct error *error)
{
    uint64_t mib = volume_bytes(wal_config(config)->persistence.dir) >> 20, segment_mib = 1;

    if (mib == 0) return 0;
    while (2 * segment_mib <= mib / 32) segment_mib *= 2;
    int rc = lower_default(config, "persistence.segment_size", segment_mib, error);

    return rc != 0 ? rc : lower_default(config, "persistence.reserve", mib / 16, error);
}

static int open_wal_node(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    const struct wal_config *own = wal_config(config);
    const struct wal_node_settings settings = {
        .dir = own->persistence.dir,
        .disk = copy_watch_disk(),
        .watch_copies = true,
        .has_restored_keys = disk_monitor_load_protection(server),
        .node_id = config->node.id,
        .n_groups = own->groups,
        .n_groups_max = wal_groups_max(config),
        .cache_bytes = headroom_log_cache(config->storage.max_memory_bytes, own->groups),
        .sync = (enum wal_sync)own->persistence.sync,
        .interval_ms = own->persistence.interval_ms,
        .segment_bytes = own->persistence.segment_bytes,
        .reserve_bytes = own->persistence.reserve_bytes,
        .retain_ms = own->persistence.retain_ms,
        .retain_bytes = own->persistence.retain_bytes,
        .snapshot_entries = own->snapshot.entries,
        .snapshot_wal_bytes = own->snapshot.wal_bytes,
        .snapshot_memory_bytes = own->snapshot.memory_bytes,
        .snapshot_rate_bytes = own->snapshot.rate_bytes,
        .fatal = on_fatal,
        .arg = server};

    int rc = wal_node_open(&settings, server->store, &server->wal_node, error);

    if (rc != 0 || (rc = disk_owned_claim(settings.dir)) == 0) return rc;
    return error_set(error, LOOM_E_IO, "cannot use data directory %s: %s", settings.dir,
                     strerror(-rc));
}

static int wal_module_open(struct server *server, struct error *error)
{
    struct wal_node_status status;

    pthread_mutex_init(&wal_plugin_of(server)->backups.lock, NULL);
    pthread_mutex_init(&wal_plugin_of(server)->lending.lock, NULL);
    wal_plugin_of(server)->sync = wal_config(server->config)->persistence.sync;
    if (!server->config->server.persistence_enabled) return 0;
    server->n_loading++;
    server->request_ops = &wal_request_ops;
    int rc = fit_to_volume(server->config, error);

    if (rc == 0) rc = open_wal_node(server, error);
    if (rc == 0) rc = clock_file_load(server, error);
    if (rc != 0) return rc;
    report_restore(server);
    /* The data directory decides the number of groups. */
    wal_node_status(server->wal_node, &status);
    return config_correct(server->config, "cluster.groups", status.n_initial_groups, error);
}

void wal_reconfigure(struct server *server)
{
    const struct wal_config *own = wal_config(server->config);

    STORE_RELAXED(wal_plugin_of(server)->sync, own->persistence.sync);
    if (server->wal_node == NULL || !wal_node_ready(server->wal_node)) return;
    wal_node_set_sync(server->wal_node, (enum wal_sync)own->persistence.sync,
                      own->persistence.interval_ms);
    wal_node_set_snapshot_entries(server->wal_node, own->snapshot.entries);
}

enum wal_sync wal_sync_policy(const struct server *server)
{
    return (enum wal_sync)LOAD_RELAXED(wal_plugin_of(server)->sync);
}

static int wal_module_serve(struct server *server, struct error *error)
{
    (void)error;
    if (server->wal_node == NULL && server->config->storage_plugin == NULL)
        LOG_INFO("persistence", "persistence is off (server.persistence_enabled = false): the data "
                                "is in memory only and is lost when the process exits");
    config_lock(server->config);
    wal_reconfigure(server); /* Apply the changes that CONFIG SET made during recovery. */
    config_unlock(server->config);
    return 0;
}

/* ---- stopping -------------------------------------------------------------------------------- */

static bool wal_is_in_use(const struct server *server)
{
    return server->wal_node != NULL && !wal_plugin_of(server)->recovery.running &&
           wal_node_ready(server->wal_node);
}

static bool snapshots_at_stop(const struct server *server)
{
    return LOAD_RELAXED(server->stop_save) > 0 && dump_service_of(server) == NULL;
}

static void flush_wal(struct shutdown *s)
{
    struct wal_node *wal_node = s->server->wal_node;
    struct error error = {0};
    int rc;

    /* A failed snapshot does not stop the shutdown, because the WAL has all the data. */
    if (snapshots_at_stop(s->server)) {
        rc = wal_node_snapshot_start(wal_node, &error);
        if (rc == 0 || rc == LOOM_E_BUSY)
            rc = wal_node_snapshot_wait(wal_node, SNAPSHOT_MS, &error);
        if (rc != 0) LOG_ERROR("server", "SHUTDOWN SAVE failed to take a snapshot: %s", error.text);
        s->phase_failed = rc != 0;
    }
    rc = wal_node_flush(wal_node, FLUSH_MS, &error);
    if (rc == 0) rc = wal_node_check_files(wal_node, &error);
    if (rc == 0) shutdown_set_outcome(s, "all writes are on disk");
    else shutdown_set_outcome(s, "failed: %s", error.text);
    s->phase_failed |= rc != 0;
}

static uint32_t begin_flush(struct shutdown *s)
{
    if (wal_is_in_use(s->server)) shutdown_work(s, flush_wal);
    else if (s->server->wal_node == NULL) shutdown_set_outcome(s, "skipped, persistence is off");
    else shutdown_set_outcome(s, "skipped, recovery was not complete");
    return FLUSH_MS + 1000 + (snapshots_at_stop(s->server) ? SNAPSHOT_MS : 0);
}

static void stop_groups(struct shutdown *s)
{
    struct wal_node_status status;

    wal_node_status(s->server->wal_node, &status);
    wal_node_stop(s->server->wal_node);
    shutdown_set_outcome(s, "stopped %u Raft group%s", status.n_groups,
                         status.n_groups == 1 ? "" : "s");
}

static uint32_t stop_replication(struct shutdown *s)
{
    if (wal_is_in_use(s->server)) shutdown_work(s, stop_groups);
    else if (s->server->wal_node != NULL)
        shutdown_set_outcome(s, "skipped, the WAL was never in use");
    else shutdown_set_outcome(s, "this node is the only voter");
    return REPLICATION_MS;
}

static bool recovery_has_ended(struct shutdown *s, bool late)
{
    if (!wal_plugin_of(s->server)->recovery.running) return true;
    if (late) shutdown_set_outcome(s, "timed out waiting for recovery to stop");
    s->phase_failed = late;
    return false;
}

static const struct shutdown_phase wal_shutdown_phases[] = {
    {SHUTDOWN_DRAIN + 20, "flush pending log entries", begin_flush, NULL},
    {SHUTDOWN_CLOSE_CLIENTS + 10, "stop Raft replication", stop_replication, recovery_has_ended},
    {0},
};

static void wal_module_halt(struct server *server)
{
    disk_monitor_stop(server);
    if (server->wal_node != NULL) wal_node_halt(server->wal_node);
}

static void wal_module_close(struct server *server)
{
    disk_monitor_stop(server);
    recovery_close(server);
    snapshot_found_free(&wal_plugin_of(server)->checked_snapshot.found);
    if (server->wal_node != NULL) wal_node_close(server->wal_node);
    server->wal_node = NULL;
}

const struct module wal_module = {
    .name = "wal",
    .options = &wal_options,
    .state_bytes = sizeof(struct wal_plugin),
    .commands = (const struct command *const[]){command_defs_persistence, dedup_command_defs, NULL},
    .statistics = wal_statistics,
    .services = (const struct service[]){{SERVICE_CHECKS, wal_checks},
                                         {SERVICE_CHECKPOINT, &dump_checkpoints},
                                         {0}},
    .filters = {&dump_filter},
    .phases = wal_shutdown_phases,
    .start = {[MODULE_PREPARE] = wal_module_prepare,
              [MODULE_OPEN] = wal_module_open,
              [MODULE_LOAD] = recovery_begin,
              [MODULE_SERVE] = wal_module_serve},
    .stop = {[MODULE_CANCEL] = recovery_cancel,
             [MODULE_HALT] = wal_module_halt,
             [MODULE_CLOSE] = wal_module_close},
    .tick = dump_read_tick,
    .client_closed = backup_client_gone,
};
