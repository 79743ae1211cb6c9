/* This header defines the memory layout of an entry, which stores one key and its value, and
 * provides a linked list for eviction policies.
 *
 *   +0        +8             +16
 *   | header  | policy word  | 0 to 3 fields of 8 bytes | key | value part |
 *
 * The policy word (`policy`) and the byte `touch` are the entry's eviction metadata. Their size is
 * the same for every policy, so that a new policy can take over an entry without moving it. A
 * policy that needs more state keeps it in its own memory.
 *
 * The first optional field is the expiry. Later versions may add fields. The header contains their
 * number, so that old plugins still find the key. The format of the value part is private to the
 * host. Its length is not the memory usage of the entry, because a large value is stored elsewhere.
 *
 * All entries of a partition lie in one address range, the partition's space. A 32-bit reference
 * (loom_ref) can therefore identify any of them, and two references fit into the policy word to
 * form a doubly linked list.
 *
 * Thread: the caller of every function here must hold the lock of the entry's partition.
 * Ownership: the host owns all entries. It may move or free an entry between two calls of a policy,
 * and reports that through the callbacks in eviction.h.
 * Cost: all functions are O(1) unless stated otherwise. None of them allocates or fails. */
#ifndef LOOMCACHE_ENTRY_H
#define LOOMCACHE_ENTRY_H

#include <loomcache/plugin.h>

/* A loom_ref is the offset of an entry from the base of its space, in units of 8 bytes. The value 0
 * means no entry. */
typedef uint32_t loom_ref;

/* This is the 16-byte head of an entry. A policy may write only `policy` and `touch`. */
typedef struct loom_entry {
    /* The low 24 bits are the length of the value part in bytes. The next 2 bits are the number of
     * optional fields. The high 6 bits are private to the host. */
    uint32_t size_flags;
    uint16_t key_bytes;
    uint8_t kind; /* The high 4 bits are the database. The low 4 bits are private to the host. */

    /* The host counts hits in the low 4 bits (LOOM_TOUCH_COUNT), and the policy may lower that
     * count. The high 4 bits belong to the policy. */
    uint8_t touch;
    union {
        uint64_t raw;
        /* These are the links of struct loom_list. They overlap `mark`. */
        struct {
            loom_ref newer, older;
        } link;
        struct {
            /* With LOOM_TOUCH_TIMESTAMP, the host stores *env->clock here on a hit. */
            uint32_t last_access;
            /* This field is free for the policy's own use. */
            uint32_t data;
        } mark;
    } policy; /* The policy word. The host zeroes it before it calls inserted(). */
} loom_entry;
LOOM_STATIC_ASSERT(sizeof(loom_entry) == 16, "the entry's head is part of the plugin ABI");

/* The first two masks select the value length and the number of optional fields in size_flags.
 * LOOM_TOUCH_COUNT_MASK selects the hit count in `touch`. */
#define LOOM_ENTRY_VALUE_MASK 0x00ffffffu
#define LOOM_ENTRY_FIELDS 0x03000000u
#define LOOM_TOUCH_COUNT_MASK 0x0fu

/* loom_entry_value_bytes() returns the length of the value part inside the entry. This may differ
 * from the length of the value that a client sees. */
static inline uint32_t loom_entry_value_bytes(const loom_entry *e)
{
    return e->size_flags & LOOM_ENTRY_VALUE_MASK;
}

/* loom_entry_head_bytes() returns the size of the head and the optional fields, which is the offset
 * of the key. */
static inline uint32_t loom_entry_head_bytes(const loom_entry *e)
{
    return (uint32_t)sizeof(loom_entry) + ((e->size_flags & LOOM_ENTRY_FIELDS) >> 21);
}

/* loom_entry_key() returns a pointer to the key inside the entry. The key has e->key_bytes bytes
 * and no terminating NUL. */
static inline const char *loom_entry_key(const loom_entry *e)
{
    return (const char *)e + loom_entry_head_bytes(e);
}

/* loom_entry_bytes() returns the size of the entry itself, without a value that is stored
 * elsewhere. For the memory usage of a key, call memory_usage() in struct loom_eviction_env. */
