/* This file has the thread that writes dumps, and decides when one is due (see rdb.h). */
#include <inttypes.h>
#include <sys/param.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/server/loop.h"
#include "plugins/internal/rdb/rdb.h"

#define CHECK_MS 250
#define STAMP_DELAY_MS 2000u
#define RETRY_MS 5000u /* The first delay is that of Redis. It doubles with each failure. */
#define RETRY_MAX_MS 300000u
/* Without any rules, a copy of the append-only file would be as old as the last stop. */
#define AOF_RULES "3600 1 300 100 60 10000"

/* ---- the rules ------------------------------------------------------------------------------- */

struct rules {
    char save[OPTION_TEXT_MAX];
    bool appendonly;
};

static void read_rules(struct rdb *rdb, struct rules *ret)
{
    struct config *config = rdb->server->config;

    config_lock(config);
    const char *save = config_find(config, "launcher.save")->value.as.text;

    ret->appendonly = config_find(config, "launcher.appendonly")->value.as.boolean;
    snprintf(ret->save, sizeof ret->save, "%s",
             *save == '\0' && ret->appendonly ? AOF_RULES : save);
    config_unlock(config);
}

bool saver_has_rules(struct rdb *rdb)
{
    struct rules rules;

    read_rules(rdb, &rules);
    return *rules.save != '\0';
}

/* count_changes() returns the number of write commands since the last dump. It derives that from
 * the statistics of the commands, so that a write pays nothing for it. It needs rdb->lock. */
static uint64_t count_changes(struct rdb *rdb)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < command_stats_count(); i++)
        for (uint32_t k = 0;
             (command_stats_at(i)->flags & COMMAND_WRITE) && k < rdb->server->n_loops; k++)
            sum += LOAD_RELAXED(rdb->server->loops[k]->executor.stats[i].calls);
    /* CONFIG RESETSTAT may have cleared writes that were not counted yet. */
    rdb->n_writes += sum >= rdb->n_counted ? sum - rdb->n_counted : sum + 1;
    rdb->n_counted = sum;
    return rdb->n_writes - rdb->n_saved_writes;
}

/* is_due() needs rdb->lock. */
static bool is_due(struct rdb *rdb, const struct rules *rules)
{
    uint64_t now_ms = clock_boot_ms(), n_changes = count_changes(rdb);

    if (now_ms < rdb->retry_at_ms || LOAD_RELAXED(rdb->server->stopping)) return false;
    for (struct loom_slice rest = slice_of_text(rules->save); rest.len > 0;) {
        uint64_t seconds = 0, n = 0;

        bytes_to_u64(slice_cut(&rest, ' '), &seconds);
        bytes_to_u64(slice_cut(&rest, ' '), &n);
        if ((now_ms - rdb->saved_at_ms) / 1000 >= MAX(seconds, 1) && n_changes >= n) return true;
    }
    return false;
}

/* ---- jobs ------------------------------------------------------------------------------------ */

/* add_request() needs rdb->lock. */
static struct rdb_job *add_request(struct rdb *rdb, uint32_t purposes)
{
    if (rdb->next == NULL && (rdb->next = mem_zalloc(MEM_OTHER, sizeof *rdb->next)) != NULL)
        *rdb->next = (struct rdb_job){.refs = 1, .fd = -1, .active_ms = clock_boot_ms()};
    if (rdb->next != NULL) rdb->next->purposes |= purposes;
    return rdb->next;
}

struct rdb_job *saver_request(struct rdb *rdb, uint32_t purposes)
{
    pthread_mutex_lock(&rdb->lock);
    struct rdb_job *job = add_request(rdb, purposes);

    if (job != NULL) __atomic_fetch_add(&job->refs, 1, __ATOMIC_RELAXED);
    if (job != NULL && (purposes & RDB_FINAL)) STORE_RELAXED(job->is_canceled, false);
    pthread_cond_signal(&rdb->changed);
    pthread_mutex_unlock(&rdb->lock);
    return job;
}

void saver_release(struct rdb_job *job)
{
    if (job == NULL || __atomic_sub_fetch(&job->refs, 1, __ATOMIC_ACQ_REL) > 0) return;
    if (job->fd >= 0) close(job->fd);
    mem_free(MEM_OTHER, job);
}

void saver_cancel(struct rdb *rdb)
{
    pthread_mutex_lock(&rdb->lock);
    if (rdb->running != NULL) STORE_RELAXED(rdb->running->is_canceled, true);
    if (rdb->next != NULL) STORE_RELAXED(rdb->next->is_canceled, true);
    pthread_mutex_unlock(&rdb->lock);
}

static void log_result(const struct rdb *rdb, const struct rdb_job *job, uint64_t took_ms)
{
    int rc = job->error.code;

    if (rc == LOOM_E_CANCELLED) LOG_INFO("rdb", "dump canceled: %s", job->error.text);
    else if (rc != 0) LOG_ERROR("rdb", "dump failed: %s", job->error.text);
    if (rc != 0) return;
    if (job->own_values.n > 0)
        LOG_WARN("rdb", RDB_OWN_VALUES, job->own_values.n, job->own_values.first);
    if (job->module_values.n > 0)
        LOG_INFO("rdb", RDB_MODULE_VALUES, job->module_values.n, job->module_values.first);
    /* Scripts wait for the first words, which are those of Redis. */
    LOG_INFO("rdb",
             "%s: %s has %" PRIu64 " keys in %" PRIu64 " bytes, RDB version %u, %" PRIu64 " ms",
             job->purposes & RDB_PUBLISH ? "DB saved on disk" : "dump complete",
             job->purposes & RDB_PUBLISH ? rdb->names.dbfilename : "the download", job->n_keys,
             job->bytes, job->version, took_ms);
}

