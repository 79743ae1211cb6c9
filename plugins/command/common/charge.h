/* These functions make sorting and glob matching charge their work to a command (loom_charge()).
 * Like a cursor, they do not return when the command is interrupted (see collection.h). */
#ifndef PLUGINS_COMMAND_COMMON_CHARGE_H
#define PLUGINS_COMMAND_COMMON_CHARGE_H

#include <loomcache/command.h>

#include "plugins/common/array_sort.h"

/* charge_call() is the callback for struct array_order and for glob_set_charge(). */
static inline bool charge_call(void *call, uint64_t bytes) { return loom_charge(call, bytes); }

/* charged_sort() is array_sort() for an array whose length depends on the data. */
ARRAY_INLINE void charged_sort(struct loom_call *call, void *items, size_t n, size_t item_bytes,
                               int (*compare)(const void *a, const void *b))
{
    array_introsort(
        (struct array_order){item_bytes, compare, .charge = charge_call, .charge_arg = call}, items,
        n);
}

#endif
