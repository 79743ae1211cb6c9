/* This file keeps the process within its memory limit (see mem_limit.h). */
#include "core/base/mem_limit.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/base/metric.h"

#define UNLIMITED_BYTES (INT64_MAX / 4)

thread_local bool mem_is_refusable;
static thread_local int64_t own_prepaid_bytes;

static struct {
    alignas(64) int64_t available_bytes;
    /* Freed pages stay resident for seconds, so only growth counts towards the next measurement. */
    int64_t until_measurement_bytes;
    /* The largest amounts that mem_prepay() has lacked
     * since the last two calls of mem_limit_set() and since the last one. */
    int64_t wanted_bytes, newly_wanted_bytes;
    struct mem_limit figures;
    pthread_mutex_t lock; /* It is held during a measurement, and protects the members below. */
    int statm_fd;
    int64_t previous_unaccounted_bytes;
    struct mem_waste waste;
    int64_t used_bytes; /* Like figures.resident_bytes, it is measured with the waste. */
} process = {UNLIMITED_BYTES, UNLIMITED_BYTES, .lock = PTHREAD_MUTEX_INITIALIZER, .statm_fd = -1};

/* Every write reads this, so it does not share a cache line with the figures that change. */
static alignas(64) enum { PRESSURE_NONE, PRESSURE_SHORT, PRESSURE_FULL } pressure;

/* anonymous_bytes() returns the resident memory that the kernel cannot reclaim, or 0 if that is
 * unknown. The file stays open, because clients may use up the descriptors. */
static int64_t anonymous_bytes(void)
{
    char text[128] = "";
    long resident, shared;

    if (process.statm_fd < 0) process.statm_fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (pread(process.statm_fd, text, sizeof text - 1, 0) <= 0 ||
        sscanf(text, "%*s %ld %ld", &resident, &shared) != 2)
        return 0;
    return (resident - shared) * sysconf(_SC_PAGESIZE);
}

/* measure_resident() updates process.waste, and returns the resident memory. It returns 0 with
 * another allocator, such as a sanitizer's, which does not report its free pages. */
static int64_t measure_resident(int64_t used)
{
    int64_t resident = anonymous_bytes(), reserve = (int64_t)process.figures.reserve_bytes;
    int64_t before = (int64_t)process.figures.resident_bytes;
    int64_t change = llabs(resident - before) + llabs(used - process.used_bytes);

    /* Asking the allocator costs far more than reading the size of the process. */
    if (before != 0 && (MAX(resident, before) < reserve || change < reserve / 32)) return resident;
    process.used_bytes = used;
    resident = mem_measure_waste(&process.waste) ? anonymous_bytes() : 0;
    STORE_RELAXED(process.figures.resident_bytes, (uint64_t)resident);
    return resident;
}

/* measure_process() updates the unaccounted memory, and returns free pages to the kernel if
 * `coming_bytes` would not fit beside them. */
static void measure_process(int64_t coming_bytes)
{
    int64_t limit = (int64_t)process.figures.limit_bytes;
    int64_t reserve = (int64_t)process.figures.reserve_bytes;
    int64_t resident = measure_resident((int64_t)mem_total_used());
    const struct mem_waste waste = process.waste;
    int64_t sockets = (int64_t)mem_used(MEM_SOCKET);
    /* Allocations that are still unwritten would hide the fragmentation. */
    int64_t accounted = (int64_t)(waste.dirty_bytes + mem_total_used());
    int64_t now = MAX(resident + sockets - accounted, (int64_t)waste.sparse_bytes);
    /* Pages that another thread is purging look unaccounted, so growth must be seen twice. */
    int64_t lower = MIN(now, process.previous_unaccounted_bytes);

    __atomic_fetch_sub(&process.available_bytes, lower - (int64_t)process.figures.unaccounted_bytes,
                       __ATOMIC_RELAXED);
    STORE_RELAXED(process.figures.unaccounted_bytes, (uint64_t)lower);
    process.previous_unaccounted_bytes = now;
    int64_t left = limit == 0 ? UNLIMITED_BYTES : limit - reserve - sockets - coming_bytes;
    /* Memory that is allocated but still unwritten will become resident without notice. */
    int64_t committed = MAX(resident, accounted - sockets + lower);

    if (committed > left && (int64_t)waste.dirty_bytes > reserve / 8) {
        mem_purge();
        committed = MAX(anonymous_bytes(), committed - (int64_t)waste.dirty_bytes);
    }
    STORE_RELAXED(process.until_measurement_bytes, MAX((left - committed) / 2, reserve / 8));
}

static void update_pressure(void)
{
    int64_t available = LOAD_RELAXED(process.available_bytes);
    int64_t margin = (int64_t)LOAD_RELAXED(process.figures.reserve_bytes), work = available;

    for (enum mem_account i = MEM_ACCOUNT_CLIENTS; i < MEM_ACCOUNTS && work < margin; i++)
        work += (int64_t)mem_account_used(i);
    unsigned now = work < margin ? PRESSURE_FULL : available < 0 ? PRESSURE_SHORT : PRESSURE_NONE;

    if (now != LOAD_RELAXED(pressure)) STORE_RELAXED(pressure, now);
}

