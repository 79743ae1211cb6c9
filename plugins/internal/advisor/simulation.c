/* This file applies events to all miniatures (see simulation.h). */
#include "plugins/internal/advisor/simulation.h"

#include "core/base/log.h"
#include "core/base/mem.h"

#define SWEEP_MS 250u /* Expired entries are removed at this interval, as by active expiry. */
#define POLICIES_BYTES_MAX (3 << 20)

#define MINIATURES_EACH(s, m)                                                                      \
    for (struct miniature *m = (s)->miniatures; m < (s)->miniatures + (s)->n_miniatures; m++)

struct simulation *simulation_new(bool may_refuse)
{
    struct simulation *s = mem_zalloc(MEM_BACKGROUND, sizeof *s);

    if (s == NULL) return NULL;
    s->shared.may_refuse = may_refuse;
    if (ghost_table_open(&s->shared.table) == 0) return s;
    simulation_free(s);
    return NULL;
}

void simulation_free(struct simulation *s)
{
    if (s == NULL) return;
    MINIATURES_EACH (s, m) miniature_stop(m);
    ghost_table_close(&s->shared.table);
    mem_free(MEM_BACKGROUND, s);
}

int simulation_set_policy(struct simulation *s, uint32_t i, double scale,
                          const struct store_policy *policy, struct error *error)
{
    ASSERT(i <= s->n_miniatures && i < MINIATURES_MAX);
    if (i == s->n_miniatures)
        s->miniatures[s->n_miniatures++] = (struct miniature){.shared = &s->shared, .index = i};
    s->scales[i] = scale;
    return miniature_set_policy(&s->miniatures[i], policy, error);
}

/* ---- removals -------------------------------------------------------------------------------- */

static void remove_everywhere(struct simulation *s, struct ghost_key *key, enum loom_removal why)
{
    MINIATURES_EACH (s, m) {
        struct ghost_entry *entry = ghost_entry_of(&s->shared.table, key, m->index);

        if (entry != NULL) miniature_remove(m, entry, why);
    }
}

/* expire_key() removes the expired entries of key i, and updates the key's deadline. */
static void expire_key(struct simulation *s, uint32_t i)
{
    struct ghost_table *table = &s->shared.table;
    uint64_t next_ms = 0;

    if (table->deadlines_ms[i] == 0 || table->deadlines_ms[i] > s->shared.now_ms) return;
    MINIATURES_EACH (s, m) {
        struct ghost_entry *entry = ghost_entry_of(table, &table->keys[i], m->index);
        uint64_t at_ms = entry != NULL ? loom_entry_expires_ms(&entry->head) : 0;

        if (at_ms == 0) continue;
        if (at_ms <= s->shared.now_ms) miniature_remove(m, entry, LOOM_REMOVAL_EXPIRED);
        else if (next_ms == 0 || at_ms < next_ms) next_ms = at_ms;
    }
    table->deadlines_ms[i] = next_ms;
}

static void clear_db(struct simulation *s, uint8_t db)
{
    struct ghost_table *table = &s->shared.table;

    /* Each partition reports the same command. */
    if (s->cleared_db == db + 1u) return;
    s->cleared_db = db + 1u;
    for (struct ghost_key *key = table->keys + 1; key < table->keys + table->keys_end; key++)
        if (key->n_refs > 0 && (db == ADVISOR_ALL_DBS || key->db == db))
            remove_everywhere(s, key, LOOM_REMOVAL_CLEARED);
}

static uint64_t scaled_limit(double limit, double by)
{
    if (limit <= 0) return 0;
    return limit * by < 1 ? 1 : limit * by > 0x1p62 ? 1ull << 62 : (uint64_t)(limit * by + 0.5);
}

void simulation_resize(struct simulation *s, uint64_t hash_below, double rate, double max_bytes,
                       double max_items)
{
    struct ghost_table *table = &s->shared.table;

    for (uint32_t i = 1; hash_below < s->hash_below && i < table->keys_end; i++)
        if (table->keys[i].n_refs > 0 && table->keys[i].hash >= hash_below)
            remove_everywhere(s, &table->keys[i], LOOM_REMOVAL_CLEARED);
    s->hash_below = hash_below;
    s->shared.rate = rate;
    MINIATURES_EACH (s, m)
        miniature_set_limits(m, scaled_limit(max_bytes, rate * s->scales[m->index]),
                             scaled_limit(max_items, rate * s->scales[m->index]));
}

/* ---- reads and writes ------------------------------------------------------------------------ */

static void apply_read(struct simulation *s, struct ghost_key *key,
                       const struct advisor_event *event, bool is_unknown)
{
    bool is_hit = event->kind == ADVISOR_HIT;
    uint64_t expires_ms = event->expires_ms != 0 && key->ttl_ms != 0
                              ? s->shared.now_ms + key->ttl_ms
                              : event->expires_ms;

    key->awaits_fill = !is_hit;
    key->written_mask = 0;
    MINIATURES_EACH (s, m) {
        struct ghost_entry *entry = ghost_entry_of(&s->shared.table, key, m->index);

        if (entry != NULL) {
            miniature_touch(m, entry);
            continue;
        }
        if (!(is_hit && is_unknown && m->is_filling)) {
            s->counts.n_misses[m->index]++;
            miniature_miss(m, key->hash, NULL);
        }
        if (is_hit) miniature_insert(m, key, event, expires_ms);
    }
}

