/* This header opens a bundled storage backend in a temporary directory and tracks its expected contents.
 * loomcache-check tests the general rules for backends, so these tests cover only the additional guarantees of the two
 * bundled backends. It is single-threaded. */
#ifndef TESTS_UNIT_PLUGINS_STORAGE_BACKENDS_H
#define TESTS_UNIT_PLUGINS_STORAGE_BACKENDS_H

#include <criterion/criterion.h>
#include <criterion/parameterized.h>
#include <loomcache/storage.h>

#include "calls.h"
#include "core/plugin/host.h"
#include "tests/kit/scratch.h"

#define KIB 1024u
#define MIB (1024u * 1024)
#define VALUES_MAX 65536u

/* By value, since each test runs in a process of its own. */
struct backend_name {
    char text[8];
};
#define EACH_BACKEND(suite, test)                                                                                      \
    ParameterizedTestParameters(suite, test)                                                                           \
    {                                                                                                                  \
        static struct backend_name names[] = {{"file"}, {"lmdb"}};                                                     \
        return cr_make_param_array(struct backend_name, names, 2);                                                     \
    }                                                                                                                  \
    ParameterizedTest(struct backend_name *name, suite, test)

struct value {
    uint64_t place;
    uint32_t serial, bytes; /* the former is its label */
};

struct under_test {
    const char *name, *dir, *direct;
    struct loom_storage_env env;
    const struct loom_storage_ops *ops;
    struct plugin_instance *instance;
    struct error error;
    struct value values[VALUES_MAX], moved[VALUES_MAX]; /* oldest first; waiting for their drop */
    uint32_t n_values, n_moved, n_found, last_serial;
    uint64_t charged_bytes;
};
extern struct under_test t;

/* backend_choose - in the directory `values` of the scratch directory, through the page cache. */
void backend_choose(const char *name, uint64_t capacity_bytes);
/* backend_begin - validate_options(), init() and, if warm, recover(), which must name only what t.values has.
 * After an error there is no instance. */
int backend_begin(bool is_warm);
/* backend_begin_warm - with nothing in it. */
void backend_begin_warm(void);
void backend_end(void);
int backend_save(void);

/* values_put - one batch; any others go to make space by stored_size().  The first error. */
int values_put(uint32_t n, uint32_t bytes);
/* values_get - all of them: the first error.  Bytes that are wrong are LOOM_E_INVALID. */
int values_get(void);
/* values_get_batch() reads all values with one get(), and returns how many of them failed. */
uint32_t values_get_batch(void);
void values_drop(uint32_t from, uint32_t n);
void values_forget(void);

uint64_t metric_of(const char *name);
/* files_each - the path of each file in the directory; returns how many. */
unsigned files_each(void (*each)(const char *path));
uint64_t files_bytes(void); /* as du counts */
unsigned descriptors_open(void);

#endif
