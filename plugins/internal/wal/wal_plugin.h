/* This header declares the state and the functions that the files of the wal plugin share. On an
 * in-memory node server->wal_node is NULL, and the plugin only reports that persistence is off.
 *
 * Thread: the control thread, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_WAL_WAL_PLUGIN_H
#define PLUGINS_INTERNAL_WAL_WAL_PLUGIN_H

#include "core/server/module.h"
#include "plugins/internal/doctor/api.h"
#include "plugins/internal/wal/cmd_backup.h"
#include "plugins/internal/wal/dump_api.h"
#include "plugins/internal/wal/options.h"
#include "plugins/internal/wal/wal_node.h"

struct recovery {
    struct server *server; /* NULL if recovery was never started. */
    uv_async_t ended;      /* The recovery thread signals this handle when it has finished. */
    uv_timer_t progress;
    pthread_t thread;
    bool running;                   /* True until the recovery thread has been joined. */
    uint64_t seen_entries, seen_ns; /* Entry count and time of the last progress report. */
    /* Progress at the last report, and the number of reports since it last changed (atomic). */
    uint64_t seen_bytes, n_idle_reports;
    uint64_t n_evictions; /* The store's count of evictions when recovery ended. */
    int rc; /* Result of recovery. The recovery thread owns rc and error until it is joined. */
    struct error error;
};

struct disk_monitor {
    uv_timer_t timer; /* Its data is NULL unless the timer is open. */
    uint64_t next_probe_ms;
    bool is_stalled;
    bool is_protection_saved; /* True if the file `restored` exists. */
    uint64_t n_stalls;        /* Atomic. */
};

struct lending { /* The progress of a dump that has the store's checkpoint (dump_read.c). */
    pthread_mutex_t lock;   /* It keeps the checkpoint from ending while a tick makes it fail. */
    uint64_t stepped_ms;    /* The atomic time of the last step, or 0 if there is no such dump. */
    uint64_t unhindered_ms; /* The last tick at which writes did not wait. */
};

struct checked_snapshot { /* The newest snapshot as the doctor first saw it (health_checks.c). */
    uint64_t sequence, stamp;
    struct snapshot_found found; /* found.memory is NULL if there is none. */
};

struct scrub_round { /* The doctor's reading of the WAL (health_checks.c). */
    uint64_t position, end;
    uint64_t next_ms;  /* The next round begins then, by clock_boot_ms(), or on request. */
    bool is_requested; /* True while LOOM.DOCTOR waits for the end. */
    bool is_wanted;    /* True if LOOM.DOCTOR has come after the beginning. */
    bool has_failed;
};

struct wal_plugin { /* This is the state of the wal plugin. */
    struct recovery recovery;
    struct disk_monitor disk_monitor;
    struct backups backups;
    struct lending lending;
    struct checked_snapshot checked_snapshot;
    struct scrub_round scrub;
    uint32_t seen_state_files; /* A bit for each enum state_file that the doctor has seen. */
    int64_t saved_skew_s;      /* The skew that the file `clock` had at the start. */
    uint32_t sync;             /* Atomic copy of the setting persistence.sync. */
};

extern const struct module wal_module;
extern const struct request_ops wal_request_ops;
extern const struct statistics_source wal_statistics[];
extern const struct doctor_check wal_checks[];
extern const struct checkpoint_service dump_checkpoints;
extern const struct command_filter dump_filter;
extern const struct command command_defs_persistence[], cmd_defs_backup[];

static inline struct wal_plugin *wal_plugin_of(const struct server *server)
{
    return module_state(server, &wal_module);
}

/* recovery_begin() starts a thread that loads the snapshot and replays the WAL. The progress is
 * logged once per second. When the thread has finished, server_loaded() is called. */
int recovery_begin(struct server *server, struct error *error);
/* recovery_cancel() makes a running recovery stop soon. recovery_close() also waits for the thread
 * to end. */
void recovery_cancel(struct server *server);
void recovery_close(struct server *server);
/* recovery_is_stuck() returns true if recovery has made no progress for five minutes, although the
 * disk responds.
 * Thread: any. */
bool recovery_is_stuck(const struct server *server);
/* recovery_phase_name() returns a readable name such as "opening" or "loading a snapshot".
 * Thread: any. */
const char *recovery_phase_name(enum wal_node_phase phase);

/* disk_monitor_start() starts to watch the disk of server->wal_node. disk_monitor_stop() may be
 * called even if the monitor was never started. */
void disk_monitor_start(struct server *server);
void disk_monitor_stop(struct server *server);
/* disk_monitor_load_protection() returns true if the data directory has the file `restored`. The
 * monitor keeps that file for as long as restored keys are protected (core/store/restore.h). */
bool disk_monitor_load_protection(struct server *server);

/* wal_save_status() describes the node's dumps, or its snapshots if it writes no dumps.
 * Thread: any. */
void wal_save_status(struct server *server, struct dump_status *ret);
/* dump_read_tick() makes a dump fail if it has made writes wait for too long. */
void dump_read_tick(struct server *server, uint64_t every_ms);

/* inspection_run() implements request_ops.inspect(). */
void inspection_run(void *loop, struct call *call);

static inline const char *wal_data_dir(const struct server *server)
{
    return wal_config(server->config)->persistence.dir;
}
/* wal_why_off() explains why a node without persistence writes no files. */
static inline const char *wal_why_off(const struct server *server)
{
    return server->cluster != NULL ? "cache mode keeps keys in memory only. Use loomctl export"
                                   : "persistence is off. Set server.persistence_enabled = true";
}
/* wal_reconfigure() applies the settings that CONFIG SET can change. During recovery it only
 * records the sync policy, and it is called again afterward.
 * Thread: any, with the configuration lock held. */
void wal_reconfigure(struct server *server);
/* wal_sync_policy() returns the current value of persistence.sync. It does not take the
 * configuration lock. That could deadlock inside EXEC, which holds partition locks that CONFIG SET
 * may be waiting for while it holds the configuration lock.
 * Thread: any. */
enum wal_sync wal_sync_policy(const struct server *server);

#endif
