/* This file manages the instances of the eviction policy, validates their victims and swaps
 * policies (see policy.h). */
#include "core/store/policy.h"

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/store/prefetch.h"
#include "core/store/store_private.h"

/* Maximum sampling rounds. Some samples are rejected because they are claimed or belong to another
 * policy. */
#define SAMPLE_DRAWS 64
/* Maximum scan steps in a search for rare candidates. They cover a few thousand entries. */
#define SEARCH_STEPS 1024
#define CLOCK_EVERY 32u /* A swap reads the clock after this many moves. */

/* ---- callbacks for the policy plugin --------------------------------------------------------- */

static bool is_candidate(const struct policy *policy, const loom_entry *e)
{
    return !(e->size_flags & (ENTRY_CLAIMED | ENTRY_UNTRACKED)) &&
           policy_of(policy->partition, e) == policy;
}

struct search {
    const struct policy *policy;
    loom_entry **found;
    size_t n, capacity;
};

static void keep_candidate(void *arg, loom_entry *e)
{
    struct search *search = arg;

    if (search->n < search->capacity && is_candidate(search->policy, e) &&
        !entry_is_kept(search->policy->partition->store, e) &&
        (search->policy->part->evicts != EVICTS_EXPIRING || loom_entry_expires_ms(e) != 0))
        search->found[search->n++] = e;
}

/* search_on() scans the index for candidates, resuming where the last scan stopped. It is needed
 * because random sampling misses candidates that are rare. */
static size_t search_on(struct policy *policy, loom_entry **ret, size_t n)
{
    struct partition *p = policy->partition;
    struct search search = {policy, ret, 0, n};

    for (uint32_t i = 0; i < SEARCH_STEPS && search.n == 0; i++)
        policy->cursor = key_index_scan(&p->keys, policy->cursor, keep_candidate, &search);
    return search.n;
}

static size_t host_sample(const struct loom_host *host, loom_entry **ret, size_t n)
{
    struct policy *policy = plugin_host_arg(host);
    struct partition *p = policy->partition;
    bool has_all = policy->n_items == p->stats.n_items && p->keys.flushed == 0;
    size_t kept = 0;

    if (policy->n_items == 0) return 0;
    for (int draws = SAMPLE_DRAWS; draws > 0 && (kept == 0 || (!has_all && kept < n)); draws--) {
        loom_entry **drawn = ret + kept;
        size_t found = key_index_sample(&p->keys, random_next(&p->random), drawn, n - kept);

        for (size_t i = 0; i < found; i++)
            if (is_candidate(policy, drawn[i])) ret[kept++] = drawn[i];
    }
    return kept > 0 || has_all ? kept : search_on(policy, ret, n);
}

static uint64_t host_hash(const struct loom_host *host, const loom_entry *e)
{
    return entry_hash(((struct policy *)plugin_host_arg(host))->partition, e);
}

static uint64_t host_prefetch(const struct loom_host *host, const loom_entry *e)
{
    struct partition *p = ((struct policy *)plugin_host_arg(host))->partition;
    const struct store_key key = {.partition = p, .key = entry_key(p, e)};

    prefetch_bucket(&key);
    return key.key.hash;
}

static uint64_t host_charged(const struct loom_host *host, const loom_entry *e)
{
    (void)host;
    return entry_charge(e);
}

/* A policy's own arrays count against the memory limit, like entries. */
static void host_charge(void *arg, int64_t bytes)
{
    quota_account_fixed(((struct policy *)arg)->part, bytes);
}

/* ---- instances ------------------------------------------------------------------------------- */

static void share_limits(struct policy *policy)
{
    const struct pool *pool = policy->part->pool;
    uint32_t n = pool->store->n_partitions;

    policy->env.capacity_bytes = (uint64_t)LOAD_RELAXED(pool->max_bytes) / n;
    policy->env.capacity_items = (uint64_t)LOAD_RELAXED(pool->max_items) / n;
}

static struct policy *policy_new(struct pool_part *part, const struct store_policy *choice,
                                 struct error *error)
{
    struct partition *p = part->partition;
    struct policy *policy = mem_zalloc(MEM_PLUGIN, sizeof *policy);
    const struct plugin_env env = {
        .partition = p->index, .now_ms = &p->now_ms, .charge = host_charge, .arg = policy};
    int rc;

