/* This file reports the persistence section of INFO and the metrics of the WAL and of snapshots.
 * Redis' field names come first, because tools parse them. In these fields the WAL takes the role
 * of the append-only file, and a snapshot that of the RDB file, unless the node writes dumps. */
#include <stdio.h>

#include "plugins/internal/wal/wal_plugin.h"

/* ---- Redis-compatible fields ----------------------------------------------------------------- */

static void loading_stats(struct statistics_reader *f, const struct wal_node_status *s)
{
    uint64_t left_bytes = s->all_bytes > s->done_bytes ? s->all_bytes - s->done_bytes : 0;
    double spent_s = (double)server_uptime_ms(f->server) / 1000;

    STATISTIC(f, "loading_start_time", f->server->started_ms / 1000);
    STATISTIC(f, "loading_total_bytes", s->all_bytes);
    STATISTIC(f, "loading_loaded_bytes", s->done_bytes);
    statistics_line(f, "loading_loaded_perc:%u.00", s->percent);
    STATISTIC(f, "loading_eta_seconds",
              s->done_bytes == 0 ? 1 : spent_s * left_bytes / s->done_bytes);
    statistics_problem(f, PROBLEM_WARNING, "recovery in progress (%s): %u %%",
                       recovery_phase_name(s->phase), s->percent);
    if (!f->describing && recovery_is_stuck(f->server))
        statistics_problem(f, PROBLEM_REMOVED, "recovery is stuck: no progress for five minutes");
}

static struct dump_status snapshots_as_saves(const struct server *server,
                                             const struct wal_node_status *s)
{
    bool has_saved = s->snapshot_last_ms != 0;

    /* As in Redis, the node's start counts as a save. */
    return (struct dump_status){
        .is_running = s->snapshot_running,
        .has_failed = !s->snapshot_last_ok && s->snapshots + s->snapshot_failures > 0,
        .n_changes = s->entries_since_snapshot,
        .n_saves = s->snapshots,
        .saved_ms = has_saved ? s->snapshot_last_ms : server->started_ms,
        .took_s = has_saved ? (int64_t)s->snapshot_last_took_ms / 1000 : -1,
        .running_s = s->snapshot_running ? (int64_t)s->snapshot_running_ms / 1000 : -1};
}

void wal_save_status(struct server *server, struct dump_status *ret)
{
    const struct dump_service *dumps = dump_service_of(server);
    struct wal_node_status status = {0};

    if (server->wal_node != NULL) wal_node_status(server->wal_node, &status);
    *ret = snapshots_as_saves(server, &status);
    if (dumps != NULL) dumps->status(server, ret);
}

static void redis_stats(struct statistics_reader *f, const struct wal_node_status *s,
                        const struct wal_stats *wal)
{
    bool persistent = f->server->wal_node != NULL,
         loading = persistent && s->phase < WAL_NODE_READY;
    struct dump_status saves = snapshots_as_saves(f->server, s);

    if (!f->describing && f->problem == NULL) wal_save_status(f->server, &saves);
    const char *outcome = saves.has_failed ? "err" : "ok";

    STATISTIC(f, "loading", loading);
    statistics_zeros(f, "async_loading");
    if (loading) loading_stats(f, s);
    STATISTIC(f, "rdb_changes_since_last_save", saves.n_changes);
    STATISTIC(f, "rdb_bgsave_in_progress", saves.is_running);
    STATISTIC(f, "rdb_last_save_time", saves.saved_ms / 1000);
    statistics_line(f, "rdb_last_bgsave_status:%s", outcome);
    STATISTIC(f, "rdb_last_bgsave_time_sec", saves.took_s);
    STATISTIC(f, "rdb_current_bgsave_time_sec", saves.running_s);
    STATISTIC(f, "rdb_saves", saves.n_saves);
    STATISTIC(f, "rdb_last_cow_size", s->snapshot_memory_max_bytes);
    statistics_zeros(f, "rdb_last_load_keys_expired");
    STATISTIC(f, "aof_enabled", persistent);
    STATISTIC(f, "aof_rewrite_in_progress", saves.is_running || s->snapshot_running);
    statistics_zeros(f, "aof_rewrite_scheduled");
    STATISTIC(f, "aof_last_rewrite_time_sec", saves.took_s);
    STATISTIC(f, "aof_current_rewrite_time_sec", saves.running_s);
    statistics_line(f, "aof_last_bgrewrite_status:%s", outcome);
    statistics_line(f, "aof_last_write_status:%s",
                    !persistent || loading || s->accepts_writes ? "ok" : "err");
    STATISTIC(f, "aof_last_cow_size", s->snapshot_memory_max_bytes);
    statistics_zeros(f, "module_fork_in_progress");
    if (wal == NULL) return;
    STATISTIC(f, "aof_current_size", LOAD_RELAXED(wal->disk_bytes));
    STATISTIC(f, "aof_base_size", s->snapshot_last_bytes);
    STATISTIC(f, "aof_buffer_length", s->in_flight_bytes);
    statistics_zeros(f, "aof_pending_rewrite aof_pending_bio_fsync aof_delayed_fsync");
}

