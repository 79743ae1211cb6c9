/* This file ties the keys of each group to the generation of its lease, and executes requests.
 *
 * A partition is cleared after the lease of a new generation has begun, and is usable only after
 * that. A thread may be paused between its check of the lease and its command. That command began
 * while the lease was valid and has no reply yet, so it may count as executed at the end of the
 * lease. If it runs after the clearing, it counts as a command of the new generation. */
#include "core/base/random.h"
#include "core/command/transaction.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/wal/state/request_execute.h"

#define VERSIONS_TERM_BITS (62 - VERSIONS_TERM_SHIFT)

/* The caller holds cache->lock. */
static void update_usable(struct cache_mode *cache, uint32_t index)
{
    const struct cache_group *group = &cache->groups[index];
    bool is_current = group->generation == group->stored_generation && !group->is_clearing;

    STORE_SEQ_CST(cache->usable_until_ms[index], is_current ? group->until_ms : 0);
    if (!is_current) STORE_RELAXED(cache->needs_clearing, true);
}

void cache_publish_lease(struct cache_mode *cache, uint32_t index)
{
    const struct cache_lease *lease = &cache->leases[index];

    /* A node stops using a lease before it stops asking for it. */
    ASSERT(lease->is_wanted || (lease->until_ms == 0 && lease->generation == 0));
    cache_set_route(cache, index, CACHE_SELF, lease->generation);
    if (index == cache->n_groups) return;
    pthread_mutex_lock(&cache->lock);
    cache->groups[index].generation = lease->generation;
    cache->groups[index].until_ms = lease->until_ms;
    update_usable(cache, index);
    /* Rules 4 and 5: commands use the group only within its lease, and only with its own keys. */
    ASSERT(!cache_may_use(cache, index, lease->until_ms));
    ASSERT(cache->groups[index].stored_generation == lease->generation ||
           !cache_may_use(cache, index, 0));
    pthread_mutex_unlock(&cache->lock);
}

static void clear_group(struct cache_mode *cache, uint32_t index, uint64_t unix_ms)
{
    struct partition *p = store_partition(cache->wal_node->store, index);
    uint64_t term;

    random_entropy(&term, sizeof term);
    partition_lock(p, unix_ms);
    partition_clear(p, -1);
    /* The group may have missed a SCRIPT FLUSH. */
    metadata_clear_scripts(p->metadata);
    STORE_RELAXED(cache->metadata.installed[index], UINT64_MAX);
    versions_restart(versions_of(p->watch_table), term >> (64 - VERSIONS_TERM_BITS) | 1);
    partition_unlock(p);
}

void cache_clear_groups(struct cache_mode *cache, uint64_t unix_ms)
{
    if (!LOAD_RELAXED(cache->needs_clearing)) return;
    pthread_mutex_lock(&cache->lock);
    STORE_RELAXED(cache->needs_clearing, false);
    for (uint32_t i = 0; i < cache->n_groups; i++) {
        struct cache_group *group = &cache->groups[i];
        uint64_t generation = group->generation;

        if (group->is_clearing || generation == group->stored_generation) continue;
        group->is_clearing = true;
        pthread_mutex_unlock(&cache->lock);
        clear_group(cache, i, unix_ms);
        pthread_mutex_lock(&cache->lock);
        /* No command may begin before the keys of the previous generation are gone. */
        ASSERT(LOAD_RELAXED(cache->usable_until_ms[i]) == 0);
        group->is_clearing = false;
        group->stored_generation = generation;
        update_usable(cache, i);
    }
    pthread_mutex_unlock(&cache->lock);
}

bool cache_has_generation(struct cache_mode *cache, uint32_t group, uint64_t generation,
                          uint64_t now_ms)
{
    pthread_mutex_lock(&cache->lock);
    bool has = cache->groups[group].generation == generation && cache_may_use(cache, group, now_ms);

    pthread_mutex_unlock(&cache->lock);
    return has;
}

/* reject_other_versions() aborts a transaction that watches keys of another generation. */
static void reject_other_versions(struct partition *p, struct transaction *t, uint64_t unix_ms)
{
    if (t->n_fingerprints == 0) return;
    partition_lock(p, unix_ms);
    for (uint32_t i = 0; i < t->n_fingerprints; i++)
        if ((t->fingerprints[i].fingerprint ^ p->watch_table->clock) >> VERSIONS_TERM_SHIFT != 0)
            t->fingerprints[i].fingerprint = VERSIONS_NEVER;
    partition_unlock(p);
}

/* execute_and_publish() runs a request of group 0 that may change the shared metadata. */
static void execute_and_publish(struct submit_queue *queue, struct request *request)
{
    struct cache_mode *cache = cache_queue_of(queue)->cache;
    uint64_t sum = cache_metadata_sum(cache, queue->now_ms);

    request_execute(queue, request, NULL, queue->now_ms);
    if (cache_metadata_sum(cache, queue->now_ms) == sum ||
        cache_publish_metadata(cache, queue->now_ms) == 0)
        return;
    reply_begin(&queue->reply, request->proto, 0);
    reply_error(&queue->reply, REQUEST_NO_MEMORY);
}

bool cache_execute(struct submit_queue *queue, uint32_t group, struct request *request)
{
    struct cache_mode *cache = cache_queue_of(queue)->cache;
    struct transaction *t = request->transaction;
    bool uses_metadata = (t != NULL ? t->flags : request->command->flags) & COMMAND_SCRIPT;
    const char *busy = cache_await_partition(store_partition(cache->wal_node->store, group));

    if (busy != NULL) {
        reply_begin(&queue->reply, request->proto, 0);
        reply_error(&queue->reply, "%s", busy);
        return true;
    }
    if (write_may_have_to_wait(&queue->write_wait, request) &&
        write_must_wait(&queue->write_wait, cache->wal_node->store, request, queue->now_ms))
        return false;
    /* A series of SCRIPT LOAD must not wait in every group for the copy of each new version. */
    if (uses_metadata && group != 0)
        uses_metadata = strcmp(request->command->name, "script|load") != 0;
    if (uses_metadata && !cache_install_metadata(cache, group, queue->now_ms)) return false;
    if (t != NULL)
        reject_other_versions(store_partition(cache->wal_node->store, group), t, queue->now_ms);
    request->first_partition = group;
    request->n_partitions = 1;
    if (uses_metadata && group == 0 && cache_may_change_metadata(request->command))
        execute_and_publish(queue, request);
    else request_execute(queue, request, NULL, queue->now_ms);
    return true;
}
