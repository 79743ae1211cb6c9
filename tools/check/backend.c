/* This file implements the storage backend harness that backend.h describes. */
#include "tools/check/backend.h"

#include <inttypes.h>
#include <search.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "core/base/clock.h"

#define PROBE_ONE_IN 512u /* During one in this many moves, another thread reads the value. */
#define PROBE_WAIT_S 20
#define LABEL_SEED (1ull << 63)

static bool is_ok(const struct backend *b)
{
    conformance_progress(); /* Every call of the backend is followed by this function. */
    return __atomic_load_n(&b->error->code, __ATOMIC_RELAXED) == 0;
}

bool backend_fail(struct backend *b, const char *format, ...)
{
    va_list args;

    if (__atomic_exchange_n(&b->error->code, LOOM_E_STATE, __ATOMIC_RELAXED) != 0) return false;
    va_start(args, format);
    vsnprintf(b->error->text, sizeof b->error->text, format, args);
    va_end(args);
    return false;
}

/* ---- the model ------------------------------------------------------------------------------- */

/* The model uses malloc(), because the failures injected into mem_alloc() are meant for the
 * plugin. */
static void *model_alloc(size_t bytes)
{
    void *at = malloc(bytes + (bytes == 0));

    ASSERT(at != NULL);
    return at;
}

static char *generate_text(uint64_t seed, size_t bytes)
{
    char *text = model_alloc(bytes);
    uint64_t word = (seed + 1) * 0x9e3779b97f4a7c15u;
    size_t at = 0;

    for (; at + sizeof word <= bytes; at += sizeof word, word = word * 6364136223846793005u + 1)
        memcpy(text + at, &word, sizeof word);
    for (; at < bytes; word <<= 8) text[at++] = (char)(word >> 56);
    return text;
}

static bool matches_generated_text(uint64_t seed, const char *text, size_t bytes)
{
    char *expected = generate_text(seed, bytes);
    bool is_same = text != NULL && memcmp(expected, text, bytes) == 0;

    free(expected);
    return is_same;
}

static int compare_locations(const void *a, const void *b)
{
    uint64_t x = ((const struct stored *)a)->location, y = ((const struct stored *)b)->location;

    return (x > y) - (x < y);
}

static struct stored *stored_at(const struct backend *b, uint64_t location)
{
    struct stored **node =
        tfind(&(struct stored){.location = location}, &b->by_location, compare_locations);

    return node != NULL ? *node : NULL;
}

static uint64_t charge_of(const struct backend *b, uint32_t label_bytes, uint32_t value_bytes)
{
    if (b->ops->stored_size == NULL) return (uint64_t)label_bytes + value_bytes;
    return b->ops->stored_size(b->instance->self, label_bytes, value_bytes);
}

static bool is_new_location(struct backend *b, const char *function, uint64_t location)
{
    if (location == 0) return backend_fail(b, "%s returned the invalid location 0", function);
    if (stored_at(b, location) == NULL) return true;
    return backend_fail(b, "%s returned the location %#" PRIx64 ", which is already in use",
                        function, location);
}

static void add_live(struct backend *b, const struct loom_storage_io *io, uint64_t location,
                     uint64_t serial)
{
    struct stored *stored = model_alloc(sizeof *stored);

    *stored = (struct stored){location, serial, io->meta_bytes, io->value_bytes, .is_live = true};
    pthread_mutex_lock(&b->lock);
    ASSERT(tsearch(stored, &b->by_location, compare_locations) != NULL);
    b->live[serial % BACKEND_VALUES_MAX] = stored;
    if (serial < b->oldest) b->oldest = serial;
    if (serial >= b->next_serial) b->next_serial = serial + 1;
    b->n_in_use++;
    b->charged_bytes += charge_of(b, io->meta_bytes, io->value_bytes);
    pthread_mutex_unlock(&b->lock);
}

static void mark_obsolete(struct backend *b, struct stored *stored)
{
    pthread_mutex_lock(&b->lock);
    b->live[stored->serial % BACKEND_VALUES_MAX] = NULL;
    while (b->oldest < b->next_serial && b->live[b->oldest % BACKEND_VALUES_MAX] == NULL)
        b->oldest++;
    stored->is_live = false;
    stored->next_obsolete = b->obsolete;
    b->obsolete = stored;
    b->charged_bytes -= charge_of(b, stored->label_bytes, stored->value_bytes);
    pthread_mutex_unlock(&b->lock);
}

/* pick() returns a random live value, or the oldest if random is NULL. It returns NULL if there is
 * no live value. */
static struct stored *pick(const struct backend *b, struct random *random)
{
    uint64_t n = b->next_serial - b->oldest;

