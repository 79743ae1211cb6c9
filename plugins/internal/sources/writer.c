/* This file passes pending writes to the database, and confirms them for write-through clients.
 * Each source has one thread for either purpose, so this node never stores a key twice at once. */
#include <stdlib.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/state.h"

#define LEADERSHIP_CHECK_MS 100u
#define COALESCE_MS 10u /* Write-behind pauses for this long after a batch that was not full. */
#define DEAD_LETTERS_MAX "10000"

/* read_pending() reads up to max_bytes of the committed pending write of each item. */
static void read_pending(struct worker_thread *worker, uint64_t max_bytes)
{
    ITEMS_EACH (item, worker) {
        item->argv[0] = slice_of_text("loom.pending");
        item->argv[1] = item->key;
        item->argv[2] = item_number(item, max_bytes);
        item->argc = 3;
    }
    worker_execute(worker, sources.state_db);
}

static bool item_pending_write(const struct work_item *item, struct pending_write *ret)
{
    return item->reply_type == '$' && pending_write_parse(item->reply, ret);
}

static struct loom_slice item_client_key(const struct work_item *item)
{
    return slice_of(item->key.data + STATE_HEAD_BYTES, item->key.len - STATE_HEAD_BYTES);
}

/* ---- storing --------------------------------------------------------------------------------- */

static void call_store(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t start_ns = clock_monotonic_ns();
    struct pending_write write;
    struct state_owner owner;

    ITEMS_EACH (item, worker) {
        if (!item_pending_write(item, &write) || !state_key_parse(item->key, STATE_PENDING, &owner))
            continue;
        item_set_row(item, owner.key, owner.prefix_bytes);
        item->row.value = write.value.data;
        item->row.value_bytes = write.value.len;
        item->row.version = write.version;
        if (write.value.data == NULL && !source->env.deletes)
            item_fail(item, ITEM_INVALID, "the options of the plugin no longer allow a deletion");
    }
    if (worker_call(worker, source->ops->store) != 0) SOURCE_COUNT(source, store_calls, 1);
    /* STORED may move the group's clock to the next millisecond, which must really have passed. */
    uint64_t took_us = (clock_monotonic_ns() - start_ns) / 1000;

    if (took_us < 1000) usleep((useconds_t)(1000 - took_us));
}

static void set_dead_letter_command(struct work_item *item)
{
    const struct source *source = item->worker->source;
    const char *const words[] = {"xadd",
                                 item->worker->layout->dead_letter,
                                 "MAXLEN",
                                 "~",
                                 DEAD_LETTERS_MAX,
                                 "*",
                                 "source",
                                 source->name,
                                 "error",
                                 item->error,
                                 "key"};

    for (item->argc = 0; item->argc < sizeof words / sizeof *words; item->argc++)
        item->argv[item->argc] = slice_of_text(words[item->argc]);
    item->argv[item->argc++] = item_client_key(item);
    item->argv[item->argc++] = slice_of_text("version");
    item->argv[item->argc++] = item_number(item, item->row.version);
    if (item->row.value == NULL) return;
    item->argv[item->argc++] = slice_of_text("value");
    item->argv[item->argc++] = slice_of(item->row.value, item->row.value_bytes);
}

/* end_writes() returns true if any write has left the backlog. A rejected write leaves it only once
 * it is in the dead-letter stream. */
static bool end_writes(struct worker_thread *worker)
{
    struct source *source = worker->source;
    const char *error = NULL;
    bool has_progress = false;

    ITEMS_EACH (item, worker)
        if (item->result == ITEM_INVALID) set_dead_letter_command(item);
    worker_execute(worker, worker->layout->db);
    ITEMS_EACH (item, worker) {
        if (item->result == ITEM_INVALID && item->reply_type == '-')
            item_fail(item, ITEM_FAILED, "cannot add a rejected write to the stream %s: %s",
                      worker->layout->dead_letter, item->reply.data);
        if (item->result == ITEM_CALLED) {
            SOURCE_COUNT(source, stored_rows, 1);
            backlog_note_stored(source, item->key);
            item_set_command(item, "stored", "", item->row.version, slice_of("", 0));
        } else if (item->result == ITEM_INVALID) {
            SOURCE_COUNT(source, dead_letters, 1);
            LOG_WARN("source", "write rejected: source %s: %s. The write is in the stream %s",
                     source->name, item->error, worker->layout->dead_letter);
            item_set_command(item, "rejected", "", item->row.version, slice_of_text(item->error));
        } else if (item->result == ITEM_FAILED) {
            SOURCE_COUNT(source, store_errors, 1);
            error = item->error;
        }
    }
    if (error != NULL)
        LOG_WARN("source", "store failed: source %s: %s. It is retried", source->name, error);
    worker_execute(worker, sources.state_db);
    ITEMS_EACH (item, worker) has_progress |= item_replied(item, "OK");
    return has_progress;
}

