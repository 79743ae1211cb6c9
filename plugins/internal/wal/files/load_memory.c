/* This file keeps a load within the memory of the process (see load_memory.h). */
#include "plugins/internal/wal/files/load_memory.h"

#include "core/base/mem.h"
#include "core/base/metric.h"

static uint64_t refused_bytes; /* The size of the last refused request (relaxed atomic). */

bool load_has_memory(uint64_t bytes)
{
    if (mem_is_available(bytes)) return true;
    uint64_t spare = mem_limit_get().reserve_bytes / 2 + mem_account_used(MEM_ACCOUNT_CLIENTS) +
                     mem_account_used(MEM_ACCOUNT_SCRIPTS);

    if (mem_available_bytes() + (int64_t)spare >= (int64_t)bytes) return true;
    STORE_RELAXED(refused_bytes, bytes);
    return false;
}

int load_memory_error(uint64_t start_bytes, uint64_t done_bytes, uint64_t all_bytes,
                      struct error *error)
{
    uint64_t limit = mem_limit_get().limit_bytes, data = mem_account_used(MEM_ACCOUNT_DATA);

    if (limit == 0) return LOOM_E_NOMEM;
    double ratio = data > start_bytes + LOAD_SMALL_BYTES && done_bytes > 0
                       ? (double)(data - start_bytes) / (double)done_bytes
                       : 1;
    double rest = all_bytes > done_bytes ? (double)(all_bytes - done_bytes) * ratio : 0;
    double record = 2 * (double)LOAD_RELAXED(refused_bytes); /* It will be in memory twice. */

    rest = rest > record / 2 ? rest + record / 2 : record;
    return error_set(error, LOOM_E_CONFIG,
                     "not enough memory to load the data: the process needs about %.0f MiB. "
                     "Raise the memory of its container, or "
                     "server.process_memory_max. Once it runs, you can delete or evict keys, and "
                     "run SAVE on every node (BGREWRITEAOF under the launcher)",
                     1.25 * ((double)limit + rest) / (1 << 20));
}
