/* This harness calls a storage backend in the way that the core does, and compares the backend with
 * a model of the values that it should hold.
 *
 * Each function returns true if no rule has been broken so far. The first violation is recorded in
 * the backend's `error`. The model's memory is never freed, because each check runs in its own
 * process. */
#ifndef TOOLS_CHECK_BACKEND_H
#define TOOLS_CHECK_BACKEND_H

#include <pthread.h>

#include <loomcache/storage.h>

#include "core/base/random.h"
#include "tools/check/conformance.h"

#define BACKEND_BATCH_MAX 64u
#define BACKEND_VALUES_MAX (1u << 16)

/* The model's record of one stored value. The label and the value are generated from the serial
 * number. */
struct stored {
    uint64_t location, serial;
    uint32_t label_bytes, value_bytes;
    /* found_in is the number of the last recovery that reported this value. */
    uint32_t n_readers, found_in;
    bool is_live;
    struct stored *next_obsolete;
};

struct backend {
    const struct subject *subject;
    const struct loom_storage_ops *ops;
    struct plugin_instance *instance;
    struct loom_storage_env env;
    int64_t idle_bytes; /* Memory that the instance used before init(). */
    struct random random;
    struct error *error;

    uint32_t refuse_one_in; /* moved() refuses one in this many calls, or none if this is 0. */
    int tolerated;          /* An error code that does not count as a violation. */
    uint64_t n_puts, n_failed_puts, n_moved, n_refused, n_found;
    uint32_t n_recoveries;
    uint64_t put_ns, get_ns; /* Wall-clock time spent in the backend. */

    /* This lock protects the members below. The writer thread reads them without it. */
    pthread_mutex_t lock;
    void *by_location; /* A tsearch() tree of struct stored, ordered by location. */
    /* live is indexed by serial number. obsolete lists the values that await remove(). */
    struct stored *live[BACKEND_VALUES_MAX], *obsolete;
    uint64_t oldest, next_serial, n_in_use, charged_bytes;
};

struct backend *backend_create(const struct subject *subject, uint64_t capacity_bytes,
                               struct error *error);
bool backend_fail(struct backend *backend, const char *format, ...) LOOM_PRINTF(2, 3);

/* backend_open() creates a plugin instance without starting it. */
bool backend_open(struct backend *backend);
/* backend_start() calls init(), and first creates an instance if there is none. Like
 * backend_recover(), it also returns false for the tolerated error. */
bool backend_start(struct backend *backend, bool is_warm);
/* backend_recover() calls recover(), and checks that it reports exactly the values in the model. */
bool backend_recover(struct backend *backend);
bool backend_sync(struct backend *backend);
bool backend_stop(struct backend *backend);
/* backend_forget() empties the model. */
void backend_forget(struct backend *backend);

/* backend_put() stores a batch in which only the lengths are set. It first frees capacity according
 * to stored_size(), by discarding the oldest values if is_fifo is true and random values
 * otherwise. */
bool backend_put(struct backend *backend, struct loom_storage_io *batch, size_t n, bool is_fifo);
/* backend_get() reads back n random live values and checks them. Any thread may call it. */
bool backend_get(struct backend *backend, struct random *random, size_t n);
bool backend_get_all(struct backend *backend);
/* backend_discard() marks one live value as obsolete. backend_drop() passes the obsolete values to
 * the backend's remove(). */
void backend_discard(struct backend *backend, bool is_oldest);
bool backend_drop(struct backend *backend);
bool backend_tick(struct backend *backend);

#endif