    if (policy == NULL) {
        error_set(error, LOOM_E_NOMEM, "cannot create eviction policy %s: out of memory",
                  choice->plugin->name);
        return NULL;
    }
    *policy = (struct policy){.ops = *(const struct loom_eviction_ops *)choice->plugin->ops,
                              .only_expiring = choice->only_expiring,
                              .partition = p,
                              .part = part,
                              .env = {.struct_size = sizeof policy->env,
                                      .space = p->space,
                                      .clock = &p->clock,
                                      .n_items = &policy->n_items,
                                      .used_bytes = (const uint64_t *)&part->bytes.used,
                                      .sample = host_sample,
                                      .hash = host_hash,
                                      .memory_usage = host_charged,
                                      .prefetch = host_prefetch,
                                      .written_bytes = &part->pool->written_bytes}};
    share_limits(policy);
    rc = plugin_instance_create(choice->plugin, choice->settings, choice->n_settings, &env,
                                &policy->instance, error);
    if (rc == 0) {
        policy->self = policy->instance->self;
        SLOW_POLICY_SETUP(
            rc = policy->ops.init(policy->self, &policy->instance->host, &policy->env));
        if (rc == 0) return policy;
        plugin_instance_failed(policy->instance, rc, error);
    }
    mem_free(MEM_PLUGIN, policy);
    return NULL;
}

static void policy_free(struct policy *policy)
{
    if (policy == NULL) return;
    if (policy->ops.fini != NULL) SLOW_POLICY_SETUP(policy->ops.fini(policy->self));
    plugin_instance_destroy(policy->instance);
    mem_free(MEM_PLUGIN, policy);
}

static enum pool_evicts policy_evicts(const struct policy *policy)
{
    if (policy->ops.evict == NULL) return EVICTS_NOTHING;
    return policy->only_expiring ? EVICTS_EXPIRING : EVICTS_ALL;
}

/* policy_publish() updates the state that pool_evicts() reads without the lock. A policy protects
 * its keys at once, even if it has to wait for an earlier swap. */
static void policy_publish(struct pool_part *part)
{
    enum pool_evicts evicts = policy_evicts(part->policy);

    if (part->next != NULL && policy_evicts(part->next) < evicts)
        evicts = policy_evicts(part->next);
    if (evicts == EVICTS_NOTHING) STORE_RELAXED(part->partition->refused, NULL);
    STORE_RELAXED(part->evicts, evicts);
    partition_quiet(part->partition, false);
}

void policy_close(struct pool_part *part)
{
    if (part == NULL) return;
    policy_free(part->next);
    policy_free(part->former);
    policy_free(part->policy);
    part->next = part->former = part->policy = NULL;
    part->is_next_held = false;
    STORE_RELAXED(part->swapping, false);
}

void policy_resize(struct pool_part *part)
{
    struct policy *const all[] = {part->policy, part->former, part->next};

    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        if (all[i] == NULL) continue;
        share_limits(all[i]);
        if (all[i]->ops.capacity_changed != NULL)
            SLOW_POLICY_CALL(all[i]->ops.capacity_changed(all[i]->self));
    }
}

int store_change_option(struct store *store, const struct plugin *plugin,
                        const struct loom_option *option, const struct option_value *value)
{
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        partition_lock(p, clock_unix_ms());
        POOLS_EACH (k, store_pools(store)) {
            const struct pool_part *part = p->parts[k];
            const struct policy *newest = part->next != NULL ? part->next : part->policy;

            if (rc == 0 && newest->instance->plugin == plugin &&
                newest->n_faults < POLICY_FAULTS_MAX)
                SLOW_POLICY_SETUP(rc = plugin_instance_change(newest->instance, option, value));
        }
        partition_unlock(p);
    }
    return rc;
}

/* ---- entries --------------------------------------------------------------------------------- */

bool policy_needs_reinsert(const struct partition *p, const loom_entry *e, uint64_t expires_ms)
{
    const struct pool_part *part = part_of_entry(p, e);
    const struct policy *policy =
        (e->size_flags & ENTRY_SIDE) == part->policy->side ? part->policy : part->former;
    uint64_t was_ms = loom_entry_expires_ms(e);

    return (policy->only_expiring && (was_ms == 0) != (expires_ms == 0)) ||
           ((policy->ops.hints & LOOM_HINT_BY_EXPIRY) && was_ms != expires_ms);
}

