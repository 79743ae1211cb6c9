/* This file hosts an eviction policy on ghost entries (see miniature.h). */
#include "plugins/internal/advisor/miniature.h"

#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/plugin/slow.h"

#define INDEX_BYTES 8u /* The store's index needs about this much for each entry. */
/* A sampled value stands for 1 / rate values. A very large one would empty a miniature although the
 * real cache hardly notices it, so it may count as little as this part of the limit. */
#define LARGE_PART 16u

static struct ghost_entry *ghost_of(const loom_entry *e)
{
    return (struct ghost_entry *)(uintptr_t)e;
}

static bool is_tracked(const struct miniature *m, const struct ghost_entry *entry)
{
    return !m->only_expiring || (entry->head.size_flags & ENTRY_EXPIRES) != 0;
}

/* ---- callbacks for the policy ---------------------------------------------------------------- */

static size_t draw_entries(const struct loom_host *host, loom_entry **ret, size_t n)
{
    const struct miniature *m = plugin_host_arg(host);

    for (size_t i = 0; i < n && m->n_tracked > 0; i++) {
        /* The high half of a linear congruential generator is good enough, and costs little. */
        m->shared->random = m->shared->random * 6364136223846793005u + 1442695040888963407u;
        uint64_t position = (m->shared->random >> 32) * m->n_tracked >> 32;

        ret[i] = &m->shared->table.entries[m->tracked[position]].head;
    }
    return m->n_tracked > 0 ? n : 0;
}

static uint64_t hash_of_ghost(const struct loom_host *host, const loom_entry *e)
{
    (void)host;
    return ghost_of(e)->hash;
}

static uint64_t charge_of_ghost(const struct loom_host *host, const loom_entry *e)
{
    (void)host;
    return ghost_of(e)->charged_bytes;
}

static void charge_policy_memory(void *arg, int64_t bytes)
{
    struct miniature *m = arg;

    m->policy_bytes += bytes;
    m->used_bytes += (uint64_t)bytes;
}

/* ---- entries --------------------------------------------------------------------------------- */

/* reserve_position() returns false if memory for one more tracked entry is lacking. */
static bool reserve_position(struct miniature *m)
{
    if (m->n_tracked < m->tracked_capacity) return true;
    uint32_t capacity = m->tracked_capacity + m->tracked_capacity / 2 + 256;
    uint32_t *grown = mem_realloc(MEM_BACKGROUND, m->tracked, capacity * sizeof *grown);

    if (grown == NULL) return false;
    m->tracked = grown;
    m->tracked_capacity = capacity;
    return true;
}

static void track(struct miniature *m, struct ghost_entry *entry)
{
    if (!is_tracked(m, entry)) return;
    entry->position = (uint32_t)m->n_tracked & 0x1ffff;
    m->tracked[m->n_tracked++] = (uint32_t)(entry - m->shared->table.entries);
    entry->head.policy.raw = 0;
    entry->head.touch = 0;
    SLOW_POLICY_CALL(m->ops->inserted(m->instance->self, &entry->head, entry->hash));
}

static void untrack(struct miniature *m, struct ghost_entry *entry, enum loom_removal why)
{
    if (!is_tracked(m, entry)) return;
    uint32_t last = m->tracked[--m->n_tracked];

    m->tracked[entry->position] = last;
    m->shared->table.entries[last].position = entry->position;
    SLOW_POLICY_CALL(m->ops->removed(m->instance->self, &entry->head, entry->hash, why));
}

void miniature_remove(struct miniature *m, struct ghost_entry *entry, enum loom_removal why)
{
    __builtin_prefetch(&m->shared->table.keys[entry->key], 1);
    untrack(m, entry, why);
    m->used_bytes -= entry->charged_bytes + INDEX_BYTES;
    m->n_entries--;
    ghost_entry_remove(&m->shared->table, entry, m->index);
}