/* ---- LoomCache fields ------------------------------------------------------------------------ */

static void report_disk_fault(struct statistics_reader *f, const struct wal_node_status *s)
{
    static const char *const states[] = {"ok", "full", "stalled", "lost"};
    static const enum health_problem problems[] = {[DISK_FAULT_FULL] = PROBLEM_DISK_FULL,
                                                   [DISK_FAULT_STALLED] = PROBLEM_DISK_STALLED,
                                                   [DISK_FAULT_LOST] = PROBLEM_WAL_LOST};
    bool is_stalled = s->disk_fault == DISK_FAULT_STALLED;

    statistics_line(f, "disk_state:%s", states[s->disk_fault]);
    STATISTIC(
        f, NULL, s->disk_fault == DISK_FAULT_FULL,
        GAUGE("loomcache_disk_full",
              "1 while the disk of the data directory has no space for the WAL, otherwise 0."));
    STATISTIC(f, NULL, is_stalled,
              GAUGE("loomcache_disk_stalled",
                    "1 while a disk operation of the WAL has been running for "
                    "longer than persistence.stall_timeout, otherwise 0."));
    STATISTIC(f, "disk_stalls",
              f->describing ? 0 : LOAD_RELAXED(wal_plugin_of(f->server)->disk_monitor.n_stalls),
              COUNTER("loomcache_disk_stalls_total",
                      "Times that the disk of the data directory has stalled."));
    if (s->disk_fault != DISK_FAULT_NONE)
        statistics_problem(f, problems[s->disk_fault], "%s",
                           *s->refusal ? s->refusal : "writes are refused: the disk is full");
}

