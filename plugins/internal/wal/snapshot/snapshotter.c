/* This file takes snapshots in a background thread. A snapshot is one checkpoint of all groups, and
 * it is written while the data continues to change. The steps are:
 *
 * 1. Briefly pause all groups, record their positions and call checkpoint_begin().
 * 2. Visit the partitions in round-robin order with checkpoint_step() and snapshot_add().
 * 3. Call wal_flush(), because the WAL must be durable up to the checkpoint before the snapshot may
 *    be used.
 * 4. Call snapshot_commit(), which reads the snapshot back and verifies it. Then release the WAL
 *    before the previous snapshot, and delete all snapshots older than that one. */
#include <inttypes.h>
#include <time.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/store/extension.h"
#include "plugins/internal/common/sm.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/checkpoint_record.h"
#include "plugins/internal/wal/snapshot/prune.h"
#include "plugins/internal/wal/snapshot/snapshotter_private.h"

#define STEP_BYTES (256u << 10)
#define STEP_BUDGET_US 100
#define YIELD_NS 50000
#define LOADING_MS 20
#define PAUSE_MS 500 /* This spans several calls of snapshotter_pause(). */
#define CATCH_UP_MS 5000
#define CATCH_UP_POLL_MS 2
#define FLUSH_TIMEOUT_MS 60000

static const struct sm_state states[] = {
    [SNAPSHOT_IDLE] = {"idle", SM_TO(SNAPSHOT_WANTED)},
    [SNAPSHOT_WANTED] = {"wanted", SM_TO(SNAPSHOT_RUNNING)},
    [SNAPSHOT_RUNNING] = {"running", SM_TO(SNAPSHOT_IDLE) | SM_TO(SNAPSHOT_AGAIN)},
    [SNAPSHOT_AGAIN] = {"again", SM_TO(SNAPSHOT_WANTED)},
};

/* ---- the checkpoint -------------------------------------------------------------------------- */

/* wait_ms() sleeps for `ms`, or until the snapshotter is stopped. */
static void wait_ms(struct snapshotter *s, uint64_t ms)
{
    struct timespec until = deadline_after_ms(CLOCK_MONOTONIC, ms);

    pthread_mutex_lock(&s->lock);
    if (!s->stop) pthread_cond_clockwait(&s->changed, &s->lock, CLOCK_MONOTONIC, &until);
    pthread_mutex_unlock(&s->lock);
}

/* publish_limits() updates the limits on the size of the WAL. The caller holds s->lock. */
static void publish_limits(struct snapshotter *s)
{
    struct wal_node *w = s->wal_node;
    uint64_t now_ms = clock_boot_ms();
    enum bound_mode mode = retry_due(&s->retry, now_ms) ? BOUND_IDLE : BOUND_DELAYED;

    if (s->state != SNAPSHOT_IDLE) mode = BOUND_SNAPSHOT;
    /* The pause is set after a failure, but not after a snapshot that was canceled. */
    bool has_failed = s->retry.pause_ms != 0 && mode != BOUND_IDLE;
    bool is_disabled = s->stop || LOAD_RELAXED(w->snapshot_entries) == 0 || wal_node_lacks_keys(w);

    if (is_disabled || !wal_accepts(w->log) || has_failed || s->is_lent) mode = BOUND_OFF;
    bound_publish(&s->bound, w, mode, now_ms);
}

/* ---- beginning ------------------------------------------------------------------------------- */

/* wait_for_cluster() returns true once this node has applied every write that was acknowledged
 * before the call. The wait is limited, because a group may have no quorum, or may need this very
 * snapshot to make progress. */
static bool wait_for_cluster(struct snapshotter *s)
{
    const struct wal_node *w = s->wal_node;

    /* A barrier needs space in the WAL, which only the snapshot may be able to free. */
    if (!wal_accepts(w->log)) return false;
    uint64_t barrier = w->sequencer->barrier(w->cluster), until_ms = clock_boot_ms() + CATCH_UP_MS;

    while (!w->sequencer->barrier_reached(w->cluster, barrier)) {
        if (LOAD_RELAXED(s->stop) || clock_boot_ms() >= until_ms) return false;
        wait_ms(s, CATCH_UP_POLL_MS);
    }
    return true;
}

