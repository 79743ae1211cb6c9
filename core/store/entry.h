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
#define LOOM_ENTRY_OUTLINE 0x20000000u /* the value part is the address of a blob */

/* Types and forms (loom_entry.kind, low 4 bits). */
#define LOOM_TYPE_STRING 0u     /* the bytes themselves */
#define LOOM_TYPE_STRING_LZ4 1u /* uint32_t raw length, then one LZ4 block */
#define LOOM_TYPE_PACKED 2u     /* and up: the packed forms of other types (type.h) */
#define LOOM_TYPE_OBJECT 15u    /* a blob of no bytes, which is charged what the object weighs */
#define LOOM_TYPE_MASK 0x0fu

static inline uint32_t loom_entry_flags(const loom_entry *e)
{
    return e->size_flags & ~LOOM_ENTRY_VALUE_MASK;
}
static inline uint8_t loom_entry_type(const loom_entry *e) { return e->kind & LOOM_TYPE_MASK; }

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
/* entry_value - borrowed; without its expiry. */
struct loom_value entry_value(loom_entry *e);
uint64_t entry_hash(const struct partition *p, const loom_entry *e);

#endif
