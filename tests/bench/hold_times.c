/* This library measures how long a process holds its mutexes. serial_time.py loads it with LD_PRELOAD.
 *
 * HOLD_TIMES names an existing file for the table, which the reader maps too. A hold includes the cost of reading the
 * clock once. While `is_merged` is set, all mutexes count as one, which a thread holds from its first lock to its last
 * unlock. The clock is then not read in between.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define ROWS 4096u
#define NESTED_MAX 512u
#define PREEMPTED_NS 200000u /* A longer hold is counted but not timed, because its thread has probably not run. */

static struct {
    uint64_t is_merged;
    struct row {
        uint64_t mutex, n_holds, n_timed, ns;
    } rows[ROWS];
} *table;

static _Thread_local __attribute__((tls_model("initial-exec"))) struct {
    unsigned n_held;
    struct hold {
        const void *mutex;
        uint64_t since_ns;
    } held[NESTED_MAX];
} own;

static uint64_t now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

static void count_hold(const void *mutex, uint64_t ns)
{
    for (uint64_t id = (uintptr_t)mutex, i = 0; i < ROWS; i++) {
        struct row *row = &table->rows[(id % (ROWS - 3) + i) % ROWS];
        uint64_t found = __sync_val_compare_and_swap(&row->mutex, 0, id);

        if (found != 0 && found != id) continue;
        __sync_fetch_and_add(&row->n_holds, 1);
        if (ns >= PREEMPTED_NS) return;
        __sync_fetch_and_add(&row->n_timed, 1);
        __sync_fetch_and_add(&row->ns, ns);
        return;
    }
    abort();
}

static int begin_hold(const pthread_mutex_t *mutex, int rc)
{
    if (rc != 0 || table == NULL) return rc;
    if (own.n_held == NESTED_MAX) abort();
    own.held[own.n_held] = (struct hold){mutex, own.n_held == 0 || !table->is_merged ? now_ns() : own.held[0].since_ns};
    own.n_held++;
    return 0;
}

/* REAL is the C library's version of the current function. The allocator locks before any constructor has run. */
#define REAL(mutex)                                                                                                    \
    ({                                                                                                                 \
        static int (*real)(pthread_mutex_t *);                                                                         \
        if (real == NULL) real = dlsym(RTLD_NEXT, __func__);                                                           \
        real(mutex);                                                                                                   \
    })

int pthread_mutex_lock(pthread_mutex_t *mutex) { return begin_hold(mutex, REAL(mutex)); }
int pthread_mutex_trylock(pthread_mutex_t *mutex) { return begin_hold(mutex, REAL(mutex)); }

int pthread_mutex_unlock(pthread_mutex_t *mutex)
{
    unsigned i = 0;

    if (own.n_held > 1 && table->is_merged) own.n_held--;
    else if (own.n_held > 0) {
        uint64_t end_ns = now_ns();

        while (i < own.n_held && own.held[i].mutex != mutex && !table->is_merged) i++;
        if (i < own.n_held) {
            count_hold(table->is_merged ? (void *)table : mutex, end_ns - own.held[i].since_ns);
            own.held[i] = own.held[--own.n_held];
        }
    }
    return REAL(mutex);
}

__attribute__((constructor)) static void map_table(void)
{
    int fd = open(getenv("HOLD_TIMES"), O_RDWR);

    if (fd < 0 || ftruncate(fd, sizeof *table) != 0) abort();
    table = mmap(NULL, sizeof *table, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (table == MAP_FAILED) abort();
    close(fd);
}
