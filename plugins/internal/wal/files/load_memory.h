/* If the data of a snapshot or a log do not fit into the process and cannot be evicted
 * (records/load_eviction.h), the node must stop with a message before the kernel kills it.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_LOAD_MEMORY_H
#define PLUGINS_INTERNAL_WAL_FILES_LOAD_MEMORY_H

#include "core/base/error.h"
#include "core/base/mem_limit.h"

#define LOAD_SMALL_BYTES (4u << 20) /* The reserve covers a buffer of this size without a check. */

/* load_has_memory() returns true if a load may allocate this much more. It may use half of the
 * reserve. The memory of clients and scripts counts as free, so that they cannot stop a node. */
bool load_has_memory(uint64_t bytes);

/* load_memory_error() explains a load that has failed with LOOM_E_NOMEM after done_bytes of
 * all_bytes of its input. start_bytes is the size of the data account when the load began. It
 * returns LOOM_E_CONFIG, or LOOM_E_NOMEM without a new message if the process has no limit. */
int load_memory_error(uint64_t start_bytes, uint64_t done_bytes, uint64_t all_bytes,
                      struct error *error);

#endif