/* snapshotter_begin() starts the checkpoint and writes the state of the groups other than their
 * keys. It first waits while a snapshot from another node is being loaded, because the data is
 * incomplete during that short time. */
static int snapshotter_begin(struct capture *t, struct error *error)
{
    struct wal_node *w = t->wal_node;
    bool loading = false;
    int rc;

    if (wal_node_lacks_keys(w))
        return error_set(error, LOOM_E_STATE, "cannot start snapshot: " WAL_NODE_LACKS_KEYS);
    /* An aborted checkpoint leaves marks in the store. Clear them in small steps. */
    while (!checkpoint_tidy(w->store, STEP_BUDGET_US, clock_unix_ms()))
        if (LOAD_RELAXED(t->s->stop)) return snapshotter_canceled(error);
    while ((rc = capture_begin(t, &loading, error)) == 0 && loading) {
        if (w->settings.inline_snapshots || LOAD_RELAXED(t->s->stop))
            return snapshotter_canceled(error);
        wait_ms(t->s, LOADING_MS);
    }
    if (rc != 0) return rc;
    checkpoint_on_unreadable(w->store, salvage_note, t);
    t->expected_bytes = store_used_bytes(w->store) + 1;
    rc = snapshot_begin(w->disk, w->dir, &t->cut, &t->writer, error);
    if (rc == 0) snapshot_set_reserve(t->writer, prune_leave_bytes(w));
    if (rc == 0 && t->membership.n > 0)
        rc = snapshot_add(t->writer, (uint16_t)wal_node_membership_id(w),
                          slice_of(t->membership.at, t->membership.bytes), t->membership.n, error);
    return rc == 0 ? capture_write_sections(t, error) : rc;
}

/* ---- writing the snapshot -------------------------------------------------------------------- */

static void show_progress(struct capture *t)
{
    struct checkpoint_stats stats;

    checkpoint_stats(t->wal_node->store, &stats);
    uint64_t percent = t->raw_bytes * 100 / t->expected_bytes;

    pthread_mutex_lock(&t->wal_node->status_lock);
    t->wal_node->status.snapshot_percent = percent > 99 ? 99 : (uint32_t)percent;
    t->wal_node->status.snapshot_lock_max_ns = stats.lock_max_ns;
    t->wal_node->status.snapshot_lock_max_cpu_ns = stats.lock_max_cpu_ns;
    t->wal_node->status.snapshot_cut_ns = t->held_ns;
    t->wal_node->status.snapshot_cut_cpu_ns = t->held_cpu_ns;
    t->wal_node->status.snapshot_memory_max_bytes = stats.preimage_bytes_max;
    pthread_mutex_unlock(&t->wal_node->status_lock);
    pthread_mutex_lock(&t->s->lock);
    t->s->bound.percent = percent > 99 ? 99 : (uint32_t)percent;
    publish_limits(t->s);
    pthread_mutex_unlock(&t->s->lock);
}

/* is_urgent() returns true if writes wait for this snapshot, or soon will: the checkpoint's buffer
 * of old values (pre-images) is full, or the WAL is close to its bound. */
static bool is_urgent(const struct wal_node *w)
{
    return checkpoint_full(w->store) || wal_position(w->log) >= LOAD_RELAXED(w->limits.hurry_at);
}

/* yield_briefly() sleeps between steps. A thread that never sleeps is preempted in the middle of a
 * step while it holds a lock, and the I/O threads then wait until it is scheduled again. A thread
 * that sleeps between steps is rarely preempted. A low thread priority would make preemption more
 * likely. */
static void yield_briefly(struct capture *t)
{
    const struct timespec duration = {.tv_nsec = YIELD_NS};

    if (!t->wal_node->settings.inline_snapshots && !is_urgent(t->wal_node))
        nanosleep(&duration, NULL);
}

