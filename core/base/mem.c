/* This file implements the counted heap (see mem.h) on top of malloc(). That is jemalloc in the
 * released binary, and the sanitizer's allocator in sanitizer builds. */
#include "core/base/mem.h"

#include <dlfcn.h>
#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "core/base/buffer_poison.h"
#include "core/base/mem_limit.h"
#include "core/base/metric.h"

/* jemalloc provides this function if it is linked in. It returns the size class of a request
 * without allocating. */
extern size_t nallocx(size_t bytes, int flags) __attribute__((weak));
/* These are further functions of jemalloc, and the constants that they need. */
extern void *mallocx(size_t bytes, int flags) __attribute__((weak));
extern void dallocx(void *at, int flags) __attribute__((weak));
extern int mallctl(const char *name, void *old, size_t *old_bytes, void *new, size_t new_bytes)
    __attribute__((weak));
extern int mallctlnametomib(const char *name, size_t *mib, size_t *n) __attribute__((weak));
extern int mallctlbymib(const size_t *mib, size_t n, void *old, size_t *old_bytes, void *new,
                        size_t new_bytes) __attribute__((weak));
#define NO_THREAD_CACHE (1 << 8) /* This is MALLOCX_TCACHE_NONE. */
#define FIRST_ARENA (1 << 20)    /* This is MALLOCX_ARENA(0). */
#define ALL_ARENAS "4096"        /* This is MALLCTL_ARENAS_ALL. */

/* jemalloc reads this string before main(), and then the MALLOC_CONF environment variable. It
 * enables a background thread that returns memory to the kernel. Returning memory interrupts all
 * processors. Otherwise an allocating thread would do it, possibly with a partition locked, and
 * delays of 7 ms were measured in a virtual machine. A thread also keeps a few freed values for
 * reuse, because the pages that blob_trim() has given up then stay unused. */
extern const char *malloc_conf;
const char *malloc_conf = "background_thread:true,max_background_threads:1,"
                          "tcache_max:131072,tcache_nslots_large:2";

#define PIECE_BYTES (256u << 10)
#define CACHED_MAX_BYTES 131072u  /* This is tcache_max. */
#define HUGE_MIN_BYTES (8u << 20) /* These have an arena that returns free pages at once. */

static const struct {
    const char *name;
    enum mem_account account;
} purposes[MEM_PURPOSES] = {
    [MEM_OTHER] = {"other", MEM_ACCOUNT_SERVER},
    [MEM_PLUGIN] = {"plugins", MEM_ACCOUNT_SERVER},
    [MEM_CONFIG] = {"config", MEM_ACCOUNT_SERVER},
    [MEM_METRIC] = {"metrics", MEM_ACCOUNT_SERVER},
    [MEM_ENTRY] = {"entries", MEM_ACCOUNT_DATA},
    [MEM_BLOB] = {"blobs", MEM_ACCOUNT_DATA},
    [MEM_INDEX] = {"index", MEM_ACCOUNT_DATA},
    [MEM_CONN] = {"connections", MEM_ACCOUNT_CLIENTS},
    [MEM_BUFFER] = {"buffers", MEM_ACCOUNT_CLIENTS},
    [MEM_SOCKET] = {"sockets", MEM_ACCOUNT_CLIENTS},
    [MEM_EFFECT] = {"effects", MEM_ACCOUNT_WRITES},
    [MEM_LOG] = {"log", MEM_ACCOUNT_WRITES},
    [MEM_SCRIPT] = {"scripts", MEM_ACCOUNT_SCRIPTS},
    [MEM_CHECKPOINT] = {"checkpoint", MEM_ACCOUNT_BACKGROUND},
    [MEM_BACKGROUND] = {"background", MEM_ACCOUNT_BACKGROUND},
};

/* Every logged write allocates, so each thread counts in cache lines of its own. Threads beyond
 * this number share them. Only the sum over all shards is meaningful. */
