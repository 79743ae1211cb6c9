/* This header adds the core's view of an entry to loomcache/entry.h: its flag bits, its value part
 * and its memory. An entry is private to its creator from entry_create() until it is inserted into
 * the index.
 *
 * Thread: the caller holds the partition's lock. */
#ifndef CORE_STORE_ENTRY_H
#define CORE_STORE_ENTRY_H

#include "core/base/blob.h"
#include "core/store/index.h"

#define ENTRY_EXPIRES 0x01000000u /* The entry has the optional expiry field. */
/* The entry was chosen as an eviction victim but has not been removed yet. */
#define ENTRY_CLAIMED 0x04000000u
/* These are the bits of the two mark slots (extension.h). */
#define ENTRY_MARK(slot) ((slot) == 0 ? 0x08000000u : 0x40000000u)
#define ENTRY_MARKS (ENTRY_MARK(0) | ENTRY_MARK(1))
/* The value part is a pointer to a blob or a struct locator. */
#define ENTRY_OUTLINE 0x20000000u
/* No eviction policy tracks an entry with this flag. Together with ENTRY_CLAIMED, the flag
 * marks a fallback victim that the core chose because the policy returned none. On its own, it
 * marks a cold entry (extension.h), and the tier uses the policy word. */
#define ENTRY_UNTRACKED 0x80000000u
/* An entry that changes its pool or is flushed has both flags while it is in no list. */
#define ENTRY_DETACHED (ENTRY_CLAIMED | ENTRY_UNTRACKED)

/* These are the value types and encodings in the low 4 bits of loom_entry.kind. */
#define ENTRY_TYPE_STRING 0u /* The value is an uncompressed string. */
/* The value is a uint32_t uncompressed length followed by one LZ4 block. */
#define ENTRY_TYPE_STRING_LZ4 1u
/* This and the following numbers are the packed encodings of other types (types.h). */
#define ENTRY_TYPE_PACKED 2u
/* The value is packed, and the last byte of the value part is the number of its type. */
#define ENTRY_TYPE_EXTENDED 14u
/* The value is an empty blob that is charged the object's size (object.h). */
#define ENTRY_TYPE_OBJECT 15u
#define ENTRY_TYPE_MASK 0x0fu

/* entry_value_part() returns a pointer to the value part inside the entry. */
static inline char *entry_value_part(loom_entry *e)
{
    return (char *)e + loom_entry_head_bytes(e) + e->key_bytes;
}

static inline uint8_t entry_type(const loom_entry *e) { return e->kind & ENTRY_TYPE_MASK; }
/* entry_type_number() is like entry_type(), but it resolves ENTRY_TYPE_EXTENDED. */
static inline uint8_t entry_type_number(const loom_entry *e)
{
    if (entry_type(e) != ENTRY_TYPE_EXTENDED) return entry_type(e);
    return ((const uint8_t *)e)[loom_entry_bytes(e) - 1];
}
static inline bool type_number_is_extended(uint8_t number)
{
    return number >= ENTRY_TYPE_EXTENDED && number != ENTRY_TYPE_OBJECT;
}

/* A locator is the value part of an entry that has its value in the storage backend, or queued to
 * be written there (extension.h). */
struct __attribute__((packed, may_alias)) locator {
    uint64_t place;    /* Location in the backend, or 0 if not written yet. */
    struct blob *blob; /* The value, or NULL if it is not in memory. */
    uint32_t crc;      /* CRC-32C of the value, valid once it has a location. */
    uint32_t bytes : 30, is_writing : 1, is_fetching : 1;
    uint32_t raw_bytes : 28;    /* Uncompressed size, if the value is compressed. */
    uint32_t awaits_repair : 1; /* True if a snapshot has found this value unreadable. */
    uint32_t is_awaited : 1;    /* True if the value was fetched and no command has read it yet. */
    /* True if the last fetch failed and no command has received the error yet. */
    uint32_t is_unreadable : 1;
    /* True if the label in the backend has an outdated expiry time. */
    uint32_t has_stale_label : 1;
};

/* entry_locator() returns the entry's locator, or NULL if it has none. */
static inline struct locator *entry_locator(const loom_entry *e)
{
    LOOM_STATIC_ASSERT(sizeof(struct locator) % 2 == 0, "the mask ignores an extended type's byte");
    bool has = (e->size_flags & (ENTRY_OUTLINE | (LOOM_ENTRY_VALUE_MASK - 1))) ==
               (ENTRY_OUTLINE | sizeof(struct locator));

    return has ? (struct locator *)(uintptr_t)(loom_entry_key(e) + e->key_bytes) : NULL;
}
static inline bool entry_is_offloaded(const loom_entry *e)
{
    return entry_locator(e) != NULL && entry_locator(e)->blob == NULL;
}
static inline bool entry_is_cold(const loom_entry *e)
{
    return (e->size_flags & (ENTRY_CLAIMED | ENTRY_UNTRACKED)) == ENTRY_UNTRACKED;
}

/* This struct describes a value in its stored form, as passed to or read from an entry. */
struct stored_value {
    const void *at; /* The bytes. If NULL on input, the caller fills in the value part later. */
    uint64_t bytes;
    /* If not NULL, `at` points into this blob. An entry takes its own reference. */
    struct blob *blob;
    uint8_t type;        /* A result of entry_type_number(). */
    uint64_t expires_ms; /* Expiry time, or 0 for none. */
};

struct partition;

/* entry_create() allocates an entry with a zero policy word, or returns NULL without memory. */
loom_entry *entry_create(struct partition *p, const struct index_key *key,
                         const struct stored_value *v);
void entry_release(struct partition *p, loom_entry *e);
/* entry_charge() returns the bytes that e counts against the memory limit, including its blob.
 * entry_charge_of() returns the same for an entry that does not exist yet. */
uint64_t entry_charge(const loom_entry *e);
uint64_t entry_charge_of(uint32_t key_bytes, const struct stored_value *v);
/* entry_value() returns the value, borrowed from e and without the expiry time. For an offloaded
 * value, `at` is NULL. */
struct stored_value entry_value(loom_entry *e);
/* entry_key() returns the key of e. Its bytes are borrowed from e. */
struct index_key entry_key(const struct partition *p, const loom_entry *e);
uint64_t entry_hash(const struct partition *p, const loom_entry *e);

#endif