/* limit_rate() sleeps to keep the write rate below snapshot.rate. The limit is ignored if the
 * snapshot is urgent, or if a group cannot finish installing a received snapshot until this
 * snapshot is durable. */
static void limit_rate(struct capture *t)
{
    const struct wal_node *w = t->wal_node;
    uint64_t rate;

    if (w->settings.inline_snapshots ||
        (w->cluster != NULL && w->sequencer->section->installs_pending(w->cluster)))
        return;
    while ((rate = LOAD_RELAXED(w->settings.snapshot_rate_bytes)) != 0 && !is_urgent(w) &&
           !LOAD_RELAXED(t->s->stop)) {
        uint64_t took_ms = (clock_monotonic_ns() - t->started_ns) / 1000000;
        uint64_t due_ms = snapshot_written(t->writer) * 1000 / rate;

        if (due_ms <= took_ms) return;
        wait_ms(t->s, due_ms - took_ms < 50 ? due_ms - took_ms : 50);
    }
}

static int write_large(struct capture *t, uint16_t group, struct error *error)
{
    int rc = 0;

    for (const struct checkpoint_chunk *c = t->records.large; c != NULL && rc == 0; c = c->next) {
        t->raw_bytes += checkpoint_chunk_bytes(c);
        rc = snapshot_add_large(t->writer, group, slice_of(c->at, c->bytes),
                                slice_of(blob_data(c->blob), c->blob->bytes), c->n, error);
    }
    checkpoint_chunks_free(t->records.large);
    t->records.large = NULL;
    return rc;
}

/* write_step() writes the next part of one partition. It returns 1 if more remains, 0 if the
 * partition is complete, or a negative error code. */
static int write_step(struct capture *t, uint32_t partition, struct error *error)
{
    struct wal_node *w = t->wal_node;
    uint16_t group = t->holders[partition];
    /* A simulation must not depend on the speed of the machine. */
    uint32_t budget_us = w->settings.inline_snapshots ? UINT32_MAX : STEP_BUDGET_US;
    bool was_full = checkpoint_full(w->store);
    int more, rc = 0;

    if (t->records.capacity > 2 * MEM_LARGE_BYTES) checkpoint_records_free(&t->records);
    t->records.bytes = 0;
    t->records.n = 0;
    more =
        checkpoint_step(w->store, partition, &t->records, STEP_BYTES, budget_us, clock_unix_ms());
    if (more == LOOM_E_CORRUPT || more == LOOM_E_IO)
        return error_set(error, more,
                         "cannot read a value from the storage backend: %s. " SNAPSHOT_UNREADABLE,
                         error_name(more));
    if (more == LOOM_E_NOMEM)
        return error_set(
            error, more,
            "not enough free memory to copy a value. Delete the largest key, lower "
            "storage.max_memory, or enlarge the container or server.process_memory_max");
    if (more < 0)
        return error_set(error, more, "snapshot aborted: %s",
                         more == LOOM_E_CANCELLED
                             ? "the data was cleared while it was being written"
                             : error_name(more));
    if (was_full && !checkpoint_full(w->store)) bound_wake_writers(w);
    t->raw_bytes += t->records.bytes;
    if (t->records.n > 0)
        rc = snapshot_add(t->writer, group, slice_of(t->records.at, t->records.bytes), t->records.n,
                          error);
    if (rc == 0) rc = write_large(t, group, error);
    if (rc == 0 && salvage_is_full(&t->salvage)) rc = salvage_write(t, error);
    return rc != 0 ? rc : more;
}

static int write_partitions(struct capture *t, struct error *error)
{
    uint32_t n = store_n_partitions(t->wal_node->store), n_left = n;
    bool done[STORE_PARTITIONS_MAX] = {false};

    while (n_left > 0) {
        for (uint32_t i = 0; i < n; i++) {
            int rc = done[i] ? 1 : write_step(t, i, error);

            if (rc < 0) return rc;
            if (rc == 0) done[i] = true, n_left--;
            yield_briefly(t);
            limit_rate(t);
            if (LOAD_RELAXED(t->s->stop)) return snapshotter_canceled(error);
        }
        show_progress(t);
    }
    return salvage_write(t, error);
}

