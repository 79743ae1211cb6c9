/* This file implements the queues and the writer thread of the audit log. */
#include "plugins/internal/audit/recorder.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/audit/entry.h"

/* Interval between retries of a failed write, and between two reports of dropped events. */
#define RETRY_MS 1000u
#define ADDRESS_SLOTS 1024u

enum audit_write_result { WRITE_PENDING, WRITE_SYNCED, WRITE_FAILED };

struct queue {
    /* A ring buffer. The writer thread owns the entries from n_taken up to n_added. */
    struct entry entries[RECORDER_QUEUE];
    /* For each entry, where to store the result for a waiting thread, or NULL. */
    enum audit_write_result *waiters[RECORDER_QUEUE];
    uint64_t n_added, n_taken;
    /* Number of dropped events that have not been reported in the audit log yet. */
    uint64_t n_unreported;
    uint64_t report_at_ms, retry_at_ms;
    /* The second (of the monotonic clock) in which the following two counters count denials. */
    uint64_t second;
    uint32_t n_refusals;
    uint8_t n_refusals_from[ADDRESS_SLOTS];
    struct error failure;
    struct chain_writer writer; /* Only the writer thread uses this member. */
};

struct recorder {
    struct chain_writer_settings settings;
    const char *node_id;
    int dir_fd; /* The audit directory, locked with flock(). */
    pthread_t thread;
    bool running;
    pthread_mutex_t lock; /* Protects the following members. */
    pthread_cond_t work, decided;
    bool stopping;
    uint64_t writing_since_ms; /* Start of the write in progress, or 0. */
    bool is_stalled;
    struct recorder_status status;
    struct queue queues[CHAINS];
};

static uint64_t monotonic_ms(void) { return clock_monotonic_ns() / 1000000; }

/* wait_until() waits on the condition until the monotonic time `ms`. It returns false on
 * timeout. */