    for (int i = 0; random != NULL && n > 0 && i < 64; i++) {
        struct stored *any = b->live[(b->oldest + random_below(random, n)) % BACKEND_VALUES_MAX];

        if (any != NULL) return any;
    }
    for (uint64_t serial = b->oldest; serial < b->next_serial; serial++)
        if (b->live[serial % BACKEND_VALUES_MAX] != NULL)
            return b->live[serial % BACKEND_VALUES_MAX];
    return NULL;
}

void backend_discard(struct backend *b, bool is_oldest)
{
    struct stored *stored = pick(b, is_oldest ? NULL : &b->random);

    if (stored != NULL) mark_obsolete(b, stored);
}

void backend_forget(struct backend *b)
{
    tdestroy(b->by_location, free);
    memset(b->live, 0, sizeof b->live);
    b->by_location = b->obsolete = NULL;
    b->oldest = b->next_serial;
    b->n_in_use = b->charged_bytes = 0;
}

/* find_reported() returns the stored value that io refers to. It records a violation and returns
 * NULL if the location, label or lengths in io are wrong. */
static struct stored *find_reported(struct backend *b, const char *function,
                                    const struct loom_storage_io *io)
{
    struct stored *stored = stored_at(b, io->location);

    if (io->struct_size < offsetof(struct loom_storage_io, value_bytes) + sizeof io->value_bytes)
        backend_fail(b, "%s: struct_size is not set", function);
    else if (stored == NULL)
        backend_fail(b, "%s reported the location %#" PRIx64 ", which is not in use", function,
                     io->location);
    else if (io->meta_bytes != stored->label_bytes || io->value_bytes != stored->value_bytes ||
             !matches_generated_text(LABEL_SEED | stored->serial, io->meta, io->meta_bytes))
        backend_fail(b, "%s reported metadata or a length that differs from the one given to put()",
                     function);
    else return stored;
    return NULL;
}

/* ---- get() ----------------------------------------------------------------------------------- */

static struct loom_storage_io io_of(const struct stored *stored)
{
    return (struct loom_storage_io){.struct_size = sizeof(struct loom_storage_io),
                                    .location = stored->location,
                                    .meta_bytes = stored->label_bytes,
                                    .value_bytes = stored->value_bytes};
}

static void check_try_get(struct backend *b, const struct stored *stored,
                          const struct loom_storage_io *io, const char *when)
{
    memset(io->value, 0, io->value_bytes);
    if (io->result == 0 && b->ops->try_get(b->instance->self, io) &&
        !matches_generated_text(stored->serial, io->value, io->value_bytes))
        backend_fail(b,
                     "try_get() of %" PRIu32
                     " bytes%s failed: the value differs from the one given to put()",
                     io->value_bytes, when);
}

static bool read_back(struct backend *b, struct stored *const *which, size_t n, const char *when)
{
    struct loom_storage_io ios[BACKEND_BATCH_MAX], *all[BACKEND_BATCH_MAX];

    if (n == 0) return is_ok(b);
    for (size_t i = 0; i < n; i++) {
        *(all[i] = &ios[i]) = io_of(which[i]);
        ios[i].value = memset(model_alloc(ios[i].value_bytes), 0, ios[i].value_bytes);
    }
    uint64_t began_ns = clock_monotonic_ns();

    b->ops->get(b->instance->self, all, n);
    __atomic_fetch_add(&b->get_ns, clock_monotonic_ns() - began_ns, __ATOMIC_RELAXED);
    for (size_t i = 0; i < n; i++) {
        if (ios[i].result != 0 ||
            !matches_generated_text(which[i]->serial, ios[i].value, ios[i].value_bytes))
            backend_fail(b, "get() of %" PRIu32 " bytes%s failed: %s", ios[i].value_bytes, when,
                         ios[i].result != 0 ? error_name(ios[i].result)
                                            : "the value differs from the one given to put()");
        if (b->ops->try_get != NULL) check_try_get(b, which[i], &ios[i], when);
        free(ios[i].value);
    }
    return is_ok(b);
}

bool backend_get(struct backend *b, struct random *random, size_t n)
{
    struct stored *which[BACKEND_BATCH_MAX] = {0};
    size_t n_picked = 0;

    pthread_mutex_lock(&b->lock);
    while (n_picked < n && (which[n_picked] = pick(b, random)) != NULL)
        which[n_picked++]->n_readers++;
    pthread_mutex_unlock(&b->lock);
    read_back(b, which, n_picked, "");
    pthread_mutex_lock(&b->lock);
    while (n_picked > 0) which[--n_picked]->n_readers--;
    pthread_mutex_unlock(&b->lock);
    return is_ok(b);
}

