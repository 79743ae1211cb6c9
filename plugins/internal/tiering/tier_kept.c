/* This file keeps the offloaded values that undo records refer to, so that a rollback restores a
 * locator and reads nothing.
 *
 * An undo record is made before its entry changes. When the entry releases its location, the record
 * adopts it. A rollback hands the location to a new entry. Otherwise it is released with the
 * record. Compaction can move the value at any time, so tier.kept finds the records by location. */
#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/internal/tiering/tier_private.h"

struct kept {
    struct blob blob;
    struct tier *tier;
    uint64_t expires_ms;
    uint32_t label_bytes;
    uint8_t type;
    /* tier.lock protects the remaining members. */
    bool is_listed, has_adopted;
    struct index_node node;
    struct locator locator;
};

static uint64_t hash_location(uint64_t location)
{
    return hash_key(&location, sizeof location, 0, 0);
}

static struct kept *kept_find(const struct tier *tier, uint64_t location)
{
    for (struct index_node *node = index_chain(&tier->kept, hash_location(location)); node != NULL;
         node = node->next) {
        struct kept *kept = (void *)((char *)node - offsetof(struct kept, node));

        if (kept->locator.place == location) return kept;
    }
    return NULL;
}

static void kept_unlist(struct kept *kept)
{
    if (kept == NULL || !kept->is_listed) return;
    index_remove(&kept->tier->kept, &kept->node);
    kept->is_listed = false;
}

static bool kept_list(struct kept *kept)
{
    /* An earlier record of the location belongs to a write that failed, and has nothing to undo. */
    kept_unlist(kept_find(kept->tier, kept->locator.place));
    kept->node.hash = hash_location(kept->locator.place);
    return kept->is_listed = index_add(&kept->tier->kept, &kept->node) == 0;
}

void kept_destroy(struct blob *blob)
{
    struct kept *kept = (void *)blob;

    pthread_mutex_lock(&kept->tier->lock);
    kept_unlist(kept);
    pthread_mutex_unlock(&kept->tier->lock);
    if (kept->has_adopted && !locator_is_lost(&kept->locator))
        tier_release(kept->tier,
                     (struct drop){kept->locator.place, kept->label_bytes, kept->locator.bytes});
    mem_free(MEM_BLOB, kept);
}

struct blob *kept_new(struct partition *p, loom_entry *e)
{
    bool was_refusable = mem_set_refusable(false), is_kept = false;
    struct kept *kept = mem_alloc(MEM_BLOB, sizeof *kept);

    if (kept != NULL) {
        *kept = (struct kept){.blob = {.refs = 1, .destroy = kept_destroy},
                              .tier = tier_of(p->store),
                              .expires_ms = loom_entry_expires_ms(e),
                              .label_bytes = (uint32_t)sizeof(struct label) + e->key_bytes,
                              .type = entry_type_number(e),
                              .locator = *entry_locator(e)};
        kept->locator.is_fetching = kept->locator.is_awaited = false;
        kept->has_adopted = locator_is_lost(&kept->locator);
        pthread_mutex_lock(&kept->tier->lock);
        is_kept = kept->has_adopted || kept_list(kept);
        pthread_mutex_unlock(&kept->tier->lock);
    }
    mem_set_refusable(was_refusable);
    if (is_kept) return &kept->blob;
    mem_free(MEM_BLOB, kept);
    return NULL;
}

bool kept_adopt(struct tier *tier, uint64_t location)
{
    pthread_mutex_lock(&tier->lock);
    struct kept *kept = kept_find(tier, location);

    if (kept != NULL) kept->has_adopted = true;
    pthread_mutex_unlock(&tier->lock);
    return kept != NULL;
}

bool kept_move(struct tier *tier, uint64_t from, uint64_t to)
{
    pthread_mutex_lock(&tier->lock);
    struct kept *kept = kept_find(tier, from);
    bool has_adopted = kept != NULL && kept->has_adopted;

    kept_unlist(kept);
    if (has_adopted) {
        kept->locator.place = to;
        kept_list(kept); /* If this fails, the value merely cannot move again. */
    }
    pthread_mutex_unlock(&tier->lock);
    return has_adopted;
}

int kept_restore(const struct store_key *key, struct blob *blob, loom_entry **e)
{
    struct kept *kept = (void *)blob;

    pthread_mutex_lock(&kept->tier->lock);
    kept_unlist(kept);
    pthread_mutex_unlock(&kept->tier->lock);
    if (!kept->has_adopted) return 0;
    if (*e != NULL) partition_remove(key, *e);
    *e = locator_insert(key, &(struct stored_value){.at = &kept->locator,
                                                    .bytes = sizeof kept->locator,
                                                    .type = kept->type,
                                                    .expires_ms = kept->expires_ms});
    kept->has_adopted = *e == NULL;
    return *e != NULL ? 0 : LOOM_E_NOMEM;
}
