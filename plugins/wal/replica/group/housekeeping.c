/* This file proposes the removal of expired keys, of expired elements and of eviction victims. */
#include "plugins/wal/replica/group/housekeeping.h"

#include "core/base/clock.h"
#include "core/store/element_expiry.h"
#include "plugins/wal/replica/group/group.h"
#include "plugins/wal/replica/group/share.h"

#define KEYS_PER_US 2u /* Approximate number of keys that can be removed per microsecond. */
/* The number of removals in flight is limited, because clients' writes queue after them. */
#define KEYS_IN_FLIGHT_MAX 65536u
#define ENTRY_BYTES_MAX (4u << 20)
#define TRIM_BUDGET_US 500u

/* housekeeping_expire() adds the expired keys of one partition to the entry. It returns true if
 * more expired keys remain. */
static bool housekeeping_expire(struct key_removal *removal, uint32_t partition, uint32_t budget_us)
{
    struct group *group = removal->group;
    struct store *store = group->replica->store;
    uint64_t *paused_until = &group->replica->expiry_paused_until[partition];
    uint64_t until_ns = clock_monotonic_ns() + budget_us * UINT64_C(1000);
    uint32_t n = 0;
    bool has_more;

    /* Until the previous removals are applied, a new pass would find the same keys again. */
    if (group->head != NULL && group->applied < *paused_until) return false;
    do {
        if (group->buffer.bytes >= ENTRY_BYTES_MAX) return true;
        n += logged_expired(store, partition, removal->entry->timestamp_ms, budget_us,
                            group_record_removal, removal);
        has_more = METRIC_READ(store_partition(store, partition)->expire_behind);
    } while (has_more && n < budget_us * KEYS_PER_US && clock_monotonic_ns() < until_ns);
    *paused_until = !has_more && n > 0 ? group->last_index + 1 : 0;
    return has_more;
}

/* housekeeping_expire_elements() adds the keys with expired elements to the entry. It returns true
 * if more expired elements remain. The partitions share the budget, so that one large object can
 * use all of it. The first partition rotates, so that none is left out. */
static bool housekeeping_expire_elements(struct key_removal *removal, uint32_t budget_us)
{
    struct group *group = removal->group;
    struct element_expiry_search search = {
        .now_ms = removal->entry->timestamp_ms,
        .budget_us = budget_us,
        .only_ended = removal->entry->epochs.of[EPOCH_OWN_SET] + 1 < RECORD_VERSION_ELEMENTS,
        .each = group_record_removal,
        .arg = removal};

    if (budget_us == 0) return false;
    /* A backlog is removed one entry at a time, so that clients' writes wait for only one. */
    if (group->head != NULL && group->applied < group->elements_backlog_index) return true;
    group->elements_first_partition++;
    for (uint32_t i = 0; i < group->n_partitions && group->buffer.bytes < ENTRY_BYTES_MAX; i++) {
        uint32_t offset = (group->elements_first_partition + i) % group->n_partitions;

        logged_expired_elements(
            store_partition(group->replica->store, group->first_partition + offset), &search);
    }
    group->elements_backlog_index = search.has_more ? group->last_index + 1 : 0;
    return search.has_more;
}

/* housekeeping_evict() adds eviction victims to the entry while the group is over its share or the
 * node is over its limit. It returns true if more victims may be needed. */
static bool housekeeping_evict(struct key_removal *removal, uint32_t budget_us)
{
    struct group *group = removal->group;
    struct entry *entry = removal->entry;

    do {
        if (share_trim(removal)) continue;
        if (group->share.is_one_of_many ||
            logged_rebalance(group->replica->store, group->first_partition, group->n_partitions,
                             &entry->reservation, group_record_removal, removal,
                             entry->timestamp_ms) == NULL)
            return false;
    } while (entry->n_keys < budget_us * KEYS_PER_US && group->buffer.bytes < ENTRY_BYTES_MAX);
    return true;
}

/* housekeeping_fill() collects the keys that one entry removes. It returns true if more keys
 * remain. */
static bool housekeeping_fill(struct group *group, struct entry *entry, uint32_t budget_us,
                              bool expires)
{
    struct key_removal expired = {group, entry, RECORD_EXPIRE},
                       victims = {group, entry, RECORD_EVICT};
    uint32_t each_us = (budget_us + group->n_partitions - 1) / group->n_partitions;
    uint64_t n_in_flight = 0;
    bool has_more = false;

    for (const struct entry *e = group->head; e != NULL; e = e->next) n_in_flight += e->n_keys;
    if (n_in_flight >= KEYS_IN_FLIGHT_MAX) return true;
    if (!expires) return housekeeping_evict(&victims, budget_us);
    for (uint32_t i = 0; i < group->n_partitions; i++)
        has_more |= housekeeping_expire(&expired, group->first_partition + i, each_us);
    has_more |= housekeeping_expire_elements(&expired, budget_us);
    return housekeeping_evict(&victims, budget_us) || has_more;
}

static bool housekeeping_propose(struct submit_queue *queue, struct group *group, uint64_t now_ms,
                                 uint32_t budget_us, bool expires)
{
    struct entry *entry = entry_new();
    bool has_more = false;

    if (entry == NULL) return false;
    stall_lock(&group->lock);
    entry->timestamp_ms = group_timestamp_peek(group, now_ms);
    record_begin(&group->buffer, entry->timestamp_ms);
    entry->epochs = epochs_load(&group->replica->epochs);
    record_epochs(&group->buffer, &entry->epochs);
    if (group->replica->sequencer->leads(group) &&
        METRIC_READ(group->replica->swaps_in_flight) == 0)
        has_more = housekeeping_fill(group, entry, budget_us, expires);
    if (entry->n_keys > 0) group_propose_keys(group, entry);
    else entry_free(entry);
    group_advance_and_unlock(queue, group);
    return has_more;
}

bool housekeeping_step(struct submit_queue *queue, struct group *group, uint64_t now_ms,
                       uint32_t budget_us)
{
    return housekeeping_propose(queue, group, now_ms, budget_us, true);
}

void housekeeping_trim(struct submit_queue *queue, struct group *group, uint64_t now_ms)
{
    if (replica_ready(group->replica) && replica_disk_fault(group->replica) == DISK_FAULT_NONE)
        housekeeping_propose(queue, group, now_ms, TRIM_BUDGET_US, false);
}
