/* capture.c - see capture.h. */
#include "core/replica/snapshot/capture.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/replica/snapshot/install.h"

/* Entries before a snapshot that are kept for members that are a little behind, so that they need
 * not be sent all of it: as many as lie in so much of the log, and at most so many. */
#define TRAILING_BYTES (64ull << 20)
#define TRAILING_ENTRIES 262144u /* shared by the groups */
#define TRAILING_SHARES 16u      /* at most: with more groups no share is smaller */
#define KEPT_MAX (1u << 20)      /* for a member that is sent a snapshot; 40 MiB of places */
/* A group in which nothing happens keeps the log from being released, for it takes a new entry to
 * make a snapshot of it news to the engine.  Its leader adds one when the log has grown by that
 * much; others stop waiting for that when it has grown by so many times as much. */
#define IDLE_TIMES 16
#define CONFIG_BYTES 8192u /* the largest configuration, and more */

static uint64_t trailing_bytes(const struct replica *r)
{
    return r->settings.trailing_bytes != 0 ? r->settings.trailing_bytes : TRAILING_BYTES;
}

static uint64_t trailing_entries(const struct replica *r)
{
    if (r->settings.trailing_entries != 0) return r->settings.trailing_entries;
    return TRAILING_ENTRIES / (r->n_groups < TRAILING_SHARES ? r->n_groups : TRAILING_SHARES);
}

static uint32_t n_all(const struct replica *r) { return r->n_groups + (r->cluster != NULL); }

/* ---- a standalone node ----------------------------------------------------------------------- */

/* position_standalone - the group is locked.  A command over several groups that has run counts as
 * applied in all of them, also where its entry has not been taken off the queue yet. */
static void position_standalone(struct capture *t, struct group *group)
{
    struct snapshot_group *g = &t->groups[group->index];
    const struct entry *e = group->head;

    *g = (struct snapshot_group){.group = group->index,
                                 .index = group->applied,
                                 .term = group->applied_term,
                                 .config_index = 1,
                                 .config = slice_of(t->r->config_payload, t->r->config_bytes),
                                 .current_term = adapter_term(group->adapter),
                                 .vote = t->r->self};
    while (e != NULL && e->multi_group != NULL &&
           __atomic_load_n(&e->multi_group->done, __ATOMIC_ACQUIRE)) {
        g->index = e->index;
        g->term = adapter_term(group->adapter);
        e = e->next;
    }
    while (e != NULL && e->index == 0) e = e->next;
    if (e != NULL && e->before < t->cut.position) t->cut.position = e->before;
}

/* ---- a node of a cluster --------------------------------------------------------------------- */

/* position_of_member - the group is locked. */
static int position_of_member(struct capture *t, struct group *group)
{
    struct snapshot_group *g = &t->groups[group->index];
    const struct member *m = group->member;
    struct slice config = {0};
    uint64_t index = group->applied, bundle;

    *g = (struct snapshot_group){.group = group->index};
    if (m == NULL || group->adapter == NULL) return 0; /* it has never been a member */
    g->current_term = adapter_term(group->adapter);
    g->vote = m->election.vote;
    if (cache_has(&m->cache, index + 1)) { /* only where a bundle begins may a recovery */
        bundle = cache_at(&m->cache, index + 1)->position - cache_at(&m->cache, index + 1)->back;
        if (bundle < t->cut.position) t->cut.position = bundle;
    }
    if (index == 0) return 0;
    g->index = index;
    g->term = group->applied_term;
    g->config_index = adapter_config_committed(group->adapter, index, &config);
    /* The adapter's own bytes are good until its next call. */
    char *copy = t->configs + group->index * (size_t)CONFIG_BYTES;

    if (config.bytes > CONFIG_BYTES) return LOOM_E_NOMEM;
    if (config.bytes > 0) memcpy(copy, config.at, config.bytes);
    g->config = slice_of(copy, config.bytes);
    return 0;
}

/* ---- the checkpoint -------------------------------------------------------------------------- */

static void drop_sections(struct capture *t, uint32_t group)
{
    dedup_copy_drop(&t->dedup[group]);
    stage_clear(&t->stages[group]);
    catalog_copy_drop(&t->catalogs[group]);
    mem_free(MEM_BUFFER, t->versions[group].at);
    t->versions[group].at = NULL;
}

void capture_free(struct capture *t)
{
    mem_free(MEM_OTHER, t->configs);
    t->configs = NULL;
    for (uint32_t i = 0; i < t->r->n_groups; i++) drop_sections(t, i);
    checkpoint_records_free(&t->registry);
    checkpoint_records_free(&t->records);
}