static void report_wal_stats(struct statistics_reader *f, const struct wal_node_status *s,
                             const struct wal_stats *wal)
{
    static const char *const syncs[] = {"always", "interval", "never"};
    static const uint64_t sync_ns[STATISTIC_BOUNDS] = {5e4, 1e5, 25e4, 5e5, 1e6,  25e5,
                                                       5e6, 1e7, 25e6, 1e8, 25e7, 1e9};
    static const uint64_t batches[STATISTIC_BOUNDS] = {1,  2,   4,   8,   16,   32,
                                                       64, 128, 256, 512, 1024, 4096};

    statistics_line(f, "wal_sync:%s", syncs[wal_sync_policy(f->server)]);
    STATISTIC(f, "wal_accepts_writes", s->accepts_writes, .no_sample = wal == NULL,
              GAUGE("loomcache_wal_accepts_writes",
                    "1 if the WAL accepts writes, 0 while it refuses them because the "
                    "disk is full or stalled."));
    if (!s->accepts_writes && *s->refusal) statistics_line(f, "wal_refusal:%s", s->refusal);
    report_disk_fault(f, s);
    /* A health check does not need the remaining fields. */
    if (wal == NULL || f->problem != NULL) return;
    STATISTIC(f, "wal_bytes", LOAD_RELAXED(wal->bytes),
              COUNTER("loomcache_wal_bytes_total", "Bytes appended to the write-ahead log (WAL)."));
    STATISTIC(f, "wal_frames", LOAD_RELAXED(wal->frames));
    STATISTIC(f, "wal_disk_bytes", LOAD_RELAXED(wal->disk_bytes),
              GAUGE("loomcache_wal_disk_bytes", "Total size of the WAL segment files."));
    STATISTIC(f, "wal_segments", LOAD_RELAXED(wal->segments));
    STATISTIC(f, "wal_fsyncs", LOAD_RELAXED(wal->syncs));
    STATISTIC(f, NULL, 0, .histogram = &wal->sync_ns, .bounds = sync_ns, .unit = STATISTIC_NS,
              HISTOGRAM("loomcache_wal_fsync_seconds", "Duration of each fsync of the WAL."));
    statistics_line(f, "wal_fsync_p50_usec:%.3f", histogram_quantile(&wal->sync_ns, 0.5) / 1e3);
    statistics_line(f, "wal_fsync_p99_usec:%.3f", histogram_quantile(&wal->sync_ns, 0.99) / 1e3);
    statistics_line(f, "wal_fsync_p99.9_usec:%.3f", histogram_quantile(&wal->sync_ns, 0.999) / 1e3);
    statistics_line(f, "wal_fsync_max_usec:%.3f", LOAD_RELAXED(wal->sync_max_ns) / 1e3);
    STATISTIC(f, NULL, 0, .histogram = &wal->batch_frames, .bounds = batches,
              HISTOGRAM("loomcache_wal_batch_entries", "Number of WAL entries per fsync."));
    STATISTIC(f, "wal_batch_entries_p50", histogram_quantile(&wal->batch_frames, 0.5));
    STATISTIC(f, "wal_batch_entries_p99", histogram_quantile(&wal->batch_frames, 0.99));
}

static void report_snapshot_stats(struct statistics_reader *f, const struct wal_node_status *s)
{
    uint64_t now_ms = clock_unix_ms(), at_ms = s->snapshot_last_ms;
    bool none = at_ms == 0;
    uint64_t backup_ms = LOAD_RELAXED(wal_plugin_of(f->server)->backups.succeeded_ms);

    STATISTIC(f, "backup_last_success_ms", backup_ms, .unit = STATISTIC_MS,
              GAUGE("loomcache_backup_last_success_timestamp_seconds",
                    "Unix time of the last complete backup through this node, or 0."));
    STATISTIC(f, "snapshot_in_progress", s->snapshot_running);
    STATISTIC(f, "snapshot_percent", s->snapshot_percent);
    STATISTIC(f, "snapshot_last_time_ms", at_ms);
    STATISTIC(f, NULL, now_ms > at_ms ? now_ms - at_ms : 0, .unit = STATISTIC_MS, .no_sample = none,
              GAUGE("loomcache_snapshot_age_seconds", "Time since the last successful snapshot."));
    STATISTIC(f, "snapshot_last_duration_ms", s->snapshot_last_took_ms, .unit = STATISTIC_MS,
              .no_sample = none,
              GAUGE("loomcache_snapshot_duration_seconds", "Duration of the last snapshot."));
    STATISTIC(f, "snapshot_last_bytes", s->snapshot_last_bytes, .no_sample = none,
              GAUGE("loomcache_snapshot_bytes", "Size of the last snapshot."));
    STATISTIC(f, "snapshot_last_records", s->snapshot_last_records);
    statistics_line(f, "snapshot_last_lock_max_usec:%.3f", s->snapshot_lock_max_ns / 1e3);
    statistics_line(f, "snapshot_last_lock_max_cpu_usec:%.3f", s->snapshot_lock_max_cpu_ns / 1e3);
    statistics_line(f, "snapshot_last_cut_usec:%.3f", s->snapshot_cut_ns / 1e3);
    statistics_line(f, "snapshot_last_cut_cpu_usec:%.3f", s->snapshot_cut_cpu_ns / 1e3);
    STATISTIC(f, "snapshot_interval_bytes", s->snapshot_interval_bytes,
              GAUGE("loomcache_snapshot_interval_bytes",
                    "Growth of the WAL after which a snapshot is due."));
    STATISTIC(
        f, "snapshot_write_waits", s->snapshot_waits,
        COUNTER(
            "loomcache_snapshot_write_waits_total",
            "Checks that found writes waiting for a snapshot, because the WAL was at its bound."));
    STATISTIC(f, NULL, s->snapshots, COUNTER("loomcache_snapshots_total", "Snapshots completed."));
    STATISTIC(f, "snapshot_failures", s->snapshot_failures,
              COUNTER("loomcache_snapshot_failures_total", "Snapshots that failed."));
}