void policy_touch(struct partition *p, loom_entry *e, uint64_t hash)
{
    const struct policy *policy = policy_of(p, e);
    uint8_t kind = policy != NULL ? policy->ops.touch.kind : LOOM_TOUCH_NONE;
    uint8_t max = kind == LOOM_TOUCH_COUNT ? policy->ops.touch.max : LOOM_TOUCH_COUNT_MASK;

    if ((e->touch & LOOM_TOUCH_COUNT_MASK) < max) e->touch++;
    if (kind == LOOM_TOUCH_TIMESTAMP) e->policy.mark.last_access = p->clock;
    else if (kind == LOOM_TOUCH_CALL && !(e->size_flags & ENTRY_CLAIMED))
        SLOW_POLICY_CALL(policy->ops.accessed(policy->self, e, hash));
}

void policy_clear(struct partition *p)
{
    POOLS_EACH (i, store_pools(p->store)) {
        const struct policy *policy = p->parts[i]->policy;

        if (policy->ops.cleared != NULL) SLOW_POLICY_CALL(policy->ops.cleared(policy->self));
    }
}

/* ---- victims --------------------------------------------------------------------------------- */

static void ignore_insert(void *self, loom_entry *e, uint64_t hash)
{
    (void)self, (void)e, (void)hash;
}
static void ignore_remove(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    (void)self, (void)e, (void)hash, (void)why;
}
static void ignore_restore(void *self, loom_entry *e) { (void)self, (void)e; }
static loom_entry *evict_none(void *self, struct loom_evict_request *request)
{
    (void)self, (void)request;
    return NULL;
}

static __attribute__((cold)) void count_fault(struct policy *policy)
{
    const char *name = policy->instance->plugin->name;
    struct partition *p = policy->partition;

    METRIC_ADD(policy->instance->n_faults, 1);
    if (++policy->n_faults == 1)
        LOG_WARN("plugin",
                 "invalid eviction victim: policy %s returned an entry that does not belong to it, "
                 "in partition %u",
                 name, p->index);
    if (policy->n_faults < POLICY_FAULTS_MAX) return;
    LOG_ERROR("plugin",
              "eviction policy disabled: %s returned %u invalid victims in partition %u. Victims "
              "are now chosen at random. Switch to another policy",
              name, POLICY_FAULTS_MAX, p->index);
    policy->ops = (struct loom_eviction_ops){.fini = policy->ops.fini,
                                             .inserted = ignore_insert,
                                             .removed = ignore_remove,
                                             .evict = evict_none,
                                             .restored = ignore_restore};
    partition_quiet(p, false);
}

/* is_resident() returns true if e is an entry in the index. e may be any address, so it is
 * dereferenced only within the readable part of the arena. */
static bool is_resident(struct partition *p, const loom_entry *e, uint64_t *ret_hash)
{
    if (!arena_readable(&p->arena, e, sizeof *e) ||
        !arena_readable(&p->arena, e, loom_entry_head_bytes(e) + e->key_bytes))
        return false;
    const struct index_key key = entry_key(p, e);

    *ret_hash = key.hash;
    return key_index_find(&p->keys, &key) == e || key_index_holder(&p->keys, &key, e) != NULL;
}

static loom_entry *request_victim(struct policy *policy, struct loom_evict_request *request,
                                  uint64_t *ret_hash)
{
    if (policy->n_items == 0 || policy->ops.evict == NULL) return NULL;
    loom_entry *e;

    SLOW_POLICY_CALL(e = policy->ops.evict(policy->self, request));
    request->reject &= request->may_reject && e == NULL;
    request->declined &= request->may_decline && e == NULL;
    if (e == NULL || (is_resident(policy->partition, e, ret_hash) && is_candidate(policy, e)))
        return e;
    count_fault(policy);
    return NULL;
}

static loom_entry *live_victim(struct policy *policy, struct loom_evict_request *request,
                               uint64_t *ret_hash)
{
    loom_entry *e;

    do e = request_victim(policy, request, ret_hash);
    while (e != NULL && policy->part->n_flushed > 0 &&
           flush_detach(policy->partition, e, LOOM_REMOVAL_EVICTED));
    return e;
}

/* sample_victim() picks a random victim when the policy returns none. A faulty policy can thus
 * choose badly, but it cannot stop the server. */
static loom_entry *sample_victim(struct policy *policy)
{
    loom_entry *e;

    if (host_sample(&policy->instance->host, &e, 1) == 1) return e;
    /* The keys of a small pool may be too rare for one search. The whole index is then searched,
     * because the pool would otherwise refuse writes or exceed its limit. */
    for (int n_ends = 0;
         policy->partition->store->own_pools != 0 && policy->n_items > 0 && n_ends < 2;) {
        uint64_t cursor = policy->cursor;

        if (search_on(policy, &e, 1) == 1) return e;
        n_ends += policy->cursor <= cursor;
    }
    return NULL;
}