/* ---- committing the snapshot ----------------------------------------------------------------- */

static void report_result(struct capture *t, const struct snapshot_totals *totals, int rc,
                          const struct error *error)
{
    struct wal_node *w = t->wal_node;
    uint64_t took_ms = (clock_monotonic_ns() - t->started_ns) / 1000000;
    struct wal_node_status *status = &w->status;

    /* The cause is logged first, because SAVE and the doctor refer to it after a failure. */
    if (rc == LOOM_E_CANCELLED) LOG_INFO("wal", "%s", error->text);
    else if (rc != 0) LOG_ERROR("wal", "snapshot failed: %s", error->text);
    show_progress(t);
    pthread_mutex_lock(&w->status_lock);
    status->snapshot_running = false;
    status->snapshot_last_ok = rc == 0;
    if (rc == 0) {
        status->snapshot_last_ms = clock_unix_ms();
        status->snapshot_last_took_ms = took_ms;
        status->snapshot_last_bytes = totals->disk_bytes;
        status->snapshot_last_records = totals->n_records;
        status->snapshots++;
        if (t->is_stale) status->snapshot_last_stale = status->snapshots;
    } else {
        status->snapshot_failures++;
    }
    pthread_mutex_unlock(&w->status_lock);
    if (rc == 0)
        LOG_INFO("wal",
                 "snapshot complete: number %" PRIu64 ", %" PRIu64 " records, %" PRIu64
                 " bytes in %" PRIu64 " ms",
                 t->cut.sequence, totals->n_records, totals->disk_bytes, took_ms);
    if (rc == 0 && t->is_stale) LOG_WARN("wal", SNAPSHOT_STALE);
}

/* wal_reached_checkpoint() waits until the WAL is durable up to the checkpoint, and returns false
 * on timeout. A standalone node with persistence.sync = always applies only durable entries, so it
 * skips the flush. The flush would also wait for later entries, which may themselves be waiting for
 * the disk space that this snapshot frees. */
static bool wal_reached_checkpoint(const struct capture *t)
{
    const struct wal_node *w = t->wal_node;

    if (w->cluster == NULL && LOAD_RELAXED(w->sync) == WAL_SYNC_ALWAYS &&
        wal_durable_position(w->log) >= t->cut.position)
        return true;
    return wal_flush(w->log, FLUSH_TIMEOUT_MS) == 0;
}

/* The snapshots of another node must not decide which segments this one keeps. */
static int check_directory(struct wal_node *w, struct error *error)
{
    if (wal_has_directory(w->log)) return 0;
    return error_set(error, LOOM_E_IO,
                     "WAL lost: %.300s is no longer this node's directory. Use loomctl export",
                     w->dir);
}