#define SHARDS 64u
static struct shard {
    int64_t bytes[MEM_PURPOSES];
} __attribute__((aligned(64))) shards[SHARDS];
static uint64_t n_counting_threads;
static pthread_key_t shard_key;
bool mem_saves_addresses;
uint64_t mem_value_max_bytes = INT64_MAX / 8;
static thread_local struct shard *own_shard;
static thread_local int64_t unreported_bytes; /* The change that the limit does not yet know. */

static bool may_refuse(enum mem_purpose purpose)
{
    enum mem_account account = purposes[purpose].account;

    return mem_is_refusable && (account == MEM_ACCOUNT_DATA || account == MEM_ACCOUNT_CLIENTS ||
                                account == MEM_ACCOUNT_SCRIPTS);
}

static uint64_t fail_at; /* This is 0 unless a test injects a failure. */
static uint64_t n_requests;
static int counting;
bool mem_keeps_failing;

bool mem_refuse(enum mem_purpose purpose)
{
    if (__builtin_expect(!__atomic_load_n(&counting, __ATOMIC_RELAXED), 1)) return false;
    uint64_t k = __atomic_add_fetch(&n_requests, 1, __ATOMIC_RELAXED);
    uint64_t first = __atomic_load_n(&fail_at, __ATOMIC_RELAXED);

    return k == first || (first != 0 && k > first && may_refuse(purpose) && mem_keeps_failing);
}

void mem_report_change(void)
{
    mem_limit_add(unreported_bytes);
    unreported_bytes = 0;
}

/* A later destructor that frees memory takes a shard again, and so this one runs again. */
static void report_at_thread_exit(void *shard)
{
    (void)shard;
    mem_report_change();
    own_shard = NULL;
}

static void create_shard_key(void) { pthread_key_create(&shard_key, report_at_thread_exit); }

static __attribute__((noinline, cold)) void take_shard(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    own_shard = &shards[__atomic_fetch_add(&n_counting_threads, 1, __ATOMIC_RELAXED) % SHARDS];
    pthread_once(&once, create_shard_key);
    pthread_setspecific(shard_key, own_shard);
    if (mem_saves_addresses && mallctl != NULL)
        mallctl("thread.arena", NULL, NULL, &(unsigned){0}, sizeof(unsigned));
}

uint64_t mem_address_bytes(void)
{
    struct rlimit all = {RLIM_INFINITY, 0}, data = all;

    getrlimit(RLIMIT_AS, &all);
    getrlimit(RLIMIT_DATA, &data);
    /* AT_RANDOM points into the first stack, which lies at the top of the address space. */
    return MIN(UINT64_C(1) << (64 - __builtin_clzll(getauxval(AT_RANDOM))),
               MIN(all.rlim_cur, data.rlim_cur));
}

static void count(enum mem_purpose purpose, int64_t bytes)
{
    if (__builtin_expect(own_shard == NULL, 0)) take_shard();
    __atomic_fetch_add(&own_shard->bytes[purpose], bytes, __ATOMIC_RELAXED);
}

static void note_change(int64_t bytes)
{
    unreported_bytes += bytes;
    if (unreported_bytes < -MEM_STEP_BYTES || unreported_bytes > MEM_STEP_BYTES)
        mem_report_change();
}

static __attribute__((noinline)) bool take_from_limit(enum mem_purpose purpose, size_t bytes,
                                                      size_t size_bytes)
{
    bool is_value = mem_is_refusable && purposes[purpose].account == MEM_ACCOUNT_DATA;

    if (size_bytes > (is_value ? LOAD_RELAXED(mem_value_max_bytes) : INT64_MAX / 8)) return false;
    mem_report_change();
    if (may_refuse(purpose)) return mem_limit_take((int64_t)bytes, size_bytes);
    mem_limit_add((int64_t)bytes);
    return true;
}

/* connections_hoard() returns true if connections hold more than half of the size of the reserve.
 *
 * A thread normally checks the limit only once for every MEM_STEP_BYTES and grants the small
 * allocations in between, so that a full node still serves commands. That is harmless for memory
 * that is freed soon. Connections keep theirs, as waiting commands or subscriptions, so thousands
 * of clients could use up the reserve with unchecked allocations. On a full node, take_bytes()
 * therefore checks every allocation for a connection while this function returns true. */
