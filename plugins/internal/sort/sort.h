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

enum input_kind { INPUT_NONE, INPUT_LIST, INPUT_SET, INPUT_SORTED_SET };

struct sort_input {
    uint32_t n_lookups;
    struct call *call;
    enum input_kind kind;
    uint64_t n_elements;
    size_t reply_start; /* Offset at which the call's reply begins. */

    /* The remaining members are private. */
    struct reply elements, nested_reply;
    struct loom_slice next; /* The unread part of elements. */
    struct value_view view;
    bool has_left_slot; /* True once a key in another slot than the sorted key has been used. */
    char *name; /* A buffer of STORE_KEY_MAX bytes, allocated when a pattern first needs it. */
};

/* input_open() reads all elements of the key in argument 1. Call input_close() even if it
 * fails. */
bool input_open(struct sort_input *s, struct call *call);
void input_close(struct sort_input *s);
/* input_next() returns the next of the n_elements elements, in the type's own order. The slice is
 * valid until input_close(). */
struct loom_slice input_next(struct sort_input *s);
/* input_lookup() returns the value that a pattern such as "weight_*", "object_*->field" or "#"
 * names for an element. ret->data is NULL if the key is missing or has another type. The slice is
 * valid until the next call. */
bool input_lookup(struct sort_input *s, struct loom_slice pattern, struct loom_slice element,
                  struct loom_slice *ret);
/* input_restore() atomically replaces a key's value with a RESTORE payload. An empty payload
 * deletes the key. */
bool input_restore(struct sort_input *s, struct loom_slice key, struct loom_slice payload);
/* input_fail() replies with the error text, or with the out-of-memory error if text is NULL. It
 * returns false. */
bool input_fail(struct sort_input *s, const char *text);

#endif
