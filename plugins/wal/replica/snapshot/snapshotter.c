/* snapshotter.c - takes snapshots in the background: one checkpoint over all groups, written while
 * the data go on changing, then made the newest.
 *
 *   lock all groups -> where each stands, checkpoint_begin() -> unlock       (moments)
 *   partition by partition, round and round: checkpoint_step() -> snapshot_add()
 *   log_flush()  the log reaches the checkpoint on disk before the snapshot counts
 *   snapshot_commit()  read back and checked; then the log before the previous snapshot is
 *                      released, and snapshots older than that one are deleted
 */
#include <inttypes.h>
#include <time.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/sm.h"
#include "plugins/wal/replica/snapshot/capture.h"
#include "plugins/wal/replica/snapshot/install.h"
#include "plugins/wal/replica/snapshot/pins.h"
#include "plugins/wal/replica/snapshot/prune.h"
#include "plugins/wal/replica/snapshot/retry.h"
#include "plugins/wal/replica/snapshot/snapshotter.h"

#define STEP_BYTES (256u << 10)
#define STEP_BUDGET_US 100
#define BREATH_NS 50000
#define LOADING_MS 20
#define FLUSH_TIMEOUT_MS 60000

/* AGAIN: the next one was asked for in the last moments of the one that runs. */
enum snapshotter_state { SNAPSHOT_IDLE, SNAPSHOT_WANTED, SNAPSHOT_RUNNING, SNAPSHOT_AGAIN };
static const struct sm_state states[] = {
    [SNAPSHOT_IDLE] = {"idle", SM_TO(SNAPSHOT_WANTED)},
    [SNAPSHOT_WANTED] = {"wanted", SM_TO(SNAPSHOT_RUNNING)},
    [SNAPSHOT_RUNNING] = {"running", SM_TO(SNAPSHOT_IDLE) | SM_TO(SNAPSHOT_AGAIN)},
    [SNAPSHOT_AGAIN] = {"again", SM_TO(SNAPSHOT_WANTED)},
};

struct snapshotter {
    struct replica *r;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    enum snapshotter_state state; /* WANTED and AGAIN imply status.snapshot_running */
    bool stop;                    /* atomic reads */
    struct error result;          /* of the last one */
    struct retry retry;           /* when one may begin by itself again */
    struct capture capture;       /* the thread's, for the one under way */
    struct pins pins;
    uint64_t newest;            /* sequence, of those taken since the start; 0: none */
    uint64_t log_bytes_at_last; /* position of the last checkpoint */
    uint64_t applied_at_last;   /* and how many commands had been applied here */
    bool spare; /* there are, or may be, old ones that only stay while there is room */
};

/* ---- the checkpoint -------------------------------------------------------------------------- */

static struct timespec after_ms(uint64_t ms)
{
    struct timespec until;

    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec += (time_t)(ms / 1000);
    until.tv_nsec += (long)(ms % 1000) * 1000000;
    if (until.tv_nsec >= 1000000000) until.tv_sec++, until.tv_nsec -= 1000000000;
    return until;
}

static int given_up(struct error *error)
{
    return error_set(error, LOOM_E_CANCELLED, "the snapshot was given up: the node stops");
}

/* wait_ms - or until the snapshotter is stopped. */
static void wait_ms(struct snapshotter *s, uint64_t ms)
{
    struct timespec until = after_ms(ms);

    pthread_mutex_lock(&s->lock);
    if (!s->stop) pthread_cond_timedwait(&s->changed, &s->lock, &until);
    pthread_mutex_unlock(&s->lock);
}

/* ---- those that are there -------------------------------------------------------------------- */

static bool is_pinned(void *arg, uint64_t sequence)
{
    struct snapshotter *s = arg;
    bool pinned;

    pthread_mutex_lock(&s->lock);
    pinned = pins_held(&s->pins, sequence, clock_boot_ms());
    pthread_mutex_unlock(&s->lock);
    return pinned;
}

