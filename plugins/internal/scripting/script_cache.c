/* This file accesses the script caches of the Raft groups that a call has locked. Each group keeps
 * its scripts and libraries in its replicated metadata (plugins/internal/common/metadata.h). */
#include "plugins/internal/scripting/functions.h"
#include "plugins/internal/scripting/scripting.h"

static bool is_current(const struct recent_item *recent, const struct metadata *c)
{
    return recent->item != NULL && recent->metadata == c &&
           recent->version == LOAD_RELAXED(c->version);
}

/* The order of use is only updated when a slot is filled. Any change of the cache empties the
 * slots, so an eviction still takes a script that has not been used since the one before. */
struct metadata_item *script_cache_find(const struct call *call, enum metadata_kind kind,
                                        struct loom_slice name, bool is_use)
{
    struct metadata *c = metadata_of(call);
    char lower[LOOM_FUNCTION_NAME_BYTES];

    if (script_buffers_of(call->executor) == NULL || name.len == 0 || name.len > sizeof lower)
        return NULL;
    struct recent_item *recent =
        &call->executor->script->recent[hash_key(name.data, name.len, 0, kind) % SCRIPT_RECENT_MAX];

    if (is_current(recent, c) && slice_equal(recent->item->name, name) &&
        (recent->item->kind == METADATA_FUNCTION) == (kind == METADATA_FUNCTION))
        return recent->item;
    metadata_drop(recent->item);
    recent->metadata = c;
    return recent->item =
               metadata_hold(c, kind, functions_lower(name, lower), is_use, &recent->version);
}

bool script_cache_has_text(const struct call *call, const struct loom_script_code *source)
{
    const struct recent_item *all = call->executor->script->recent;

    for (const struct recent_item *at = all; at < all + SCRIPT_RECENT_MAX; at++)
        if (at->item != NULL && at->item->hash == source->hash &&
            is_current(at, metadata_of(call)) && at->item->kind != METADATA_FUNCTION &&
            slice_equal(at->item->body, source->text))
            return true;
    return false;
}

int script_cache_update(struct call *call, int (*update)(struct metadata *c, void *arg), void *arg)
{
    int rc = 0;

    for (uint32_t i = call_first(call); rc == 0 && i < call_end(call); i++) {
        struct partition *p = store_partition(call->store, i);

        if (p->metadata == NULL) continue;
        rc = update(p->metadata, arg);
    }
    return rc;
}

bool script_cache_is_all_locked(struct call *call)
{
    if (!call->locked || call_end(call) - call_first(call) == store_n_partitions(call->store))
        return true;
    return call_error(call, "cannot run this command in a transaction: it affects all Raft groups, "
                            "but a transaction runs in only one");
}

struct script_cache_totals script_cache_totals(const struct store *store)
{
    struct script_cache_totals most = {0};

    for (uint32_t i = 0; store != NULL && i < store_n_partitions(store); i++) {
        const struct metadata *c = LOAD_ACQUIRE(store_partition(store, i)->metadata);

        if (c == NULL) continue;
        for (unsigned kind = 0; kind < METADATA_KINDS; kind++) {
            uint64_t n = LOAD_RELAXED(c->n[kind]);

            if (n > most.n[kind]) most.n[kind] = n;
        }
        most.bytes += LOAD_RELAXED(c->script_bytes) + LOAD_RELAXED(c->library_bytes);
        most.n_evicted += LOAD_RELAXED(c->n_evicted);
    }
    return most;
}