/* The write has already counted as an access in the miniatures that would have hit. */
static void apply_late_miss(struct simulation *s, const struct ghost_key *key)
{
    MINIATURES_EACH (s, m) {
        struct ghost_entry *entry = ghost_entry_of(&s->shared.table, key, m->index);

        if (entry != NULL && !(key->written_mask >> m->index & 1)) continue;
        s->counts.n_misses[m->index]++;
        miniature_miss(m, key->hash, entry);
    }
}

static void apply_write(struct simulation *s, struct ghost_key *key,
                        const struct advisor_event *event)
{
    uint64_t ttl_ms = event->expires_ms > event->time_ms ? event->expires_ms - event->time_ms : 0;

    key->ttl_ms = ttl_ms <= UINT32_MAX ? (uint32_t)ttl_ms : 0;
    key->written_mask = 0;
    MINIATURES_EACH (s, m) {
        struct ghost_entry *entry = ghost_entry_of(&s->shared.table, key, m->index);

        if (entry == NULL) {
            key->written_mask |= 1u << m->index;
            miniature_insert(m, key, event, event->expires_ms);
        } else if (!key->awaits_fill) {
            bool is_hit = event->kind == ADVISOR_WRITE || loom_entry_expires_ms(&entry->head) != 0;

            miniature_set_expiry(m, entry, event->expires_ms);
            if (is_hit) miniature_touch(m, entry);
            miniature_set_size(m, entry, event->charged_bytes);
        }
    }
    key->awaits_fill = false;
}

static void apply_resize(struct simulation *s, const struct ghost_key *key, uint32_t charged_bytes)
{
    MINIATURES_EACH (s, m) {
        struct ghost_entry *entry = ghost_entry_of(&s->shared.table, key, m->index);

        if (entry != NULL) miniature_set_size(m, entry, charged_bytes);
    }
}

static void apply_to_key(struct simulation *s, const struct advisor_event *event)
{
    struct ghost_table *table = &s->shared.table;
    struct ghost_key *key = ghost_key_find(table, event->hash);
    bool is_unknown = key == NULL;

    if (is_unknown && (key = ghost_key_add(table, event->hash)) == NULL) return;
    for (uint32_t i = 0; !is_unknown && i < s->n_miniatures; i++)
        __builtin_prefetch(&table->entries[key->entries[i]], 1);
    key->n_refs++;
    key->db = event->db;
    expire_key(s, (uint32_t)(key - table->keys));
    if (event->kind <= ADVISOR_LATE_MISS) {
        s->counts.n_reads++;
        s->counts.n_real_misses += event->kind != ADVISOR_HIT;
    }
    s->counts.n_unknown_hits += is_unknown && event->kind == ADVISOR_HIT;
    s->counts.n_new_keys += is_unknown && event->kind == ADVISOR_WRITE;
    switch (event->kind) {
    case ADVISOR_LATE_MISS: apply_late_miss(s, key); break;
    case ADVISOR_WRITE:
    case ADVISOR_SET_TTL: apply_write(s, key, event); break;
    case ADVISOR_RESIZE: apply_resize(s, key, event->charged_bytes); break;
    case ADVISOR_DELETE: remove_everywhere(s, key, LOOM_REMOVAL_DELETED); break;
    default: apply_read(s, key, event, is_unknown);
    }
    ghost_key_release(table, key);
}

void simulation_apply(struct simulation *s, const struct advisor_event *event)
{
    s->shared.now_ms = event->time_ms;
    /* The clocks of the threads differ a little, and the node's clock can be set back. */
    if (event->time_ms >= s->swept_ms + SWEEP_MS || event->time_ms + 60000 < s->swept_ms) {
        s->swept_ms = event->time_ms;
        for (uint32_t i = 1; i < s->shared.table.keys_end; i++) expire_key(s, i);
    }
    if (event->kind == ADVISOR_CLEAR) {
        clear_db(s, event->db);
    } else if (event->hash < s->hash_below) {
        s->cleared_db = 0;
        apply_to_key(s, event);
    }
}

void simulation_set_persistent(struct simulation *s, const struct advisor_event *writes, uint32_t n)
{
    struct ghost_table *table = &s->shared.table;

    for (uint32_t i = 1; i < table->keys_end; i++)
        if (table->keys[i].n_refs > 0 && table->deadlines_ms[i] == 0)
            remove_everywhere(s, &table->keys[i], LOOM_REMOVAL_CLEARED);
    uint64_t n_new_keys = s->counts.n_new_keys;

    for (uint32_t i = 0; i < n; i++) apply_to_key(s, &writes[i]);
    s->counts.n_new_keys = n_new_keys;
    s->cleared_db = 0;
}

uint64_t simulation_check_memory(struct simulation *s)
{
    uint64_t bytes = sizeof *s + ghost_table_used_bytes(&s->shared.table);
    struct miniature *largest = s->miniatures;
    int64_t policies_bytes = 0;

    MINIATURES_EACH (s, m) {
        bytes += m->tracked_capacity * sizeof *m->tracked;
        policies_bytes += m->policy_bytes;
        if (m->policy_bytes > largest->policy_bytes) largest = m;
    }
    if (policies_bytes > POLICIES_BYTES_MAX && largest->instance != NULL) {
        LOG_WARN("advisor", "simulation stopped: policy %s uses %lld bytes for %llu entries",
                 largest->instance->plugin->name, (long long)largest->policy_bytes,
                 (unsigned long long)largest->n_entries);
        policies_bytes -= largest->policy_bytes;
        miniature_stop(largest);
    }
    return bytes + (uint64_t)policies_bytes;
}
