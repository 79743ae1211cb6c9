/* The prefix of a key ends with one of the key's first separators. */
#ifndef PLUGINS_INTERNAL_HOTKEYS_PREFIX_H
#define PLUGINS_INTERNAL_HOTKEYS_PREFIX_H

#include "core/base/hash.h"
#include "plugins/internal/hotkeys/sketch.h"

#define PREFIX_BYTES_MAX 64u

struct prefix_rule {
    bool is_separator[256];
    uint32_t depth; /* The maximum number of separators in a prefix. */
    uint64_t seed;  /* It keeps a client from choosing prefixes that share an identity. */
};

/* prefix_of() returns the prefix, which is empty if the key's first PREFIX_BYTES_MAX bytes have no
 * separator. */
static inline struct loom_slice prefix_of(const struct prefix_rule *rule, struct loom_slice key)
{
    size_t limit = key.len < PREFIX_BYTES_MAX ? key.len : PREFIX_BYTES_MAX, bytes = 0;
    uint32_t n_left = rule->depth;

    for (size_t i = 0; i < limit; i++) {
        if (!rule->is_separator[(uint8_t)key.data[i]]) continue;
        bytes = i + 1;
        if (--n_left == 0) break;
    }
    return slice_of(key.data, bytes);
}

static inline uint32_t prefix_id(const struct prefix_rule *rule, struct loom_slice prefix,
                                 uint8_t db)
{
    return sketch_id(hash_key(prefix.data, prefix.len, db, rule->seed));
}

#endif
