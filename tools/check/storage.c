/* These checks test a storage backend, using the harness in backend.h. */
#include <inttypes.h>
#include <semaphore.h>

#include "core/base/mem.h"
#include "tools/check/backend.h"

#define SMALL_CAPACITY_BYTES (8u << 20)
#define LARGE_CAPACITY_BYTES (256u << 20)
/* A backend gets fewer steps than a policy, because disks are slow. */
#define STEPS_PER_VALUE 100u
#define BATCH_BYTES (SMALL_CAPACITY_BYTES / 128)
#define READERS 2
#define STORAGE_ALLOCATIONS_MAX 200u
#define TIMED_BYTES 1024u

/* put_random() stores a batch of mostly small values. */
static bool put_random(struct backend *b, bool is_fifo)
{
    struct loom_storage_io batch[BACKEND_BATCH_MAX];
    size_t n = 0, most = 1 + random_below(&b->random, BACKEND_BATCH_MAX);

    for (uint64_t bytes = 0; n < most; n++) {
        uint64_t below = random_below(&b->random, 32) == 0 ? BATCH_BYTES : 4096;

        batch[n] =
            (struct loom_storage_io){.meta_bytes = 1 + (uint32_t)random_below(&b->random, 60),
                                     .value_bytes = (uint32_t)random_below(&b->random, below)};
        if ((bytes += batch[n].value_bytes) > BATCH_BYTES) break;
    }
    return backend_put(b, batch, n, is_fifo);
}

/* put_capacities() stores about `times` the backend's capacity, and discards random values to make
 * space. */
static bool put_capacities(struct backend *b, double times)
{
    uint64_t until = b->n_puts + (uint64_t)(times * (double)b->env.capacity_bytes / 3072);

    while (b->n_puts < until)
        if (!put_random(b, false)) return false;
    return true;
}

/* restart() stops and starts the backend cleanly, and checks that it recovers every value. It does
 * nothing if the backend has no sync(). */
static bool restart(struct backend *b)
{
    if (b->ops->sync == NULL) return true;
    return backend_sync(b) && backend_stop(b) && backend_start(b, true) && backend_recover(b);
}

/* finish() drops all values before it stops the backend, so that none remain in a directory that
 * the user chose. */
static int finish(struct backend *b)
{
    while (b->error->code == 0 && b->oldest < b->next_serial) backend_discard(b, true);
    bool is_dropped = b->error->code == 0 && backend_drop(b);

    if (is_dropped && (!b->env.is_warm || backend_sync(b))) backend_stop(b);
    return b->error->code;
}

/* start_empty() starts an empty backend. It uses a warm start if the backend supports that, because
 * only then may sync() be called. */
static bool start_empty(struct backend *b)
{
    if (!backend_start(b, false)) return false;
    return b->ops->sync == NULL ||
           (backend_stop(b) && backend_start(b, true) && backend_recover(b));
}

static int try_sizes(const struct subject *subject, struct error *error)
{
    static const uint32_t sizes[] = {0, 1, 0, 15, 4095, 4096, 4097, 0, 65537, 1000000, 9999999, 7};
    struct backend *b = backend_create(subject, LARGE_CAPACITY_BYTES, error);
    struct loom_storage_io batch[sizeof sizes / sizeof *sizes];
    const size_t n = sizeof batch / sizeof *batch;

    for (size_t i = 0; i < n; i++)
        batch[i] = (struct loom_storage_io){.meta_bytes = i % 7 == 2 ? LOOM_STORAGE_META_MAX
                                                                     : 1 + (uint32_t)i,
                                            .value_bytes = sizes[i]};
    bool is_stored = start_empty(b) && backend_put(b, batch, n, true) && backend_get_all(b);

    if (is_stored && restart(b)) backend_get_all(b);
    return finish(b);
}

/* ---- with concurrent readers ----------------------------------------------------------------- */

struct readers {
    struct backend *backend;
    sem_t wakeups; /* The readers wait on this semaphore, so that they do not spin. */
    bool is_over;
    uint64_t seed;
};