static int snapshotter_take(struct snapshotter *s, struct error *error)
{
    struct wal_node *w = s->wal_node;
    struct capture *t = &s->capture;
    struct snapshot_totals totals = {0};
    bool is_stale = s->must_catch_up && !wait_for_cluster(s);
    uint64_t applied = LOAD_RELAXED(w->applied);
    int rc;

    *t = (struct capture){
        .wal_node = w, .s = s, .started_ns = clock_monotonic_ns(), .expected_bytes = 1};
    t->is_stale = is_stale;
    t->records.wait_ms = w->settings.inline_snapshots ? 0 : HEADROOM_WAIT_MS;
    t->records.takes_large = true;
    rc = check_directory(w, error);
    if (rc == 0) retention_prune(s); /* The new snapshot may need the space of old snapshots. */
    if (rc == 0) rc = snapshotter_begin(t, error);
    if (rc == 0) rc = write_partitions(t, error);
    if (rc == 0 && !wal_reached_checkpoint(t))
        rc = error_set(error, LOOM_E_TIMEOUT, "timed out waiting for the WAL to be synced to disk");
    if (t->checkpoint_open) checkpoint_end(w->store);
    if (rc == 0) rc = snapshot_commit(t->writer, &totals, error);
    else if (t->writer != NULL) snapshot_abort(t->writer);
    if (rc == 0) {
        pthread_mutex_lock(&s->lock);
        retention_poll(s); /* A copy that has begun by now may not have listed this snapshot. */
        STORE_RELAXED(w->sequence, t->cut.sequence);
        STORE_RELAXED(w->recovery_from, t->cut.position);
        s->newest = t->cut.sequence;
        pthread_mutex_unlock(&s->lock);
        capture_notify_groups(t);
        retention_prune(s);
        pthread_mutex_lock(&s->lock);
        s->wal_position_at_last = t->cut.position;
        s->applied_at_last = applied;
        s->bound.older = s->bound.newest;
        s->bound.newest = s->bound.running;
        if (t->salvage.n_rounds == 0) s->repairs = (struct retry){0};
        else retry_failed(&s->repairs, clock_boot_ms());
        if (w->cluster == NULL) STORE_RELAXED(store_extensions(w->store)->tier_has_damage, false);
        pthread_mutex_unlock(&s->lock);
    }
    report_result(t, &totals, rc, error);
    capture_free(t);
    return rc;
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* resize_and_publish() also adapts the limits to the last snapshot and to the disk space. The
 * caller holds s->lock. */
static void resize_and_publish(struct snapshotter *s)
{
    struct wal_node *w = s->wal_node;

    pthread_mutex_lock(&w->status_lock);
    uint64_t last_bytes = w->status.snapshot_last_bytes;

    pthread_mutex_unlock(&w->status_lock);
    if (s->state == SNAPSHOT_IDLE) bound_resize(w, last_bytes);
    publish_limits(s);
}

/* take_requested() takes the requested snapshot. The caller holds s->lock, which is released while
 * the snapshot is written. */
static int take_requested(struct snapshotter *s)
{
    struct error error = {0};
    int rc;

    SM_MOVE(states, s->state, SNAPSHOT_RUNNING);
    s->is_owed = false;
    pthread_mutex_unlock(&s->lock);
    rc = snapshotter_take(s, &error);
    pthread_mutex_lock(&s->lock);
    SM_MOVE(states, s->state, s->state == SNAPSHOT_AGAIN ? SNAPSHOT_WANTED : SNAPSHOT_IDLE);
    /* After a success, discard any non-fatal error that was recorded on the way. */
    s->result = rc != 0 ? error : (struct error){0};
    /* The backoff keeps growing while the disk stays full, because another program may be filling
     * it. */
    if (rc == 0 && wal_accepts(s->wal_node->log)) s->retry = (struct retry){0};
    else if (rc == LOOM_E_CANCELLED) retry_cancelled(&s->retry, clock_boot_ms());
    else retry_failed(&s->retry, clock_boot_ms());
    s->bound.running = wal_position(s->wal_node->log);
    s->bound.percent = 0;
    resize_and_publish(s);
    pthread_cond_broadcast(&s->changed);
    return rc;
}

static void *snapshotter_main(void *arg)
{
    struct snapshotter *s = arg;

    pthread_setname_np(pthread_self(), "snapshot");
    pthread_mutex_lock(&s->lock);
    while (!s->stop) {
        const struct timespec until = deadline_after_ms(CLOCK_MONOTONIC, LOADING_MS);

        if (s->state != SNAPSHOT_WANTED || s->is_lent) pthread_cond_wait(&s->changed, &s->lock);
        else if (s->is_owed || clock_boot_ms() >= s->paused_until_ms) take_requested(s);
        else pthread_cond_clockwait(&s->changed, &s->lock, CLOCK_MONOTONIC, &until);
    }
    pthread_mutex_unlock(&s->lock);
    return NULL;
}

bool wal_node_snapshot_step(struct wal_node *w)
{
    struct snapshotter *s = w->snapshotter;
    bool taken = false;

    if (s == NULL || (w->cluster != NULL && w->sequencer->section->installs_loading(w->cluster)))
        return false;
    ASSERT(w->settings.inline_snapshots);
    pthread_mutex_lock(&s->lock);
    if (s->state == SNAPSHOT_WANTED && !s->stop) taken = take_requested(s) == 0;
    pthread_mutex_unlock(&s->lock);
    return taken;
}

int snapshotter_open(struct wal_node *w, struct error *error)
{
    struct snapshotter *s = mem_zalloc(MEM_OTHER, sizeof *s);

    if (s == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot start the snapshot thread: out of memory");
    s->wal_node = w;
    pthread_mutex_init(&s->lock, NULL);
    pthread_cond_init(&s->changed, NULL);
    s->wal_position_at_last = wal_oldest(w->log);
    s->bound.older = s->bound.newest = w->recovery_from;
    s->spare = true;
    retention_open(s);
    /* A fast client would otherwise pass the bound before the first tick publishes it. */
    resize_and_publish(s);
    if (!w->settings.inline_snapshots &&
        pthread_create(&s->thread, NULL, snapshotter_main, s) != 0) {
        copy_watch_close(s->copies);
        mem_free(MEM_OTHER, s);
        return error_set(error, LOOM_E_IO, "cannot start the snapshot thread");
    }
    __atomic_store_n(&w->snapshotter, s, __ATOMIC_RELEASE);
    return 0;
}

/* report_not_started() records a failure for a requested snapshot that shutdown prevented from
 * starting. */
static void report_not_started(struct wal_node *w)
{
    pthread_mutex_lock(&w->status_lock);
    w->status.snapshot_running = w->status.snapshot_last_ok = false;
    w->status.snapshot_failures++;
    pthread_mutex_unlock(&w->status_lock);
}

void snapshotter_close(struct wal_node *w)
{
    struct snapshotter *s = w->snapshotter;

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    STORE_RELAXED(s->stop, true);
    STORE_RELAXED(w->limits.writes_until, UINT64_MAX);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    if (!w->settings.inline_snapshots) pthread_join(s->thread, NULL);
    /* The cluster thread keeps running for a while and may be about to use `s`, so it is freed
     * later. */
    w->snapshotter_ended = s;
    __atomic_store_n(&w->snapshotter, NULL, __ATOMIC_RELEASE);
    if (LOAD_RELAXED(s->state) == SNAPSHOT_WANTED) report_not_started(w);
}

void snapshotter_free(struct wal_node *w)
{
    struct snapshotter *s = w->snapshotter_ended;

    if (s == NULL) return;
    copy_watch_close(s->copies);
    pthread_cond_destroy(&s->changed);
    pthread_mutex_destroy(&s->lock);
    mem_free(MEM_OTHER, s);
}

/* ---- scheduling ------------------------------------------------------------------------------ */

/* set_requested() requests a snapshot. The caller holds s->lock, and no snapshot is being written.
 * The status shows the snapshot as running immediately. Otherwise the requesting client could
 * mistake the time before it starts for its completion. */
static void set_requested(struct snapshotter *s, bool must_catch_up)
{
    struct wal_node *w = s->wal_node;

    s->must_catch_up = must_catch_up;
    SM_MOVE(states, s->state, s->state == SNAPSHOT_RUNNING ? SNAPSHOT_AGAIN : SNAPSHOT_WANTED);
    if (s->state == SNAPSHOT_WANTED) {
        s->bound.running = wal_position(w->log);
        s->bound.percent = 0;
    }
    publish_limits(s);
    pthread_mutex_lock(&w->status_lock);
    w->status.snapshot_running = true;
    w->snapshot_began_ms = clock_boot_ms();
    w->status.snapshot_percent = 0;
    pthread_mutex_unlock(&w->status_lock);
    pthread_cond_broadcast(&s->changed);
}

/* snapshot_pays_off() returns true if replaying the WAL since the last checkpoint would cost more
 * than writing all data again. Small commands occupy twice as many bytes in the WAL as in a
 * snapshot, but do not take twice the time. The caller holds s->lock. */
static bool snapshot_pays_off(struct snapshotter *s)
{
    struct wal_node *w = s->wal_node;
    uint64_t bytes = wal_position(w->log) - s->wal_position_at_last;
    uint64_t n = LOAD_RELAXED(w->applied) - s->applied_at_last;

    pthread_mutex_lock(&w->status_lock);
    uint64_t last_bytes = w->status.snapshot_last_bytes;
    uint64_t last_records = w->status.snapshot_last_records;

    pthread_mutex_unlock(&w->status_lock);
    return bytes >= last_bytes && (n >= last_records || bytes / 2 >= last_bytes);
}

/* is_due() returns true if an automatic snapshot should start. The caller holds s->lock. */
static bool is_due(struct snapshotter *s)
{
    struct wal_node *w = s->wal_node;
    uint64_t every = LOAD_RELAXED(w->snapshot_entries), position = wal_position(w->log);

    if (wal_node_lacks_keys(w)) return false;
    /* A snapshot saves the data of a lost segment. */
    if (wal_loss(w->log) != WAL_LOST_NOTHING)
        return wal_loss(w->log) == WAL_LOST_SEGMENT && position > LOAD_RELAXED(w->recovery_from);
    if (every == 0) return false;
    /* On a full disk, take a snapshot only if that can free some space. */
    if (!wal_accepts(w->log))
        return s->spare || position - wal_oldest(w->log) > w->settings.segment_bytes;
    if (position >= LOAD_RELAXED(w->limits.snapshot_at)) return true;
    /* A canceled snapshot counts as failed until another one has succeeded. */
    if (s->result.code == LOOM_E_CANCELLED) return true;
    /* The snapshot of a standalone node repairs unreadable values (salvage.h). */
    if (w->cluster == NULL && LOAD_RELAXED(store_extensions(w->store)->tier_has_damage) &&
        retry_due(&s->repairs, clock_boot_ms()))
        return true;
    DATA_GROUPS_EACH (i, w)
        if (LOAD_RELAXED(w->groups[i].n_entries) >= every) return snapshot_pays_off(s);
    return false;
}

void snapshotter_start_if_due(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    if (__atomic_exchange_n(&w->disk_space_changed, 0, __ATOMIC_ACQ_REL))
        s->retry = (struct retry){0};
    if (!s->stop) {
        retention_poll(s);
        resize_and_publish(s);
        if (s->state == SNAPSHOT_IDLE && retry_due(&s->retry, clock_boot_ms()) && is_due(s))
            set_requested(s, false);
    }
    pthread_mutex_unlock(&s->lock);
}

static int start_on_demand(struct wal_node *w, bool must_catch_up, struct error *error)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);
    bool busy;

    if (s == NULL)
        return error_set(error, LOOM_E_BUSY, "cannot start snapshot: the node is not ready yet");
    pthread_mutex_lock(&s->lock);
    /* Use the status, because SNAPSHOT_RUNNING lasts slightly longer. A client that has seen a
     * snapshot complete must be able to request the next. */
    pthread_mutex_lock(&w->status_lock);
    busy = s->state == SNAPSHOT_WANTED || w->status.snapshot_running;
    pthread_mutex_unlock(&w->status_lock);
    if (!busy) {
        /* Reset the backoff, because the operator may have freed disk space. */
        s->retry = (struct retry){0};
        set_requested(s, must_catch_up);
    }
    pthread_mutex_unlock(&s->lock);
    return busy ? error_set(error, LOOM_E_BUSY, "Background save already in progress") : 0;
}