static bool is_valid_victim(const struct miniature *m, const loom_entry *e)
{
    const struct ghost_table *table = &m->shared->table;
    uintptr_t offset = (uintptr_t)e - (uintptr_t)table->entries;
    uintptr_t i = offset / sizeof *table->entries;

    return offset % sizeof *table->entries == 0 && i > 0 && i < table->entries_end &&
           ghost_of(e)->position < m->n_tracked && m->tracked[ghost_of(e)->position] == i;
}

/* take_victim() returns NULL if the policy has no victim or has been stopped. */
static struct ghost_entry *take_victim(struct miniature *m, struct loom_evict_request *request)
{
    const loom_entry *e;

    SLOW_POLICY_CALL(e = m->ops->evict(m->instance->self, request));
    request->reject = request->reject && request->may_reject && e == NULL;
    if (e == NULL || is_valid_victim(m, e)) return ghost_of(e);
    LOG_WARN("advisor", "simulation stopped: policy %s returned an invalid eviction victim",
             m->instance->plugin->name);
    miniature_stop(m);
    return NULL;
}

static uint64_t excess(uint64_t wanted, uint64_t limit)
{
    return limit != 0 && wanted > limit ? wanted - limit : 0;
}

/* make_space() evicts until the amounts fit. It returns false if they cannot. */
static bool make_space(struct miniature *m, uint64_t bytes, uint64_t items,
                       struct loom_evict_request *request)
{
    while (m->instance != NULL) {
        request->bytes = excess(m->used_bytes + bytes, m->env.capacity_bytes);
        request->items = excess(m->n_entries + items, m->env.capacity_items);
        if (request->bytes == 0 && request->items == 0) return true;
        m->is_filling = false;
        if (m->n_tracked == 0) return false;
        struct ghost_entry *victim = take_victim(m, request);
        loom_entry *drawn;

        if (request->reject) return true;
        if (victim != NULL) miniature_remove(m, victim, LOOM_REMOVAL_EVICTED);
        else if (m->instance != NULL && draw_entries(&m->instance->host, &drawn, 1) == 1)
            miniature_remove(m, ghost_of(drawn), LOOM_REMOVAL_DELETED);
    }
    return false;
}

static void enforce_limits(struct miniature *m)
{
    make_space(m, 0, 0,
               &(struct loom_evict_request){.struct_size = sizeof(struct loom_evict_request)});
}

static uint32_t simulated_size(const struct miniature *m, uint32_t charged_bytes)
{
    uint64_t large_bytes = m->env.capacity_bytes / LARGE_PART;

    if (large_bytes == 0 || charged_bytes <= large_bytes) return charged_bytes;
    uint64_t scaled_bytes = (uint64_t)(charged_bytes * m->shared->rate);

    return (uint32_t)(scaled_bytes > large_bytes ? scaled_bytes : large_bytes);
}

/* store_expiry() sets the optional field, which precedes the key. */
static void store_expiry(const struct miniature *m, struct ghost_entry *entry, uint64_t expires_ms)
{
    uint64_t *deadline_ms = &m->shared->table.deadlines_ms[entry->key];

    if ((expires_ms != 0) != ((entry->head.size_flags & ENTRY_EXPIRES) != 0)) {
        memmove(entry->fields + (expires_ms != 0 ? 8 : 0),
                entry->fields + (expires_ms != 0 ? 0 : 8), ADVISOR_KEY_BYTES);
        entry->head.size_flags ^= ENTRY_EXPIRES;
    }
    if (expires_ms == 0) return;
    memcpy(entry->fields, &expires_ms, sizeof expires_ms);
    if (*deadline_ms == 0 || expires_ms < *deadline_ms) *deadline_ms = expires_ms;
}