/* record_result() needs rdb->lock. n_writes is the count from before the dump. */
static void record_result(struct rdb *rdb, const struct rdb_job *job, uint64_t n_writes)
{
    uint64_t now_ms = clock_boot_ms();
    int rc = job->error.code;

    if (!(job->purposes & RDB_PUBLISH) || rc == LOOM_E_CANCELLED) return;
    rdb->failure = job->error;
    rdb->retry_ms = rc == 0 ? 0 : MIN(MAX(2 * rdb->retry_ms, RETRY_MS), RETRY_MAX_MS);
    rdb->retry_at_ms = now_ms + rdb->retry_ms;
    rdb->status.has_failed = rc != 0;
    rdb->status.took_s = (int64_t)(now_ms - rdb->began_ms) / 1000;
    if (rc != 0) return;
    rdb->status.n_saves++;
    rdb->status.saved_ms = clock_unix_ms();
    rdb->saved_at_ms = now_ms;
    rdb->n_saved_writes = n_writes;
    rdb->own_values = job->own_values;
    rdb->module_values = job->module_values;
}

/* run_next() needs rdb->lock, and releases it while it writes. */
static void run_next(struct rdb *rdb)
{
    struct rdb_job *job = rdb->running = rdb->next;
    uint64_t began_ms = rdb->began_ms = clock_boot_ms();
    struct rules rules;

    rdb->next = NULL;
    count_changes(rdb);
    uint64_t n_writes = rdb->n_writes;

    pthread_mutex_unlock(&rdb->lock);
    read_rules(rdb, &rules);
    if (publish_begin(rdb, job) == 0 && encode_dump(rdb, job) == 0 && (job->purposes & RDB_PUBLISH))
        publish_commit(rdb, job, rules.appendonly || (job->purposes & RDB_AS_AOF));
    publish_clean(rdb);
    if (job->purposes & RDB_SEND) rdb->stamp_at_ms = clock_boot_ms() + STAMP_DELAY_MS;
    if (job->fd >= 0 && !(job->is_written && (job->purposes & RDB_SEND))) {
        close(job->fd);
        job->fd = -1;
    }
    log_result(rdb, job, clock_boot_ms() - began_ms);
    pthread_mutex_lock(&rdb->lock);
    record_result(rdb, job, n_writes);
    rdb->running = NULL;
    __atomic_store_n(&job->is_done, true, __ATOMIC_RELEASE);
    saver_release(job);
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* redis-cli --rdb may write its download to dbfilename, which must not look like a restore. */
static void stamp_after_downloads(struct rdb *rdb, bool is_closing)
{
    if (rdb->stamp_at_ms == 0) return;
    if (LOAD_RELAXED(rdb->n_downloads) > 0) rdb->stamp_at_ms = clock_boot_ms() + STAMP_DELAY_MS;
    if (!is_closing && clock_boot_ms() < rdb->stamp_at_ms) return;
    rdb->stamp_at_ms = 0;
    publish_stamp(rdb, false);
}

static void *saver_main(void *arg)
{
    struct rdb *rdb = arg;
    struct rules rules;

    pthread_setname_np(pthread_self(), "dump");
    for (bool is_closing = false; !is_closing;) {
        const struct timespec until = deadline_after_ms(CLOCK_MONOTONIC, CHECK_MS);

        read_rules(rdb, &rules);
        pthread_mutex_lock(&rdb->lock);
        if (is_due(rdb, &rules)) add_request(rdb, RDB_PUBLISH);
        is_closing = rdb->is_closing;
        if (!is_closing && rdb->next != NULL) run_next(rdb);
        else if (!is_closing)
            pthread_cond_clockwait(&rdb->changed, &rdb->lock, CLOCK_MONOTONIC, &until);
        pthread_mutex_unlock(&rdb->lock);
        stamp_after_downloads(rdb, is_closing);
    }
    return NULL;
}

int saver_start(struct rdb *rdb, uint64_t n_unsaved, struct error *error)
{
    pthread_mutex_lock(&rdb->lock);
    rdb->n_writes += n_unsaved;
    rdb->saved_at_ms = clock_boot_ms();
    pthread_mutex_unlock(&rdb->lock);
    if (pthread_create(&rdb->thread, NULL, saver_main, rdb) == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot start the thread for dumps");
}

void saver_stop(struct rdb *rdb)
{
    saver_cancel(rdb);
    pthread_mutex_lock(&rdb->lock);
    rdb->is_closing = true;
    pthread_cond_signal(&rdb->changed);
    pthread_mutex_unlock(&rdb->lock);
    pthread_join(rdb->thread, NULL);
}

void saver_status(struct server *server, struct dump_status *ret)
{
    struct rdb *rdb = rdb_of(server);

    pthread_mutex_lock(&rdb->lock);
    *ret = rdb->status;
    ret->n_changes = count_changes(rdb);
    ret->is_running = rdb->running != NULL || rdb->next != NULL;
    ret->running_s = rdb->running != NULL ? (int64_t)(clock_boot_ms() - rdb->began_ms) / 1000
                     : ret->is_running    ? 0
                                          : -1;
    pthread_mutex_unlock(&rdb->lock);
}