static int note_position(struct capture *t, bool *ret_loading)
{
    struct replica *r = t->r;
    int rc = 0;

    t->cut.position = log_position(r->log);
    for (uint32_t i = 0; i < t->cut.n_groups && rc == 0; i++) {
        struct group *group = &r->groups[i];

        if (group->member != NULL && group->member->data == DATA_LOADING) *ret_loading = true;
        if (r->cluster == NULL) position_standalone(t, group);
        else rc = position_of_member(t, group);
        if (group->stamp_ms > t->cut.stamp_ms) t->cut.stamp_ms = group->stamp_ms;
        t->n_entries[i] = group->n_entries;
        if (i == r->n_groups) break;
        drop_sections(t, i); /* of a checkpoint that came to nothing */
        dedup_copy(&group->dedup, &t->dedup[i]);
        if (rc == 0)
            rc = versions_save(&group->versions, &t->versions[i].at, &t->versions[i].bytes);
        if (rc == 0) rc = stage_copy(&group->stage, &t->stages[i]);
        if (rc == 0) rc = catalog_copy(&group->catalog, &t->catalogs[i]);
    }
    t->registry.bytes = t->registry.n = 0;
    if (rc == 0 && r->cluster != NULL && t->groups[r->n_groups].index != 0)
        rc = metadata_capture(r->cluster, &t->registry, NULL);
    return rc;
}

int capture_begin(struct capture *t, bool *ret_loading, struct error *error)
{
    struct replica *r = t->r;
    uint32_t n = n_all(r);
    int rc = 0;

    if (r->cluster != NULL && t->configs == NULL) {
        t->configs = mem_alloc(MEM_OTHER, n * (size_t)CONFIG_BYTES);
        if (t->configs == NULL) rc = LOOM_E_NOMEM;
    }
    *ret_loading = false;
    t->cut = (struct snapshot_cut){.sequence = r->sequence + 1, .n_groups = n, .groups = t->groups};
    memcpy(t->cut.node_uuid, r->uuid, sizeof r->uuid);
    uint64_t cpu_ns = clock_thread_ns(), start_ns = clock_monotonic_ns();

    for (uint32_t i = 0; i < n; i++) stall_lock(&r->groups[i].lock);
    if (rc == 0) rc = note_position(t, ret_loading);
    if (rc == 0 && !*ret_loading) rc = checkpoint_begin(r->store);
    for (uint32_t i = n; i > 0; i--) pthread_mutex_unlock(&r->groups[i - 1].lock);
    t->held_ns = clock_monotonic_ns() - start_ns;
    t->held_cpu_ns = clock_thread_ns() - cpu_ns;
    if (rc != 0) return error_set(error, rc, "a snapshot could not begin: %s", error_name(rc));
    t->checkpoint_open = !*ret_loading;
    return 0;
}

static int write_section(struct capture *t, uint16_t group, struct slice head, struct slice body,
                         struct error *error)
{
    t->records.bytes = t->records.n = 0;
    if (checkpoint_records_other(&t->records, head, body) != 0)
        return error_set(error, LOOM_E_NOMEM, "no memory to write a snapshot");
    t->raw_bytes += t->records.bytes;
    return snapshot_add(t->writer, group, slice_of(t->records.at, t->records.bytes), t->records.n,
                        error);
}

static int write_stage(struct capture *t, uint16_t group, struct error *error)
{
    struct staged_cursor cursor = {0};
    int rc = 0;

    while (rc == 0 && t->stages[group].first != NULL) {
        t->records.bytes = t->records.n = 0;
        rc = stage_save(&t->stages[group], &cursor, &t->records);
        if (rc != 0) return error_set(error, rc, "no memory to write a snapshot");
        rc = snapshot_add(t->writer, group, slice_of(t->records.at, t->records.bytes), t->records.n,
                          error);
    }
    return rc;
}

int capture_write_sections(struct capture *t, struct error *error)
{
    int rc = 0;

    for (uint32_t i = 0; i < t->r->n_groups && rc == 0; i++) {
        char head[DEDUP_HEAD_BYTES];
        struct slice body;

        while (rc == 0 && dedup_copy_next(&t->dedup[i], head, &body))
            rc = write_section(t, (uint16_t)i, slice_of(head, sizeof head), body, error);
        if (rc == 0) rc = write_stage(t, (uint16_t)i, error);
        for (size_t k = 0; rc == 0 && k < t->catalogs[i].n_sections; k++)
            rc = write_section(t, (uint16_t)i, slice_of("", 0),
                               catalog_copy_section(&t->catalogs[i], k), error);
        if (rc == 0 && t->versions[i].at != NULL)
            rc = write_section(t, (uint16_t)i, slice_of("", 0),
                               slice_of(t->versions[i].at, t->versions[i].bytes), error);
    }
    return rc;
}