void miniature_insert(struct miniature *m, struct ghost_key *key, const struct advisor_event *event,
                      uint64_t expires_ms)
{
    uint32_t charged_bytes = simulated_size(m, event->charged_bytes);
    uint64_t bytes = (uint64_t)charged_bytes + INDEX_BYTES;
    struct loom_evict_request request = {.struct_size = sizeof request,
                                         .may_reject = m->shared->may_refuse &&
                                                       (!m->only_expiring || expires_ms != 0),
                                         .new_hash = ghost_mix(key->hash),
                                         .new_bytes = charged_bytes};

    if (excess(bytes, m->env.capacity_bytes) > 0 || !make_space(m, bytes, 1, &request) ||
        !reserve_position(m))
        return;
    struct ghost_entry *entry = ghost_entry_add(&m->shared->table, key, m->index);

    if (entry == NULL) return;
    entry->head.key_bytes = event->key_bytes;
    entry->head.kind = (uint8_t)(event->db << 4);
    entry->charged_bytes = charged_bytes;
    memcpy(entry->fields, event->key, ADVISOR_KEY_BYTES);
    store_expiry(m, entry, expires_ms);
    m->used_bytes += bytes;
    if (bytes > m->env.capacity_bytes / LOOM_EVICTION_COUNTED_PART) m->written_bytes += bytes;
    m->n_entries++;
    m->clock++;
    track(m, entry);
    if (request.reject) miniature_remove(m, entry, LOOM_REMOVAL_DELETED);
}

void miniature_set_size(struct miniature *m, struct ghost_entry *entry, uint32_t charged_bytes)
{
    uint32_t before = entry->charged_bytes;

    entry->charged_bytes = simulated_size(m, charged_bytes);
    if (entry->charged_bytes == before) return;
    m->used_bytes = m->used_bytes - before + entry->charged_bytes;
    if (m->ops->size_changed != NULL && is_tracked(m, entry))
        SLOW_POLICY_CALL(m->ops->size_changed(m->instance->self, &entry->head, before));
    if (entry->charged_bytes > before) enforce_limits(m);
}

void miniature_set_expiry(struct miniature *m, struct ghost_entry *entry, uint64_t expires_ms)
{
    uint64_t was_ms = loom_entry_expires_ms(&entry->head);
    bool reinserts = (m->only_expiring && (was_ms == 0) != (expires_ms == 0)) ||
                     (m->ops->hints & LOOM_HINT_BY_EXPIRY);

    if (was_ms == expires_ms || (reinserts && !reserve_position(m))) return;
    if (reinserts) untrack(m, entry, LOOM_REMOVAL_DELETED);
    store_expiry(m, entry, expires_ms);
    if (reinserts) track(m, entry);
}

void miniature_touch(struct miniature *m, struct ghost_entry *entry)
{
    loom_entry *e = &entry->head;
    uint8_t kind = m->ops->touch.kind;
    uint8_t max = kind == LOOM_TOUCH_COUNT ? m->ops->touch.max : LOOM_TOUCH_COUNT_MASK;

    m->clock++;
    if ((e->touch & LOOM_TOUCH_COUNT_MASK) < max) e->touch++;
    if (kind == LOOM_TOUCH_TIMESTAMP) e->policy.mark.last_access = m->clock;
    else if (kind == LOOM_TOUCH_CALL && is_tracked(m, entry))
        SLOW_POLICY_CALL(m->ops->accessed(m->instance->self, e, entry->hash));
}

void miniature_miss(struct miniature *m, uint64_t hash, struct ghost_entry *inserted)
{
    if (m->instance == NULL) return;
    if (inserted != NULL && m->ops->missed_late != NULL && is_tracked(m, inserted))
        SLOW_POLICY_CALL(m->ops->missed_late(m->instance->self, &inserted->head, ghost_mix(hash)));
    else if (m->ops->missed != NULL)
        SLOW_POLICY_CALL(m->ops->missed(m->instance->self, ghost_mix(hash)));
}

/* ---- the policy and the limits --------------------------------------------------------------- */

void miniature_set_limits(struct miniature *m, uint64_t max_bytes, uint64_t max_items)
{
    if (max_bytes == m->env.capacity_bytes && max_items == m->env.capacity_items) return;
    m->is_filling |= max_bytes > m->env.capacity_bytes || max_items > m->env.capacity_items;
    m->env.capacity_bytes = max_bytes;
    m->env.capacity_items = max_items;
    if (m->instance != NULL && m->ops->capacity_changed != NULL)
        SLOW_POLICY_CALL(m->ops->capacity_changed(m->instance->self));
    enforce_limits(m);
}

