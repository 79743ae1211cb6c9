/* These functions visit the entries of a partition as they were at one instant. They use the marks
 * of core/store/extension.h.
 *
 * Thread: the caller holds the partition's lock. */
#ifndef PLUGINS_INTERNAL_COMMON_MARK_SCAN_H
#define PLUGINS_INTERNAL_COMMON_MARK_SCAN_H

#include "core/store/extension.h"

/* partition_unmark_all() requires that every entry is marked, because it inverts all marks. */
static inline void partition_unmark_all(struct partition *p, enum mark_slot slot)
{
    p->marks ^= ENTRY_MARK(slot);
    p->unscanned[slot] = p->keys.flushed;
}

/* mark_scan() is key_index_scan() including the entries flushed since partition_unmark_all(). */
static inline uint64_t mark_scan(struct partition *p, enum mark_slot slot, uint64_t cursor,
                                 void (*each)(void *arg, loom_entry *e), void *arg)
{
    uint64_t tables = p->keys.live | (p->keys.flushed & ~p->unscanned[slot]);

    return key_index_scan_tables(&p->keys, tables, cursor, each, arg);
}

#endif