bool backend_get_all(struct backend *b)
{
    for (uint64_t serial = b->oldest; serial < b->next_serial && is_ok(b); serial++)
        if (b->live[serial % BACKEND_VALUES_MAX] != NULL)
            read_back(b, &b->live[serial % BACKEND_VALUES_MAX], 1, "");
    return is_ok(b);
}

/* ---- moved() --------------------------------------------------------------------------------- */

/* The harness is global because moved() has no argument to carry it. */
static struct backend *the_backend;

static void *probe_move(void *both)
{
    read_back(the_backend, both, 2, " during moved()");
    return NULL;
}

static void read_concurrently(struct backend *b, struct stored *from, struct stored *to)
{
    static struct stored *both[2];
    struct timespec until = {time(NULL) + PROBE_WAIT_S, 0};
    pthread_t thread;

    both[0] = from, both[1] = to;
    ASSERT(pthread_create(&thread, NULL, probe_move, both) == 0);
    if (pthread_timedjoin_np(thread, NULL, &until) != 0)
        backend_fail(b, "moved() was called while holding a lock that get() needs");
}

static int on_moved(const struct loom_host *host, const struct loom_storage_io *io, uint64_t to)
{
    struct backend *b = the_backend;
    struct stored *from = is_ok(b) ? find_reported(b, "moved()", io) : NULL;

    if (host != &b->instance->host)
        backend_fail(b, "moved() was called with the wrong host pointer");
    if (from == NULL || !is_new_location(b, "moved()", to) || !from->is_live) return LOOM_E_STATE;
    mark_obsolete(b, from);
    if (b->refuse_one_in != 0 && random_below(&b->random, b->refuse_one_in) == 0) {
        b->n_refused++;
        return LOOM_E_STATE;
    }
    add_live(b, io, to, from->serial);
    if (b->n_moved++ % PROBE_ONE_IN == 0) read_concurrently(b, from, stored_at(b, to));
    return 0;
}

/* ---- the writer ------------------------------------------------------------------------------ */

/* take_unread() removes from the model up to one batch of obsolete values that no thread is
 * reading. */
static size_t take_unread(struct backend *b, struct stored *ret[BACKEND_BATCH_MAX])
{
    size_t n = 0;

    pthread_mutex_lock(&b->lock);
    for (struct stored **link = &b->obsolete; *link != NULL && n < BACKEND_BATCH_MAX;) {
        if ((*link)->n_readers > 0) {
            link = &(*link)->next_obsolete;
            continue;
        }
        tdelete(ret[n++] = *link, &b->by_location, compare_locations);
        *link = (*link)->next_obsolete;
        b->n_in_use--;
    }
    pthread_mutex_unlock(&b->lock);
    return n;
}

bool backend_drop(struct backend *b)
{
    struct stored *which[BACKEND_BATCH_MAX];
    struct loom_storage_io ios[BACKEND_BATCH_MAX], *all[BACKEND_BATCH_MAX];

    for (size_t n; is_ok(b) && (n = take_unread(b, which)) > 0;) {
        read_back(b, &which[random_below(&b->random, n)], 1, " awaiting remove()");
        for (size_t i = 0; i < n; i++) {
            *(all[i] = &ios[i]) = io_of(which[i]);
            free(which[i]);
        }
        b->ops->remove(b->instance->self, all, n);
    }
    return is_ok(b);
}

static bool free_capacity_for(struct backend *b, const struct loom_storage_io *batch, size_t n,
                              bool is_fifo)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < n; i++) bytes += charge_of(b, batch[i].meta_bytes, batch[i].value_bytes);
    if (bytes > b->env.capacity_bytes)
        return backend_fail(b,
                            "stored_size() exceeds the capacity: it returned %" PRIu64
                            " bytes for a batch of %zu values",
                            bytes, n);
    while (b->next_serial + n - b->oldest > BACKEND_VALUES_MAX && pick(b, NULL) != NULL)
        backend_discard(b, true);
    while (b->charged_bytes + bytes > b->env.capacity_bytes && pick(b, NULL) != NULL)
        backend_discard(b, is_fifo);
    if (pick(b, NULL) == NULL && b->charged_bytes != 0)
        return backend_fail(b, "stored_size() returned different results for the same lengths");
    return backend_drop(b);
}