static loom_entry *as_fallback(struct partition *p, loom_entry *e, uint64_t *ret_hash,
                               bool *ret_is_fallback)
{
    METRIC_ADD(p->stats.evict_fallbacks, 1);
    *ret_hash = entry_hash(p, e);
    *ret_is_fallback = true;
    return e;
}

loom_entry *policy_victim(struct pool_part *part, struct loom_evict_request *request,
                          uint64_t *ret_hash, bool *ret_is_fallback)
{
    struct partition *p = part->partition;
    struct policy *policy = part->policy, *former = part->former;
    loom_entry *e;

    *ret_is_fallback = false;
    if (part->evicts == EVICTS_NOTHING || store_restore_phase(p->store) == RESTORE_LOADING)
        return NULL;
    /* The policy cannot tell kept keys from others, so it is not asked while there are any. */
    if ((LOAD_RELAXED(p->store->kept_dbs) != 0 && pool_part_kept(part, false) > 0) ||
        (part->evicts == EVICTS_EXPIRING && !policy->only_expiring))
        return search_on(policy, &e, 1) == 1 ? as_fallback(p, e, ret_hash, ret_is_fallback) : NULL;
    if ((e = live_victim(policy, request, ret_hash)) != NULL || policy_refuses(request)) return e;
    /* If the new policy evicts only keys with a TTL, the former policy must not supply other
     * keys. */
    if (former != NULL && policy->only_expiring && !former->only_expiring) former = NULL;
    if (former != NULL) e = live_victim(former, request, ret_hash);
    if (e != NULL || policy_refuses(request)) return e;
    e = sample_victim(policy);
    if (e == NULL && former != NULL) e = sample_victim(former);
    return e != NULL ? as_fallback(p, e, ret_hash, ret_is_fallback) : NULL;
}

/* ---- the swap -------------------------------------------------------------------------------- */

static void swap_begin(struct pool_part *part)
{
    struct policy *former = part->policy;

    part->policy = part->next;
    part->next = NULL;
    part->former = former;
    part->policy->side = former->side ^ ENTRY_SIDE;
    former->drained = (former->ops.hints & LOOM_HINT_UNORDERED) != 0;
    part->swap_cursor = 0;
    STORE_RELAXED(part->n_unmoved, part_hot_items(part));
    STORE_RELAXED(part->swapping, true);
    policy_publish(part);
}

static void swap_end(struct pool_part *part)
{
    policy_free(part->former);
    part->former = NULL;
    if (part->next != NULL && !part->is_next_held) {
        swap_begin(part);
        return;
    }
    STORE_RELAXED(part->swapping, false);
    partition_quiet(part->partition, false);
}

/* move_unclaimed() moves one entry to the new policy. It skips a claimed entry, which is either
 * evicted or restored and then found by the next scan. */
static void move_unclaimed(void *arg, loom_entry *e)
{
    struct pool_part *part = arg;
    struct partition *p = part->partition;

    if (part_of_entry(p, e) != part || (e->size_flags & ENTRY_SIDE) == part->policy->side ||
        (e->size_flags & (ENTRY_CLAIMED | ENTRY_UNTRACKED)))
        return;
    uint64_t hash = entry_hash(p, e);

    policy_remove(p, e, hash, LOOM_REMOVAL_CLEARED);
    policy_insert(p, e, hash);
}

static void move_some(struct pool_part *part)
{
    struct partition *p = part->partition;
    struct loom_evict_request request = {.struct_size = sizeof request};
    uint64_t hash;

    if (part->former->drained) {
        part->swap_cursor = key_index_scan_tables(&p->keys, p->keys.live | p->keys.flushed,
                                                  part->swap_cursor, move_unclaimed, part);
        return;
    }
    loom_entry *e = request_victim(part->former, &request, &hash);

    part->former->drained = e == NULL;
    if (e == NULL) return;
    policy_remove(p, e, hash, LOOM_REMOVAL_EVICTED);
    policy_insert(p, e, hash);
}

static void swap_work(struct pool_part *part)
{
    struct partition *p = part->partition;
    uint64_t start_ns = clock_monotonic_ns(), start_cpu_ns = clock_thread_ns();

    for (uint32_t n = 1; part->former != NULL; n++) {
        if (part->n_unmoved == 0) swap_end(part);
        else move_some(part);
        if (n % CLOCK_EVERY == 0 && clock_monotonic_ns() - start_ns > POLICY_STEP_NS) break;
    }
    uint64_t cpu_ns = clock_thread_ns() - start_cpu_ns;

    if (cpu_ns > p->swap_step_max_ns) STORE_RELAXED(p->swap_step_max_ns, cpu_ns);
}