static void snapshotter_prune(struct snapshotter *s)
{
    bool spare = prune_old(s->r, is_pinned, s);

    pthread_mutex_lock(&s->lock);
    s->spare = spare;
    pthread_mutex_unlock(&s->lock);
}

/* ---- beginning ------------------------------------------------------------------------------- */

/* snapshotter_begin - while a group that another node has sent is being loaded there is nothing to
 * capture: that is over soon. */
static int snapshotter_begin(struct capture *t, struct error *error)
{
    struct replica *r = t->r;
    bool loading = false;
    int rc;

    /* A checkpoint that was given up left marks behind: they are wiped a little at a time. */
    while (!checkpoint_tidy(r->store, STEP_BUDGET_US, clock_unix_ms()))
        if (METRIC_READ(t->s->stop)) return given_up(error);
    while ((rc = capture_begin(t, &loading, error)) == 0 && loading) {
        if (r->settings.inline_snapshots || METRIC_READ(t->s->stop)) return given_up(error);
        wait_ms(t->s, LOADING_MS);
    }
    if (rc != 0) return rc;
    t->expected_bytes = store_used_bytes(r->store) + 1;
    rc = snapshot_begin(r->disk, r->dir, &t->cut, &t->writer, error);
    if (rc == 0) snapshot_leave(t->writer, prune_leave_bytes(r));
    if (rc == 0 && t->registry.n > 0)
        rc = snapshot_add(t->writer, (uint16_t)r->n_groups,
                          slice_of(t->registry.at, t->registry.bytes), t->registry.n, error);
    return rc == 0 ? capture_write_sections(t, error) : rc;
}

/* ---- writing it ------------------------------------------------------------------------------ */

static void show_progress(struct capture *t)
{
    struct checkpoint_stats stats;

    checkpoint_stats(t->r->store, &stats);
    uint64_t percent = t->raw_bytes * 100 / t->expected_bytes;

    pthread_mutex_lock(&t->r->status_lock);
    t->r->status.snapshot_percent = percent > 99 ? 99 : (uint32_t)percent;
    t->r->status.snapshot_lock_max_ns = stats.lock_max_ns;
    t->r->status.snapshot_lock_max_cpu_ns = stats.lock_max_cpu_ns;
    t->r->status.snapshot_cut_ns = t->held_ns;
    t->r->status.snapshot_cut_cpu_ns = t->held_cpu_ns;
    t->r->status.snapshot_memory_max_bytes = stats.preimage_bytes_max;
    pthread_mutex_unlock(&t->r->status_lock);
}

/* yield_briefly - a thread that works without a pause is preempted in the middle of a step, with a
 * lock in its hand, and the I/O threads wait for its next turn; one that sleeps between steps
 * seldom is. (And one of low priority would be the first to be preempted.) */
static void yield_briefly(struct capture *t)
{
    const struct timespec a_little = {.tv_nsec = BREATH_NS};

    if (!t->r->settings.inline_snapshots && !checkpoint_full(t->r->store))
        nanosleep(&a_little, NULL);
}

/* limit_rate - not faster than snapshot.rate, unless pre-images wait for room, or a group that is
 * of no use before the snapshot is there. */
static void limit_rate(struct capture *t)
{
    const struct replica *r = t->r;
    uint64_t rate = METRIC_READ(r->settings.snapshot_rate_bytes);

    if (r->settings.inline_snapshots || (r->cluster != NULL && installs_wait(r->cluster))) return;
    while (rate != 0 && !checkpoint_full(t->r->store) && !METRIC_READ(t->s->stop)) {
        uint64_t took_ms = (clock_monotonic_ns() - t->started_ns) / 1000000;
        uint64_t due_ms = snapshot_written(t->writer) * 1000 / rate;

        if (due_ms <= took_ms) return;
        wait_ms(t->s, due_ms - took_ms < 50 ? due_ms - took_ms : 50);
    }
}