int wal_node_snapshot_start(struct wal_node *w, struct error *error)
{
    return start_on_demand(w, false, error);
}

int wal_node_snapshot_start_current(struct wal_node *w, struct error *error)
{
    return start_on_demand(w, w->cluster != NULL, error);
}

bool snapshotter_request(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);
    bool begun = false;

    if (s == NULL || wal_node_lacks_keys(w)) return false;
    pthread_mutex_lock(&s->lock);
    if (s->state == SNAPSHOT_IDLE && !s->stop && retry_due(&s->retry, clock_boot_ms())) {
        set_requested(s, false);
        begun = true;
    }
    pthread_mutex_unlock(&s->lock);
    return begun;
}

bool snapshotter_idle(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);
    bool idle;

    if (s == NULL) return false;
    pthread_mutex_lock(&s->lock);
    idle = s->state == SNAPSHOT_IDLE;
    pthread_mutex_unlock(&s->lock);
    return idle;
}

bool snapshotter_pause(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);
    uint64_t now_ms = clock_boot_ms();

    if (s == NULL) return false;
    pthread_mutex_lock(&s->lock);
    bool is_paused =
        s->state == SNAPSHOT_IDLE || (s->state == SNAPSHOT_WANTED && now_ms < s->paused_until_ms);

    if (!is_paused && !w->settings.inline_snapshots) s->paused_until_ms = now_ms + PAUSE_MS;
    pthread_mutex_unlock(&s->lock);
    return is_paused;
}