static __attribute__((noinline, cold)) bool connections_hoard(void)
{
    return mem_used(MEM_CONN) > mem_limit_get().reserve_bytes / 2;
}

/* take_bytes() counts the growth of an allocation to size_bytes towards the limit, or returns false
 * if it is refused. */
static inline bool take_bytes(enum mem_purpose purpose, size_t bytes, size_t size_bytes)
{
    if (bytes > (size_t)(MEM_STEP_BYTES - unreported_bytes) ||
        (purpose == MEM_CONN && mem_is_short() && connections_hoard()))
        return take_from_limit(purpose, bytes, size_bytes);
    unreported_bytes += (int64_t)bytes;
    return true;
}

/* jemalloc gives an allocation of four pages or more an additional page, to vary its alignment. It
 * is charged, and blob_trim() may give it up, only if the kernel has pages of the same size. On
 * arm64, jemalloc's have 64 KiB, so a value's neighbour may begin where the padding would be. */
static size_t padding_bytes;
static bool uses_jemalloc, jemalloc_pads;

static __attribute__((constructor)) void examine_allocator(void)
{
    Dl_info used, linked;
    size_t page = 0;

    /* A preloaded allocator or sanitizer replaces malloc(), but not jemalloc's own functions. */
    uses_jemalloc = dladdr(dlsym(RTLD_DEFAULT, "malloc"), &used) &&
                    dladdr(dlsym(RTLD_DEFAULT, "mallocx"), &linked) &&
                    used.dli_fbase == linked.dli_fbase;
    if (!uses_jemalloc) return;
    mallctl("opt.cache_oblivious", &jemalloc_pads, &(size_t){sizeof jemalloc_pads}, NULL, 0);
    mallctl("arenas.page", &page, &(size_t){sizeof page}, NULL, 0);
    padding_bytes = jemalloc_pads && page == (size_t)getpagesize() ? page : 0;
}

static inline size_t with_padding(size_t bytes)
{
    return bytes < 16384 || bytes < 4 * padding_bytes ? bytes : bytes + padding_bytes;
}

size_t mem_charge_at(const void *at)
{
    return with_padding(malloc_usable_size((void *)(uintptr_t)at));
}

/* count_allocated() replaces the size that was taken for an allocation with its real growth. */
static inline void *count_allocated(enum mem_purpose purpose, void *at, size_t taken, size_t before)
{
    int64_t grown = at != NULL ? (int64_t)(mem_charge_at(at) - with_padding(before)) : 0;

    count(purpose, grown);
    note_change(grown - (int64_t)taken);
    return at;
}

/* reallocate_value() is realloc() for a large value. Any thread may evict a value, so all use one
 * arena. Otherwise one arena would collect free pages while another needs new ones. A value begins
 * at a page, so that it occupies the fewest pages. Only a request without an alignment is served
 * from the thread's cache, which mostly holds earlier values. */
static __attribute__((noinline)) void *reallocate_value(void *old, size_t bytes)
{
    size_t page = (size_t)getpagesize();

    if (!uses_jemalloc || bytes < 4 * page || bytes >= HUGE_MIN_BYTES) return realloc(old, bytes);
    void *at = bytes <= CACHED_MAX_BYTES ? mallocx(bytes, FIRST_ARENA) : NULL;

    if ((uintptr_t)at % page != 0) dallocx(at, NO_THREAD_CACHE), at = NULL;
    if (at == NULL) at = mallocx(bytes, FIRST_ARENA | __builtin_ctzl(page));
    if (at != NULL && old != NULL) memcpy(at, old, MIN(bytes, malloc_usable_size(old))), free(old);
    return at;
}

static inline void *allocate(enum mem_purpose purpose, void *at, size_t bytes)
{
    if (bytes >= 16384 && purpose == MEM_BLOB) return reallocate_value(at, bytes);
    return at != NULL ? realloc(at, bytes ? bytes : 1) : malloc(bytes ? bytes : 1);
}