/* write_step - a little of one partition.  1: there is more of it. */
static int write_step(struct capture *t, uint32_t partition, struct error *error)
{
    struct replica *r = t->r;
    uint16_t group = group_of_partition(r, partition)->index;
    /* Simulations must not depend on how fast the machine is. */
    uint32_t budget_us = r->settings.inline_snapshots ? UINT32_MAX : STEP_BUDGET_US;
    int more, rc = 0;

    t->records.bytes = 0;
    t->records.n = 0;
    more =
        checkpoint_step(r->store, partition, &t->records, STEP_BYTES, budget_us, clock_unix_ms());
    if (more < 0)
        return error_set(error, more, "the snapshot was given up: %s",
                         more == LOOM_E_CANCELLED ? "the data were cleared meanwhile"
                                                  : error_name(more));
    t->raw_bytes += t->records.bytes;
    if (t->records.n > 0)
        rc = snapshot_add(t->writer, group, slice_of(t->records.at, t->records.bytes), t->records.n,
                          error);
    return rc != 0 ? rc : more;
}

static int write_all(struct capture *t, struct error *error)
{
    uint32_t n = store_n_partitions(t->r->store), n_left = n;
    bool done[STORE_PARTITIONS_MAX] = {false};

    while (n_left > 0) {
        for (uint32_t i = 0; i < n; i++) {
            int rc = done[i] ? 1 : write_step(t, i, error);

            if (rc < 0) return rc;
            if (rc == 0) done[i] = true, n_left--;
            yield_briefly(t);
            limit_rate(t);
            if (METRIC_READ(t->s->stop)) return given_up(error);
        }
        show_progress(t);
    }
    return 0;
}

/* ---- making it the newest -------------------------------------------------------------------- */

static void report_result(struct capture *t, const struct snapshot_totals *totals, int rc,
                          const struct error *error)
{
    struct replica *r = t->r;
    uint64_t took_ms = (clock_monotonic_ns() - t->started_ns) / 1000000;
    struct replica_status *status = &r->status;

    show_progress(t);
    pthread_mutex_lock(&r->status_lock);
    status->snapshot_running = false;
    status->snapshot_last_ok = rc == 0;
    if (rc == 0) {
        status->snapshot_last_ms = clock_unix_ms();
        status->snapshot_last_took_ms = took_ms;
        status->snapshot_last_bytes = totals->disk_bytes;
        status->snapshot_last_records = totals->n_records;
        status->snapshots++;
    } else {
        status->snapshot_failures++;
    }
    pthread_mutex_unlock(&r->status_lock);
    if (rc == 0)
        LOG_INFO("replica",
                 "snapshot %" PRIu64 ": %" PRIu64 " entries, %" PRIu64 " bytes in %" PRIu64 " ms",
                 t->cut.sequence, totals->n_records, totals->disk_bytes, took_ms);
    else if (rc == LOOM_E_CANCELLED) LOG_INFO("replica", "%s", error->text);
    else LOG_ERROR("replica", "snapshot failed: %s", error->text);
}

/* log_reached - what the snapshot holds is in the log on disk.  A standalone node with sync =
 * always applies nothing sooner: then there is no need to wait for entries that came later, and
 * that may themselves wait for the room that this snapshot makes. */
static bool log_reached(const struct capture *t)
{
    const struct replica *r = t->r;

    if (r->cluster == NULL && METRIC_READ(r->sync) == LOG_SYNC_ALWAYS &&
        log_durable_position(r->log) >= t->cut.position)
        return true;
    return log_flush(r->log, FLUSH_TIMEOUT_MS) == 0;
}