/* set_lent() needs s->lock. */
static void set_lent(struct snapshotter *s, bool is_lent)
{
    s->is_lent = is_lent;
    publish_limits(s);
    pthread_mutex_lock(&s->wal_node->status_lock);
    s->wal_node->status.snapshot_awaits_dump = is_lent;
    pthread_mutex_unlock(&s->wal_node->status_lock);
    pthread_cond_broadcast(&s->changed);
}

bool snapshotter_lend(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);

    if (s == NULL) return true; /* The node is stopping, and takes no more snapshots. */
    pthread_mutex_lock(&s->lock);
    bool is_free = s->state == SNAPSHOT_IDLE || (s->state == SNAPSHOT_WANTED && !s->is_owed);

    if (is_free) set_lent(s, true);
    s->paused_until_ms = is_free ? 0 : clock_boot_ms() + PAUSE_MS;
    pthread_mutex_unlock(&s->lock);
    return is_free;
}

void snapshotter_delay(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    s->paused_until_ms = clock_boot_ms() + PAUSE_MS;
    pthread_mutex_unlock(&s->lock);
}

void snapshotter_take_back(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    set_lent(s, false);
    if (!s->stop && s->state == SNAPSHOT_IDLE && retry_due(&s->retry, clock_boot_ms()) && is_due(s))
        set_requested(s, false);
    s->is_owed = s->state == SNAPSHOT_WANTED;
    pthread_mutex_unlock(&s->lock);
}

