/* policy.h - a partition's eviction policy: which entries it has, what it is told, how far it is
 * trusted, and its replacement while the node runs.
 *
 * A swap moves entries, not instances.  The new policy gets every new entry at once.  The former
 * one is asked for victims, and each is inserted into the new one, which so begins with the
 * former's order; the rest is found by a walk of the index.  One bit of an entry says whose it is.
 * Room that is needed meanwhile comes from the new policy first: it has the coldest.
 *
 * Thread: policy_* with the partition's lock held; store_* take the locks themselves.
 */
#ifndef CORE_STORE_POLICY_H
#define CORE_STORE_POLICY_H

#include "core/plugin/slow.h"
#include "core/store/store.h"

#define POLICY_FAULTS_MAX 100u
#define POLICY_STEP_NS 500000u /* of a swap, under one hold of a lock */

struct policy {
    struct loom_eviction_ops ops; /* the plugin's; the core's own once it is not trusted any more */
    void *self;
    uint64_t n_items;   /* its entries */
    uint32_t side;      /* ENTRY_SIDE or 0: what they carry */
    bool only_expiring; /* an entry without expiry is no policy's */
    bool drained;       /* in a swap: evict() has given all that it will */
    uint32_t n_faults;
    uint64_t cursor; /* of a walk of the index: a swap's, or a search for one of few entries */
    struct partition *partition;
    struct plugin_instance *instance;
    struct loom_eviction_env env; /* lent to the plugin until fini() */
};

/* store_swap_policy - start the instances, and let them take over; store_swap_step() moves the
 * entries.  Where a swap is still under way this one follows it.  On failure nothing has changed.
 * One caller at a time. */
int store_swap_policy(struct store *store, const struct store_policy *choice, struct error *error);
/* store_swap_step - POLICY_STEP_NS of one partition's swap.  false: it has none, or none left. */
bool store_swap_step(struct store *store, uint32_t partition, uint64_t now_ms);
/* store_swap_step_max_ns - the longest hold of a lock by a swap so far, in processor time. */
uint64_t store_swap_step_max_ns(const struct store *store);
/* store_swap_left - entries that former policies still have; 0 only when all swaps are over. */
uint64_t store_swap_left(const struct store *store);

/* store_change_option - of a policy's instances: plugin_instance_change(). */
int store_change_option(struct store *store, const struct plugin *plugin,
                        const struct loom_option *option, const struct option_value *value);

/* ---- for this room --------------------------------------------------------------------------- */

#define ENTRY_SIDE 0x10000000u

int policy_open(struct partition *p, const struct store_policy *choice, struct error *error);
void policy_close(struct partition *p);

/* policy_of - NULL: the entry is no policy's. */
static inline struct policy *policy_of(const struct partition *p, const loom_entry *e)
{
    struct policy *policy = (e->size_flags & ENTRY_SIDE) == p->policy->side ? p->policy : p->former;

    return !policy->only_expiring || (e->size_flags & LOOM_ENTRY_EXPIRES) ? policy : NULL;
}

/* policy_insert, policy_remove - the entry comes and goes; or it does for the policies alone,
 * around a change of its expiry where policy_minds_expiry() says so. */
static inline void policy_insert(struct partition *p, loom_entry *e, uint64_t hash)
{
    struct policy *policy = p->policy;

    e->size_flags = (e->size_flags & ~ENTRY_SIDE) | policy->side;
    if (policy->only_expiring && !(e->size_flags & LOOM_ENTRY_EXPIRES)) return;
    e->word.all = 0;
    e->touch = 0;
    policy->n_items++;
    SLOW_POLICY_CALL(policy->ops.inserted(policy->self, e, hash));
}
static inline void policy_remove(struct partition *p, loom_entry *e, uint64_t hash,
                                 enum loom_removal why)
{
    struct policy *policy = policy_of(p, e);

    if (__builtin_expect(p->former != NULL, 0) && (e->size_flags & ENTRY_SIDE) != p->policy->side)
        METRIC_ADD(p->n_unmoved, (uint64_t)-1);
    if (policy == NULL) return;
    policy->n_items--;
    SLOW_POLICY_CALL(policy->ops.removed(policy->self, e, hash, why));
}
static inline void policy_miss(struct partition *p, uint64_t hash)
{
    if (p->policy->ops.missed != NULL)
        SLOW_POLICY_CALL(p->policy->ops.missed(p->policy->self, hash));
}
/* policy_move - to has taken the place, the word and the side of from. */
static inline void policy_move(struct partition *p, const loom_entry *from, loom_entry *to)
{
    const struct policy *policy = policy_of(p, to);

    if (policy != NULL && policy->ops.moved != NULL)
        SLOW_POLICY_CALL(policy->ops.moved(policy->self, loom_ref_of(&p->space, from), to));
}
bool policy_minds_expiry(const struct partition *p, const loom_entry *e, uint64_t expires_ms);

/* policy_touch - a hit, where p->touch_kind is TOUCH_EACH: it takes a call, or depends on the
 * entry. */
#define TOUCH_EACH 0x40u
void policy_touch(struct partition *p, loom_entry *e, uint64_t hash);
/* policy_victim - the next, not yet claimed.  *ret_drawn: the policy gave none, and still has this
 * one.  NULL: there is none, or room->refuse. */
loom_entry *policy_victim(struct partition *p, struct loom_room *room, uint64_t *ret_hash,
                          bool *ret_drawn);
/* policy_clear - all entries are about to go at once.  false: the policy wants to hear of each. */
bool policy_clear(struct partition *p);
void policy_resize(struct partition *p);

#endif
