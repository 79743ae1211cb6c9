/* This header provides a small host and partition that drive an eviction policy as the core does.
 *
 * The kit tests the eviction order of policies, and uses neither the core nor a test framework. It keeps entries of
 * varying size in its own address range, indexed by a hash table. It enforces the rules of <loomcache/eviction.h>:
 * victims are resident and not claimed twice, a hit allocates nothing, and all memory is freed with its original size
 * by the end of fini(). policy_kit_fault() describes the first violation.
 *
 * Keys are numbers. A removed entry is filled with a pattern and poisoned for AddressSanitizer, which exposes stale
 * references in a policy.
 *
 * Thread: Only one thread at a time may use a kit. */
#ifndef TESTS_KIT_POLICY_KIT_H
#define TESTS_KIT_POLICY_KIT_H

#include <loomcache/eviction.h>

#include "core/store/entry.h"

struct policy_kit;

struct policy_kit_setup {
    uint64_t capacity_items; /* Maximum number of entries, or 0 for no limit. */
    uint64_t capacity_bytes; /* Maximum total size of the entries, or 0 for no limit. */
    size_t space_bytes;      /* Size of the address range for entries; 0 means 256 MiB. Unused space costs nothing. */
    uint64_t seed;           /* Seed for hashing and sampling. */
    const char *options;     /* For example "samples=10 small_ratio=0.2". NULL selects the defaults. */
    uint64_t fail_alloc;     /* Number of the policy's allocation that fails, or 0 for none. */
    bool fail_later;         /* True if all later allocations also fail. */
    /* This optional callback runs when an entry is removed for any reason. */
    void (*left)(void *arg, uint64_t key, enum loom_removal why);
    void *arg;
};

/* policy_kit_load() returns the eviction policy of a shared object, which stays loaded. On failure, it returns NULL and
 * points *ret_why to a static error message. ret_name and ret_why may be NULL. */
const struct loom_eviction_ops *policy_kit_load(const char *path, const char **ret_name, const char **ret_why);
/* policy_kit_open() returns NULL and sets *ret_why if init() fails or an option is unknown. */
struct policy_kit *policy_kit_open(const struct loom_eviction_ops *ops, const struct policy_kit_setup *setup,
                                   const char **ret_why);
/* policy_kit_close() calls fini() and frees the kit. It returns the first rule violation, or NULL. */
const char *policy_kit_close(struct policy_kit *kit);
/* policy_kit_fault() returns the first rule violation so far, or NULL. */
const char *policy_kit_fault(const struct policy_kit *kit);

/* The following functions simulate client commands. */
bool policy_kit_get(struct policy_kit *kit, uint64_t key); /* It returns true on a hit. */
/* policy_kit_set() inserts or overwrites a key, evicting first if necessary. It returns LOOM_E_NOSPACE if the policy
 * provides too few victims. */
int policy_kit_set(struct policy_kit *kit, uint64_t key, uint32_t value_bytes);
bool policy_kit_remove(struct policy_kit *kit, uint64_t key, enum loom_removal why);
void policy_kit_clear(struct policy_kit *kit);

/* policy_kit_replay() reads each key, inserts it on a miss, and returns the miss ratio. All entries have the same
 * size. */
double policy_kit_replay(struct policy_kit *kit, const uint32_t *keys, size_t n);

/* The following functions simulate the core's own actions. */
/* policy_kit_claim() returns a victim, or NULL if the policy provides none. The victim stays claimed until
 * policy_kit_settle() evicts or restores it. */
loom_entry *policy_kit_claim(struct policy_kit *kit);
void policy_kit_settle(struct policy_kit *kit, loom_entry *e, bool evicted);
void policy_kit_move(struct policy_kit *kit, uint64_t key); /* It moves the entry to another address. */
void policy_kit_resize(struct policy_kit *kit, uint64_t bytes, uint64_t items);
/* policy_kit_swap() hands the resident entries, in place, to another policy with default options. */
int policy_kit_swap(struct policy_kit *kit, const struct loom_eviction_ops *ops, const char **ret_why);
/* policy_kit_verify() checks the state of the policy and the kit in O(n) time. */
void policy_kit_verify(struct policy_kit *kit);

/* The following functions inspect the state. */
loom_entry *policy_kit_find(struct policy_kit *kit, uint64_t key); /* It does not record an access. */
uint64_t policy_kit_key(const loom_entry *e);
uint64_t policy_kit_items(const struct policy_kit *kit); /* The count includes claimed entries. */
uint64_t policy_kit_bytes(const struct policy_kit *kit);
uint64_t policy_kit_allocs(const struct policy_kit *kit);     /* Number of the policy's allocation requests. */
uint64_t policy_kit_held_bytes(const struct policy_kit *kit); /* Bytes that the policy holds now. */
/* policy_kit_none_given() returns how often evict() returned no victim although one was available. */
uint64_t policy_kit_none_given(const struct policy_kit *kit);
const struct loom_space *policy_kit_space(const struct policy_kit *kit);
/* These functions return the policy instance and its clock, for benchmarks that call the policy directly. */
void *policy_kit_self(struct policy_kit *kit);
uint32_t *policy_kit_clock(struct policy_kit *kit);
/* policy_kit_hit() records a hit on a resident entry as the core does, by marking it or by calling the policy. */
void policy_kit_hit(struct policy_kit *kit, loom_entry *e);
uint64_t policy_kit_hash(const struct policy_kit *kit, uint64_t key);

#endif
