/* backend.h - a storage backend, used as the core uses it, beside a model of what it holds.
 *
 * Each function returns whether all is well so far; the first broken rule stands in `said`.  The
 * model's memory is never given back: a trial is a process.
 */
#ifndef TOOLS_CHECK_BACKEND_H
#define TOOLS_CHECK_BACKEND_H

#include <pthread.h>

#include <loomcache/storage.h>

#include "core/base/random.h"
#include "tools/check/trials.h"

#define BACKEND_BATCH_MAX 64u
#define BACKEND_VALUES_MAX (1u << 16)

/* A place that is in use.  Label and value follow from the serial number. */
struct stored {
    uint64_t place, serial;
    uint32_t label_bytes, value_bytes;
    uint32_t n_readers, found_in; /* the latter: which recovery has named it last */
    bool is_wanted;
    struct stored *next_unwanted;
};

struct backend {
    const struct subject *subject;
    const struct loom_storage_ops *ops;
    struct plugin_instance *instance;
    struct loom_storage_env env;
    int64_t idle_bytes; /* of the instance before init() */
    struct random random;
    struct error *said;

    uint32_t refuse_one_in; /* of moved(); 0: never */
    int tolerated;          /* an error that breaks no rule */
    uint64_t n_puts, n_failed_puts, n_moved, n_refused, n_found;
    uint32_t n_recoveries;
    uint64_t put_ns, get_ns; /* in the backend, by the clock */

    pthread_mutex_t lock; /* of what follows; the writer reads without it */
    void *by_place;       /* tsearch() */
    struct stored *wanted[BACKEND_VALUES_MAX], *unwanted; /* the former by serial number */
    uint64_t oldest, next_serial, n_in_use, charged_bytes;
};

struct backend *backend_create(const struct subject *subject, uint64_t capacity_bytes,
                               struct error *said);
bool backend_wrong(struct backend *backend, const char *format, ...) LOOM_PRINTF(2, 3);

/* backend_open - an instance, not yet started; backend_start() makes one if there is none. */
bool backend_open(struct backend *backend);
/* backend_start - init().  Like backend_recover() false also for the tolerated error. */
bool backend_start(struct backend *backend, bool is_warm);
/* backend_recover - what is named must be what the model has. */
bool backend_recover(struct backend *backend);
bool backend_sync(struct backend *backend);
bool backend_stop(struct backend *backend);
/* backend_forget - the model is empty. */
void backend_forget(struct backend *backend);

/* backend_put - a batch, of which the lengths are given.  Room is made by charge(): the oldest go,
 * or with is_fifo false any. */
bool backend_put(struct backend *backend, struct loom_io *batch, size_t n, bool is_fifo);
/* backend_get - [any-thread] a batch of those that are wanted. */
bool backend_get(struct backend *backend, struct random *random, size_t n);
bool backend_get_all(struct backend *backend);
/* backend_give_up - one that is wanted is not any more; backend_drop() tells the backend. */
void backend_give_up(struct backend *backend, bool is_oldest);
bool backend_drop(struct backend *backend);
bool backend_tick(struct backend *backend);

#endif
