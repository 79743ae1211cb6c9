/* The replicated metadata is stored next to the keys. It consists of the script cache (by SHA-1),
 * the function libraries and the ACL users.
 *
 *   EVAL      [least recently used] ... [newest]   at most METADATA_EVALS_MAX; evicted first
 *   LOAD      [least recently used] ... [newest]   with EVAL, at most metadata_max_bytes()
 *   LIBRARY   library, its functions, library      as much again; never evicted
 *   USERS     one text, written and read by plugins/internal/acl; in the first Raft group only
 *
 * An in-memory store has one instance, which the plugin acl owns. With a Raft log, each Raft group
 * has its own, and its content and order depend only on that log. Snapshots contain the metadata,
 * and replicas compare it (digest.h). Commands on keys do not see it, and it does not count against
 * the memory limit. This code is independent of any scripting language. A zeroed struct metadata is
 * empty.
 *
 * Thread: the caller holds the locks of all partitions that share the instance. Running scripts
 * hold only some, so the functions marked [one-partition] take a leaf lock, and need the lock of
 * just one partition. Other threads may read the counters with LOAD_RELAXED().
 * Cost: O(1) plus one copy, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_COMMON_METADATA_H
#define PLUGINS_INTERNAL_COMMON_METADATA_H

#include <pthread.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

/* These limits affect the result of applying a Raft log entry, so all nodes must use the same
 * values. */
#define METADATA_BYTES_MAX (16u << 20)
/* This overhead is charged per item in addition to its name and body. It bounds the number of
 * items. */
#define METADATA_ITEM_BYTES 256u
#define METADATA_EVALS_MAX 500u /* Valkey uses the same limit. */
#define METADATA_NAME_MAX 65535u

#define METADATA_CHAINS 1024u

/* Scripts from EVAL and from SCRIPT LOAD share one namespace. */
enum metadata_kind {
    METADATA_EVAL,
    METADATA_LOAD,
    METADATA_LIBRARY,
    METADATA_FUNCTION,
    METADATA_KINDS
};
/* This is the kind of the item that holds the ACL users. That item is in no queue and no hash
 * chain. */
#define METADATA_USERS (METADATA_KINDS + 1)

struct metadata_item {
    struct metadata_item *chain, *older, *newer;
    struct metadata_item *library; /* For a function, the library that contains it. */
    struct loom_slice name, body;
    uint64_t hash;       /* Hash of the body. */
    uint64_t library_id; /* The atomic id in loomcache/script.h, or 0 before the first FCALL. */
    /* Atomic reference count. The metadata holds one reference, and so does each struct
     * metadata_copy and each result of metadata_hold(). */
    uint32_t refs;
    uint8_t kind;
    bool has_moved; /* For a function: true once a call had to move to another Raft group. */
    /* The item in snapshot format: u8 METADATA_TAG | u8 kind | u16 name length | name | body. */
    char section[];
};

struct metadata {
    pthread_mutex_t lock;
    uint64_t version; /* Relaxed atomic. It grows whenever an item is added or removed. */
    struct metadata_queue {
        struct metadata_item *oldest, *newest;
    } queues[METADATA_FUNCTION];
    uint64_t n[METADATA_KINDS], script_bytes, library_bytes;
    uint64_t sum; /* Sum of the hashes of all items, for the digest. */
    /* True for the instance of a store or Raft group, of which `slot` is the first slot. Its
     * changes are recorded (effects.h). */
    bool is_stored;
    uint16_t slot;
    struct metadata_item *users; /* The ACL users, or NULL. The item's name is its version. */
    uint64_t n_evicted; /* Number of scripts that this node evicted. It is not replicated. */
    /* The seed of the chains is random, so that a client cannot choose names that collide. It is 0
     * until the first item is added. No result depends on the order within the chains. */
    uint64_t seed;
    struct metadata_item *chains[METADATA_CHAINS];
};

struct store;

/* metadata_install() makes an empty instance that of the store, until Raft groups install their
 * own. The caller keeps owning it, and calls metadata_clear() when no command can run any more.
 * [init] */
void metadata_install(struct metadata *c, struct store *store);
/* metadata_find() returns the item with this name, or NULL. The pointer is valid until the metadata
 * changes. */
struct metadata_item *metadata_find(const struct metadata *c, enum metadata_kind kind,
                                    struct loom_slice name);