bool snapshotter_has_failed(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);

    if (s == NULL) return false;
    pthread_mutex_lock(&s->lock);
    bool has_failed = s->retry.pause_ms != 0;

    pthread_mutex_unlock(&s->lock);
    return has_failed;
}

void snapshotter_forget_failure(struct wal_node *w)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    s->retry = (struct retry){0};
    pthread_mutex_unlock(&s->lock);
}

int wal_node_snapshot_wait(struct wal_node *w, uint64_t timeout_ms, struct error *error)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);
    struct timespec until;
    int rc = 0;

    if (s == NULL)
        return error_set(error, LOOM_E_BUSY, "cannot wait for snapshot: the node is not ready yet");
    if (w->settings.inline_snapshots) wal_node_snapshot_step(w);
    until = deadline_after_ms(CLOCK_MONOTONIC, timeout_ms);
    pthread_mutex_lock(&s->lock);
    while (rc == 0 && !s->stop && s->state != SNAPSHOT_IDLE)
        rc = pthread_cond_clockwait(&s->changed, &s->lock, CLOCK_MONOTONIC, &until);
    if (rc != 0)
        rc = error_set(error, LOOM_E_TIMEOUT, "timed out waiting for the snapshot to finish");
    else if (s->result.code != 0) {
        *error = s->result;
        rc = error->code;
    }
    pthread_mutex_unlock(&s->lock);
    return rc;
}
