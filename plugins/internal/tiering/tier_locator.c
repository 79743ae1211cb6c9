/* This file manages locators, which record where the storage backend keeps an entry's value. It
 * also builds and parses the labels that identify the key of each value in the backend. */
#include <string.h>

#include "core/store/types.h"
#include "plugins/internal/tiering/tier_private.h"

void locator_attach(struct partition *p, loom_entry *e, struct blob *blob)
{
    struct locator *locator = entry_locator(e);
    int64_t grown = -(int64_t)entry_charge(e);

    blob_drop(locator->blob);
    locator->blob = blob;
    grown += (int64_t)entry_charge(e);
    partition_recharge(p, loom_entry_db(e), grown);
    policy_reweigh(p, e, grown);
}

int locator_load(struct partition *p, loom_entry *e)
{
    struct blob *blob = blob_new(entry_locator(e)->bytes);
    int rc = blob != NULL ? tier_read_locked(p, e, blob_data(blob)) : LOOM_E_NOMEM;

    if (rc == 0) locator_attach(p, e, blob);
    else blob_drop(blob);
    return rc;
}

int64_t locator_stored_bytes(const struct partition *p, const loom_entry *e)
{
    const struct locator *locator = entry_locator(e);

    return locator != NULL ? tier_charge(tier_of(p->store), e->key_bytes, locator->bytes) : 0;
}

void locator_release(struct partition *p, loom_entry *e)
{
    struct locator *locator = entry_locator(e);
    struct tier *tier = tier_of(p->store);

    if (locator->place == 0) return;
    TIER_COUNT(tier, stored_bytes, -locator_stored_bytes(p, e));
    TIER_COUNT(tier, counts.n_values, UINT64_MAX);
    if (!kept_adopt(tier, locator->place))
        tier_release(tier,
                     (struct drop){locator->place, (uint32_t)sizeof(struct label) + e->key_bytes,
                                   locator->bytes});
    locator->place = 0;
}

loom_entry *locator_insert(const struct store_key *key, const struct stored_value *v)
{
    struct partition *p = key->partition;
    loom_entry *e;

    if (partition_install(key, NULL, v, QUOTA_BORROW, &e) != 0) return NULL;
    e->size_flags |= ENTRY_OUTLINE;
    value_account(p, e, 1);
    if (part_of_entry(p, e) == &p->shared) {
        policy_remove(p, e, key->key.hash, LOOM_REMOVAL_DELETED);
        cold_add(p, e);
    }
    if (locator_is_lost(v->at)) return e;
    TIER_COUNT(tier_of(p->store), stored_bytes, locator_stored_bytes(p, e));
    TIER_COUNT(tier_of(p->store), counts.n_values, 1);
    return e;
}

int locator_lose(const struct store_key *key, const struct stored_value *v)
{
    const struct locator locator = {.bytes = (uint32_t)v->bytes};
    struct partition *p = key->partition;
    loom_entry *e = key_index_find(&p->keys, &key->key);

    if (e != NULL) partition_remove(key, e);
    e = locator_insert(key, &(struct stored_value){.at = &locator,
                                                   .bytes = sizeof locator,
                                                   .type = v->type,
                                                   .expires_ms = v->expires_ms});
    if (e == NULL) return LOOM_E_NOMEM;
    if (p->watches.n > 0) watch_bump(p, e, key->key.hash, false);
    tier_report_damage(tier_of(p->store));
    return 0;
}

loom_entry *locator_find(const struct store_key *key)
{
    loom_entry *e = key_index_find(&key->partition->keys, &key->key);

    return e != NULL && entry_locator(e) != NULL ? e : NULL;
}

/* ---- labels ---------------------------------------------------------------------------------- */

uint32_t label_of(loom_entry *e, char *ret)
{
    const struct locator *locator = entry_locator(e);
    uint8_t number = entry_type_number(e);
    const struct label label = {number > ENTRY_TYPE_MASK ? number : LABEL_VERSION, e->kind,
                                locator->crc, locator->raw_bytes, loom_entry_expires_ms(e)};

    memcpy(ret, &label, sizeof label);
    memcpy(ret + sizeof label, loom_entry_key(e), e->key_bytes);
    return (uint32_t)sizeof label + e->key_bytes;
}

bool label_key(const struct store *store, const struct loom_storage_io *io, struct store_key *ret)
{
    const struct label *label = (const void *)io->meta;

    if (io->meta_bytes < sizeof *label || io->meta_bytes - sizeof *label > STORE_KEY_MAX ||
        (label->version != LABEL_VERSION &&
         (label->version <= ENTRY_TYPE_MASK || label->version >= TYPES_NUMBERS)))
        return false;
    store_key_make_physical(store, slice_of(label + 1, io->meta_bytes - sizeof *label),
                            label->kind >> 4, ret);
    return true;
}