/* metadata_hold() is metadata_find(), but returns a reference for metadata_drop(), which accepts
 * NULL. If is_use is true, a script becomes the most recently used. *ret_version is c->version at
 * that moment. [one-partition] */
struct metadata_item *metadata_hold(struct metadata *c, enum metadata_kind kind,
                                    struct loom_slice name, bool is_use, uint64_t *ret_version);
void metadata_drop(struct metadata_item *item);
/* metadata_add() stores a copy of name and body. A script that is already cached becomes the most
 * recently used. The name of a library or function must be new, and a function belongs to the
 * library that was added last.
 * Errors: LOOM_E_LIMIT if the item cannot fit, or LOOM_E_NOMEM. Nothing has changed in either
 * case. */
int metadata_add(struct metadata *c, enum metadata_kind kind, struct loom_slice name,
                 struct loom_slice body);
/* metadata_max_bytes() returns how much a command may make an instance hold of scripts, and of
 * libraries. It is at most METADATA_BYTES_MAX and 1/32 of the process's limit, and all instances of
 * the store share an eighth of that limit. `store` is NULL for a single instance. The result can
 * differ between nodes, so the log and snapshots are applied without it. Cost: O(partitions). */
uint64_t metadata_max_bytes(const struct store *store);
/* metadata_add_script() is metadata_add() for a client's script, within metadata_max_bytes().
 * [one-partition] */
int metadata_add_script(struct metadata *c, const struct store *store, enum metadata_kind kind,
                        struct loom_slice name, struct loom_slice body);
/* metadata_trim_scripts() evicts scripts until the rest use at most max_bytes. */
void metadata_trim_scripts(struct metadata *c, uint64_t max_bytes);
/* metadata_touch() makes a script the most recently used. */
void metadata_touch(struct metadata *c, struct metadata_item *script);
/* metadata_remove() removes a script, or a library together with its functions. */
void metadata_remove(struct metadata *c, struct metadata_item *item);
/* metadata_set_users() replaces the ACL users with a copy of version and text. On LOOM_E_NOMEM
 * nothing has changed. */
int metadata_set_users(struct metadata *c, struct loom_slice version, struct loom_slice text);
void metadata_clear_scripts(struct metadata *c);
void metadata_clear_libraries(struct metadata *c);
/* metadata_clear() restores the initial state, as if no Raft log entry had been applied. */
void metadata_clear(struct metadata *c);

/* metadata_next_function() returns the function that follows item, which is a library or one of its
 * functions. It returns NULL if the library has no more functions. */
static inline struct metadata_item *metadata_next_function(const struct metadata_item *item)
{
    return item->newer != NULL && item->newer->kind == METADATA_FUNCTION ? item->newer : NULL;
}
/* metadata_library_bytes() returns the charged size of a library including its functions. */
uint64_t metadata_library_bytes(const struct metadata_item *library);
/* metadata_move_libraries() moves all libraries from one instance to another. The caller ensures
 * that their names are new in `to` and that they fit. */
void metadata_move_libraries(struct metadata *to, struct metadata *from);
/* metadata_digest() returns a hash of the content. It is 0 in the initial state. */
uint64_t metadata_digest(const struct metadata *c);

/* ---- for snapshots: a section for each item, in the order of the queues ---------------------- */

#define METADATA_TAG 'C'

/* metadata_section() returns the section of an item, which is borrowed from the item. */
struct loom_slice metadata_section(const struct metadata_item *item);

/* A copy holds references to all items, for writing a snapshot. A zeroed copy is empty. Any one
 * thread may read it and drop it. */
struct metadata_copy {
    struct metadata_item **items;
    size_t n_items;
};
/* metadata_copy() fills *ret in O(items). It returns 0 or LOOM_E_NOMEM. */
int metadata_copy(const struct metadata *c, struct metadata_copy *ret);
/* metadata_copy_section() returns snapshot section i, which is borrowed from the copy. */
struct loom_slice metadata_copy_section(const struct metadata_copy *copy, size_t i);
void metadata_copy_drop(struct metadata_copy *copy);
/* metadata_apply() adds or removes the item that a section describes. It returns 0, LOOM_E_CORRUPT
 * or LOOM_E_NOMEM. [one-partition] for a script. */
int metadata_apply(struct metadata *c, struct loom_slice section, bool adds);
/* metadata_load_section() adds the next section of a snapshot. It returns 0, LOOM_E_CORRUPT or
 * LOOM_E_NOMEM. */
int metadata_load_section(struct metadata *c, struct loom_slice section, struct error *error);

#endif
