/* This header connects each part of a pool (pool.h) to its eviction policy. It tracks which entries
 * belong to the policy, invokes the policy's callbacks, validates its victims, and replaces the
 * policy at run time.
 *
 * A swap moves the entries from the former policy to the new policy. New entries go to the new
 * policy immediately. The swap requests victims from the former policy and inserts each into the
 * new policy, which thus inherits the eviction order. A scan of the index finds the remaining
 * entries. One bit in each entry identifies its policy. Evictions during a swap come from the new
 * policy first, because it has the coldest entries.
 *
 * Thread: policy_* functions need the partition's lock. store_* functions take the locks
 * themselves. */
#ifndef CORE_STORE_POLICY_H
#define CORE_STORE_POLICY_H

#include "core/plugin/slow.h"
#include "core/store/store.h"

#define POLICY_FAULTS_MAX 100u
#define POLICY_STEP_NS 500000u /* Maximum time for which a swap step holds the lock. */

struct policy {
    /* The plugin's callbacks, or the core's stubs after the plugin made too many errors. */
    struct loom_eviction_ops ops;
    void *self;
    uint64_t n_items;   /* Number of entries that belong to this policy. */
    uint32_t side;      /* The flag value of this policy's entries: ENTRY_SIDE or 0. */
    bool only_expiring; /* True if only entries with an expiry time are tracked. */
    bool drained;       /* During a swap, true once evict() returns no more victims. */
    uint32_t n_faults;
    uint64_t cursor; /* Position of the index scan that searches for rare eviction candidates. */
    struct partition *partition;
    struct pool_part *part;
    struct plugin_instance *instance;
    struct loom_eviction_env env; /* The plugin may use this struct until fini(). */
};

/* store_swap_policy() creates an instance of the new policy in each partition and activates it.
 * store_swap_step() then moves the entries. If a swap is still in progress, the new swap starts
 * after it. It concerns the shared pool and the pools that follow the node's policy. A pool for
 * which it fails is unchanged. Only one thread may call it at a time. */
int store_swap_policy(struct store *store, const struct store_policy *choice, struct error *error);
/* While store_hold_swaps() is on, a swap waits if its policy would evict keys that the present one
 * keeps. The limits can change meanwhile, and no key is evicted that both the old and the new
 * settings keep. Only the thread that swaps policies may call it. */
void store_hold_swaps(struct store *store, bool holds);
/* store_swap_step() advances the policy swap of one partition for about POLICY_STEP_NS. It returns
 * false if no swap work remains. */
bool store_swap_step(struct store *store, uint32_t partition, uint64_t now_ms);
/* store_swap_left() returns the number of entries that former policies still have. It returns 0
 * only when all swaps are complete. */
uint64_t store_swap_left(const struct store *store);

/* store_change_option() changes an option in every instance of a policy, with
 * plugin_instance_change(). */
int store_change_option(struct store *store, const struct plugin *plugin,
                        const struct loom_option *option, const struct option_value *value);

/* ---- for core/store and the storage tier ----------------------------------------------------- */

/* During a swap, this entry flag distinguishes the entries of the former and the new policy. */
#define ENTRY_SIDE 0x10000000u

/* policy_close() frees the policies of a part, which may be NULL. */
void policy_close(struct pool_part *part);

static inline struct pool_part *part_of_entry(const struct partition *p, const loom_entry *e)
{
    return p->part_of[loom_entry_db(e)];
}

/* part_hot_items() counts the entries that are neither cold nor detached. */
static inline uint64_t part_hot_items(const struct pool_part *part)
{
    const struct partition *p = part->partition;

    return (uint64_t)(part->items.used + part->n_flushed) -
           (part == &p->shared ? p->tier.cold.n : 0);
}

/* policy_of() returns the policy that an entry belongs to, or NULL if it belongs to none. */
static inline struct policy *policy_of(const struct partition *p, const loom_entry *e)
{
    const struct pool_part *part = part_of_entry(p, e);
    struct policy *policy =
        (e->size_flags & ENTRY_SIDE) == part->policy->side ? part->policy : part->former;

    return !policy->only_expiring || (e->size_flags & ENTRY_EXPIRES) ? policy : NULL;
}

