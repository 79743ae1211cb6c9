/* These functions judge, store and remove the cached copy of a row.
 *
 * A cached row has no state key. The low bits of its expiry time show whether it is a copy of the
 * row, or a value that a client has written only to the cache.
 *
 * Thread: the caller holds the lock of the key's partition. */
#ifndef PLUGINS_INTERNAL_SOURCES_CACHED_H
#define PLUGINS_INTERNAL_SOURCES_CACHED_H

#include "plugins/internal/sources/state.h"

enum cached_age {
    CACHED_FRESH, /* Commands may use the value, or its absence. */
    CACHED_REFRESH_DUE,
    CACHED_STALE,  /* Reads may use the value if its load fails. */
    CACHED_MISSING /* The row must be loaded, even if the key exists. */
};
/* cached_age() takes the key's entry, or NULL if it has none. */
enum cached_age cached_age(const struct source *source, const struct store_key *key, loom_entry *e);
/* cached_has_type() returns false for a key that an application has created before the source. */
bool cached_has_type(const struct source *source, loom_entry *e);

/* This is a row, or its absence if value.data is NULL. The value of a hash is a sequence of
 * u32 length | bytes, for each name and each value. */
struct cached_row {
    struct loom_slice value;
    uint64_t ttl_ms;     /* 0 for the section's TTL. */
    uint64_t current_ms; /* A time of the partition at which the row was current. */
};
/* cached_put() caches a row. It returns 0, or the errors of partition_put(). */
int cached_put(struct call *call, const struct source *source, const struct store_key *key,
               struct cached_row row);
/* cached_drop() forgets the value or the absence, and cancels the key's load. */
void cached_drop(const struct source *source, const struct store_key *key);

/* cached_note_value() applies the section's TTL to a value that a client has just written.
 * cached_note_expiry() does so after a client has changed only the expiry time from old_ms. Both
 * return the errors of partition_put(). */
int cached_note_value(const struct source *source, const struct store_key *key, loom_entry *e);
int cached_note_expiry(const struct source *source, const struct store_key *key, loom_entry *e,
                       uint64_t old_ms);

#endif