/* ---- once it is on disk ---------------------------------------------------------------------- */

/* first_kept - of the group's entries up to index, the oldest that stays at hand. */
static uint64_t first_kept(const struct group *group, uint64_t index)
{
    const struct replica *r = group->replica;
    const struct cache *cache = &group->member->cache;
    uint64_t end = log_position(r->log), low, high = index + 1;
    uint64_t from = end > trailing_bytes(r) ? end - trailing_bytes(r) : 0;
    uint64_t needed = install_keeps(r->cluster, group->index);

    if (index < cache->first || index > cache->last) return index + 1;
    low = high > trailing_entries(r) ? high - trailing_entries(r) : 1;
    if (low < cache->first) low = cache->first;
    while (low < high) { /* positions rise with the index */
        uint64_t middle = low + (high - low) / 2;

        if (cache_at(cache, middle)->position < from) low = middle + 1;
        else high = middle;
    }
    if (needed < high) high = needed;
    if (index >= KEPT_MAX && high < index + 1 - KEPT_MAX) high = index + 1 - KEPT_MAX;
    return high < cache->first ? cache->first : high;
}

/* propose_noop - in an idle group: see IDLE_TIMES. */
static void propose_noop(struct group *group, uint64_t index)
{
    const struct replica *r = group->replica;
    struct cache *cache = &group->member->cache;
    uint64_t idle;

    if (cache->first > cache->last || cache->last > index) return;
    idle = log_position(r->log) - cache_at(cache, cache->first)->position;
    if (idle < trailing_bytes(r)) return;
    if (member_leads(group)) {
        if (member_submit_barrier(group, slice_of(NULL, 0)) == 0) return;
        member_advance(NULL, group);
        log_sync_soon(r->log);
    } else if (idle > IDLE_TIMES * trailing_bytes(r)) {
        cache_release(cache, index + 1);
    }
}

static int tell_member(struct group *group, const struct snapshot_group *g, struct error *error)
{
    struct member *m = group->member;
    struct adapter_update update;
    int rc;

    if (m == NULL || group->adapter == NULL || g->index == 0) return 0;
    if (member_installing(m)) {
        install_snapshot_done(group->replica->cluster, group, g->index);
        return 0;
    }
    member_advance(NULL, group); /* what is durable: a snapshot beyond that is none to the engine */
    rc = adapter_snapshot_taken(group->adapter, g->index, g->term,
                                g->index + 1 - first_kept(group, g->index), g->config,
                                g->config_index, clock_boot_ms(), &update, error);
    if (rc != 0) return rc;
    member_handle_ready(group, &update);
    cache_release(&m->cache, adapter_first_index(group->adapter));
    propose_noop(group, g->index);
    return 0;
}

static int tell_standalone(struct group *group, const struct snapshot_group *g, struct error *error)
{
    struct adapter_update update;

    return adapter_snapshot_taken(group->adapter, g->index, g->term, 0, g->config, g->config_index,
                                  clock_boot_ms(), &update, error);
}

void capture_tell(struct capture *t)
{
    struct replica *r = t->r;

    for (uint32_t i = 0; i < t->cut.n_groups; i++) {
        struct group *group = &r->groups[i];
        const struct snapshot_group *g = &t->groups[i];
        struct error error;
        int rc;

        stall_lock(&group->lock);
        METRIC_ADD(group->n_entries, 0 - t->n_entries[i]);
        __atomic_fetch_sub(&r->entries_since_snapshot, t->n_entries[i], __ATOMIC_RELAXED);
        if (r->cluster == NULL) rc = tell_standalone(group, g, &error);
        else rc = tell_member(group, g, &error);
        pthread_mutex_unlock(&group->lock);
        if (rc != 0) replica_broken(r, &error);
    }
}

uint64_t capture_log_needed(struct replica *r)
{
    uint64_t position = UINT64_MAX;

    for (uint32_t i = 0; r->cluster != NULL && i < n_all(r); i++) {
        struct group *group = &r->groups[i];

        stall_lock(&group->lock);
        if (group->member != NULL && group->member->cache.first <= group->member->cache.last) {
            const struct cache *cache = &group->member->cache;

            if (cache_at(cache, cache->first)->position < position)
                position = cache_at(cache, cache->first)->position;
        }
        pthread_mutex_unlock(&group->lock);
    }
    return position;
}
