/* info_persistence.c - the section of INFO about the disk: Redis' names, since tools parse them,
 * then our own.  A log stands in for Redis' append-only file, a snapshot for its RDB file. */
#include <inttypes.h>

#include "core/base/clock.h"
#include "modules/durable/durability.h"
#include "modules/durable/options.h"
#include "modules/observe/info.h"

/* The picture of a node, and of its log when there is one. */
struct picture {
    struct replica_status status;
    const struct log_stats *log; /* NULL: not yet */
    bool durable, loading;
};

static void add_count(struct text *out, const char *name, uint64_t value)
{
    text_add(out, "%s:%" PRIu64 "\r\n", name, value);
}

/* -1: there was none, as Redis says it. */
static void add_seconds(struct text *out, const char *name, bool known, uint64_t ms)
{
    if (known) text_add(out, "%s:%" PRIu64 "\r\n", name, ms / 1000);
    else text_add(out, "%s:-1\r\n", name);
}

static void add_usec(struct text *out, const char *name, uint64_t ns)
{
    text_add(out, "%s:%.3f\r\n", name, (double)ns / 1000);
}

static void take(const struct server *server, struct picture *ret)
{
    *ret = (struct picture){.durable = server->replica != NULL};
    ret->status.snapshot_last_ok = true;
    if (!ret->durable) return;
    replica_status(server->replica, &ret->status);
    ret->log = replica_log_stats(server->replica);
    ret->loading = ret->status.phase < REPLICA_READY;
    if (ret->status.snapshots + ret->status.snapshot_failures == 0)
        ret->status.snapshot_last_ok = true;
}

static void add_loading(const struct picture *p, const struct info_view *view, struct text *out)
{
    const struct replica_status *s = &p->status;
    uint64_t now_s = view->now_us / 1000000, began_s = view->server->started_ms / 1000;
    uint64_t spent_s = now_s > began_s ? now_s - began_s : 0, left_bytes;

    if (!p->loading) return;
    left_bytes = s->all_bytes > s->done_bytes ? s->all_bytes - s->done_bytes : 0;
    add_count(out, "loading_start_time", began_s);
    add_count(out, "loading_total_bytes", s->all_bytes);
    add_count(out, "loading_loaded_bytes", s->done_bytes);
    text_add(out, "loading_loaded_perc:%u.00\r\n", s->percent);
    text_add(out, "loading_eta_seconds:%.0f\r\n",
             s->done_bytes == 0 ? 1.0
                                : (double)spent_s * (double)left_bytes / (double)s->done_bytes);
}

static void add_rdb(const struct picture *p, const struct info_view *view, struct text *out)
{
    const struct replica_status *s = &p->status;
    uint64_t last_ms = s->snapshot_last_ms ? s->snapshot_last_ms : view->server->started_ms;

    add_count(out, "rdb_changes_since_last_save", s->entries_since_snapshot);
    add_count(out, "rdb_bgsave_in_progress", s->snapshot_running);
    add_count(out, "rdb_last_save_time", last_ms / 1000);
    text_add(out, "rdb_last_bgsave_status:%s\r\n", s->snapshot_last_ok ? "ok" : "err");
    add_seconds(out, "rdb_last_bgsave_time_sec", s->snapshot_last_ms != 0,
                s->snapshot_last_took_ms);
    add_seconds(out, "rdb_current_bgsave_time_sec", s->snapshot_running, s->snapshot_running_ms);
    add_count(out, "rdb_saves", s->snapshots);
    add_count(out, "rdb_last_cow_size", s->snapshot_memory_max_bytes);
    add_count(out, "rdb_last_load_keys_expired", 0);
}

static void add_aof(const struct picture *p, struct text *out)
{
    const struct replica_status *s = &p->status;

    add_count(out, "aof_enabled", p->durable);
    text_add(out, "aof_rewrite_in_progress:%d\r\naof_rewrite_scheduled:0\r\n", s->snapshot_running);
    add_seconds(out, "aof_last_rewrite_time_sec", s->snapshot_last_ms != 0,
                s->snapshot_last_took_ms);
    add_seconds(out, "aof_current_rewrite_time_sec", s->snapshot_running, s->snapshot_running_ms);
    text_add(out, "aof_last_bgrewrite_status:%s\r\n", s->snapshot_last_ok ? "ok" : "err");
    text_add(out, "aof_last_write_status:%s\r\n",
             !p->durable || p->loading || s->accepts_writes ? "ok" : "err");
    add_count(out, "aof_last_cow_size", s->snapshot_memory_max_bytes);
    text_add(out, "module_fork_in_progress:0\r\n");
    if (p->log == NULL) return;
    add_count(out, "aof_current_size", METRIC_READ(p->log->disk_bytes));
    add_count(out, "aof_base_size", s->snapshot_last_bytes);
    add_count(out, "aof_buffer_length", s->in_flight_bytes);
    text_add(out, "aof_pending_rewrite:0\r\naof_pending_bio_fsync:0\r\naof_delayed_fsync:0\r\n");
}

