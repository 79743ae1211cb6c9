/* sort.h - what SORT reads, under the locks of its call.
 *
 * Functions that return bool have put an error in the place of the call's reply when they return
 * false.  Thread: the call's.
 */
#ifndef PLUGINS_SORT_SORT_H
#define PLUGINS_SORT_SORT_H

#include "core/command/call.h"

extern const struct command command_rows_sort[];

enum source_kind { SOURCE_NONE, SOURCE_LIST, SOURCE_SET, SOURCE_SORTED_SET };

struct source {
    struct call *call;
    enum source_kind kind;
    uint64_t n_elements;
    size_t reply_start; /* of the call's reply */

    /* the rest is private */
    struct reply elements, said;
    struct loom_span next; /* in elements */
    struct value_view view;
    char *name; /* STORE_KEY_MAX bytes, when a pattern has needed them */
};

/* source_open - reads all elements of the key in argument 1.  source_close() follows always. */
bool source_open(struct source *s, struct call *call);
void source_close(struct source *s);
/* source_next - n_elements times, in the type's own order.  Good until source_close(). */
struct slice source_next(struct source *s);
/* source_lookup - what "weight_*", "object_*->field" or "#" names for an element; at NULL: nothing,
 * or a key of another type.  Good until the next call. */
bool source_lookup(struct source *s, struct slice pattern, struct slice element, struct slice *ret);
/* source_restore - a payload of RESTORE in the place of whatever a key holds, or nothing changes.
 * Without a payload the key is removed. */
bool source_restore(struct source *s, struct slice key, struct slice payload);
/* source_fail - text NULL: no memory.  Returns false. */
bool source_fail(struct source *s, const char *text);

#endif
