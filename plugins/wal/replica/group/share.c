/* This file keeps a group within its share (see share.h). */
#include "plugins/wal/replica/group/share.h"

#include <stdlib.h>

#include "core/store/dry_run.h"

/* A write is large if it exceeds 1/8 of one partition's part of the share. */
#define LARGE_PARTS 8
/* A change of size is notable if it exceeds 1/64 of the share. */
#define NOTABLE_PARTS 64
/* Maximum number of victims for one write. Housekeeping evicts the rest. */
#define WRITE_VICTIMS_MAX 65536

struct amount {
    int64_t bytes, items;
};

static int64_t lower_of(int64_t a, int64_t b) { return a < b ? a : b; }

/* group_usage() returns the size that the group will have once its proposals are applied. */
static struct amount group_usage(const struct group *group)
{
    struct amount usage = {group->share.reserved_bytes, group->share.reserved_items};

    for (uint32_t i = 0; i < group->n_partitions; i++) {
        const struct partition *p =
            store_partition(group->replica->store, group->first_partition + i);

        usage.bytes += METRIC_READ(p->bytes.used) - METRIC_READ(p->claimed_bytes);
        usage.items += METRIC_READ(p->items.used) - METRIC_READ(p->claimed_items);
    }
    return usage;
}

/* share_excess() returns the amount by which the group would exceed its share after growing by this
 * much. The amount is negative if there is space left. */
static struct amount share_excess(const struct group *group, int64_t bytes, int64_t items)
{
    const struct levels *max = &group->share.levels;
    struct amount usage = group_usage(group);

    return (struct amount){usage.bytes + bytes - max->bytes,
                           usage.items + items - lower_of(max->items, max->fitting_items)};
}

bool share_has_space(const struct group *group, int64_t bytes, int64_t items)
{
    if (!group->share.is_limited) return true;
    struct amount excess = share_excess(group, bytes, items);

    return excess.bytes <= 0 && excess.items <= 0;
}

static bool evicts_any_key(const struct group *group)
{
    return METRIC_READ(store_partition(group->replica->store, group->first_partition)->evicts) ==
           EVICTS_ALL;
}

bool share_can_evict(const struct group *group)
{
    for (uint32_t i = 0; i < group->n_partitions; i++) {
        const struct partition *p =
            store_partition(group->replica->store, group->first_partition + i);

        if (METRIC_READ(p->evicts) != EVICTS_EXPIRING) return evicts_any_key(group);
        if (METRIC_READ(p->stats.n_expiring) > 0) return true;
    }
    return false;
}

int64_t share_large_bytes(const struct group *group)
{
    int64_t bytes = dry_run_large_bytes(group->replica->store);

    if (!group->share.is_limited) return bytes;
    return lower_of(bytes, group->share.levels.bytes / group->n_partitions / LARGE_PARTS);
}

/* claim_batch() adds one batch of victims from partitions [first, first + n) to the entry, and
 * subtracts their size from *lack. It returns false if it found none. */
static bool claim_batch(struct key_removal *victims, uint32_t first, uint32_t n,
                        struct amount *lack)
{
    struct logged_reservation *reservation = &victims->entry->reservation;
    const struct logged_reservation before = *reservation;

    if (lack->bytes <= 0 && lack->items <= 0) return false;
    logged_claim(victims->group->replica->store, first, n, lack->bytes, lack->items, reservation,
                 group_record_removal, victims, victims->entry->timestamp_ms);
    lack->bytes -= reservation->claimed_bytes - before.claimed_bytes;
    lack->items -= reservation->claimed_items - before.claimed_items;
    return reservation->claimed_items > before.claimed_items;
}

/* is_well_filled() returns true if p has at least half of the average size of the group's
 * partitions, in the unit that is lacking. A smaller partition grows at the expense of the
 * others. */
static bool is_well_filled(const struct group *group, const struct partition *p, bool by_bytes)
{
    struct amount usage = group_usage(group);
    int64_t own = by_bytes ? METRIC_READ(p->bytes.used) - METRIC_READ(p->claimed_bytes)
                           : METRIC_READ(p->items.used) - METRIC_READ(p->claimed_items);

    return own >= (by_bytes ? usage.bytes : usage.items) / group->n_partitions / 2;
}

int share_make_space(struct key_removal *victims, struct partition *preferred, int64_t bytes,
                     int64_t items)
{
    const struct group *group = victims->group;
    struct partition *first = store_partition(group->replica->store, group->first_partition);
    uint32_t n_keys_max = victims->entry->n_keys + WRITE_VICTIMS_MAX;
    struct amount excess = share_excess(group, bytes, items);
    struct amount lack = {lower_of(excess.bytes, bytes), lower_of(excess.items, items)};

    if (!share_can_evict(group)) {
        /* fitting_items stands for a member's memory, so it also stops values from growing. */
        bool is_full = lack.bytes > 0 || lack.items > 0 ||
                       group_usage(group).items > group->share.levels.fitting_items;

        return is_full ? logged_refuse(first) : 0;
    }
    if (lack.bytes <= 0 && lack.items <= 0) return 0;
    if (preferred != NULL && is_well_filled(group, preferred, lack.bytes > 0))
        claim_batch(victims, preferred->index, 1, &lack);
    while (victims->entry->n_keys < n_keys_max &&
           claim_batch(victims, first->index, group->n_partitions, &lack))
        continue;
    /* Keys that are still in flight cannot be victims yet, so a shortfall is left to share_trim().
     * Under a volatile-* policy it might never be made up, which matters for a large write. */
    if (lack.bytes > share_large_bytes(group) && !evicts_any_key(group))
        return logged_refuse(first);
    return 0;
}

void share_reserve(struct group *group, struct entry *entry, int64_t bytes, int64_t items)
{
    entry->share_bytes += bytes;
    entry->share_items += items;
    group->share.reserved_bytes += bytes;
    group->share.reserved_items += items;
}

/* applied_excess() ignores the reservations, because they are only upper bounds. */
static struct amount applied_excess(const struct group *group)
{
    return share_excess(group, -group->share.reserved_bytes, -group->share.reserved_items);
}

bool share_needs_trim(const struct group *group)
{
    if (!group->share.is_limited || !share_can_evict(group)) return false;
    struct amount excess = applied_excess(group);

    return excess.bytes > 0 || excess.items > 0;
}

bool share_trim(struct key_removal *victims)
{
    const struct group *group = victims->group;

    if (!share_needs_trim(group)) return false;
    struct amount excess = applied_excess(group);

    return claim_batch(victims, group->first_partition, group->n_partitions, &excess);
}

bool share_note_change(struct group *group)
{
    struct group_share *share = &group->share;

    if (!share->is_limited) return false;
    struct amount usage = group_usage(group);

    if (llabs(usage.bytes - share->noted_bytes) <= share->levels.bytes / NOTABLE_PARTS &&
        llabs(usage.items - share->noted_items) <= share->levels.items / NOTABLE_PARTS)
        return false;
    share->noted_bytes = usage.bytes;
    share->noted_items = usage.items;
    return true;
}