bool mem_is_short(void) { return LOAD_RELAXED(pressure) != PRESSURE_NONE; }
bool mem_is_full(void) { return LOAD_RELAXED(pressure) == PRESSURE_FULL; }

static int64_t usable_bytes(uint64_t limit_bytes, uint64_t reserve_bytes)
{
    return limit_bytes == 0 ? UNLIMITED_BYTES : (int64_t)(limit_bytes - reserve_bytes);
}

void mem_limit_set(uint64_t limit_bytes, uint64_t reserve_bytes)
{
    mem_report_change();
    pthread_mutex_lock(&process.lock);
    int64_t before = usable_bytes(process.figures.limit_bytes, process.figures.reserve_bytes);

    __atomic_fetch_add(&process.available_bytes, usable_bytes(limit_bytes, reserve_bytes) - before,
                       __ATOMIC_RELAXED);
    STORE_RELAXED(process.figures.limit_bytes, limit_bytes);
    STORE_RELAXED(process.figures.reserve_bytes, reserve_bytes);
    measure_process(0);
    STORE_RELAXED(process.wanted_bytes, LOAD_RELAXED(process.newly_wanted_bytes));
    STORE_RELAXED(process.newly_wanted_bytes, 0);
    update_pressure();
    pthread_mutex_unlock(&process.lock);
}

struct mem_limit mem_limit_get(void)
{
    const struct mem_limit *f = &process.figures;

    return (struct mem_limit){
        LOAD_RELAXED(f->limit_bytes),       LOAD_RELAXED(f->reserve_bytes),
        LOAD_RELAXED(f->unaccounted_bytes), LOAD_RELAXED(f->resident_bytes),
        LOAD_RELAXED(f->n_refusals),        (uint64_t)LOAD_RELAXED(process.wanted_bytes)};
}

int64_t mem_available_bytes(void)
{
    return LOAD_RELAXED(process.available_bytes) - LOAD_RELAXED(process.wanted_bytes);
}

/* margin_for() returns the memory that must stay available beside an allocation of this size. */
static int64_t margin_for(uint64_t size_bytes)
{
    uint64_t most =
        LOAD_RELAXED(process.figures.reserve_bytes) + (uint64_t)LOAD_RELAXED(process.wanted_bytes);

    return (int64_t)(size_bytes < most / MEM_MARGIN_FACTOR ? size_bytes * MEM_MARGIN_FACTOR : most);
}

bool mem_is_available(uint64_t bytes)
{
    return LOAD_RELAXED(process.available_bytes) - margin_for(bytes) >= (int64_t)bytes;
}

static void note_growth(int64_t bytes)
{
    if (__atomic_sub_fetch(&process.until_measurement_bytes, bytes, __ATOMIC_RELAXED) >= 0) return;
    pthread_mutex_lock(&process.lock);
    measure_process(bytes);
    pthread_mutex_unlock(&process.lock);
}

/* take_above() takes bytes unless less than `least` would be left. */
static bool take_above(int64_t bytes, int64_t least)
{
    int64_t available = LOAD_RELAXED(process.available_bytes);

    while (available - least >= bytes)
        if (__atomic_compare_exchange_n(&process.available_bytes, &available, available - bytes,
                                        true, __ATOMIC_RELAXED, __ATOMIC_RELAXED))
            return true;
    return false;
}

bool mem_prepay(uint64_t bytes, uint32_t wait_ms)
{
    int64_t n = (int64_t)bytes, reserve = (int64_t)LOAD_RELAXED(process.figures.reserve_bytes);

    for (; !take_above(n, -reserve / 2); usleep(1000)) {
        if (n > LOAD_RELAXED(process.wanted_bytes)) STORE_RELAXED(process.wanted_bytes, n);
        if (n > LOAD_RELAXED(process.newly_wanted_bytes))
            STORE_RELAXED(process.newly_wanted_bytes, n);
        if (wait_ms-- == 0) return false;
    }
    if (n >= LOAD_RELAXED(process.wanted_bytes)) {
        STORE_RELAXED(process.wanted_bytes, 0);
        STORE_RELAXED(process.newly_wanted_bytes, 0);
    }
    own_prepaid_bytes += n;
    return true;
}

static void return_prepaid(int64_t bytes)
{
    if ((bytes = MIN(bytes, own_prepaid_bytes)) <= 0) return;
    own_prepaid_bytes -= bytes;
    __atomic_fetch_add(&process.available_bytes, bytes, __ATOMIC_RELAXED);
}

void mem_prepay_end(void) { return_prepaid(own_prepaid_bytes); }

void mem_limit_add(int64_t bytes)
{
    __atomic_fetch_sub(&process.available_bytes, bytes, __ATOMIC_RELAXED);
    return_prepaid(bytes);
    if (bytes > 0) note_growth(bytes);
    update_pressure();
}

bool mem_limit_take(int64_t bytes, uint64_t size_bytes)
{
    if (!take_above(bytes, margin_for(size_bytes))) {
        __atomic_fetch_add(&process.figures.n_refusals, 1, __ATOMIC_RELAXED);
        return false;
    }
    note_growth(bytes);
    update_pressure();
    return true;
}