/* policy_insert() and policy_remove() notify the policy that an entry was added or removed. They
 * are also called around a change of the expiry time if policy_needs_reinsert() returns true. */
static inline void policy_insert(struct partition *p, loom_entry *e, uint64_t hash)
{
    struct policy *policy = part_of_entry(p, e)->policy;

    e->size_flags = (e->size_flags & ~ENTRY_SIDE) | policy->side;
    if (policy->only_expiring && !(e->size_flags & ENTRY_EXPIRES)) return;
    e->policy.raw = 0;
    e->touch = 0;
    policy->n_items++;
    SLOW_POLICY_CALL(policy->ops.inserted(policy->self, e, hash));
}
static inline void policy_remove(struct partition *p, loom_entry *e, uint64_t hash,
                                 enum loom_removal why)
{
    struct pool_part *part = part_of_entry(p, e);
    struct policy *policy = policy_of(p, e);

    if (__builtin_expect(part->former != NULL, 0) &&
        (e->size_flags & ENTRY_SIDE) != part->policy->side)
        METRIC_ADD(part->n_unmoved, (uint64_t)-1);
    if (policy == NULL) return;
    policy->n_items--;
    SLOW_POLICY_CALL(policy->ops.removed(policy->self, e, hash, why));
}
static inline void policy_miss(const struct store_key *key)
{
    const struct policy *policy = key->partition->part_of[key->key.db]->policy;

    if (policy->ops.missed != NULL)
        SLOW_POLICY_CALL(policy->ops.missed(policy->self, key->key.hash));
}
/* policy_move() notifies the policy that entry `to` has replaced entry `from`. `to` already has the
 * policy word and the ENTRY_SIDE flag of `from`. */
static inline void policy_move(struct partition *p, const loom_entry *from, loom_entry *to)
{
    const struct policy *policy = policy_of(p, to);

    if (policy != NULL && policy->ops.moved != NULL)
        SLOW_POLICY_CALL(policy->ops.moved(policy->self, loom_entry_ref(&p->space, from), to));
}
/* policy_reweigh() notifies the policy that entry_charge(e) has just changed by `grown` bytes. It
 * ignores an entry that no policy tracks. */
static inline void policy_reweigh(struct partition *p, loom_entry *e, int64_t grown)
{
    /* A swap skips untracked entries, so their ENTRY_SIDE flag may name a policy that is gone. */
    if (grown == 0 || (e->size_flags & ENTRY_UNTRACKED)) return;
    const struct policy *policy = policy_of(p, e);

    if (policy != NULL && policy->ops.size_changed != NULL)
        SLOW_POLICY_CALL(
            policy->ops.size_changed(policy->self, e, entry_charge(e) - (uint64_t)grown));
}
/* policy_needs_reinsert() returns true if e must be removed from its policy and inserted again when
 * its expiry time changes to expires_ms. */
bool policy_needs_reinsert(const struct partition *p, const loom_entry *e, uint64_t expires_ms);

/* policy_touch() records a hit when p->touch_kind is TOUCH_EACH. That is the case if the policy
 * needs a callback for each hit, or if the policy depends on the entry because a swap is in
 * progress or the store has several pools. */
#define TOUCH_EACH 0x40u
void policy_touch(struct partition *p, loom_entry *e, uint64_t hash);
/* policy_victim() returns the next eviction victim, which is not claimed yet. *ret_is_fallback is
 * true if the policy returned none and the core sampled one, which the policy still tracks. The
 * function returns NULL if there is no victim or if policy_refuses() is true. */
loom_entry *policy_victim(struct pool_part *part, struct loom_evict_request *request,
                          uint64_t *ret_hash, bool *ret_is_fallback);
static inline bool policy_refuses(struct loom_evict_request *r) { return r->reject || r->declined; }
/* policy_clear() makes the policies of an empty partition forget their history. */
void policy_clear(struct partition *p);
/* policy_resize() passes changed memory and item limits to the part's policies. */
void policy_resize(struct pool_part *part);

#endif
