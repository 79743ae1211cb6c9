/* This file tests the memory limit of the process. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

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
    void *script = mem_alloc(MEM_SCRIPT, 12 * MIB);

    cr_assert(script != NULL && mem_alloc(MEM_BUFFER, 12 * MIB) == NULL && mem_zalloc(MEM_BLOB, 12 * MIB) == NULL);
    cr_assert(mem_limit_get().n_refusals == 2 && mem_account_used(MEM_ACCOUNT_CLIENTS) == 0);
    mem_free(MEM_SCRIPT, script);
    cr_assert(mem_try_charge(MEM_BUFFER, 12 * MIB) && !mem_try_charge(MEM_BUFFER, SIZE_MAX));
}

Test(mem_limit, only_work_that_must_not_fail_gets_the_reserve)
{
    cr_assert(!mem_try_charge(MEM_BLOB, 24 * MIB) && mem_try_charge(MEM_EFFECT, 32 * MIB) && mem_is_full());
    mem_charge(MEM_EFFECT, -32 * MIB);
    cr_assert(!mem_is_full() && mem_set_refusable(false) && mem_try_charge(MEM_BLOB, 32 * MIB) && mem_is_full());
}

Test(mem_limit, small_allocations_are_refused_later)
{
    int64_t bytes = 0;

    while (bytes < 64 * MIB && mem_try_charge(MEM_CONN, 100)) bytes += 100;
    cr_assert(llabs(mem_available_bytes() + 2 * MIB) < MIB / 2 && !mem_is_full());
}

Test(mem_limit, growing_buffer_leaves_memory_for_other_clients)
{
    void *at = mem_alloc(MEM_BUFFER, MIB), *grown = at;

    cr_assert(at != NULL && mem_try_charge(MEM_BUFFER, 13 * MIB + MIB / 2));
    for (size_t bytes = MIB; grown != NULL; bytes += MIB / 4) {
        at = grown;
        grown = mem_realloc(MEM_BUFFER, at, bytes + MIB / 4);
    }
    cr_assert(mem_is_available(MIB / 4 * 3) && !mem_is_available(MIB + MIB / 4));
    mem_free(MEM_BUFFER, at);
}

Test(mem_limit, available_memory_is_never_refused)
{
    cr_assert(mem_try_charge(MEM_BUFFER, 12 * MIB));
    for (size_t bytes = MIB; bytes < 5 * MIB; bytes += MIB / 8) {
        bool is_available = mem_is_available(bytes);

        cr_assert_eq(mem_try_charge(MEM_BLOB, bytes), is_available, "%zu bytes", bytes);
        if (is_available) mem_charge(MEM_BLOB, -(int64_t)bytes);
    }
}

Test(mem_limit, ordinary_values_are_refused_after_large_ones_and_before_small_ones)
{
    cr_assert(mem_try_charge(MEM_BLOB, (size_t)mem_available_bytes()) && !mem_try_charge(MEM_BLOB, MIB + 1));
    while (mem_try_charge(MEM_BLOB, 100000)) continue;
    cr_assert(llabs(mem_available_bytes() + MIB) < MIB / 4 && mem_try_charge(MEM_BLOB, MEM_STEP_BYTES));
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
    uint32_t *at = mem_alloc(MEM_BUFFER, 12 * MIB), n = 3 * MIB, i;

    for (i = 0; i < n; i++) at[i] = i;
    cr_assert_null(mem_realloc(MEM_BUFFER, at, 24 * MIB));
    cr_assert_not_null(at = mem_realloc(MEM_BUFFER, at, 14 * MIB));
    for (i = 0; i < n && at[i] == i;) i++;
    cr_assert_eq(i, n);
    mem_free(MEM_BUFFER, at);
    cr_assert_eq(mem_used(MEM_BUFFER), 0);
}
