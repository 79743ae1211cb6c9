/* This file tests the allocator of Lua states. */
#include <criterion/criterion.h>
#include <string.h>

#include "plugins/command/lua/heap.h"

#define ROUND_BYTES (6u << 20)

static int64_t charged_bytes;

static int account_memory(int64_t bytes)
{
    if (charged_bytes + bytes > 3 * ROUND_BYTES) return -1;
    charged_bytes += bytes;
    return 0;
}

/* A string that grows leaves such garbage. The small blocks between the others stay in use, and must keep their
 * contents. The second pass reuses the released blocks. */
Test(heap, free_blocks_of_other_sizes_do_not_use_up_the_memory)
{
    static const size_t sizes[] = {40000, 70000, 130000, 300000, 700000, 2000000};
    static char *blocks[ROUND_BYTES / 40000], *kept[1000];
    struct heap *heap = heap_open(account_memory);
    size_t n_kept = 0;

    for (size_t round = 0; round < 12; round++) {
        const size_t bytes = sizes[round % 6], n = ROUND_BYTES / bytes;

        for (size_t i = 0; i < n; i++) {
            blocks[i] = heap_resize(heap, NULL, 0, bytes);
            cr_assert_not_null(blocks[i], "round %zu", round);
            blocks[i][0] = blocks[i][bytes - 1] = (char)i;
            kept[n_kept++] = strcpy(heap_resize(heap, NULL, 0, 16), "fifteen letters");
        }
        for (size_t i = 0; i < n; i++) {
            cr_assert(blocks[i][0] == (char)i && blocks[i][bytes - 1] == (char)i);
            heap_resize(heap, blocks[i], bytes, 0);
        }
        cr_assert_leq(heap_used(heap), (size_t)charged_bytes);
    }
    for (size_t i = 0; i < n_kept; i++) cr_assert_str_eq(kept[i], "fifteen letters");
    heap_clear(heap);
    cr_assert_eq(charged_bytes, 0);
    heap_close(heap);
}
