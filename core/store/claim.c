/* This file claims eviction victims. A claimed entry has been taken from the eviction policy, but
 * is still stored. It is either evicted or returned to the policy under the same lock. */
#include "core/store/store_private.h"

#include "core/plugin/slow.h"
#include "core/store/policy.h"

/* claim() marks e as an eviction victim. A fallback victim, which the policy did not choose, is
 * also removed from the policy, so that the policy cannot choose it later. */
static loom_entry *claim(struct partition *p, loom_entry *e, uint64_t hash, bool is_fallback)
{
    if (is_fallback) {
        const struct policy *policy = policy_of(p, e);

        SLOW_POLICY_CALL(policy->ops.removed(policy->self, e, hash, LOOM_REMOVAL_DELETED));
        e->size_flags |= ENTRY_UNTRACKED;
    }
    e->size_flags |= LOOM_ENTRY_CLAIMED;
    return e;
}

static loom_entry *claim_next(struct pool_part *part, struct loom_evict_request *request,
                              uint32_t n_claimed)
{
    uint64_t hash;
    bool is_fallback;

    if (n_claimed >= part->items.used) return NULL;
    loom_entry *e = quota_next_victim(part, request, &hash, &is_fallback);

    return e != NULL ? claim(part->partition, e, hash, is_fallback) : NULL;
}

/* Entries that are protected by a large write stay claimed until another victim is found. Otherwise
 * the policy might choose them again. */
loom_entry *partition_claim(struct pool_part *part, struct loom_evict_request *request)
{
    struct partition *p = part->partition;
    loom_entry *passed[DRY_RUN_KEYS], *e = claim_next(part, request, 0);
    uint32_t n = 0;

    if (!protected_keys_active(part->pool, p->now_ms)) return e;
    for (; e != NULL && n < DRY_RUN_KEYS && protected_keys_has(part->pool, entry_hash(p, e));
         e = claim_next(part, request, n))
        passed[n++] = e;
    for (uint32_t i = 0; i < n; i++) partition_unclaim(p, passed[i]);
    return e;
}

void partition_unclaim(struct partition *p, loom_entry *e)
{
    if (entry_is_cold(e)) {
        store_tier(p->store)->promote(p, e);
        return;
    }
    const struct policy *policy = policy_of(p, e);
    bool is_fallback = (e->size_flags & ENTRY_UNTRACKED) != 0;

    e->size_flags &= ~(LOOM_ENTRY_CLAIMED | ENTRY_UNTRACKED);
    if (!is_fallback) {
        SLOW_POLICY_CALL(policy->ops.restored(policy->self, e));
        return;
    }
    e->policy.raw = 0;
    e->touch = 0;
    SLOW_POLICY_CALL(policy->ops.inserted(policy->self, e, entry_hash(p, e)));
}
