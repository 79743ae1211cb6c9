/* These functions read and write the replicated state of a key (see README.md).
 *
 * Thread: a function that takes a struct store_key or a partition needs that partition's lock. */
#ifndef PLUGINS_INTERNAL_SOURCES_STATE_H
#define PLUGINS_INTERNAL_SOURCES_STATE_H

#include "plugins/internal/common/source_state_type.h"
#include "plugins/internal/sources/sources.h"

/* The name of a state key is "loom:{tag}", its kind, the id of the layout, ":" and the client's
 * key. For an outcome, a random number replaces the id, and the key is empty. */
enum state_kind {
    STATE_NONE = 0, /* The key belongs to an application. */
    STATE_MARK = 'm',
    STATE_PENDING = 'w',
    STATE_OUTCOME = 'o',
    STATE_PARTITION = 'p', /* Such a key is never stored. It routes a command to a partition. */
    STATE_LETTERS = 'l',   /* The key is STATE_LETTERS_KEY, which is an ordinary stream. */
    STATE_SEAL = 's'       /* The key is SOURCE_STATE_SEAL. */
};
#define STATE_PREFIX "loom:"
#define STATE_LETTERS_KEY STATE_PREFIX "dead-letter"
#define STATE_KIND_OFFSET (sizeof STATE_PREFIX "{tags}" - 1)
#define STATE_HEAD_BYTES (STATE_KIND_OFFSET + 1 + LAYOUT_ID_BYTES + 1)

struct state_key {
    struct store_key key;
    char name[STATE_HEAD_BYTES + SOURCE_KEY_MAX];
};

static inline struct loom_slice name_of_key(const struct store_key *key)
{
    return slice_of(key->key.at, key->key.bytes);
}

/* ---- names, which need no lock --------------------------------------------------------------- */

/* state_register_type() returns the errors of types_register(). [init] */
int state_register_type(void);
/* state_init() finds a hash tag for each slot. [init] */
void state_init(void);
/* state_head_write() writes the first STATE_HEAD_BYTES of a name in this slot. */
void state_head_write(char *to, uint16_t slot, enum state_kind kind, const char *id);
/* state_key_make() names the state of a client's key of up to SOURCE_KEY_MAX bytes. */
void state_key_make(const struct source *source, const struct store_key *key, enum state_kind kind,
                    struct state_key *ret);
/* A name proves nothing about a stored key, for which state_kind_of_entry() must be used. */
enum state_kind state_kind_of(struct loom_slice name);
/* state_source_of() returns the source that the name of a state key identifies, or NULL. */
struct source *state_source_of(struct loom_slice name);

static inline struct loom_slice state_client_key(struct loom_slice name)
{
    return slice_of(name.data + STATE_HEAD_BYTES, name.len - STATE_HEAD_BYTES);
}

/* This struct is the client's key to which a state key belongs. */
struct state_owner {
    struct source *source;
    struct loom_slice key, id;
    uint8_t db;
    bool is_former; /* True if the source has had another prefix or database since. */
};
/* state_key_parse() returns false unless the name is that of a state key of this kind, and of a
 * source of this node. */
bool state_key_parse(struct loom_slice name, enum state_kind kind, struct state_owner *ret);

/* ---- any key --------------------------------------------------------------------------------- */

/* state_kind_of_entry() returns STATE_NONE unless e is not NULL and has SOURCE_STATE_TYPE. */
enum state_kind state_kind_of_entry(const loom_entry *e);
/* state_put() stores a value of that type, and state_put_row() a string, without evicting the same
 * key. They return the errors of partition_put(). The first returns LOOM_E_STATE instead of
 * replacing a key of an application. state_remove() returns true if the key existed. */
int state_put(const struct store_key *key, struct loom_slice value, uint64_t expires_ms);
int state_put_row(const struct store_key *key, struct loom_slice value, uint64_t expires_ms);
bool state_remove(const struct store_key *key);
/* state_scan() calls each() for some keys of a logical database, and advances *cursor, which is 0
 * at the beginning and at the end. each() may change the partition. It skips keys that are too
 * long for a source, and an application's keys in the state database. It returns 0 or
 * LOOM_E_NOMEM. */
int state_scan(struct partition *p, uint8_t db, uint64_t *cursor,
               void (*each)(void *arg, const struct store_key *key), void *arg);

/* ---- marks ----------------------------------------------------------------------------------- */

/* The value of a mark is: u8 kind | u64 checked_ms | error. */
enum mark_kind {
    MARK_NONE = 0,
    MARK_ABSENT = 'a',  /* The database has no such row. */
    MARK_CHECKED = 'c', /* The value was cached while no notifications arrived. */
    MARK_FAILED = 'f'   /* A load has failed, so a stale value may be read. */
};
struct mark {
    enum mark_kind kind;
    uint64_t checked_ms; /* The key was current then, so it is fresh for max_staleness. */
    char error[SOURCE_ERROR_BYTES];
};
struct mark mark_get(const struct source *source, const struct store_key *key);
/* mark_set() returns the errors of partition_put(). */
int mark_set(const struct source *source, const struct store_key *key, const struct mark *mark,
             uint64_t ttl_ms);
bool mark_remove(const struct source *source, const struct store_key *key);

/* ---- pending writes -------------------------------------------------------------------------- */

#define VERSIONS_PER_MS 1000000u

enum pending_flag {
    PENDING_THROUGH = 1, /* A client waits for the outcome. The note is its reply. */
    PENDING_OPEN = 2,    /* The command is still running. Such a write is never committed. */
    PENDING_RETRIED = 4, /* An earlier attempt may have reached the database. */
    /* The row may be newer, so no command may use the value. The write may be from a backup. */
    PENDING_UNVERIFIED = 8,
    /* The write is a dead letter. The note is its outcome, a space and the error. */
    PENDING_DEAD = 16
};

/* The encoding is: u8 format | u8 flags | u8 has_value | u64 version | the id of the outcome |
 * u32 length | note | value. */
struct pending_write {
    uint8_t flags;
    uint64_t version;
    char outcome_id[LAYOUT_ID_BYTES];
    struct loom_slice note;
    struct loom_slice value; /* value.data is NULL if the row must be deleted. */
};
/* pending_write_parse() returns false for a malformed value. *ret borrows the bytes. */
bool pending_write_parse(struct loom_slice bytes, struct pending_write *ret);
/* pending_write_encode() returns a MEM_BUFFER allocation, whose `data` is NULL if that has
 * failed. */
struct loom_slice pending_write_encode(const struct pending_write *write);
/* pending_write_get() reads a state key. It returns 1, 0 if there is no pending write, or the
 * errors of value_read(). The caller always passes *ret_view to value_release(). */
int pending_write_get(const struct store_key *state, struct pending_write *ret,
                      struct value_view *ret_view);
/* The next two functions return the errors of state_put(). The second needs a pending write. */
int pending_write_put(const struct store_key *state, const struct pending_write *write);
int pending_write_add_flag(const struct store_key *state, enum pending_flag flag);

#endif