static void *run_reader(void *arg)
{
    struct readers *readers = arg;
    struct random random;

    random_seed(&random, __atomic_add_fetch(&readers->seed, 1, __ATOMIC_RELAXED));
    while (sem_wait(&readers->wakeups) != 0 ||
           !__atomic_load_n(&readers->is_over, __ATOMIC_RELAXED))
        backend_get(readers->backend, &random, 1 + random_below(&random, 4));
    return NULL;
}

static bool write_at_random(struct backend *b)
{
    uint64_t n_failed = b->n_failed_puts;

    switch (random_below(&b->random, 8)) {
    case 0: return backend_tick(b);
    case 1:
        for (uint64_t n = random_below(&b->random, 32); n > 0; n--) backend_discard(b, false);
        return random_below(&b->random, 2) == 0 || backend_drop(b);
    default:
        if (!put_random(b, random_below(&b->random, 4) == 0)) return false;
        for (; n_failed < b->n_failed_puts; n_failed++) backend_discard(b, true);
        return true;
    }
}

static int try_readers(const struct subject *subject, struct error *error)
{
    struct backend *b = backend_create(subject, SMALL_CAPACITY_BYTES, error);
    struct readers readers = {.backend = b};
    pthread_t threads[READERS];

    if (!backend_start(b, false)) return error->code;
    b->refuse_one_in = 8;
    b->tolerated = LOOM_E_NOSPACE; /* A slow reader delays remove(), so the backend may fill up. */
    sem_init(&readers.wakeups, 0, 0);
    for (int i = 0; i < READERS; i++)
        ASSERT(pthread_create(&threads[i], NULL, run_reader, &readers) == 0);
    do {
        for (int i = 0; i < READERS; i++) sem_post(&readers.wakeups);
    } while (write_at_random(b) && b->n_puts < subject->n_steps / STEPS_PER_VALUE);
    __atomic_store_n(&readers.is_over, true, __ATOMIC_RELAXED);
    for (int i = 0; i < READERS; i++) sem_post(&readers.wakeups);
    for (int i = 0; i < READERS; i++) pthread_join(threads[i], NULL);
    backend_get_all(b);
    if (finish(b) != 0) return error->code;
    return error_set(error, 0,
                     "%" PRIu64 " values stored, %" PRIu64 " moved, %" PRIu64 " moves refused",
                     b->n_puts, b->n_moved, b->n_refused);
}

/* ---- without readers ------------------------------------------------------------------------- */

/* This check never calls tick(), because a busy node may store any amount between two ticks. */
static int try_capacity(const struct subject *subject, struct error *error)
{
    struct backend *b = backend_create(subject, SMALL_CAPACITY_BYTES, error);
    bool is_ok = backend_start(b, false) && put_capacities(b, 1.5);

    while (is_ok && b->n_puts < subject->n_steps / STEPS_PER_VALUE)
        is_ok = put_random(b, b->n_puts / 4096 % 3 == 2);
    if (is_ok) backend_get_all(b);
    if (finish(b) != 0) return error->code;
    return error_set(error, 0, "%.2f moves per put", (double)b->n_moved / (double)b->n_puts);
}

static int stop_immediately(void *to, const struct loom_storage_io *io)
{
    (void)io;
    ++*(unsigned *)to;
    return LOOM_E_CANCELLED;
}

static bool stops_on_found_error(struct backend *b)
{
    unsigned n = 0;

    if (!backend_sync(b) || !backend_stop(b) || !backend_start(b, true)) return false;
    if (b->ops->recover(b->instance->self, stop_immediately, &n) != LOOM_E_CANCELLED || n != 1)
        return backend_fail(b, "recover() did not stop and return the error from found()");
    return backend_stop(b);
}

