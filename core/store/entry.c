/* This file creates, measures and frees entries (see entry.h). */
#include "core/store/entry.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/store/store_private.h"

/* entry_blob() returns the blob that holds the value of e, or NULL if there is none. */
static struct blob *entry_blob(const loom_entry *e)
{
    struct blob *blob;

    if (!(e->size_flags & ENTRY_OUTLINE)) return NULL;
    if (entry_locator(e) != NULL) return entry_locator(e)->blob;
    memcpy(&blob, loom_entry_key(e) + e->key_bytes, sizeof blob);
    return blob;
}

static size_t bytes_for(uint32_t key_bytes, const struct stored_value *v)
{
    return sizeof(loom_entry) + (v->expires_ms ? 8 : 0) + key_bytes +
           (v->blob ? sizeof v->blob : (size_t)v->bytes) + type_number_is_extended(v->type);
}

loom_entry *entry_create(struct partition *p, const struct index_key *key,
                         const struct stored_value *v)
{
    size_t bytes = bytes_for(key->bytes, v);
    loom_entry *e =
        bytes > ARENA_BLOCK_MAX || mem_refuse(MEM_ENTRY) ? NULL : arena_alloc(&p->arena, bytes);

    if (e == NULL) return NULL;
    *e =
        (loom_entry){.size_flags = (v->blob ? sizeof v->blob | ENTRY_OUTLINE : (uint32_t)v->bytes) |
                                   (v->expires_ms ? ENTRY_EXPIRES : 0),
                     .key_bytes = key->bytes,
                     .kind = (uint8_t)(key->db << 4 | v->type)};
    if (__builtin_expect(type_number_is_extended(v->type), 0)) {
        e->size_flags++;
        e->kind = (uint8_t)(key->db << 4 | ENTRY_TYPE_EXTENDED);
        ((uint8_t *)e)[bytes - 1] = v->type;
    }
    if (v->expires_ms) memcpy(e + 1, &v->expires_ms, sizeof v->expires_ms);
    memcpy(entry_value_part(e) - key->bytes, key->at, key->bytes);
    if (v->blob != NULL) {
        struct blob *blob = blob_hold(v->blob);

        memcpy(entry_value_part(e), &blob, sizeof blob);
    } else if (v->at != NULL) {
        memcpy(entry_value_part(e), v->at, v->bytes);
    }
    return e;
}

void entry_release(struct partition *p, loom_entry *e)
{
    /* A store that is closing has no tier any more, and leaves its values in the backend. */
    if (entry_locator(e) != NULL && store_has_tier(p->store)) store_tier(p->store)->release(p, e);
    blob_drop(entry_blob(e));
    arena_free(&p->arena, e, loom_entry_bytes(e));
}

/* This function is not inlined, so that an ordinary write saves no registers for it. */
__attribute__((noinline)) void entry_set_marks(struct partition *p, loom_entry *e)
{
    for (enum mark_slot slot = 0; slot < MARK_SLOTS; slot++) {
        if (entry_is_marked(p, e, slot)) continue;
        entry_mark(p, e, slot);
        p->store->ext.marks[slot]->before_change(p, e);
    }
}

static __attribute__((noinline)) uint64_t charge_with_blob(const loom_entry *e,
                                                           const struct blob *blob)
{
    return arena_charge(loom_entry_bytes(e)) + value_blob_charge(blob);
}

uint64_t entry_charge(const loom_entry *e)
{
    const struct blob *blob = entry_blob(e);

    return blob != NULL ? charge_with_blob(e, blob) : arena_charge(loom_entry_bytes(e));
}

uint64_t entry_charge_of(uint32_t key_bytes, const struct stored_value *v)
{
    return arena_charge(bytes_for(key_bytes, v)) + (v->blob ? value_blob_charge(v->blob) : 0);
}

struct stored_value entry_value(loom_entry *e)
{
    struct blob *blob = entry_blob(e);
    uint32_t inline_bytes = loom_entry_value_bytes(e) - (entry_type(e) == ENTRY_TYPE_EXTENDED);

    if (entry_is_offloaded(e))
        return (struct stored_value){.bytes = entry_locator(e)->bytes,
                                     .type = entry_type_number(e)};
    return (struct stored_value){.at = blob ? blob_data(blob) : entry_value_part(e),
                                 .bytes = blob ? blob->bytes : inline_bytes,
                                 .blob = blob,
                                 .type = entry_type_number(e)};
}

struct index_key entry_key(const struct partition *p, const loom_entry *e)
{
    return (struct index_key){loom_entry_key(e), entry_hash(p, e), e->key_bytes, loom_entry_db(e)};
}

uint64_t entry_hash(const struct partition *p, const loom_entry *e)
{
    return hash_key(loom_entry_key(e), e->key_bytes, loom_entry_db(e), p->store->hash_seed);
}