static void report_batch_stats(struct statistics_reader *f, const struct wal_node_status *s)
{
    STATISTIC(f, "rolled_back_batches", s->n_undone,
              COUNTER("loomcache_rolled_back_batches_total",
                      "Batches of uncommitted writes that were rolled back, after a change of "
                      "leader or for a snapshot."));
    STATISTIC(
        f, "reads_waited_for_commit", s->n_waiting_reads,
        COUNTER("loomcache_reads_waited_for_commit_total",
                "Reads that saw an uncommitted write, and whose reply waited for its commit."));
}

static void report_group_stats(struct statistics_reader *f, const struct wal_node_status *status)
{
    STATISTICS_EACH (f, i, status->n_groups) {
        uint32_t id = i + (i >= status->n_initial_groups); /* See state/group_map.h. */
        struct wal_node_group_status group = {0};
        char number[12];

        if (!f->describing) wal_node_group_status(f->server->wal_node, id, &group);
        snprintf(number, sizeof number, "%u", id);
        STATISTIC(f, NULL, group.term, LABELS("group", number),
                  GAUGE("loomcache_raft_term", "Current term of each Raft group."));
        STATISTIC(f, NULL, group.commit, LABELS("group", number),
                  GAUGE("loomcache_raft_commit_index",
                        "Index of the last committed log entry of each Raft group."));
    }
}

static void report_persistence_stats(struct statistics_reader *f)
{
    static const struct wal_stats blank_stats;
    const struct wal_node *wal_node = f->server->wal_node;
    const struct wal_stats *wal = f->describing ? &blank_stats : NULL;
    struct wal_node_status s = {0};

    if (wal_node != NULL) {
        wal_node_status(wal_node, &s);
        wal = wal_node_log_stats(wal_node);
    }
    bool ready = s.phase == WAL_NODE_READY;

    redis_stats(f, &s, wal);
    if (!statistics_if(f, wal_node != NULL)) return;
    if (s.phase <= WAL_NODE_READY) f->loaded_percent = (int)s.percent;
    statistics_line(f, "persistence_dir:%s", wal_data_dir(f->server));
    statistics_line(f, "persistence_phase:%s", recovery_phase_name(s.phase));
    report_wal_stats(f, &s, wal);
    report_snapshot_stats(f, &s);
    report_batch_stats(f, &s);
    STATISTIC(
        f, NULL, ready ? 1 : s.percent / 100.0,
        GAUGE("loomcache_recovery_progress_ratio",
              "Fraction of the data that recovery has loaded from disk. 1 means that recovery is "
              "complete."));
    STATISTIC(f, "recovery_ms", s.recovery_ms, .unit = STATISTIC_MS, .no_sample = !ready,
              GAUGE("loomcache_recovery_seconds", "Duration of the recovery at the last start."));
    STATISTIC(f, "recovery_replayed_entries", s.replayed_entries);
    STATISTIC(f, "recovery_torn_bytes", s.torn_bytes);
    STATISTIC(f, "recovery_quarantined_files", s.quarantined);
    STATISTIC(f, "raft_groups", s.n_groups);
    if (f->metric != NULL && statistics_if(f, ready)) report_group_stats(f, &s);
}

const struct statistics_source wal_statistics[] = {
    {STATISTICS_PERSISTENCE, .report = report_persistence_stats, .health = true},
    {0},
};