bool backend_put(struct backend *b, struct loom_storage_io *batch, size_t n, bool is_fifo)
{
    struct loom_storage_io *all[BACKEND_BATCH_MAX];
    uint64_t first = b->next_serial;

    if (!free_capacity_for(b, batch, n, is_fifo)) return false;
    for (size_t i = 0; i < n; i++) {
        all[i] = &batch[i];
        batch[i].struct_size = sizeof *batch;
        batch[i].meta = generate_text(LABEL_SEED | (first + i), batch[i].meta_bytes);
        batch[i].value = generate_text(first + i, batch[i].value_bytes);
    }
    uint64_t began_ns = clock_monotonic_ns();

    b->ops->put(b->instance->self, all, n);
    b->put_ns += clock_monotonic_ns() - began_ns;
    b->n_puts += n;
    for (size_t i = 0; i < n; i++) {
        struct loom_storage_io *io = &batch[i];

        b->n_failed_puts += io->result != 0;
        if (io->result == 0 && is_new_location(b, "put()", io->location))
            add_live(b, io, io->location, first + i);
        else if (io->result != 0 && io->result != b->tolerated)
            backend_fail(b,
                         "put() of %" PRIu32 " bytes failed with %" PRIu64 " of %" PRIu64
                         " bytes charged: %s",
                         io->value_bytes, b->charged_bytes, b->env.capacity_bytes,
                         io->result == LOOM_E_NOSPACE
                             ? "no space left; stored_size() must include the backend's overhead"
                             : error_name(io->result));
        /* The backend only borrowed the buffers. Erasing them exposes a backend that keeps them. */
        explicit_bzero((char *)io->meta, io->meta_bytes);
        explicit_bzero(io->value, io->value_bytes);
        free((char *)io->meta);
        free(io->value);
    }
    return is_ok(b);
}

bool backend_tick(struct backend *b)
{
    if (b->ops->tick != NULL) b->ops->tick(b->instance->self);
    return is_ok(b);
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct backend *backend_create(const struct subject *subject, uint64_t capacity_bytes,
                               struct error *error)
{
    struct backend *b = memset(model_alloc(sizeof *b), 0, sizeof *b);

    b->subject = subject;
    b->ops = subject->plugin->ops;
    b->error = error;
    b->env = (struct loom_storage_env){
        .struct_size = sizeof b->env, .capacity_bytes = capacity_bytes, .moved = on_moved};
    random_seed(&b->random, capacity_bytes);
    pthread_mutex_init(&b->lock, NULL);
    return the_backend = b;
}

static bool end_instance(struct backend *b, const char *when)
{
    int64_t kept = b->instance->used_bytes - b->idle_bytes;

    plugin_instance_destroy(b->instance);
    b->instance = NULL;
    if (kept != 0)
        backend_fail(b, "memory leak: %" PRId64 " bytes are still allocated after %s", kept, when);
    return is_ok(b);
}

bool backend_open(struct backend *b)
{
    static const uint64_t now_ms = CONFORMANCE_NOW_MS;
    const struct plugin_env env = {.partition = LOOM_NODE_WIDE, .now_ms = &now_ms, .quiet = true};
    const struct subject *s = b->subject;

    if (plugin_instance_create(s->plugin, s->settings, s->n_settings, &env, &b->instance, b->error))
        return false;
    b->idle_bytes = b->instance->used_bytes;
    return true;
}

bool backend_start(struct backend *b, bool is_warm)
{
    if (b->instance == NULL && !backend_open(b)) return false;
    b->env.is_warm = is_warm;
    int rc = b->ops->init(b->instance->self, &b->instance->host, &b->env);

    if (rc == 0) return true;
    if (rc == b->tolerated) end_instance(b, "a failed init()");
    else plugin_instance_failed(b->instance, rc, b->error);
    b->instance = NULL;
    return false;
}

bool backend_stop(struct backend *b)
{
    plugin_instance_stop(b->instance);
    return end_instance(b, "fini()");
}

bool backend_sync(struct backend *b)
{
    int rc = b->ops->sync(b->instance->self);

    return rc == 0 ? is_ok(b) : backend_fail(b, "sync() failed: %s", error_name(rc));
}

static int on_found(void *to, const struct loom_storage_io *io)
{
    struct backend *b = to;
    struct stored *stored = find_reported(b, "recover()", io);

    if (stored != NULL && stored->found_in == b->n_recoveries)
        backend_fail(b, "recover() reported the same location twice");
    if (!is_ok(b)) return LOOM_E_STATE;
    stored->found_in = b->n_recoveries;
    b->n_found++;
    return 0;
}

bool backend_recover(struct backend *b)
{
    b->n_recoveries++;
    b->n_found = 0;
    int rc = b->ops->recover(b->instance->self, on_found, b);

    if (rc != 0)
        return rc != b->tolerated && backend_fail(b, "recover() failed: %s", error_name(rc));
    if (b->n_found == b->n_in_use) return is_ok(b);
    return backend_fail(b, "recover() reported only %" PRIu64 " of the %" PRIu64 " stored values",
                        b->n_found, b->n_in_use);
}
