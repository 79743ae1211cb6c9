/* This file implements the watched keys of a partition, each with a version and a reference count.
 * The caller holds the partition's lock. */
#include <string.h>

#include "core/base/mem.h"
#include "core/store/effects.h"
#include "core/store/store_private.h"
#include "core/store/types.h"

static struct watch *watch_lookup(const struct partition *p, const struct index_key *k)
{
    for (struct index_node *node = index_chain(&p->watches, k->hash); node; node = node->next) {
        struct watch *w = (struct watch *)node;

        if (node->hash == k->hash && w->db == k->db &&
            slice_equal(slice_of(w->key, w->key_bytes), slice_of(k->at, k->bytes)))
            return w;
    }
    return NULL;
}

struct watch *watch_find(const struct store_key *key)
{
    return watch_lookup(key->partition, &key->key);
}

struct watch *partition_watch(const struct store_key *key)
{
    const struct index_key *k = &key->key;
    struct watch *w = watch_find(key);

    if (w == NULL) {
        if ((w = mem_alloc(MEM_CONN, sizeof *w + k->bytes)) == NULL) return NULL;
        *w = (struct watch){
            .node.hash = k->hash, .first_hash = k->hash, .key_bytes = k->bytes, .db = k->db};
        memcpy(w->key, k->at, k->bytes);
        if (index_add(&key->partition->watches, &w->node) != 0) {
            mem_free(MEM_CONN, w);
            return NULL;
        }
    }
    w->refs++;
    return w;
}

loom_entry *watch_entry(struct partition *p, const struct watch *w)
{
    return key_index_find(&p->keys, &(struct index_key){w->key, w->node.hash, w->key_bytes, w->db});
}

uint64_t watch_version(const struct watch *watch) { return watch->version; }
uint64_t watch_hash(const struct watch *watch) { return watch->first_hash; }

struct loom_slice watch_key(const struct watch *watch, uint8_t *ret_db)
{
    *ret_db = watch->db;
    return slice_of(watch->key, watch->key_bytes);
}

void partition_unwatch(struct partition *p, struct watch *watch)
{
    if (--watch->refs > 0) return;
    index_remove(&p->watches, &watch->node);
    mem_free(MEM_CONN, watch);
}

static void restore_version(const struct effects_watch *saved)
{
    ((struct watch *)saved->owner)->version = saved->version;
}

static void watch_invalidate(struct watch *w)
{
    effects_keep_watch((struct effects_watch){restore_version, w, .version = w->version++});
}

void watch_bump(struct partition *p, loom_entry *e, uint64_t hash, bool leaving)
{
    struct watch *w = watch_lookup(
        p, &(struct index_key){loom_entry_key(e), hash, e->key_bytes, loom_entry_db(e)});

    if (w == NULL) return;
    watch_invalidate(w);
    if (w->queues != NULL) waiters_wake(w, leaving ? NULL : value_type(e));
}

void watch_bump_all(struct partition *p, uint8_t db)
{
    for (size_t i = 0; i < p->watches.n_chains; i++)
        for (struct index_node *node = p->watches.chains[i]; node != NULL; node = node->next) {
            struct watch *w = (struct watch *)node;

            if (w->db != db || watch_entry(p, w) == NULL) continue;
            watch_invalidate(w);
            waiters_wake(w, NULL);
        }
}

void watch_swap_dbs(struct partition *p, uint8_t a, uint8_t b)
{
    for (size_t i = 0; i < p->watches.n_chains; i++)
        for (struct index_node *node = p->watches.chains[i]; node != NULL; node = node->next) {
            struct watch *w = (struct watch *)node;

            if (w->db != a && w->db != b) continue;
            w->db = w->db == a ? b : a;
            node->hash = hash_key(w->key, w->key_bytes, w->db, p->store->hash_seed);
            loom_entry *e = watch_entry(p, w);

            watch_invalidate(w);
            waiters_wake(w, e != NULL ? value_type(e) : NULL);
        }
    index_relink(&p->watches);
}
