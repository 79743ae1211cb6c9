/* These heap functions count memory by purpose, enforce the limit of the process (mem_limit.h) and
 * support fault injection.
 *
 * Each allocation has a purpose, and each purpose belongs to an account. An allocation counts with
 * the size that the allocator has reserved for it. `INFO memory` and the metrics show the sums.
 * Tests make the k-th allocation fail with mem_fail_at().
 *
 * Thread: any. The per-purpose counters are relaxed atomics. */
#ifndef CORE_BASE_MEM_H
#define CORE_BASE_MEM_H

#include <stddef.h>
#include <stdint.h>

enum mem_account {
    MEM_ACCOUNT_SERVER, /* The configuration, the threads and the plugins. */
    MEM_ACCOUNT_DATA,
    MEM_ACCOUNT_CLIENTS,
    MEM_ACCOUNT_WRITES, /* Uncommitted writes, and what is needed to undo them. */
    MEM_ACCOUNT_SCRIPTS,
    MEM_ACCOUNT_BACKGROUND,
    MEM_ACCOUNTS
};

enum mem_purpose {
    /* The server. */
    MEM_OTHER = 0,
    MEM_PLUGIN, /* Memory that plugins allocate through the plugin API. */
    MEM_CONFIG,
    MEM_METRIC,
    /* Data. */
    MEM_ENTRY, /* The arenas, which hold keys and small values. */
    MEM_BLOB,  /* Large values and objects. */
    MEM_INDEX, /* Lookup tables for entries. */
    /* Clients. */
    MEM_CONN,   /* Connections and their sessions. */
    MEM_BUFFER, /* Query and output buffers, and the temporary memory of commands. */
    MEM_SOCKET, /* Replies in the kernel, which charges a container for them. */
    /* Writes. */
    MEM_EFFECT, /* Redo and undo records. */
    MEM_LOG,    /* Log entries and messages on their way to the disk or to other nodes. */
    /* Scripts. */
    MEM_SCRIPT,
    /* Background work. */
    MEM_CHECKPOINT, /* Records and pre-images of a checkpoint. */
    MEM_BACKGROUND, /* Snapshot files, the storage tier, sources and the advisor. */
    MEM_PURPOSES
};

/* Both functions return NULL if memory is exhausted. mem_zalloc() zeroes the memory. */
void *mem_alloc(enum mem_purpose purpose, size_t bytes);
void *mem_zalloc(enum mem_purpose purpose, size_t bytes);
/* mem_realloc() resizes an allocation, and `at` may be NULL. On failure it returns NULL and the
 * allocation is unchanged. A large allocation needs only its growth to be available. */
void *mem_realloc(enum mem_purpose purpose, void *at, size_t bytes);
void mem_free(enum mem_purpose purpose, void *at);
char *mem_strdup(enum mem_purpose purpose, const char *text);
/* mem_capacity_of() returns the number of usable bytes that a request of this size gets.
 * mem_charge_of() returns the memory that it takes, and mem_charge_at() that of an allocation. */
size_t mem_capacity_of(size_t bytes);
size_t mem_charge_of(size_t bytes);
size_t mem_charge_at(const void *at);

/* mem_charge() accounts for memory that was obtained elsewhere, such as from mmap(). */
void mem_charge(enum mem_purpose purpose, int64_t bytes);
/* mem_try_charge() does the same beforehand, and returns false where mem_alloc() would refuse. */
bool mem_try_charge(enum mem_purpose purpose, size_t bytes);
/* mem_transfer() moves a charge to another purpose. */
void mem_transfer(enum mem_purpose from, enum mem_purpose to, uint64_t bytes);
/* mem_report_change() passes the last few changes of this thread on to the limit. */
void mem_report_change(void);
uint64_t mem_used(enum mem_purpose purpose);
uint64_t mem_account_used(enum mem_account account);
uint64_t mem_total_used(void);
const char *mem_purpose_name(enum mem_purpose purpose);

/* This struct describes the memory that the allocator holds beyond the allocations. */
struct mem_waste {
    uint64_t sparse_bytes; /* Free space in pages that also hold allocations. */
    uint64_t dirty_bytes;  /* Free pages that are still resident. */
    uint64_t page_bytes;   /* The allocator's page size, which may exceed the kernel's. */
};
/* mem_measure_waste() takes tens of microseconds. It returns false if the allocator is not
 * jemalloc, and the waste is therefore unknown. */
bool mem_measure_waste(struct mem_waste *ret);
/* mem_purge() returns all free pages to the kernel. It can take milliseconds, so the caller should
 * hold no lock. */
void mem_purge(void);
/* mem_disable_huge_pages() turns off transparent huge pages for the process, if the kernel allows
 * it. With them, one written byte makes 2 MiB resident, and the kernel refills purged pages. */
void mem_disable_huge_pages(void);
/* mem_address_bytes() returns the size of the address space, or `ulimit -v` or -d if it is less. */
uint64_t mem_address_bytes(void);
/* If this is true, new threads share the main thread's arena of jemalloc. An arena never
 * unmaps memory, so each of several would keep the addresses of its own peak. */
extern bool mem_saves_addresses;
/* A refusable allocation for data fails above this size (a relaxed atomic). Recovery and snapshots
 * need a second copy of a string or an element, which must fit beside the data of a full node. */
extern uint64_t mem_value_max_bytes;
/* mem_relocate() moves an allocation out of a sparsely used page, or moves it in any case if
 * `always` is true. It returns the new address, or `at` if the allocation has not moved. The size
 * that is counted for the allocation stays the same. Only jemalloc reports sparse pages. */
void *mem_relocate(void *at, bool always);
/* mem_move_cost() estimates the cost of moving an allocation, in units of about one cache miss. */
static inline int64_t mem_move_cost(size_t bytes) { return 3 + (int64_t)(bytes / 512); }

/* mem_fail_at() makes only the k-th allocation from now fail. 1 means the next allocation, and 0
 * means none. mem_count() returns the number of allocations requested since the last mem_fail_at().
 * Both are for tests. */
void mem_fail_at(uint64_t k);
/* If a test sets this, every later allocation that the limit may refuse fails too. */
extern bool mem_keeps_failing;
/* mem_refuse() lets custom allocators such as the arena take part in fault injection. It counts one
 * allocation and returns true if that allocation must fail. */
bool mem_refuse(enum mem_purpose purpose);
uint64_t mem_count(void);

#endif
