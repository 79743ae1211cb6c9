/* These functions read and write the replicated state of a key (see README.md).
 *
 * Thread: a function that takes a struct store_key needs the lock of its partition. */
#ifndef PLUGINS_INTERNAL_SOURCES_STATE_H
#define PLUGINS_INTERNAL_SOURCES_STATE_H

#include "plugins/internal/sources/sources.h"

/* The name of a state key is "{tag}", the id of the layout, its kind, the database as a hexadecimal
 * digit, ":" and the client's key. */
enum state_kind { STATE_MARK = 'm', STATE_PENDING = 'w', STATE_REJECTION = 'r' };
#define STATE_TAG_BYTES 6u
#define STATE_HEAD_BYTES (STATE_TAG_BYTES + LAYOUT_ID_BYTES + 3u)

struct state_key {
    struct store_key key;
    char name[STATE_HEAD_BYTES + SOURCE_KEY_MAX];
};

static inline struct loom_slice name_of_key(const struct store_key *key)
{
    return slice_of(key->key.at, key->key.bytes);
}

/* state_init() finds a hash tag for each slot. [init] */
void state_init(void);
/* state_key_make() names the state of a client's key of up to SOURCE_KEY_MAX bytes. It needs no
 * lock. */
void state_key_make(const struct source *source, const struct store_key *key, enum state_kind kind,
                    struct state_key *ret);
/* This struct is the client's key to which a state key belongs. */
struct state_owner {
    struct source *source;
    struct loom_slice key;
    uint32_t prefix_bytes;
    uint8_t db;
    bool is_former; /* True if the source has had another prefix or database since. */
};
/* state_key_parse() returns false unless the name is that of a state key of this kind, and of a
 * source of this node. It needs no lock. */
bool state_key_parse(struct loom_slice name, enum state_kind kind, struct state_owner *ret);
/* state_key_of_kind() names another state key of the same owner. */
void state_key_of_kind(const struct store_key *state, enum state_kind kind, struct state_key *ret);
/* state_put() stores any string without evicting the same key. It returns the errors of
 * partition_put(). state_remove() returns true if the key existed. */
int state_put(const struct store_key *key, struct loom_slice value, uint64_t expires_ms);
bool state_remove(const struct store_key *key);

/* ---- marks ----------------------------------------------------------------------------------- */

/* The value of a mark is its kind, followed by a text. */
enum mark_kind {
    MARK_NONE = 0,
    MARK_CLAIMED = 'c', /* A node is loading the key. The text is its token. */
    MARK_ABSENT = 'a',  /* The database has no such row. */
    MARK_FAILED = 'f', /* A load has failed, so a stale value may be read. The text is the error. */
    MARK_REMOVED = 'r' /* The running transaction or script has removed the key. */
};
struct mark {
    enum mark_kind kind;
    char text[SOURCE_ERROR_BYTES];
};
struct mark mark_get(const struct source *source, const struct store_key *key);
/* mark_set() returns the errors of partition_put(). */
int mark_set(const struct source *source, const struct store_key *key, enum mark_kind kind,
             struct loom_slice text, uint64_t ttl_ms);
void mark_remove(const struct source *source, const struct store_key *key);
/* mark_remove_all() removes the marks of the keys in one logical database. It costs O(entries). */
void mark_remove_all(struct partition *p, uint8_t db);

/* ---- the age of a cached value --------------------------------------------------------------- */

enum cached_age { CACHED_FRESH, CACHED_REFRESH_DUE, CACHED_STALE, CACHED_MISSING };
/* cached_age() returns the age of a client's key. Only a loaded value becomes due or stale. */
enum cached_age cached_age(const struct source *source, const struct store_key *key);
/* cached_put() stores a loaded value. ttl_ms is 0 for the section's TTL. */
int cached_put(const struct source *source, const struct store_key *key, struct loom_slice value,
               uint64_t ttl_ms);
/* cached_note_write() makes a key count as written by a client. Its expiry may move by 1 ms. */
void cached_note_write(const struct source *source, const struct store_key *key);

/* ---- pending writes -------------------------------------------------------------------------- */

/* The encoding is: u8 format | u8 has_value | u64 version | u64 stored_version | value. */
#define PENDING_HEAD_BYTES 18u
#define VERSIONS_PER_MS 1000000u

struct pending_write {
    uint64_t version;
    uint64_t stored_version; /* With write-through: the newest version that the database has. */
    struct loom_slice value; /* value.data is NULL if the row must be deleted. */
};
/* pending_write_parse() returns false for a malformed value. *ret borrows the bytes. */
bool pending_write_parse(struct loom_slice bytes, struct pending_write *ret);
/* pending_write_get() reads a state key. It returns 1, 0 if there is no pending write, or the
 * errors of value_read(). The caller always passes *ret_view to value_release(). */
int pending_write_get(const struct store_key *state, struct pending_write *ret,
                      struct value_view *ret_view);
/* pending_write_put() returns the errors of partition_put(). */
int pending_write_put(const struct store_key *state, const struct pending_write *write);

#endif
