/* A source reads the collection that SORT sorts, and the keys that its patterns name, under the
 * call's partition locks.
 *
 * A function that returns false has replaced the call's reply with an error.
 * Thread: the thread that runs the call. */
#ifndef PLUGINS_INTERNAL_SORT_SORT_H
#define PLUGINS_INTERNAL_SORT_SORT_H

#include "core/command/call.h"
#include "core/command/unit.h"

extern const struct command sort_commands[];

enum source_kind { SOURCE_NONE, SOURCE_LIST, SOURCE_SET, SOURCE_SORTED_SET };

struct source {
    uint32_t n_lookups;
    struct call *call;
    enum source_kind kind;
    uint64_t n_elements;
    size_t reply_start; /* Offset at which the call's reply begins. */

    /* The remaining members are private. */
    struct reply elements, nested_reply;
    struct loom_span next; /* The unread part of elements. */
    struct value_view view;
    bool has_left_slot; /* True once a key in another slot than the sorted key has been used. */
    char *name; /* A buffer of STORE_KEY_MAX bytes, allocated when a pattern first needs it. */
};

/* source_open() reads all elements of the key in argument 1. Call source_close() even if it
 * fails. */
bool source_open(struct source *s, struct call *call);
void source_close(struct source *s);
/* source_next() returns the next of the n_elements elements, in the type's own order. The slice is
 * valid until source_close(). */
struct slice source_next(struct source *s);
/* source_lookup() returns the value that a pattern such as "weight_*", "object_*->field" or "#"
 * names for an element. ret->at is NULL if the key is missing or has another type. The slice is
 * valid until the next call. */
bool source_lookup(struct source *s, struct slice pattern, struct slice element, struct slice *ret);
/* source_restore() atomically replaces a key's value with a RESTORE payload. An empty payload
 * deletes the key. */
bool source_restore(struct source *s, struct slice key, struct slice payload);
/* source_fail() replies with the error text, or with the out-of-memory error if text is NULL. It
 * returns false. */
bool source_fail(struct source *s, const char *text);

#endif