static struct pool_part *first_swapping(const struct partition *p)
{
    POOLS_EACH (i, store_pools(p->store))
        if (LOAD_RELAXED(p->parts[i]->swapping)) return p->parts[i];
    return NULL;
}

bool store_swap_step(struct store *store, uint32_t partition, uint64_t now_ms)
{
    struct partition *p = &store->partitions[partition];
    struct pool_part *part = first_swapping(p);

    if (part == NULL) return false;
    partition_lock(p, now_ms);
    swap_work(part);
    partition_unlock(p);
    return first_swapping(p) != NULL;
}

uint64_t store_swap_left(const struct store *store)
{
    uint64_t n = 0;
    bool any = false;

    for (uint32_t i = 0; i < store->n_partitions; i++) {
        any |= first_swapping(&store->partitions[i]) != NULL;
        POOLS_EACH (k, store_pools(store))
            n += LOAD_RELAXED(store->partitions[i].parts[k]->n_unmoved);
    }
    return n > 0 ? n : any;
}

/* part_policy_new() creates a policy for a pool, and first the pool's part if necessary. */
static struct policy *part_policy_new(struct pool *pool, struct partition *p,
                                      const struct store_policy *choice, struct error *error)
{
    struct pool_part **part = &p->parts[pool->index];

    if (*part == NULL && (*part = mem_alloc(MEM_OTHER, sizeof **part)) != NULL)
        **part = (struct pool_part){.partition = p, .pool = pool};
    if (*part != NULL) return policy_new(*part, choice, error);
    error_set(error, LOOM_E_NOMEM, "cannot create the pool of a database: out of memory");
    return NULL;
}

static void swap_to_next(struct pool_part *part)
{
    if (part->former == NULL) swap_begin(part);
    else policy_publish(part);
    swap_work(part); /* For a small partition, this completes the swap. */
}

static void policy_activate(struct pool_part *part, struct policy *policy)
{
    share_limits(policy);
    if (part->policy == NULL) {
        part->policy = policy;
        policy_publish(part);
        return;
    }
    policy_free(part->next);
    part->next = policy;
    part->is_next_held = part->pool->store->holds_swaps && policy_evicts(policy) > part->evicts;
    if (!part->is_next_held) swap_to_next(part);
}

void store_hold_swaps(struct store *store, bool holds)
{
    store->holds_swaps = holds;
    for (uint32_t i = 0; !holds && i < store->n_partitions; i++)
        POOLS_EACH (k, store_pools(store)) {
            struct partition *p = &store->partitions[i];

            if (!p->parts[k]->is_next_held) continue;
            partition_lock(p, clock_unix_ms());
            p->parts[k]->is_next_held = false;
            swap_to_next(p->parts[k]);
            partition_unlock(p);
        }
}

int pool_set_policy(struct pool *pool, const struct store_policy *choice, struct error *error)
{
    const struct store *store = pool->store;
    struct policy *made[STORE_PARTITIONS_MAX];
    uint64_t now_ms = clock_unix_ms();
    struct error ignored;
    uint32_t n = 0;

    if (error == NULL) error = &ignored;
    for (bool good = true; good && n < store->n_partitions; n += good) {
        partition_lock(&store->partitions[n], now_ms);
        good = (made[n] = part_policy_new(pool, &store->partitions[n], choice, error)) != NULL;
        partition_unlock(&store->partitions[n]);
    }
    for (uint32_t i = 0; i < n; i++) {
        partition_lock(&store->partitions[i], now_ms);
        if (n < store->n_partitions) policy_free(made[i]);
        else policy_activate(pool_part_at(pool, i), made[i]);
        partition_unlock(&store->partitions[i]);
    }
    if (n < store->n_partitions) return error->code;
    __atomic_store_n(&pool->plugin, choice->plugin, __ATOMIC_RELEASE);
    STORE_RELAXED(pool->only_expiring, choice->only_expiring);
    return 0;
}

int store_swap_policy(struct store *store, const struct store_policy *choice, struct error *error)
{
    int rc = 0;

    POOLS_EACH (i, store_pools(store))
        if (rc == 0 && (i == POOL_SHARED || store->pools[i].follows_node))
            rc = pool_set_policy(&store->pools[i], choice, error);
    return rc;
}
