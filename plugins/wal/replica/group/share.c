/* This file keeps a group within its share (see share.h). */
#include "plugins/wal/replica/group/share.h"

#include <stdlib.h>

/* Maximum number of victims for one write. Housekeeping evicts the rest. */
#define WRITE_VICTIMS_MAX 8192u

/* A change of size is notable if it exceeds 1/64 of the share. */
#define NOTABLE_PARTS 64

struct amount {
    int64_t bytes, items;
};

static struct amount group_usage(const struct group *group)
{
    struct amount usage = {0};

    for (uint32_t i = 0; i < group->n_partitions; i++) {
        const struct partition *p =
            store_partition(group->replica->store, group->first_partition + i);

        usage.bytes += METRIC_READ(p->bytes.used);
        usage.items += METRIC_READ(p->items.used);
    }
    return usage;
}

/* excess_over() returns the amount by which the group exceeds these levels, which may be
 * negative. */
static struct amount excess_over(const struct group *group, const struct levels *max)
{
    struct amount usage = group_usage(group);

    return (struct amount){usage.bytes - max->bytes,
                           usage.items -
                               (max->items < max->fitting_items ? max->items : max->fitting_items)};
}

bool share_needs_trim(const struct group *group)
{
    if (!group->share.is_limited || !store_evicts(group->replica->store)) return false;
    struct amount excess = excess_over(group, &group->share.levels);

    return excess.bytes > 0 || excess.items > 0;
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

bool share_trim(struct group *group, uint64_t n_most)
{
    struct store *store = group->replica->store;
    struct amount excess = excess_over(group, &group->open_share.levels);

    if (excess.bytes <= 0 && excess.items <= 0) return true;
    return store_evicts(store) &&
           store_evict_from(store, group->first_partition, group->n_partitions, excess.bytes,
                            excess.items, n_most, group->open->start_ms);
}

bool share_enforce(struct group *group, uint64_t added_bytes)
{
    if (added_bytes == 0) return true;
    return (int64_t)added_bytes <= group->open_share.levels.bytes &&
           share_trim(group, WRITE_VICTIMS_MAX);
}