static inline uint32_t loom_entry_bytes(const loom_entry *e)
{
    return loom_entry_head_bytes(e) + e->key_bytes + loom_entry_value_bytes(e);
}

/* loom_entry_db() returns the entry's internal database number, from 0 to 15. After SWAPDB, it may
 * differ from the number that clients use. */
static inline uint8_t loom_entry_db(const loom_entry *e) { return (uint8_t)(e->kind >> 4); }

/* loom_entry_expires_ms() returns the expiry as a Unix time in milliseconds, or 0 if the key has
 * none. The field is aligned to 8 bytes, like the entry itself. */
static inline uint64_t loom_entry_expires_ms(const loom_entry *e)
{
    return (e->size_flags & LOOM_ENTRY_FIELDS) ? *(const uint64_t *)(const void *)(e + 1) : 0;
}

/* A space is the address range that holds the entries of one partition. `base` never changes. */
struct loom_space {
    char *base;
};

/* loom_entry_at() returns the entry that `ref` identifies in the space. `ref` must not be 0. */
static inline loom_entry *loom_entry_at(const struct loom_space *space, loom_ref ref)
{
    return (loom_entry *)(void *)(space->base + ((size_t)ref << 3));
}

/* loom_entry_ref() returns the reference of the entry e, which must lie in the space. */
static inline loom_ref loom_entry_ref(const struct loom_space *space, const loom_entry *e)
{
    return (loom_ref)((size_t)((const char *)e - space->base) >> 3);
}

/* This struct is a doubly linked list of entries, ordered from oldest to newest. FIFO, LRU, SIEVE
 * and S3-FIFO are built on it. The links are stored in the policy words, so an entry can be in only
 * one list at a time. A zeroed struct is an empty list. n is the number of entries. */
struct loom_list {
    loom_ref newest, oldest;
    uint32_t n;
};

/* loom_list_push() adds e to the list as its newest entry. e must not be in any list. */
static inline void loom_list_push(const struct loom_space *space, struct loom_list *list,
                                  loom_entry *e)
{
    loom_ref ref = loom_entry_ref(space, e);
    e->policy.link.newer = 0;
    e->policy.link.older = list->newest;
    if (list->newest != 0) loom_entry_at(space, list->newest)->policy.link.newer = ref;
    else list->oldest = ref;
    list->newest = ref;
    list->n++;
}

/* loom_list_remove() unlinks e, which must be in this list. It does not clear the links in e. */
static inline void loom_list_remove(const struct loom_space *space, struct loom_list *list,
                                    loom_entry *e)
{
    loom_ref newer = e->policy.link.newer, older = e->policy.link.older;
    if (newer != 0) loom_entry_at(space, newer)->policy.link.older = older;
    else list->newest = older;
    if (older != 0) loom_entry_at(space, older)->policy.link.newer = newer;
    else list->oldest = newer;
    list->n--;
}

/* loom_list_moved() updates the list after the host has moved one of its entries. Call it from the
 * policy's moved() callback. `from` is the old reference. `to` is the entry at its new address,
 * with its links already copied. The function updates the neighbors, and updates the ends of this
 * list only if they refer to `from`. */
static inline void loom_list_moved(const struct loom_space *space, struct loom_list *list,
                                   loom_ref from, loom_entry *to)
{
    loom_ref ref = loom_entry_ref(space, to);
    if (to->policy.link.newer != 0)
        loom_entry_at(space, to->policy.link.newer)->policy.link.older = ref;
    else if (list->newest == from) list->newest = ref;
    if (to->policy.link.older != 0)
        loom_entry_at(space, to->policy.link.older)->policy.link.newer = ref;
    else if (list->oldest == from) list->oldest = ref;
}

/* loom_list_verify() returns true if the links are consistent with each other and with list->n. It
 * is meant for the policy's verify() callback, and takes O(n) time. */
static inline bool loom_list_verify(const struct loom_space *space, const struct loom_list *list)
{
    uint32_t n = 0;
    loom_ref older = 0;
    for (loom_ref at = list->oldest; at != 0;
         older = at, at = loom_entry_at(space, at)->policy.link.newer)
        if (n++ == list->n || loom_entry_at(space, at)->policy.link.older != older) return false;
    return n == list->n && list->newest == older;
}

#endif
