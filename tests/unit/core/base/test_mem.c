/* This file tests memory accounting and the injection of allocation failures. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <string.h>

#include "core/base/blob.h"
#include "core/base/mem.h"

Test(mem, counts_by_purpose)
{
    uint64_t index = mem_used(MEM_INDEX), conn = mem_used(MEM_CONN);
    char *a = mem_alloc(MEM_INDEX, 1000), *b = mem_zalloc(MEM_CONN, 100), *c;

    cr_assert(a != NULL && b != NULL);
    cr_assert_geq(mem_used(MEM_INDEX), index + 1000);
    cr_assert_geq(mem_used(MEM_CONN), conn + 100);
    for (int i = 0; i < 100; i++) cr_assert_eq(b[i], 0);
    memset(a, 'x', 1000);
    c = mem_realloc(MEM_INDEX, a, 100000);
    cr_assert_not_null(c);
    cr_assert_eq(c[999], 'x');
    cr_assert_geq(mem_used(MEM_INDEX), index + 100000);
    mem_free(MEM_INDEX, c);
    mem_free(MEM_CONN, b);
    mem_free(MEM_CONN, NULL);
    cr_assert_eq(mem_used(MEM_INDEX), index);
    cr_assert_eq(mem_used(MEM_CONN), conn);
    mem_charge(MEM_PLUGIN, 4096);
    cr_assert_eq(mem_used(MEM_PLUGIN), 4096u);
    mem_charge(MEM_PLUGIN, -4096);
    cr_assert_eq(mem_used(MEM_PLUGIN), 0u);
}

Test(mem, nothing_is_something)
{
    void *a = mem_alloc(MEM_OTHER, 0), *b = mem_zalloc(MEM_OTHER, 0);
    char *copy = mem_strdup(MEM_OTHER, "text");

    cr_assert(a != NULL && b != NULL && a != b);
    cr_assert_str_eq(copy, "text");
    mem_free(MEM_OTHER, a);
    mem_free(MEM_OTHER, b);
    mem_free(MEM_OTHER, copy);
    for (int i = 0; i < MEM_PURPOSES; i++) cr_assert_not_null(mem_purpose_name(i));
    cr_assert_geq(mem_charge_of(100), 100u);
}

Test(mem, the_kth_allocation_fails)
{
    for (uint64_t k = 1; k <= 4; k++) {
        void *got[4];
        uint64_t before = mem_used(MEM_OTHER);
        mem_fail_at(k);
        got[0] = mem_alloc(MEM_OTHER, 10);
        got[1] = mem_zalloc(MEM_OTHER, 10);
        got[2] = mem_realloc(MEM_OTHER, NULL, 10);
        got[3] = mem_strdup(MEM_OTHER, "ten bytes");
        cr_assert_eq(mem_count(), 4u);
        for (uint64_t i = 0; i < 4; i++) {
            cr_assert_eq(got[i] == NULL, i + 1 == k);
            mem_free(MEM_OTHER, got[i]);
        }
        cr_assert_eq(mem_used(MEM_OTHER), before);
    }
    mem_fail_at(0);
    void *a = mem_alloc(MEM_OTHER, 10);
    mem_fail_at(1);
    cr_assert_null(mem_realloc(MEM_OTHER, a, 1000), "a stays as it was");
    memset(a, 0, 10);
    mem_free(MEM_OTHER, a);
}

extern int mallctl(const char *name, void *old, size_t *old_bytes, void *new, size_t new_bytes) __attribute__((weak));

static void *allocate_value(void *bytes) { return mem_alloc(MEM_BLOB, *(size_t *)bytes); }

Test(mem, large_values_of_all_threads_share_an_arena_and_begin_at_a_page)
{
    for (size_t bytes = 32768; bytes <= 4 << 20; bytes *= 2) {
        pthread_t thread;
        unsigned arena = 0;
        void *at;

        cr_assert_eq(pthread_create(&thread, NULL, allocate_value, &bytes), 0);
        pthread_join(thread, &at);
        cr_assert_eq(mem_used(MEM_BLOB), mem_charge_of(bytes));
        if (mallctl != NULL) {
            cr_assert_eq(mallctl("arenas.lookup", &arena, &(size_t){sizeof arena}, &at, sizeof at), 0);
            cr_assert(arena == 0 && (uintptr_t)at % 4096 == 0, "%p is in arena %u", at, arena);
        }
        mem_free(MEM_BLOB, at);
    }
}

/* On arm64, jemalloc has pages of 64 KiB, so these values lie side by side without padding. */
Test(mem, trimming_a_value_leaves_its_neighbours_intact)
{
    static char expected[300000];
    struct blob *blobs[16];

    memset(expected, 'v', sizeof expected);
    for (size_t bytes = 20000; bytes <= sizeof expected; bytes += bytes / 8) {
        for (int i = 0; i < 16; i++) memcpy(blob_data(blobs[i] = blob_new(bytes)), expected, bytes);
        for (int i = 0; i < 16; i++) blob_trim(blobs[i]);
        for (int i = 0; i < 16; i++) {
            cr_assert(blobs[i]->bytes == bytes && memcmp(blob_data(blobs[i]), expected, bytes) == 0, "%zu B", bytes);
            blob_drop(blobs[i]);
        }
    }
    cr_assert_eq(mem_used(MEM_BLOB), 0);
}
