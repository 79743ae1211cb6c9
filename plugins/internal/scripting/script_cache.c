/* This file accesses the script caches of the Raft groups that a call has locked. Each group keeps
 * its scripts and libraries in its replicated metadata (plugins/internal/common/metadata.h). */
#include "plugins/internal/scripting/scripting.h"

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
        const struct metadata *c = LOAD_RELAXED(store_partition(store, i)->metadata);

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
