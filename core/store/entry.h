/* entry.h - what the core knows of an entry beyond loomcache/entry.h: its bits, its value part, its
 * memory.  An entry is private from entry_create() until the index has it.
 *
 * Thread: with the partition's lock held.
 */
#ifndef CORE_STORE_ENTRY_H
#define CORE_STORE_ENTRY_H

#include "core/base/blob.h"
#include "core/store/index.h"

#define LOOM_ENTRY_EXPIRES 0x01000000u /* one optional field: the expiry */
#define LOOM_ENTRY_CLAIMED 0x04000000u /* handed out by evict(), not yet gone */
#define LOOM_ENTRY_MARK 0x08000000u    /* of a checkpoint */
#define LOOM_ENTRY_OUTLINE 0x20000000u /* the value part is the address of a blob, or a locator */
/* No policy knows it.  With LOOM_ENTRY_CLAIMED: a victim that was drawn because the policy gave
 * none.  Alone: it is cold (tier.h), and its policy word is the tier's. */
#define ENTRY_DRAWN 0x80000000u

/* Types and forms (loom_entry.kind, low 4 bits). */
#define LOOM_TYPE_STRING 0u     /* the bytes themselves */
#define LOOM_TYPE_STRING_LZ4 1u /* uint32_t raw length, then one LZ4 block */
#define LOOM_TYPE_PACKED 2u     /* and up: the packed forms of other types (type.h) */
#define LOOM_TYPE_OBJECT 15u    /* a blob of no bytes, which is charged what the object weighs */
#define LOOM_TYPE_MASK 0x0fu

static inline uint8_t loom_entry_type(const loom_entry *e) { return e->kind & LOOM_TYPE_MASK; }

/* The value part of an entry whose value the backend has, or is to get (tier.h). */
struct __attribute__((packed, may_alias)) locator {
    uint64_t place;         /* 0: none yet */
    struct loom_blob *blob; /* the value; NULL: it is not in memory */
    uint32_t crc;           /* of the value, once it has a place */
    uint32_t bytes : 30, is_writing : 1, is_fetching : 1;
    uint32_t raw_bytes : 29;     /* of a compressed one */
    uint32_t is_awaited : 1;     /* it has been fetched, and no command has come for it yet */
    uint32_t is_unreadable : 1;  /* the last fetch has failed, and no command has heard of it */
    uint32_t is_mislabelled : 1; /* the backend knows another expiry */
};

/* entry_locator - NULL: it has none. */
static inline struct locator *entry_locator(const loom_entry *e)
{
    bool has = (e->size_flags & (LOOM_ENTRY_OUTLINE | LOOM_ENTRY_VALUE_MASK)) ==
               (LOOM_ENTRY_OUTLINE | sizeof(struct locator));

    return has ? (struct locator *)(uintptr_t)(loom_entry_key(e) + e->key_bytes) : NULL;
}
static inline bool entry_is_offloaded(const loom_entry *e)
{
    return entry_locator(e) != NULL && entry_locator(e)->blob == NULL;
}
static inline bool entry_is_cold(const loom_entry *e)
{
    return (e->size_flags & (LOOM_ENTRY_CLAIMED | ENTRY_DRAWN)) == ENTRY_DRAWN;
}

/* A value as it is kept, on its way in or out. */
struct loom_value {
    const void *at; /* NULL on the way in: the value part is left to be filled in */
    uint64_t bytes;
    struct loom_blob *blob; /* when set, at lies inside it; an entry takes a hold of its own */
    uint8_t type;           /* LOOM_TYPE_STRING ... */
    uint64_t expires_ms;    /* 0: never */
};

struct partition;

/* entry_create - its policy word is zero.  NULL: no memory. */
loom_entry *entry_create(struct partition *p, const struct loom_key *key,
                         const struct loom_value *v);
void entry_release(struct partition *p, loom_entry *e);
/* entry_charge - what the limit counts for it, blob included; entry_charge_of - would count. */
uint64_t entry_charge(const loom_entry *e);
uint64_t entry_charge_of(uint32_t key_bytes, const struct loom_value *v);
/* entry_value - borrowed; without its expiry.  Of an offloaded one: at is NULL. */
struct loom_value entry_value(loom_entry *e);
struct loom_key entry_key(const struct partition *p, const loom_entry *e); /* borrowed */
uint64_t entry_hash(const struct partition *p, const loom_entry *e);

#endif
