/* This file picks random ranks without repetition. See collection.h. */
#include "plugins/command/common/charge.h"
#include "plugins/command/common/collection.h"

const uint64_t *collection_sample(struct loom_call *call, uint64_t k, uint64_t n)
{
    uint64_t *ranks = loom_temp_alloc(call, k * sizeof *ranks), have = 0;

    if (ranks == NULL) return NULL;
    /* For a large sample, visit every rank and select it with probability (ranks still needed) /
     * (ranks left). This is Knuth's algorithm S. */
    if (k > n / 32) {
        for (uint64_t rank = 0; have < k; rank++)
            if (k == n || loom_random(call) % (n - rank) < k - have) ranks[have++] = rank;
        return ranks;
    }
    /* For a small sample, duplicates are rare. Remove them and pick replacements. */
    while (have < k) {
        while (have < k) ranks[have++] = loom_random(call) % n;
        charged_sort(call, ranks, k, sizeof *ranks, array_compare_u64);
        have = 1;
        for (uint64_t i = 1; i < k; i++)
            if (ranks[i] != ranks[have - 1]) ranks[have++] = ranks[i];
    }
    return ranks;
}

int64_t collection_random_ranks(struct loom_call *call, int64_t count, uint64_t n,
                                const uint64_t **ret_ranks)
{
    *ret_ranks = NULL;
    if (n == 0 || count == 0) return 0;
    if (count < -COLLECTION_RANDOM_MAX) return loom_reply_error(call, "ERR value is out of range");
    if (count < 0) return -count;
    if ((uint64_t)count > n) count = (int64_t)n;
    *ret_ranks = collection_sample(call, (uint64_t)count, n);
    return *ret_ranks != NULL ? count : LOOM_E_NOMEM;
}