static int snapshotter_take(struct snapshotter *s, struct error *error)
{
    struct replica *r = s->r;
    struct capture *t = &s->capture;
    struct snapshot_totals totals = {0};
    uint64_t applied = METRIC_READ(r->applied);
    int rc;

    *t = (struct capture){.r = r, .s = s, .started_ns = clock_monotonic_ns(), .expected_bytes = 1};
    snapshotter_prune(s); /* their room may be what this one needs */
    rc = snapshotter_begin(t, error);
    if (rc == 0) rc = write_all(t, error);
    if (rc == 0 && !log_reached(t))
        rc = error_set(error, LOOM_E_TIMEOUT, "the log did not reach the disk");
    if (t->checkpoint_open) checkpoint_end(r->store);
    if (rc == 0) rc = snapshot_commit(t->writer, &totals, error);
    else if (t->writer != NULL) snapshot_abort(t->writer);
    if (rc == 0) {
        r->sequence = t->cut.sequence;
        pthread_mutex_lock(&s->lock);
        s->newest = t->cut.sequence;
        pthread_mutex_unlock(&s->lock);
        capture_tell(t);
        snapshotter_prune(s);
        pthread_mutex_lock(&s->lock);
        s->log_bytes_at_last = t->cut.position;
        s->applied_at_last = applied;
        pthread_mutex_unlock(&s->lock);
    }
    report_result(t, &totals, rc, error);
    capture_free(t);
    return rc;
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* take_wanted - lock is held, but not while it is being taken. */
static int take_wanted(struct snapshotter *s)
{
    struct error error = {0};
    int rc;

    SM_MOVE(states, s->state, SNAPSHOT_RUNNING);
    pthread_mutex_unlock(&s->lock);
    rc = snapshotter_take(s, &error);
    pthread_mutex_lock(&s->lock);
    SM_MOVE(states, s->state, s->state == SNAPSHOT_AGAIN ? SNAPSHOT_WANTED : SNAPSHOT_IDLE);
    s->result = rc != 0 ? error : (struct error){0}; /* not what was passed over on the way */
    /* While the disk stays full the pauses grow: another program may be filling it. */
    if (rc == 0 && log_accepts(s->r->log)) s->retry = (struct retry){0};
    else if (rc == LOOM_E_CANCELLED) retry_cancelled(&s->retry, clock_boot_ms());
    else retry_failed(&s->retry, clock_boot_ms());
    pthread_cond_broadcast(&s->changed);
    return rc;
}

static void *snapshotter_main(void *arg)
{
    struct snapshotter *s = arg;

    pthread_setname_np(pthread_self(), "snapshot");
    pthread_mutex_lock(&s->lock);
    while (!s->stop) {
        if (s->state == SNAPSHOT_WANTED) take_wanted(s);
        else pthread_cond_wait(&s->changed, &s->lock);
    }
    pthread_mutex_unlock(&s->lock);
    return NULL;
}

bool replica_snapshot_step(struct replica *r)
{
    struct snapshotter *s = r->snapshotter;
    bool taken = false;

    if (s == NULL || (r->cluster != NULL && installs_load(r->cluster))) return false;
    LOOM_ASSERT(r->settings.inline_snapshots);
    pthread_mutex_lock(&s->lock);
    if (s->state == SNAPSHOT_WANTED && !s->stop) taken = take_wanted(s) == 0;
    pthread_mutex_unlock(&s->lock);
    return taken;
}

int snapshotter_open(struct replica *r, struct error *error)
{
    struct snapshotter *s = mem_zalloc(MEM_OTHER, sizeof *s);
    pthread_condattr_t monotonic;

    if (s == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for the snapshot thread");
    s->r = r;
    pthread_mutex_init(&s->lock, NULL);
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&s->changed, &monotonic);
    pthread_condattr_destroy(&monotonic);
    s->log_bytes_at_last = log_oldest(r->log);
    s->spare = true;
    if (!r->settings.inline_snapshots &&
        pthread_create(&s->thread, NULL, snapshotter_main, s) != 0) {
        mem_free(MEM_OTHER, s);
        return error_set(error, LOOM_E_IO, "cannot start the snapshot thread");
    }
    __atomic_store_n(&r->snapshotter, s, __ATOMIC_RELEASE);
    return 0;
}

/* never_begun - the one that is wanted: the node stops. */
static void never_begun(struct replica *r)
{
    pthread_mutex_lock(&r->status_lock);
    r->status.snapshot_running = r->status.snapshot_last_ok = false;
    r->status.snapshot_failures++;
    pthread_mutex_unlock(&r->status_lock);
}

void snapshotter_close(struct replica *r)
{
    struct snapshotter *s = r->snapshotter;

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    METRIC_SET(s->stop, true);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    if (!r->settings.inline_snapshots) pthread_join(s->thread, NULL);
    /* The peers' thread goes on for a while, and may be about to ask it. */
    r->snapshotter_ended = s;
    __atomic_store_n(&r->snapshotter, NULL, __ATOMIC_RELEASE);
    if (METRIC_READ(s->state) == SNAPSHOT_WANTED) never_begun(r);
}

void snapshotter_free(struct replica *r)
{
    struct snapshotter *s = r->snapshotter_ended;

    if (s == NULL) return;
    pthread_cond_destroy(&s->changed);
    pthread_mutex_destroy(&s->lock);
    mem_free(MEM_OTHER, s);
}

/* ---- when, and for whom ---------------------------------------------------------------------- */

/* set_wanted - lock is held, and none is under way.  The status says "running" from now on:
 * the client that asked must not see the time before it as the time after it. */
static void set_wanted(struct snapshotter *s)
{
    struct replica *r = s->r;

    SM_MOVE(states, s->state, s->state == SNAPSHOT_RUNNING ? SNAPSHOT_AGAIN : SNAPSHOT_WANTED);
    pthread_mutex_lock(&r->status_lock);
    r->status.snapshot_running = true;
    r->snapshot_began_ms = clock_boot_ms();
    r->status.snapshot_percent = 0;
    pthread_mutex_unlock(&r->status_lock);
    pthread_cond_broadcast(&s->changed);
}

/* worth_it - lock is held.  Would replaying the log since the last checkpoint cost more than
 * writing all of the data again?  Small commands take twice the bytes of what they leave behind,
 * but not the time. */
static bool worth_it(struct snapshotter *s, uint64_t last_bytes, uint64_t last_records)
{
    uint64_t bytes = log_position(s->r->log) - s->log_bytes_at_last;
    uint64_t n = METRIC_READ(s->r->applied) - s->applied_at_last;

    return bytes >= last_bytes && (n >= last_records || bytes / 2 >= last_bytes);
}

void snapshotter_due(struct replica *r)
{
    struct snapshotter *s = __atomic_load_n(&r->snapshotter, __ATOMIC_ACQUIRE);
    uint64_t every = METRIC_READ(r->snapshot_entries), newest = 0;
    bool full;

    if (s == NULL || every == 0) return;
    full = !log_accepts(r->log); /* then a snapshot is the way out: the log before it can go */
    for (uint32_t i = 0; i < r->n_groups; i++) {
        uint64_t n = METRIC_READ(r->groups[i].n_entries);

        if (n > newest) newest = n;
    }
    if (newest < every && !full) return;
    pthread_mutex_lock(&r->status_lock);
    uint64_t last_bytes = r->status.snapshot_last_bytes;
    uint64_t last_records = r->status.snapshot_last_records;
    pthread_mutex_unlock(&r->status_lock);
    pthread_mutex_lock(&s->lock);
    if (__atomic_exchange_n(&r->space_news, 0, __ATOMIC_ACQ_REL)) s->retry = (struct retry){0};
    /* On a full disk what counts is whether there is anything to be got rid of. */
    if (s->state == SNAPSHOT_IDLE && retry_due(&s->retry, clock_boot_ms()) &&
        (full ? s->spare || log_position(r->log) - log_oldest(r->log) > r->settings.segment_bytes
              : worth_it(s, last_bytes, last_records)))
        set_wanted(s);
    pthread_mutex_unlock(&s->lock);
}

int replica_snapshot_start(struct replica *r, struct error *error)
{
    struct snapshotter *s = __atomic_load_n(&r->snapshotter, __ATOMIC_ACQUIRE);
    bool busy;

    if (s == NULL) return error_set(error, LOOM_E_BUSY, "the node is not ready yet");
    pthread_mutex_lock(&s->lock);
    /* RUNNING lasts a moment longer: a client that was told that one is done may ask again. */
    pthread_mutex_lock(&r->status_lock);
    busy = s->state == SNAPSHOT_WANTED || r->status.snapshot_running;
    pthread_mutex_unlock(&r->status_lock);
    if (!busy) {
        s->retry = (struct retry){0}; /* the operator may have made room */
        set_wanted(s);
    }
    pthread_mutex_unlock(&s->lock);
    return busy ? error_set(error, LOOM_E_BUSY, "Background save already in progress") : 0;
}

bool snapshotter_want(struct replica *r)
{
    struct snapshotter *s = __atomic_load_n(&r->snapshotter, __ATOMIC_ACQUIRE);
    bool begun = false;

    if (s == NULL) return false;
    pthread_mutex_lock(&s->lock);
    if (s->state == SNAPSHOT_IDLE && !s->stop && retry_due(&s->retry, clock_boot_ms())) {
        set_wanted(s);
        begun = true;
    }
    pthread_mutex_unlock(&s->lock);
    return begun;
}

bool snapshotter_idle(struct replica *r)
{
    struct snapshotter *s = __atomic_load_n(&r->snapshotter, __ATOMIC_ACQUIRE);
    bool idle;

    if (s == NULL) return false;
    pthread_mutex_lock(&s->lock);
    idle = s->state == SNAPSHOT_IDLE;
    pthread_mutex_unlock(&s->lock);
    return idle;
}

int replica_snapshot_wait(struct replica *r, uint64_t timeout_ms, struct error *error)
{
    struct snapshotter *s = __atomic_load_n(&r->snapshotter, __ATOMIC_ACQUIRE);
    struct timespec until;
    int rc = 0;

    if (s == NULL) return error_set(error, LOOM_E_BUSY, "the node is not ready yet");
    if (r->settings.inline_snapshots) replica_snapshot_step(r);
    until = after_ms(timeout_ms);
    pthread_mutex_lock(&s->lock);
    while (rc == 0 && !s->stop && s->state != SNAPSHOT_IDLE)
        rc = pthread_cond_timedwait(&s->changed, &s->lock, &until);
    if (rc != 0) rc = error_set(error, LOOM_E_TIMEOUT, "the snapshot is not finished yet");
    else if (s->result.code != 0) {
        *error = s->result;
        rc = error->code;
    }
    pthread_mutex_unlock(&s->lock);
    return rc;
}

/* ---- pins ------------------------------------------------------------------------------------ */

int replica_snapshot_pin(struct replica *r, uint64_t owner, uint64_t sequence, uint64_t lease_ms,
                         uint64_t *ret_sequence, struct error *error)
{
    struct snapshotter *s = __atomic_load_n(&r->snapshotter, __ATOMIC_ACQUIRE);
    uint64_t now_ms = clock_boot_ms();
    int rc = 0;

    if (s == NULL) return error_set(error, LOOM_E_BUSY, "the node is not ready yet");
    pthread_mutex_lock(&s->lock);
    if (sequence == 0) sequence = s->newest;
    else if (pins_of(&s->pins, owner, now_ms) != sequence) sequence = 0;
    if (sequence == 0) rc = error_set(error, LOOM_E_INVALID, "the snapshot is not there any more");
    else if (pins_hold(&s->pins, owner, sequence, now_ms + lease_ms, now_ms) != 0)
        rc = error_set(error, LOOM_E_LIMIT, "too many backups are under way");
    else *ret_sequence = sequence;
    pthread_mutex_unlock(&s->lock);
    return rc;
}

void snapshotter_pin(struct replica *r, uint64_t owner, uint64_t sequence, uint64_t lease_ms)
{
    struct snapshotter *s = __atomic_load_n(&r->snapshotter, __ATOMIC_ACQUIRE);
    uint64_t now_ms = clock_boot_ms();

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    pins_hold(&s->pins, owner, sequence, now_ms + lease_ms, now_ms);
    pthread_mutex_unlock(&s->lock);
}

void replica_snapshot_unpin(struct replica *r, uint64_t owner)
{
    struct snapshotter *s = __atomic_load_n(&r->snapshotter, __ATOMIC_ACQUIRE);

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    pins_drop(&s->pins, owner);
    pthread_mutex_unlock(&s->lock);
}