static bool wait_until(struct recorder *r, pthread_cond_t *condition, uint64_t ms)
{
    const struct timespec until = {(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};

    return pthread_cond_clockwait(condition, &r->lock, CLOCK_MONOTONIC, &until) == 0;
}

/* ---- reporting ------------------------------------------------------------------------------- */

/* is_flood() counts a denial and returns true if it exceeds the rate limit. The limit is applied
 * per address too, so that a flood from one address does not hide the denials of others. */
static bool is_flood(struct queue *queue, const char *from)
{
    const char *port = strrchr(from, ':');
    uint64_t second = monotonic_ms() / 1000;
    uint32_t slot = 0;

    if (second != queue->second) {
        queue->second = second;
        queue->n_refusals = 0;
        memset(queue->n_refusals_from, 0, sizeof queue->n_refusals_from);
    }
    for (; *from != '\0' && from != port; from++) slot = slot * 31 + (uint8_t)*from;
    uint8_t *n = &queue->n_refusals_from[slot % ADDRESS_SLOTS];

    if (*n >= RECORDER_REFUSALS_EACH || queue->n_refusals >= RECORDER_REFUSALS_MAX) return true;
    ++*n;
    queue->n_refusals++;
    return false;
}

static bool await_write(struct recorder *r, struct queue *queue, uint64_t slot)
{
    /* A write that is already overdue must not hold up one caller after another. */
    uint64_t until_ms =
        (r->writing_since_ms != 0 ? r->writing_since_ms : monotonic_ms()) + RECORDER_WAIT_MS;
    enum audit_write_result result = WRITE_PENDING;

    queue->waiters[slot] = &result;
    queue->retry_at_ms = 0;
    while (result == WRITE_PENDING && wait_until(r, &r->decided, until_ms)) continue;
    if (result == WRITE_PENDING) queue->waiters[slot] = NULL;
    return result == WRITE_SYNCED;
}

bool recorder_add(struct recorder *r, enum chain chain, const struct audit_event *event, bool wait)
{
    struct queue *queue = &r->queues[chain];
    bool is_accepted = false;

    pthread_mutex_lock(&r->lock);
    if (event->outcome == AUDIT_DENIED && is_flood(queue, event->from)) r->status.n_rate_limited++;
    else if (queue->n_added - queue->n_taken == RECORDER_QUEUE) r->status.n_overflowed++;
    else is_accepted = true;
    if (is_accepted || queue->n_unreported++ == 0) pthread_cond_signal(&r->work);
    if (is_accepted) {
        uint64_t slot = queue->n_added++ % RECORDER_QUEUE;

        entry_fill(&queue->entries[slot], event);
        if (wait) is_accepted = await_write(r, queue, slot);
    }
    r->status.n_refused += wait && !is_accepted;
    pthread_mutex_unlock(&r->lock);
    return is_accepted;
}

void recorder_watch(struct recorder *r)
{
    pthread_mutex_lock(&r->lock);
    bool stalls = r->writing_since_ms != 0 && !r->is_stalled &&
                  monotonic_ms() >= r->writing_since_ms + RECORDER_STALL_MS;

    r->is_stalled |= stalls;
    pthread_mutex_unlock(&r->lock);
    if (stalls)
        LOG_ERROR("audit",
                  "audit log stalled: a write to %s has not returned for %u ms. Check that disk",
                  r->settings.dir, RECORDER_STALL_MS);
}

void recorder_status(struct recorder *r, struct recorder_status *ret)
{
    pthread_mutex_lock(&r->lock);
    *ret = r->status;
    for (int i = 0; i < CHAINS && ret->failure.code == 0; i++) ret->failure = r->queues[i].failure;
    if (r->is_stalled) error_set(&ret->failure, LOOM_E_TIMEOUT, "audit log stalled");
    pthread_mutex_unlock(&r->lock);
}

char *recorder_anchor(const struct recorder_status *status, char ret[CHAINS * CHAIN_ANCHOR_BYTES])
{
    char *at = ret;

    *at = '\0';
    for (int i = 0; i < CHAINS; i++) {
        if (status->heads[i].seq == 0) continue;
        if (at != ret) *at++ = ',';
        at += strlen(chain_anchor(i, &status->heads[i], at));
    }
    return ret;
}

/* ---- writing --------------------------------------------------------------------------------- */

static void batch_entry(const struct recorder *r, struct chain_writer *writer,
                        const struct entry *entry)
{
    char body[CHAIN_BODY_BYTES];

    chain_writer_add(writer, entry->unix_ms, slice_of(body, entry_format(entry, r->node_id, body)));
}

static void batch_problem(const struct recorder *r, struct chain_writer *writer,
                          const char *message)
{
    struct entry entry;

    entry_fill(&entry,
               &(struct audit_event){AUDIT_NODE, AUDIT_FAILED, .from = "", .message = message});
    batch_entry(r, writer, &entry);
}

/* write_entries() writes one batch of entries, up to *end, and runs without the lock. It lowers
 * *end if not all entries fit in the batch. */
static int write_entries(const struct recorder *r, struct queue *queue, uint64_t *end,
                         uint64_t n_dropped, bool sync, struct error *error)
{
    struct chain_writer *writer = &queue->writer;
    uint64_t at = queue->n_taken;
    char message[64];
    int rc = chain_writer_begin(writer, error);

    if (rc != 0) return rc;
    if (*writer->problem != '\0') {
        LOG_WARN("audit", "audit log problem detected in chain %s: %s", chain_name(writer->chain),
                 writer->problem);
        batch_problem(r, writer, writer->problem);
    }
    snprintf(message, sizeof message, "%" PRIu64 " events were dropped", n_dropped);
    if (n_dropped > 0) batch_problem(r, writer, message);
    while (at < *end && chain_writer_has_space(writer))
        batch_entry(r, writer, &queue->entries[at++ % RECORDER_QUEUE]);
    *end = at;
    return chain_writer_write(writer, sync, error);
}

static void notify_waiters(struct recorder *r, struct queue *queue, uint64_t end, bool is_durable)
{
    for (uint64_t at = queue->n_taken; at < end; at++) {
        enum audit_write_result **result = &queue->waiters[at % RECORDER_QUEUE];

        if (*result == NULL) continue;
        **result = is_durable ? WRITE_SYNCED : WRITE_FAILED;
        *result = NULL;
        if (!is_durable) queue->entries[at % RECORDER_QUEUE].outcome = AUDIT_DENIED;
    }
    pthread_cond_broadcast(&r->decided);
}

/* write_queue() writes one batch and returns false if the write failed. The caller holds the lock,
 * which is released during the I/O. */
static bool write_queue(struct recorder *r, enum chain chain)
{
    struct queue *queue = &r->queues[chain];
    uint64_t end = queue->n_added, now_ms = monotonic_ms();
    uint64_t n_dropped = now_ms >= queue->report_at_ms || r->stopping ? queue->n_unreported : 0;
    bool sync = chain == CHAIN_CHANGES || r->stopping, had_failed = queue->failure.code != 0;
    struct error error = {0};

    for (uint64_t at = queue->n_taken; at < end && !sync; at++)
        sync = queue->waiters[at % RECORDER_QUEUE] != NULL;
    r->writing_since_ms = now_ms;
    pthread_mutex_unlock(&r->lock);
    int rc = write_entries(r, queue, &end, n_dropped, sync, &error);

    if (rc != 0 && !had_failed)
        LOG_ERROR("audit", "%s. Audit events are queued in memory, and the write will be retried",
                  error.text);
    if (rc == 0 && had_failed)
        LOG_INFO("audit", "audit log writes resumed: chain %s", chain_name(chain));
    pthread_mutex_lock(&r->lock);
    r->writing_since_ms = 0;
    r->is_stalled = false;
    queue->failure = error;
    queue->retry_at_ms = rc == 0 ? 0 : monotonic_ms() + RETRY_MS;
    notify_waiters(r, queue, rc == 0 ? end : queue->n_added, rc == 0);
    if (rc != 0) return false;
    r->status.n_written += end - queue->n_taken;
    r->status.heads[chain] = queue->writer.head;
    queue->n_taken = end;
    queue->n_unreported -= n_dropped;
    if (n_dropped > 0) queue->report_at_ms = now_ms + RETRY_MS;
    return true;
}

/* due_ms() returns the monotonic time at which the queue's next batch is due, or UINT64_MAX if the
 * queue has nothing to write. */
static uint64_t due_ms(const struct queue *queue)
{
    if (queue->n_added > queue->n_taken) return queue->retry_at_ms;
    if (queue->n_unreported == 0) return UINT64_MAX;
    return queue->report_at_ms > queue->retry_at_ms ? queue->report_at_ms : queue->retry_at_ms;
}

static void *recorder_main(void *arg)
{
    struct recorder *r = arg;

    pthread_setname_np(pthread_self(), "audit");
    pthread_mutex_lock(&r->lock);
    while (!r->stopping) {
        uint64_t next_ms = UINT64_MAX;

        for (int i = 0; i < CHAINS; i++)
            if (due_ms(&r->queues[i]) <= monotonic_ms()) write_queue(r, i);
        for (int i = 0; i < CHAINS; i++)
            if (due_ms(&r->queues[i]) < next_ms) next_ms = due_ms(&r->queues[i]);
        if (r->stopping || next_ms <= monotonic_ms()) continue;
        if (next_ms == UINT64_MAX) pthread_cond_wait(&r->work, &r->lock);
        else wait_until(r, &r->work, next_ms);
    }
    for (int i = 0; i < CHAINS; i++)
        while (due_ms(&r->queues[i]) != UINT64_MAX && write_queue(r, i)) continue;
    pthread_mutex_unlock(&r->lock);
    return NULL;
}

/* ---- opening and closing --------------------------------------------------------------------- */

static struct recorder *recorder_new(const struct chain_writer_settings *settings,
                                     const char *node_id)
{
    struct recorder *r = mem_zalloc(MEM_OTHER, sizeof *r);

    if (r == NULL) return NULL;
    r->settings = *settings;
    r->node_id = node_id;
    r->dir_fd = -1;
    pthread_mutex_init(&r->lock, NULL);
    pthread_cond_init(&r->work, NULL);
    pthread_cond_init(&r->decided, NULL);
    for (int i = 0; i < CHAINS; i++) {
        r->queues[i].writer.settings = &r->settings;
        r->queues[i].writer.chain = i;
        r->queues[i].writer.fd = -1;
    }
    return r;
}

static int lock_dir(struct recorder *r, struct error *error)
{
    const char *dir = r->settings.dir;

    if (mkdir(dir, 0750) == 0 || errno == EEXIST)
        r->dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (r->dir_fd >= 0 && faccessat(r->dir_fd, ".", W_OK, AT_EACCESS) == 0 &&
        flock(r->dir_fd, LOCK_EX | LOCK_NB) == 0)
        return 0;
    if (errno == EWOULDBLOCK)
        return error_set(error, LOOM_E_BUSY,
                         "cannot lock audit.dir %.300s: another node is using it. Give each node "
                         "its own directory",
                         dir);
    return error_set(error, LOOM_E_IO, "cannot use audit.dir %.300s: %s", dir, strerror(errno));
}

int recorder_open(const struct chain_writer_settings *settings, const char *node_id,
                  bool is_required, const char *message, struct recorder **ret, struct error *error)
{
    const struct audit_event start = {AUDIT_NODE, AUDIT_DONE, .from = "", .message = message};
    struct recorder *r = recorder_new(settings, node_id);

    if (r == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot open the audit log: out of memory");
    int rc = lock_dir(r, error);

    for (int i = 0; rc == 0 && i < CHAINS; i++) {
        recorder_add(r, i, &start, false);
        pthread_mutex_lock(&r->lock);
        if (!write_queue(r, i) && is_required)
            rc = error_set(error, LOOM_E_IO,
                           "%.450s. The node cannot start, because audit.required is set",
                           r->queues[i].failure.text);
        pthread_mutex_unlock(&r->lock);
    }
    if (rc == 0 && pthread_create(&r->thread, NULL, recorder_main, r) != 0)
        rc = error_set(error, LOOM_E_IO,
                       "cannot start the audit log thread: check the limit on threads (ulimit -u)");
    r->running = rc == 0;
    if (rc == 0) *ret = r;
    else recorder_close(r);
    return rc;
}

void recorder_close(struct recorder *r)
{
    char anchor[CHAINS * CHAIN_ANCHOR_BYTES];

    if (r == NULL) return;
    pthread_mutex_lock(&r->lock);
    r->stopping = true;
    pthread_cond_signal(&r->work);
    pthread_mutex_unlock(&r->lock);
    if (r->running) {
        pthread_join(r->thread, NULL);
        LOG_INFO("audit", "audit log closed: the final anchor is %s",
                 recorder_anchor(&r->status, anchor));
    }
    for (int i = 0; i < CHAINS; i++) {
        struct queue *queue = &r->queues[i];
        uint64_t n_lost = queue->n_added - queue->n_taken + queue->n_unreported;

        if (r->running && n_lost > 0)
            LOG_ERROR("audit",
                      "audit events lost at shutdown: cannot write %" PRIu64 " events to chain %s",
                      n_lost, chain_name(i));
        chain_writer_close(&queue->writer);
    }
    if (r->dir_fd >= 0) close(r->dir_fd);
    pthread_cond_destroy(&r->work);
    pthread_cond_destroy(&r->decided);
    pthread_mutex_destroy(&r->lock);
    mem_free(MEM_OTHER, r);
}