static int try_restarts(const struct subject *subject, struct error *error)
{
    struct backend *b = backend_create(subject, SMALL_CAPACITY_BYTES, error);

    if (b->ops->sync == NULL) return error_set(error, 0, "# SKIP the backend has no sync()");
    b->refuse_one_in = 8;
    bool is_filled = start_empty(b) && put_capacities(b, 1.2);

    if (!is_filled || !restart(b) || !backend_get_all(b)) return error->code;
    /* A node calls remove() and sync() after it starts, and put() between two sync() calls when it
     * stops. */
    backend_discard(b, false);
    bool has_run = backend_drop(b) && restart(b) && put_capacities(b, 0.2) && backend_tick(b);
    bool has_saved = has_run && backend_drop(b) && backend_sync(b) && put_random(b, true);
    bool has_recovered = has_saved && restart(b) && backend_get_all(b);

    if (!has_recovered || !stops_on_found_error(b)) return error->code;
    backend_forget(b);
    if (!start_empty(b)) return error_wrap(error, "after a cold start");
    return finish(b);
}

/* run_with_failure() runs the backend while the k-th allocation fails. It sets *ret_reached if the
 * backend made that many allocations. */
static bool run_with_failure(struct backend *b, uint64_t k, bool is_warm, bool *ret_reached)
{
    bool is_prepared =
        !is_warm || (start_empty(b) && put_random(b, true) && backend_sync(b) && backend_stop(b));

    if (!is_prepared) return false;
    if (!backend_open(b)) return false;
    b->tolerated = LOOM_E_NOMEM;
    mem_fail_at(k);
    if (backend_start(b, is_warm)) {
        bool is_ready = !is_warm || backend_recover(b);

        if (is_ready && put_capacities(b, 0.03) && backend_tick(b))
            backend_get(b, &b->random, BACKEND_BATCH_MAX);
        backend_stop(b);
    }
    *ret_reached = mem_count() >= k;
    mem_fail_at(0);
    b->tolerated = 0;
    backend_forget(b);
    return b->error->code == 0;
}

static int try_failing_backend(const struct subject *subject, struct error *error)
{
    struct backend *b = backend_create(subject, SMALL_CAPACITY_BYTES, error);

    for (int is_warm = b->ops->sync != NULL; is_warm >= 0; is_warm--) {
        bool reached = true;

        for (uint64_t k = 1; reached && k <= STORAGE_ALLOCATIONS_MAX; k++)
            if (!run_with_failure(b, k, is_warm, &reached))
                return error_wrap(error, "after allocation %" PRIu64 " failed", k);
    }
    return 0;
}

static int time_values(const struct subject *subject, struct error *error)
{
    struct backend *b = backend_create(subject, LARGE_CAPACITY_BYTES, error);
    struct loom_storage_io batch[BACKEND_BATCH_MAX];
    uint64_t n_gets = 0;

    if (!backend_start(b, false)) return error->code;
    do {
        for (size_t i = 0; i < BACKEND_BATCH_MAX; i++)
            batch[i] = (struct loom_storage_io){.meta_bytes = 32, .value_bytes = TIMED_BYTES};
    } while (backend_put(b, batch, BACKEND_BATCH_MAX, true) &&
             b->n_puts < subject->n_steps / STEPS_PER_VALUE);
    b->get_ns = 0;
    while (n_gets < b->n_puts / 8 && backend_get(b, &b->random, 1)) n_gets++;
    double put_us = (double)b->put_ns / 1e3 / (double)b->n_puts, get_us = (double)b->get_ns / 1e3;

    if (finish(b) != 0) return error->code;
    return error_set(error, 0,
                     "%.1f us per put in batches of %u, %.1f us per get, with values of %u bytes",
                     put_us, BACKEND_BATCH_MAX, get_us / (double)n_gets, TIMED_BYTES);
}

const struct conformance_check storage_checks[] = {
    {"returns stored values of all sizes", try_sizes, true},
    {"returns correct values to concurrent readers during removals and moves", try_readers, false},
    {"has capacity for everything that stored_size() allows", try_capacity, false},
    {"recovers its values after a warm start, and is empty after a cold start", try_restarts,
     false},
    {"keeps working or returns an error when any allocation fails", try_failing_backend, false},
    {"performance", time_values, false},
    {0},
};
