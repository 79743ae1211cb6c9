/* This file implements the counted heap (see mem.h) on top of malloc(). That is jemalloc in the
 * released binary, and the sanitizer's allocator in sanitizer builds. */
#include "core/base/mem.h"

#include <malloc.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/buffer_poison.h"

/* jemalloc provides this function if it is linked in. It returns the size class of a request
 * without allocating. */
extern size_t nallocx(size_t bytes, int flags) __attribute__((weak));

/* jemalloc reads this string before main(), and then the MALLOC_CONF environment variable. It
 * enables a background thread that returns memory to the kernel. Returning memory interrupts all
 * processors. Otherwise an allocating thread would do it, possibly with a partition locked, and
 * delays of 7 ms were measured in a virtual machine. */
extern const char *malloc_conf;
const char *malloc_conf = "background_thread:true,max_background_threads:1";

/* Each counter has its own cache line, so that threads that count different purposes do not
 * contend. */
static struct {
    int64_t bytes;
} __attribute__((aligned(64))) used[MEM_PURPOSES];

static uint64_t fail_at; /* This is 0 unless a test injects a failure. */
static uint64_t n_requests;
static int counting;

bool mem_refuse(void)
{
    if (__builtin_expect(!__atomic_load_n(&counting, __ATOMIC_RELAXED), 1)) return false;
    uint64_t k = __atomic_add_fetch(&n_requests, 1, __ATOMIC_RELAXED);
    return k == __atomic_load_n(&fail_at, __ATOMIC_RELAXED);
}

static void count(enum mem_purpose purpose, int64_t bytes)
{
    __atomic_fetch_add(&used[purpose].bytes, bytes, __ATOMIC_RELAXED);
}

void *mem_alloc(enum mem_purpose purpose, size_t bytes)
{
    void *at = mem_refuse() ? NULL : malloc(bytes ? bytes : 1);

    if (at != NULL) count(purpose, (int64_t)malloc_usable_size(at));
    return at;
}

void *mem_zalloc(enum mem_purpose purpose, size_t bytes)
{
    void *at = mem_refuse() ? NULL : calloc(1, bytes ? bytes : 1);

    if (at != NULL) count(purpose, (int64_t)malloc_usable_size(at));
    return at;
}

void *mem_realloc(enum mem_purpose purpose, void *at, size_t bytes)
{
    int64_t before = at ? (int64_t)malloc_usable_size(at) : 0;
    void *to = mem_refuse() ? NULL : realloc(at, bytes ? bytes : 1);

    if (to != NULL) count(purpose, (int64_t)malloc_usable_size(to) - before);
    return to;
}

void mem_free(enum mem_purpose purpose, void *at)
{
    if (at == NULL) return;
    size_t bytes = malloc_usable_size(at);

    count(purpose, -(int64_t)bytes);
    buffer_poison_freed(at, bytes);
    free(at);
}

char *mem_strdup(enum mem_purpose purpose, const char *text)
{
    size_t bytes = strlen(text) + 1;
    char *copy = mem_alloc(purpose, bytes);

    return copy ? memcpy(copy, text, bytes) : NULL;
}

size_t mem_charge_of(size_t bytes)
{
    if (nallocx != NULL) return nallocx(bytes ? bytes : 1, 0);
    return (bytes + 15) & ~(size_t)15;
}

void mem_charge(enum mem_purpose purpose, int64_t bytes) { count(purpose, bytes); }

uint64_t mem_used(enum mem_purpose purpose)
{
    int64_t bytes = __atomic_load_n(&used[purpose].bytes, __ATOMIC_RELAXED);

    return bytes > 0 ? (uint64_t)bytes : 0;
}

const char *mem_purpose_name(enum mem_purpose purpose)
{
    static const char *const names[MEM_PURPOSES] = {
        "other", "connections", "buffers", "blobs", "index", "plugins", "config", "metrics", "cut"};

    return names[purpose];
}

void mem_fail_at(uint64_t k)
{
    __atomic_store_n(&n_requests, 0, __ATOMIC_RELAXED);
    __atomic_store_n(&fail_at, k, __ATOMIC_RELAXED);
    __atomic_store_n(&counting, 1, __ATOMIC_RELAXED);
}

uint64_t mem_count(void) { return __atomic_load_n(&n_requests, __ATOMIC_RELAXED); }
