/* This header holds the state that policy_kit.c and policy_kit_host.c share. */
#ifndef TESTS_KIT_POLICY_KIT_PRIVATE_H
#define TESTS_KIT_POLICY_KIT_PRIVATE_H

#include "policy_kit.h"

#define POLICY_KIT_CLASSES 8192u /* Number of size classes, 8 bytes apart, for entries of up to 64 KiB. */

struct policy_kit_slot {
    loom_ref ref; /* The slot is empty if this is 0. */
    uint32_t tag; /* Low half of the hash. It determines the slot and avoids reading most other entries. */
};

struct policy_kit {
    struct loom_host host; /* This member must be first, because the policy's host pointer is cast to this struct. */
    struct loom_eviction_env env;
    const struct loom_eviction_ops *ops;
    void *self;
    char *texts; /* Tokenized copy of the options. String values point into it. */
    struct policy_kit_setup setup;

    size_t space_used;
    loom_ref free_list[POLICY_KIT_CLASSES];
    struct policy_kit_slot *table; /* Open-addressing table, at most half full. n_slots is a power of two. */
    size_t n_slots;
    uint64_t n_items, n_claimed, bytes, written_bytes, random, now_ms;
    uint32_t clock;
    uint64_t capacity_items, capacity_bytes;

    uint64_t n_allocs, held_bytes, none_given;
    uint64_t counters[8];
    size_t n_counters;
    char fault[200];
    char refusal[200];
};

/* policy_kit_record_fault() records a rule violation. Only the first violation is kept. */
void policy_kit_record_fault(struct policy_kit *kit, const char *format, ...) LOOM_PRINTF(2, 3);

/* policy_kit_mix() is the finalizer of MurmurHash3 (Appleby, 2011). */
static inline uint64_t policy_kit_mix(uint64_t x)
{
    x = (x ^ (x >> 33)) * 0xff51afd7ed558ccdull;
    x = (x ^ (x >> 33)) * 0xc4ceb9fe1a85ec53ull;
    return x ^ (x >> 33);
}

static inline bool is_claimed(const loom_entry *e) { return (e->size_flags & ENTRY_CLAIMED) != 0; }

#endif
