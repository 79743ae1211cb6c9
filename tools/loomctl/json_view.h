/* These functions find values in a JSON text without copying it. A value is a slice of that text.
 * They are safe for any input, but do not validate it. A missing value is an empty slice, which
 * every function accepts. */
#ifndef TOOLS_LOOMCTL_JSON_VIEW_H
#define TOOLS_LOOMCTL_JSON_VIEW_H

#include "core/base/bytes.h"

/* json_view_next() removes the next element from *rest, which starts as an array. It returns false
 * at the end of the array. */
bool json_view_next(struct slice *rest, struct slice *ret);
/* json_view_member() returns the value of a member of an object. */
struct slice json_view_member(struct slice object, const char *name);
/* json_view_number() returns a member that is a number, or `otherwise`. */
double json_view_number(struct slice object, const char *name, double otherwise);
bool json_view_is_true(struct slice object, const char *name);
/* json_view_text() writes a member that is a string to `at`, and returns at. The result is safe for
 * a terminal: it is printable ASCII, with '?' for anything else. Truncated text ends with "...".
 * capacity is at least 4. */
char *json_view_text(struct slice object, const char *name, char *at, size_t capacity);

#endif