void *mem_alloc(enum mem_purpose purpose, size_t bytes)
{
    if (mem_refuse(purpose) || !take_bytes(purpose, bytes, bytes)) return NULL;
    return count_allocated(purpose, allocate(purpose, NULL, bytes), bytes, 0);
}

void *mem_zalloc(enum mem_purpose purpose, size_t bytes)
{
    if (mem_refuse(purpose) || !take_bytes(purpose, bytes, bytes)) return NULL;
    return count_allocated(purpose, calloc(1, bytes ? bytes : 1), bytes, 0);
}

/* move_in_pieces() is a realloc() that returns the old pages to the kernel while it copies. */
static void *move_in_pieces(char *at, size_t old_bytes, size_t bytes)
{
    char *to = malloc(bytes);
    size_t n = -(uintptr_t)at % PIECE_BYTES;

    if (to == NULL) return NULL;
    memcpy(to, at, n);
    for (; n + PIECE_BYTES <= old_bytes; n += PIECE_BYTES) {
        memcpy(to + n, at + n, PIECE_BYTES);
        madvise(at + n, PIECE_BYTES, MADV_DONTNEED);
    }
    memcpy(to + n, at + n, old_bytes - n);
    free(at);
    return to;
}

void *mem_realloc(enum mem_purpose purpose, void *at, size_t bytes)
{
    /* A growing allocation may be copied, and then exists twice. */
    size_t before = at ? malloc_usable_size(at) : 0, taken = bytes > before ? bytes : 0;
    bool is_tight = before >= 4 * PIECE_BYTES && taken != 0 && !mem_is_available(2 * taken);

    if (is_tight) taken -= before;
    if (mem_refuse(purpose) || !take_bytes(purpose, taken, bytes)) return NULL;
    /* A measurement during a long copy must not take the new pages for unaccounted memory. */
    count(purpose, (int64_t)taken);
    void *to = is_tight ? move_in_pieces(at, before, bytes) : allocate(purpose, at, bytes);

    count(purpose, -(int64_t)taken);
    return count_allocated(purpose, to, taken, before);
}

void mem_free(enum mem_purpose purpose, void *at)
{
    if (at == NULL) return;
    size_t bytes = malloc_usable_size(at);

    mem_charge(purpose, -(int64_t)with_padding(bytes));
    buffer_poison_freed(at, bytes);
    free(at);
}

char *mem_strdup(enum mem_purpose purpose, const char *text)
{
    size_t bytes = strlen(text) + 1;
    char *copy = mem_alloc(purpose, bytes);

    return copy ? memcpy(copy, text, bytes) : NULL;
}

size_t mem_capacity_of(size_t bytes)
{
    if (nallocx != NULL) return nallocx(bytes ? bytes : 1, 0);
    return (bytes + 15) & ~(size_t)15;
}

size_t mem_charge_of(size_t bytes) { return with_padding(mem_capacity_of(bytes)); }

void mem_charge(enum mem_purpose purpose, int64_t bytes)
{
    count(purpose, bytes);
    note_change(bytes);
}

bool mem_try_charge(enum mem_purpose purpose, size_t bytes)
{
    if (!take_bytes(purpose, bytes, bytes)) return false;
    count(purpose, (int64_t)bytes);
    return true;
}

void mem_transfer(enum mem_purpose from, enum mem_purpose to, uint64_t bytes)
{
    count(to, (int64_t)bytes);
    count(from, -(int64_t)bytes);
}

uint64_t mem_used(enum mem_purpose purpose)
{
    uint64_t n = __atomic_load_n(&n_counting_threads, __ATOMIC_RELAXED);
    int64_t bytes = 0;

    for (uint32_t i = 0; i < n && i < SHARDS; i++)
        bytes += __atomic_load_n(&shards[i].bytes[purpose], __ATOMIC_RELAXED);
    return bytes > 0 ? (uint64_t)bytes : 0;
}

uint64_t mem_account_used(enum mem_account account)
{
    uint64_t bytes = 0;

    for (enum mem_purpose i = 0; i < MEM_PURPOSES; i++)
        if (purposes[i].account == account) bytes += mem_used(i);
    return bytes;
}

