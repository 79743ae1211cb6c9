/* This file tests the memory limit of the process. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"

#define MIB (INT64_C(1) << 20)

/* leave_16_mib() sets a limit with 16 MiB available and a reserve of 8 MiB. */
static void leave_16_mib(void)
{
    for (int i = 0; i < 2; i++) mem_limit_set(1024 * MIB, 8 * MIB);
    mem_limit_set((uint64_t)(1040 * MIB - mem_available_bytes()), 8 * MIB);
    mem_set_refusable(true);
}

TestSuite(mem_limit, .init = leave_16_mib);

Test(mem_limit, accounts_borrow_what_is_free)
{
    void *script = mem_alloc(MEM_SCRIPT, 6 * MIB);

    cr_assert(script != NULL && mem_alloc(MEM_BUFFER, 6 * MIB) == NULL && mem_zalloc(MEM_BLOB, 6 * MIB) == NULL);
    cr_assert(mem_limit_get().n_refusals == 2 && mem_account_used(MEM_ACCOUNT_CLIENTS) == 0);
    mem_free(MEM_SCRIPT, script);
    cr_assert(mem_try_charge(MEM_BUFFER, 6 * MIB) && !mem_try_charge(MEM_BUFFER, SIZE_MAX));
}

Test(mem_limit, only_work_that_must_not_fail_gets_the_reserve)
{
    cr_assert(!mem_try_charge(MEM_BLOB, 20 * MIB) && mem_try_charge(MEM_EFFECT, 20 * MIB) && mem_is_short());
    mem_charge(MEM_EFFECT, -20 * MIB);
    cr_assert(!mem_is_short() && mem_set_refusable(false) && mem_try_charge(MEM_BLOB, 20 * MIB) && mem_is_short());
}

Test(mem_limit, only_data_makes_the_process_full)
{
    for (enum mem_purpose purpose = MEM_CONN; purpose < MEM_PURPOSES; purpose++) {
        mem_charge(purpose, 32 * MIB);
        cr_assert(mem_is_short() && !mem_is_full(), "%s", mem_purpose_name(purpose));
        mem_charge(purpose, -32 * MIB);
    }
    /* A charge without pages hides the unaccounted memory, which then becomes available. */
    mem_charge(MEM_ENTRY, (int64_t)mem_limit_get().unaccounted_bytes + 6 * MIB);
    for (int i = 0; i < 2; i++) mem_limit_set(mem_limit_get().limit_bytes, 8 * MIB);
    mem_charge(MEM_ENTRY, mem_available_bytes() - 9 * MIB);
    cr_assert(!mem_is_short());
    mem_charge(MEM_ENTRY, 2 * MIB);
    cr_assert(mem_is_full());
}

Test(mem_limit, small_allocations_of_connections_stay_out_of_the_reserve)
{
    int64_t bytes = 0;

    while (bytes < 64 * MIB && mem_try_charge(MEM_CONN, 100)) bytes += 100;
    cr_assert(llabs(mem_available_bytes()) < MIB / 2 && !mem_is_full());
}

Test(mem_limit, growing_buffer_leaves_memory_for_other_clients)
{
    mem_charge(MEM_OTHER, 256 * MIB); /* This hides the memory of an emulator. */
    leave_16_mib();
    void *at = mem_alloc(MEM_BUFFER, MIB), *grown = at;

    for (size_t bytes = MIB; grown != NULL; bytes += MIB / 4) {
        at = grown;
        grown = mem_realloc(MEM_BUFFER, at, bytes + MIB / 4);
    }
    cr_assert(mem_available_bytes() > 7 * MIB && mem_is_available(MIB / 4));
    mem_free(MEM_BUFFER, at);
}

Test(mem_limit, available_memory_is_never_refused)
{
    cr_assert(mem_try_charge(MEM_BUFFER, 5 * MIB));
    for (size_t bytes = MIB; bytes < 5 * MIB; bytes += MIB / 8) {
        bool is_available = mem_is_available(bytes);

        cr_assert_eq(mem_try_charge(MEM_BLOB, bytes), is_available, "%zu bytes", bytes);
        if (is_available) mem_charge(MEM_BLOB, -(int64_t)bytes);
    }
}

Test(mem_limit, smaller_allocations_are_refused_later)
{
    for (size_t bytes = MIB; bytes > MEM_STEP_BYTES; bytes /= 3) {
        cr_assert(mem_try_charge(MEM_BLOB, bytes), "%zu bytes", bytes);
        while (mem_try_charge(MEM_BLOB, bytes)) continue;
    }
    cr_assert(mem_available_bytes() > MIB);
}

static void *allocate_little(void *unused)
{
    (void)unused;
    return mem_alloc(MEM_BUFFER, MEM_STEP_BYTES / 2);
}

Test(mem_limit, exited_threads_have_reported_their_allocations)
{
    for (int i = 0; i < 100; i++) {
        pthread_t thread;
        void *at;

        cr_assert(pthread_create(&thread, NULL, allocate_little, NULL) == 0 && pthread_join(thread, &at) == 0);
        mem_free(MEM_BUFFER, at);
    }
    cr_assert(llabs(mem_available_bytes() - 16 * MIB) < MIB / 2);
}

Test(mem_limit, large_allocation_grows_without_space_for_a_copy)
{
    uint32_t *at = mem_alloc(MEM_BUFFER, 6 * MIB), n = 3 * MIB / 2, i;

    for (i = 0; i < n; i++) at[i] = i;
    cr_assert_null(mem_realloc(MEM_BUFFER, at, 12 * MIB));
    cr_assert_not_null(at = mem_realloc(MEM_BUFFER, at, 7 * MIB));
    for (i = 0; i < n && at[i] == i;) i++;
    cr_assert_eq(i, n);
    mem_free(MEM_BUFFER, at);
    cr_assert_eq(mem_used(MEM_BUFFER), 0);
}

Test(mem_limit, free_pages_give_way_to_memory_that_is_still_unwritten)
{
    struct mem_waste waste;
    void *freed[64];

    if (!mem_measure_waste(&waste)) cr_skip_test("a sanitizer has its own allocator");
    mem_charge(MEM_BUFFER, 20 * MIB);
    for (int i = 0; i < 64; i++) freed[i] = memset(mem_alloc(MEM_EFFECT, MIB / 8), 1, MIB / 8);
    for (int i = 0; i < 64; i++) mem_free(MEM_EFFECT, freed[i]);
    cr_assert(mem_measure_waste(&waste) && waste.dirty_bytes > 4 * MIB);
    /* jemalloc skips a purge while its own thread is purging. That thread would need ten seconds for all pages. */
    for (int i = 0; i < 100 && waste.dirty_bytes >= MIB; i++) {
        if (i > 0) usleep(1000);
        mem_limit_set(mem_limit_get().limit_bytes, 8 * MIB);
        cr_assert(mem_measure_waste(&waste));
    }
    cr_assert_lt(waste.dirty_bytes, MIB);
}