void writer_step(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t pause_ms = 0;

    pthread_mutex_lock(&sources.lock);
    backlog_take(worker);
    if (worker->n_items == 0) worker_wait(&source->has_writes, LEADERSHIP_CHECK_MS);
    pthread_mutex_unlock(&sources.lock);
    if (worker->n_items == 0) return;
    worker->layout = source_layout(source);
    read_pending(worker, UINT32_MAX);
    call_store(worker);
    worker->n_failures = end_writes(worker) ? 0 : worker->n_failures + 1;
    if (worker->n_failures > 1) pause_ms = worker_pause_ms(worker->n_failures - 2);
    else if (LOAD_RELAXED(source->settings.write) == SOURCE_WRITE_BEHIND && !worker_is_full(worker))
        pause_ms = COALESCE_MS;
    pthread_mutex_lock(&sources.lock);
    pthread_cond_signal(&source->has_confirmations);
    /* One row that keeps failing must not delay new writes until their clients time out. */
    if (pause_ms > source->settings.timeout_ms / 4) pause_ms = source->settings.timeout_ms / 4;
    if (pause_ms != 0) worker_wait(&worker->is_answered, pause_ms);
    pthread_mutex_unlock(&sources.lock);
}

/* ---- confirming ------------------------------------------------------------------------------ */

/* end_confirmation() returns false if the job must keep waiting. The first version that it sees is
 * that of the client's write or of a later one, which replaces it. */
static bool end_confirmation(const struct work_item *item, uint64_t waited_ms)
{
    struct job *job = item->job;
    struct pending_write write;
    bool is_pending = item_pending_write(item, &write);
    char *error;

    if (is_pending && job->version == 0) job->version = write.version;
    if (item_replied(item, "rejected ")) {
        /* An older rejection concerns another write, so this command has changed nothing. */
        uint64_t age_ms = strtoull(item->reply.data + strlen("rejected "), &error, 10);
        bool is_own = job->version != 0 || age_ms <= waited_ms + 1;

        job_finish(job, is_own ? JOB_REJECTED : JOB_DONE, error + (*error == ' '));
    } else if (item_replied(item, "none") || (is_pending && write.stored_version >= job->version)) {
        job_finish(job, JOB_DONE, "");
    } else if (waited_ms > job->source->settings.timeout_ms) {
        job_finish(job, JOB_FAILED, is_pending ? "timed out" : item->reply.data);
    } else {
        return false;
    }
    return true;
}

void confirmer_step(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t least_ms = UINT64_MAX;
    struct work_item *next;

    pthread_mutex_lock(&sources.lock);
    if (TAILQ_EMPTY(&source->confirmations))
        worker_wait(&source->has_confirmations, WORKER_IDLE_MS);
    for (struct job *job; (job = TAILQ_FIRST(&source->confirmations)) != NULL &&
                          (next = worker_add_item(worker, job->key)) != NULL;) {
        TAILQ_REMOVE(&source->confirmations, job, link);
        next->job = job;
    }
    pthread_mutex_unlock(&sources.lock);
    if (worker->n_items == 0) return;
    read_pending(worker, PENDING_HEAD_BYTES);
    pthread_mutex_lock(&sources.lock);
    if (!TAILQ_EMPTY(&source->confirmations)) least_ms = 0;
    ITEMS_EACH (item, worker) {
        uint64_t waited_ms = clock_boot_ms() - item->job->since_ms;

        if (end_confirmation(item, waited_ms)) continue;
        TAILQ_INSERT_TAIL(&source->confirmations, item->job, link);
        if (waited_ms < least_ms) least_ms = waited_ms;
    }
    requests_wake(sources.server);
    if (least_ms != UINT64_MAX) worker_wait(&source->has_confirmations, worker_poll_ms(least_ms));
    pthread_mutex_unlock(&sources.lock);
}
