/* A pattern is the value of the setting `prefix`. It selects the keys of a source, and the part of
 * each key that is the id of its row.
 *
 *   user:            The id is the whole rest of the key.
 *   user:{id}:name   The id is not empty and has no colon. The text after it is optional.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_SOURCES_PATTERN_H
#define PLUGINS_INTERNAL_SOURCES_PATTERN_H

#include <string.h>

#include "core/base/bytes.h"

#define PATTERN_BYTES_MAX 256u
#define PATTERN_ID "{id}"

/* A pattern with an empty prefix matches no key. */
struct key_pattern {
    struct loom_slice prefix, suffix;
    bool has_id; /* True if the text contains PATTERN_ID. */
};

/* pattern_parse() returns a pattern that borrows the text. */
struct key_pattern pattern_parse(const char *text);
/* pattern_fault() returns why a text is not a valid pattern, or NULL. */
const char *pattern_fault(const char *text);

/* pattern_has_id() is the part of pattern_matches() for a key that begins with the prefix. */
bool pattern_has_id(const struct key_pattern *pattern, struct loom_slice key);
static inline bool pattern_matches(const struct key_pattern *pattern, struct loom_slice key)
{
    return pattern->prefix.len != 0 && key.len >= pattern->prefix.len &&
           memcmp(key.data, pattern->prefix.data, pattern->prefix.len) == 0 &&
           (!pattern->has_id || pattern_has_id(pattern, key));
}

/* patterns_overlap() returns true if one key can match both patterns. */
bool patterns_overlap(const struct key_pattern *a, const struct key_pattern *b);

#endif