static void close_policy(struct miniature *m)
{
    if (m->instance == NULL) return;
    SLOW_POLICY_SETUP(plugin_instance_stop(m->instance));
    plugin_instance_destroy(m->instance);
    m->instance = NULL;
    m->used_bytes -= (uint64_t)m->policy_bytes;
    m->policy_bytes = 0;
}

void miniature_stop(struct miniature *m)
{
    struct ghost_table *table = &m->shared->table;

    close_policy(m);
    for (uint32_t i = 1; i < table->keys_end && m->n_entries > 0; i++) {
        struct ghost_entry *entry = ghost_entry_of(table, &table->keys[i], m->index);

        if (entry == NULL) continue;
        ghost_entry_remove(table, entry, m->index);
        m->n_entries--;
    }
    mem_free(MEM_BACKGROUND, m->tracked);
    m->tracked = NULL;
    m->tracked_capacity = 0;
    m->n_tracked = m->used_bytes = 0;
}

/* drain_policy() takes all entries from the policy. It leaves them in m->tracked, with the first
 * victim last, and returns their number. */
static uint64_t drain_policy(struct miniature *m)
{
    uint64_t n = m->n_tracked;
    bool is_drained = n == 0 || (m->ops->hints & LOOM_HINT_UNORDERED);

    while (!is_drained && m->n_tracked > 0) {
        struct ghost_entry *victim = take_victim(
            m, &(struct loom_evict_request){.struct_size = sizeof(struct loom_evict_request)});

        if ((is_drained = victim == NULL)) break;
        untrack(m, victim, LOOM_REMOVAL_EVICTED);
        m->tracked[m->n_tracked] = (uint32_t)(victim - m->shared->table.entries);
    }
    m->n_tracked = 0;
    return m->instance != NULL ? n : 0;
}

static int open_policy(struct miniature *m, const struct store_policy *policy, struct error *error)
{
    const struct plugin_env env = {
        .now_ms = &m->shared->now_ms, .charge = charge_policy_memory, .arg = m, .quiet = true};
    struct plugin_instance *instance;

    m->ops = policy->plugin->ops;
    m->only_expiring = policy->only_expiring;
    m->env = (struct loom_eviction_env){.struct_size = sizeof m->env,
                                        .space = {(char *)m->shared->table.entries},
                                        .clock = &m->clock,
                                        .n_items = &m->n_tracked,
                                        .used_bytes = &m->used_bytes,
                                        .written_bytes = &m->written_bytes,
                                        .capacity_bytes = m->env.capacity_bytes,
                                        .capacity_items = m->env.capacity_items,
                                        .sample = draw_entries,
                                        .hash = hash_of_ghost,
                                        .prefetch = hash_of_ghost,
                                        .memory_usage = charge_of_ghost};
    if (m->ops->evict == NULL)
        return error_set(error, LOOM_E_CONFIG, "cannot simulate policy %s: it never evicts",
                         policy->plugin->name);
    int rc = plugin_instance_create(policy->plugin, policy->settings, policy->n_settings, &env,
                                    &instance, error);

    if (rc != 0) return rc;
    SLOW_POLICY_SETUP(rc = m->ops->init(instance->self, &instance->host, &m->env));
    if (rc != 0) return plugin_instance_failed(instance, rc, error);
    m->instance = instance;
    return 0;
}

int miniature_set_policy(struct miniature *m, const struct store_policy *policy,
                         struct error *error)
{
    if (m->only_expiring != policy->only_expiring) miniature_stop(m);
    uint64_t n = drain_policy(m);

    close_policy(m);
    m->is_filling |= m->n_entries == 0;
    int rc = open_policy(m, policy, error);

    if (rc != 0) {
        miniature_stop(m);
        return rc;
    }
    for (uint64_t i = 0; i < n / 2; i++) {
        uint32_t first = m->tracked[i];

        m->tracked[i] = m->tracked[n - 1 - i];
        m->tracked[n - 1 - i] = first;
    }
    for (uint64_t i = 0; i < n; i++) track(m, &m->shared->table.entries[m->tracked[i]]);
    return 0;
}
