/* A miniature is a small cache of ghost entries that runs one instance of a real eviction policy.
 * It is the policy's host, and follows the rules of loomcache/eviction.h.
 *
 * A policy that returns an invalid victim is stopped. Its miniature is then empty, ignores all
 * calls and has `instance` set to NULL.
 *
 * Thread: one at a time. */
#ifndef PLUGINS_INTERNAL_ADVISOR_MINIATURE_H
#define PLUGINS_INTERNAL_ADVISOR_MINIATURE_H

#include "core/store/store.h"
#include "plugins/internal/advisor/ghost_table.h"

/* This struct is what the miniatures of one simulation have in common. */
struct miniature_shared {
    struct ghost_table table;
    uint64_t now_ms;
    double rate;     /* The share of all keys that the miniatures see. */
    bool may_refuse; /* True if a policy may refuse a new key, as on a node without a WAL. */
    uint64_t random;
};

struct miniature {
    struct miniature_shared *shared;
    uint32_t index; /* The index in ghost_key.entries. */
    struct plugin_instance *instance;
    const struct loom_eviction_ops *ops;
    bool only_expiring;
    /* True until the first eviction since the miniature was opened or its limits were raised. */
    bool is_filling;
    uint32_t clock;
    uint32_t *tracked, tracked_capacity; /* The entries that the policy manages. */
    uint64_t n_tracked, n_entries;
    uint64_t written_bytes; /* See struct loom_eviction_env. */
    uint64_t used_bytes;    /* The entries, their share of an index, and policy_bytes. */
    int64_t policy_bytes;   /* The memory that the policy has allocated. */
    struct loom_eviction_env env;
};

/* miniature_set_policy() starts a policy in a miniature whose `shared` and `index` are set, and
 * moves any entries to it in their order of eviction. On failure the miniature is stopped. The
 * miniature must not move afterwards. */
int miniature_set_policy(struct miniature *m, const struct store_policy *policy,
                         struct error *error);
/* miniature_stop() frees the policy and all entries. */
void miniature_stop(struct miniature *m);
/* miniature_set_limits() evicts as needed. A limit of 0 means none. */
void miniature_set_limits(struct miniature *m, uint64_t max_bytes, uint64_t max_items);

/* The caller holds a reference to the key in the next three functions, which may evict it.
 * miniature_insert() does nothing if there is no space for the key. */
void miniature_insert(struct miniature *m, struct ghost_key *key, const struct advisor_event *event,
                      uint64_t expires_ms);
void miniature_set_size(struct miniature *m, struct ghost_entry *entry, uint32_t charged_bytes);
void miniature_set_expiry(struct miniature *m, struct ghost_entry *entry, uint64_t expires_ms);

void miniature_touch(struct miniature *m, struct ghost_entry *entry);
/* miniature_miss() reports a miss to the policy. `inserted` is NULL unless the miss is late. */
void miniature_miss(struct miniature *m, uint64_t hash, struct ghost_entry *inserted);
void miniature_remove(struct miniature *m, struct ghost_entry *entry, enum loom_removal why);

#endif