uint64_t mem_total_used(void)
{
    uint64_t bytes = 0;

    for (enum mem_purpose i = 0; i < MEM_PURPOSES; i++) bytes += mem_used(i);
    return bytes;
}

const char *mem_purpose_name(enum mem_purpose purpose) { return purposes[purpose].name; }

/* ---- fragmentation --------------------------------------------------------------------------- */

static bool read_statistic(const char *name, size_t *ret)
{
    return mallctl(name, ret, &(size_t){sizeof *ret}, NULL, 0) == 0;
}

bool mem_measure_waste(struct mem_waste *ret)
{
    size_t active, allocated, n_dirty, page, n_large, n_large_freed;
    uint64_t epoch = 1;

    if (mallctl == NULL || mallctl("epoch", NULL, NULL, &epoch, sizeof epoch) != 0 ||
        !read_statistic("stats.active", &active) ||
        !read_statistic("stats.allocated", &allocated) || !read_statistic("arenas.page", &page) ||
        !read_statistic("stats.arenas." ALL_ARENAS ".pdirty", &n_dirty) ||
        !read_statistic("stats.arenas." ALL_ARENAS ".large.nmalloc", &n_large) ||
        !read_statistic("stats.arenas." ALL_ARENAS ".large.ndalloc", &n_large_freed))
        return false;
    allocated += jemalloc_pads ? (n_large - n_large_freed) * page : 0;
    *ret = (struct mem_waste){active > allocated ? active - allocated : 0, n_dirty * page, page};
    return true;
}

void mem_purge(void)
{
    if (mallctl != NULL) mallctl("arena." ALL_ARENAS ".purge", NULL, NULL, NULL, 0);
    else malloc_trim(0);
}

void mem_disable_huge_pages(void) { prctl(PR_SET_THP_DISABLE, 1L, 0L, 0L, 0L); }

/* This is the numeric name of jemalloc's query for the slab of an allocation. n is 0 if the query
 * is not available. */
static struct {
    pthread_once_t once;
    size_t mib[3], n;
} slab_query = {.once = PTHREAD_ONCE_INIT};

static void find_slab_query(void)
{
    size_t n = 3;

    if (mallctlnametomib != NULL &&
        mallctlnametomib("experimental.utilization.batch_query", slab_query.mib, &n) == 0)
        slab_query.n = n;
}

/* is_in_sparse_slab() returns true if more than a sixteenth of the allocation's slab is free. A
 * large allocation has pages of its own, which are reported as a full slab. */
static bool is_in_sparse_slab(void *at)
{
    struct {
        size_t n_free, n_regions, bytes;
    } slab;

    pthread_once(&slab_query.once, find_slab_query);
    return slab_query.n != 0 &&
           mallctlbymib(slab_query.mib, slab_query.n, &slab, &(size_t){sizeof slab}, &at,
                        sizeof at) == 0 &&
           slab.n_free * 16 > slab.n_regions;
}

/* The thread cache is bypassed, because it would hand out the regions that were just vacated.
 * jemalloc itself fills one slab after another. */
void *mem_relocate(void *at, bool always)
{
    if (!always && !(uses_jemalloc && is_in_sparse_slab(at))) return at;
    size_t bytes = malloc_usable_size(at);
    void *to = uses_jemalloc ? mallocx(bytes, NO_THREAD_CACHE) : malloc(bytes);

    if (to == NULL || malloc_usable_size(to) != bytes) {
        free(to);
        return at;
    }
    memcpy(to, at, bytes);
    buffer_poison_freed(at, bytes);
    if (uses_jemalloc) dallocx(at, NO_THREAD_CACHE);
    else free(at);
    return to;
}

/* ---- fault injection ------------------------------------------------------------------------- */

void mem_fail_at(uint64_t k)
{
    __atomic_store_n(&n_requests, 0, __ATOMIC_RELAXED);
    __atomic_store_n(&fail_at, k, __ATOMIC_RELAXED);
    __atomic_store_n(&counting, 1, __ATOMIC_RELAXED);
}

uint64_t mem_count(void) { return __atomic_load_n(&n_requests, __ATOMIC_RELAXED); }