/* ---- our own --------------------------------------------------------------------------------- */

static void add_log(const struct log_stats *log, struct text *out)
{
    if (log == NULL) return;
    add_count(out, "wal_bytes", METRIC_READ(log->bytes));
    add_count(out, "wal_frames", METRIC_READ(log->frames));
    add_count(out, "wal_disk_bytes", METRIC_READ(log->disk_bytes));
    add_count(out, "wal_segments", METRIC_READ(log->segments));
    add_count(out, "wal_fsyncs", METRIC_READ(log->syncs));
    add_usec(out, "wal_fsync_p50_usec", histogram_quantile(&log->sync_ns, 0.5));
    add_usec(out, "wal_fsync_p99_usec", histogram_quantile(&log->sync_ns, 0.99));
    add_usec(out, "wal_fsync_p99.9_usec", histogram_quantile(&log->sync_ns, 0.999));
    add_usec(out, "wal_fsync_max_usec", METRIC_READ(log->sync_max_ns));
    add_count(out, "wal_batch_entries_p50", histogram_quantile(&log->batch_frames, 0.5));
    add_count(out, "wal_batch_entries_p99", histogram_quantile(&log->batch_frames, 0.99));
}

static void add_snapshot(const struct replica_status *s, struct text *out)
{
    add_count(out, "snapshot_in_progress", s->snapshot_running);
    add_count(out, "snapshot_percent", s->snapshot_percent);
    add_count(out, "snapshot_last_time_ms", s->snapshot_last_ms);
    add_count(out, "snapshot_last_duration_ms", s->snapshot_last_took_ms);
    add_count(out, "snapshot_last_bytes", s->snapshot_last_bytes);
    add_count(out, "snapshot_last_records", s->snapshot_last_records);
    add_usec(out, "snapshot_last_lock_max_usec", s->snapshot_lock_max_ns);
    add_usec(out, "snapshot_last_lock_max_cpu_usec", s->snapshot_lock_max_cpu_ns);
    add_usec(out, "snapshot_last_cut_usec", s->snapshot_cut_ns);
    add_usec(out, "snapshot_last_cut_cpu_usec", s->snapshot_cut_cpu_ns);
    add_count(out, "snapshot_failures", s->snapshot_failures);
}

static void add_own(const struct picture *p, const struct info_view *view, struct text *out)
{
    static const char *const words[] = {"always", "interval", "never"};
    const struct replica_status *s = &p->status;
    struct config *config = view->server->config;
    uint32_t sync;

    if (!p->durable) return;
    config_lock(config);
    sync = durable_config(config)->persistence.sync;
    config_unlock(config);
    text_add(out, "persistence_dir:%s\r\n", durable_config(config)->persistence.dir);
    text_add(out, "persistence_phase:%s\r\n", durability_phase(s->phase));
    text_add(out, "wal_sync:%s\r\n", words[sync]);
    add_count(out, "wal_accepts_writes", s->accepts_writes);
    if (!s->accepts_writes && s->refusal[0] != '\0')
        text_add(out, "wal_refusal:%s\r\n", s->refusal);
    add_log(p->log, out);
    add_snapshot(s, out);
    text_add(out, "recovery_ms:%" PRIu64 "\r\nrecovery_replayed_entries:%" PRIu64 "\r\n",
             s->recovery_ms, s->replayed_entries);
    add_count(out, "recovery_torn_bytes", s->torn_bytes);
    add_count(out, "recovery_quarantined_files", s->quarantined);
    add_count(out, "raft_groups", s->n_groups);
}

void info_section_persistence(const struct info_view *view, struct text *out)
{
    struct picture picture;

    take(view->server, &picture);
    text_add(out, "loading:%d\r\nasync_loading:0\r\n", picture.loading);
    add_loading(&picture, view, out);
    add_rdb(&picture, view, out);
    add_aof(&picture, out);
    add_own(&picture, view, out);
}
