/* durable.h - what the files of this module share.  On a volatile node server->replica is NULL,
 * and the module only answers that it is off.  Thread: [control], but for what is marked. */
#ifndef PLUGINS_WAL_DURABLE_H
#define PLUGINS_WAL_DURABLE_H

#include "core/server/module.h"
#include "plugins/wal/cmd_backup.h"
#include "plugins/wal/options.h"
#include "plugins/wal/replica/replica.h"

struct recovery {
    struct server *server; /* NULL: never begun */
    uv_async_t ended;      /* from the recovery thread */
    uv_timer_t progress;
    pthread_t thread;
    bool running;                   /* the thread has not been joined */
    uint64_t seen_entries, seen_ns; /* when progress was said last */
    int rc;                         /* the thread's, until it is joined */
    struct error error;
};

struct durable { /* the module's state */
    struct recovery recovery;
    struct backups backups;
    uint32_t sync; /* atomic: persistence.sync */
};

extern const struct module wal_module;
extern const struct request_log durable_log;
extern const struct fact_source durable_facts[];
extern const struct command command_rows_persistence[], cmd_rows_backup[];

static inline struct durable *durable_of(const struct server *server)
{
    return module_state(server, &wal_module);
}

/* recovery_begin - bring the data back on a thread of its own, saying once a second how far it is;
 * then server_loaded(). */
int recovery_begin(struct server *server, struct error *error);
/* recovery_cancel - have it end soon.  recovery_close - and wait for that. */
void recovery_cancel(struct server *server);
void recovery_close(struct server *server);
/* recovery_phase_name - "opening", "loading a snapshot" ..., for people.  [any-thread] */
const char *recovery_phase_name(enum replica_phase phase);

static inline const char *durable_dir(const struct server *server)
{
    return durable_config(server->config)->persistence.dir;
}
/* durable_reconfigure - hand the live settings to the log; before the data are there that is left
 * for later.  [any-thread] with the configuration's lock held */
void durable_reconfigure(struct server *server);
/* durable_sync - persistence.sync as it is now.  Without the configuration's lock: inside EXEC
 * partitions are held, for which CONFIG SET may be waiting with that lock.  [any-thread] */
enum log_sync durable_sync(const struct server *server);

#endif
