/* These tests cover arenas that share a range of addresses. */
#include <criterion/criterion.h>
#include <pthread.h>

#include "core/store/arena.h"

#define RANGE_BYTES (8u << 20)
#define BLOCK_BYTES 8192u
#define BLOCKS_MAX (RANGE_BYTES / BLOCK_BYTES)

static struct arena arenas[2];

static void open_arenas(void)
{
    struct error error;

    cr_assert_eq(arena_open(&arenas[0], NULL, RANGE_BYTES, &error), 0);
    cr_assert_eq(arena_open(&arenas[1], &arenas[0], 0, &error), 0);
}

static void close_arenas(void)
{
    for (int i = 0; i < 2; i++) {
        cr_assert(arena_verify(&arenas[i]));
        arena_close(&arenas[i]);
    }
}

TestSuite(arena, .init = open_arenas, .fini = close_arenas);

/* fill_and_empty() returns the number of blocks that fitted, or 0 if another arena wrote to one of them. */
static size_t fill_and_empty(struct arena *arena)
{
    struct arena **blocks[BLOCKS_MAX];
    bool is_intact = true;
    size_t n = 0;

    while (n < BLOCKS_MAX && (blocks[n] = arena_alloc(arena, BLOCK_BYTES)) != NULL) *blocks[n++] = arena;
    for (size_t i = 0; i < n; i++) {
        is_intact &= *blocks[i] == arena;
        arena_free(arena, blocks[i], BLOCK_BYTES);
    }
    return is_intact ? n : 0;
}

Test(arena, each_arena_can_use_the_whole_range_in_turn)
{
    for (int turn = 0; turn < 4; turn++) {
        struct arena *arena = &arenas[turn % 2];

        cr_assert_eq(fill_and_empty(arena), BLOCKS_MAX - 16); /* The first slot stays unused. */
        while (arena_compact(arena, &(struct arena_mover){0}, 100)) continue;
        cr_assert_eq(arena->resident_bytes, 0);
    }
}

Test(arena, only_its_own_slots_are_readable)
{
    char *own = arena_alloc(&arenas[0], 64), *other = arena_alloc(&arenas[1], 64);

    cr_assert(arena_readable(&arenas[0], own, 64) && arena_readable(&arenas[1], other, 64));
    cr_assert(!arena_readable(&arenas[0], other, 64) && !arena_readable(&arenas[1], own, 64));
    cr_assert(!arena_readable(&arenas[0], other - 8, 16) && !arena_readable(&arenas[0], arenas[0].base, 8));
    cr_assert(!arena_readable(&arenas[0], NULL, 8) && !arena_readable(&arenas[0], own + RANGE_BYTES, 8));
}

static void *compete(void *arena)
{
    for (int i = 0; i < 100; i++)
        if (fill_and_empty(arena) == 0) return arena;
    return NULL;
}

Test(arena, threads_never_get_the_same_slot)
{
    pthread_t thread;
    void *failed;

    /* Each arena keeps a slot with free blocks, so that it always gets at least one block. */
    for (int i = 0; i < 2; i++) cr_assert_not_null(arena_alloc(&arenas[i], BLOCK_BYTES));
    cr_assert_eq(pthread_create(&thread, NULL, compete, &arenas[0]), 0);
    cr_assert_null(compete(&arenas[1]));
    cr_assert(pthread_join(thread, &failed) == 0 && failed == NULL);
}
