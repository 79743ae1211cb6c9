/* This header divides the memory of the process, and derives the limits from that division.
 * docs/guides/sizing.md has the amounts.
 *
 *   |<------------------- server.process_memory_max ------------------->|
 *   | fixed |              data              | waste |  work  | reserve |
 *
 * The data gets what the other parts leave. Compaction keeps the waste within its part (compact.h).
 * Clients, scripts, uncommitted writes and snapshots share the work memory, and borrow whatever the
 * data does not use yet (mem_limit.h).
 *
 * Thread: any, under the rules for reading live settings (config.h). */
#ifndef CORE_SERVER_SIZING_H
#define CORE_SERVER_SIZING_H

#include "core/config/config.h"

struct sizing_parts {
    uint64_t kernel_bytes; /* The fixed memory outside the heap: code, page tables and sockets. */
    uint64_t data_bytes, waste_bytes, work_bytes, reserve_bytes;
};
/* sizing_divide() returns the parts of a process with this limit. */
struct sizing_parts sizing_divide(const struct config *config, uint64_t limit);

/* The next three functions compute the value "auto" of a setting (see config_table.h). The first is
 * for storage.max_memory, and the second is for server.process_memory_max. sizing_share() is for a
 * user of the work memory. It returns 1/16 of storage.max_memory, but at least 1 MiB, and at most
 * `most` and a quarter of the work memory. */
uint64_t sizing_max_memory(const struct config *config);
uint64_t sizing_process_memory(const struct config *config);
uint64_t sizing_share(const struct config *config, uint64_t most);
/* sizing_fit_max_memory() lowers a storage.max_memory, which may be 0, to fit in the container. */
uint64_t sizing_fit_max_memory(const struct config *config, uint64_t bytes);
/* These compute the value "auto" of storage.partitions and of storage.inline_max. */
uint64_t sizing_partitions(const struct config *config);
uint64_t sizing_inline_max(const struct config *config);
/* sizing_transaction_max() computes the value "auto" of server.transaction_max. */
uint64_t sizing_transaction_max(const struct config *config);
/* sizing_given_limit() returns server.process_memory_max, or 0 if it follows storage.max_memory. */
uint64_t sizing_given_limit(const struct config *config);
/* sizing_misfit() returns true, and writes a warning to ret, if the limits do not fit. */
bool sizing_misfit(const struct config *config, char *ret, size_t capacity);
/* sizing_check() fails if the node would not stay within its container with these settings. */
int sizing_check(const struct config *config, struct error *error);
/* These are the lowest limit of the process, and the highest that fits in its address space. */
uint64_t sizing_least_process_bytes(const struct config *config);
uint64_t sizing_address_limit(const struct config *config);
uint64_t sizing_reservation(const struct config *config); /* The addresses for the entries. */
/* sizing_data_in_range() returns the data that fits in this many addresses for entries. */
uint64_t sizing_data_in_range(const struct config *config, uint64_t address_bytes);

#endif
