/* This header connects the files of the rdb plugin, which README.md describes. */
#ifndef PLUGINS_INTERNAL_RDB_RDB_H
#define PLUGINS_INTERNAL_RDB_RDB_H

#include "core/server/module.h"
#include "plugins/internal/common/redis_files.h"
#include "plugins/internal/wal/dump_api.h"

enum rdb_purpose {
    RDB_PUBLISH = 1, /* The file becomes dbfilename. */
    RDB_AS_AOF = 2,  /* It also becomes appendfilename, even with appendonly no. */
    RDB_SEND = 4,    /* Clients download it. */
    RDB_FINAL = 8    /* No write follows it. */
};

/* The values of a dump that Redis cannot load, or only with a module. The text names the first. */
struct rdb_named_values {
    uint64_t n;
    char first[200];
};
#define RDB_MODULE_VALUES                                                                          \
    "dump needs a module: Redis and Valkey can load it only with the module for %" PRIu64          \
    " values, "                                                                                    \
    "such as the %s"
#define RDB_OWN_VALUES                                                                             \
    "dump not portable: only LoomCache can load it, because %" PRIu64 " values have no Redis "     \
    "encoding, such as the %s. Delete them before you return to Redis"

/* A job is one dump. Only the saver's thread writes to it, until it sets is_done. */
struct rdb_job {
    uint32_t refs, purposes;
    bool has_begun, is_done, is_canceled; /* These and the next two members are atomic. */
    uint32_t percent;
    uint64_t active_ms; /* The time of the last progress, by clock_boot_ms(). */
    int fd;             /* The file, which stays open for RDB_SEND, or -1. */
    uint64_t n_keys, bytes;
    uint64_t freed_bytes; /* The size of the dump that this one replaces. */
    bool is_written;      /* True if the file is complete, even if publishing it has failed. */
    unsigned version;
    struct rdb_named_values own_values, module_values;
    struct error error;
};

struct rdb {
    bool is_used, is_serving;
    struct server *server;
    const struct checkpoint_service *checkpoints;
    struct redis_names names;
    const char *format; /* "redis" or "valkey" */
    pthread_t thread;
    uint64_t stamp_at_ms;  /* When that thread stamps a downloaded dump, or 0. */
    struct rdb_job *final; /* The control thread owns this and the next member. */
    uint64_t reported_ms;
    uint32_t n_downloads; /* This and the next member are atomic. */
    int stopper_fd;       /* The plaintext socket of a client that has sent SHUTDOWN, or -1. */

    pthread_mutex_t lock; /* It protects the remaining members. */
    pthread_cond_t changed;
    bool is_closing;
    struct rdb_job *running, *next;
    struct dump_status status;
    uint64_t n_counted, n_writes; /* The last sum of the commands' counters, and their growth. */
    uint64_t n_saved_writes;      /* The value of n_writes before the last dump. */
    uint64_t began_ms, saved_at_ms, retry_at_ms, retry_ms; /* These use clock_boot_ms(). */
    struct error failure;                                  /* The error of the last dump. */
    struct rdb_named_values own_values, module_values;     /* Those of the last successful dump. */
};

extern const struct module rdb_module;
extern const struct command rdb_commands[];

static inline struct rdb *rdb_of(const struct server *server)
{
    return module_state(server, &rdb_module);
}

/* ---- saver.c [any-thread] -------------------------------------------------------------------- */

/* saver_start() starts the thread. `n_unsaved` counts the writes that the files of Redis lack.
 * saver_stop() waits for its end. [control] */
int saver_start(struct rdb *rdb, uint64_t n_unsaved, struct error *error);
void saver_stop(struct rdb *rdb);
/* saver_request() returns a reference to a dump that has not begun yet, or NULL if memory is
 * lacking. saver_release() drops the reference. */
struct rdb_job *saver_request(struct rdb *rdb, uint32_t purposes);
void saver_release(struct rdb_job *job);
/* saver_cancel() makes the running and the requested dump fail soon. */
void saver_cancel(struct rdb *rdb);
void saver_status(struct server *server, struct dump_status *ret);
/* saver_has_rules() returns true if `save` or `appendonly` asks for current files. It takes the
 * configuration's lock. */
bool saver_has_rules(struct rdb *rdb);

static inline bool saver_is_done(const struct rdb_job *job)
{
    return __atomic_load_n(&job->is_done, __ATOMIC_ACQUIRE);
}

/* ---- encode.c, publish.c [the saver's thread] ------------------------------------------------ */

/* encode_dump() writes all data to job->fd, and syncs it. A failure sets job->error. */
int encode_dump(struct rdb *rdb, struct rdb_job *job);
/* encode_check_space() fails if writing `bytes` more would take space that the WAL needs. */
int encode_check_space(struct rdb *rdb, const struct rdb_job *job, uint64_t bytes,
                       struct error *error);

/* publish_begin() creates the temporary file as job->fd. publish_commit() gives it its names.
 * publish_clean() removes the temporary names, and may also be called at the start. */
int publish_begin(struct rdb *rdb, struct rdb_job *job);
int publish_commit(struct rdb *rdb, struct rdb_job *job, bool as_aof);
void publish_clean(const struct rdb *rdb);
/* publish_stamp() stamps the files of Redis that have no stamp (redis_files.h), or all of them. The
 * control thread may call it before the saver starts. A failure is only logged. */
void publish_stamp(const struct rdb *rdb, bool renews_all);

/* ---- commands.c ------------------------------------------------------------------------------ */

void rdb_run_save(struct call *call, enum dump_command command);
bool rdb_run_shutdown(struct call *call, int32_t save, bool is_forced);
#define RDB_SHUTDOWN_FAILED "ERR Errors trying to SHUTDOWN. Check logs."

#endif
