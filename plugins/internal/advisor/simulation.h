/* A simulation passes the same events to several miniatures, and counts their misses. It implements
 * miniature simulation (Waldspurger, Saemundsson, Ahmad, Park, USENIX ATC 2017): a cache that sees
 * a share of the keys and has that share of the memory misses about as often as the whole cache.
 *
 * The events come from a real cache, whose client writes a key after a miss. The simulation assumes
 * that the client would do the same for a miniature:
 *
 *   real cache   miniature   action
 *   hit          miss        Insert the key at once, with its real size and its last TTL.
 *   miss         miss        Wait for the client's write.
 *   miss         hit         Ignore the client's write, which would not have happened.
 *
 * A miniature that has not evicted yet would contain every key that the real cache had before the
 * simulation began. The first real hit on such a key therefore counts as a hit. That is
 * a guess, so the caller must not trust counts that include many such hits.
 *
 * Thread: one at a time. */
#ifndef PLUGINS_INTERNAL_ADVISOR_SIMULATION_H
#define PLUGINS_INTERNAL_ADVISOR_SIMULATION_H

#include "plugins/internal/advisor/miniature.h"

/* The counts of sampled reads. The caller may reset them at any time. */
struct simulation_counts {
    uint64_t n_reads, n_real_misses;
    /* The real hits and the writes of keys that no miniature contained. */
    uint64_t n_unknown_hits, n_new_keys;
    uint64_t n_misses[MINIATURES_MAX];
};

struct simulation {
    struct miniature_shared shared;
    uint64_t hash_below;
    uint64_t swept_ms;
    uint32_t cleared_db; /* 1 + the database that the previous event has emptied, or 0. */
    uint32_t n_miniatures;
    double scales[MINIATURES_MAX];
    struct miniature miniatures[MINIATURES_MAX];
    struct simulation_counts counts;
};

/* simulation_new() returns NULL if memory is exhausted. may_refuse is described in miniature.h. */
struct simulation *simulation_new(bool may_refuse);
void simulation_free(struct simulation *s);

/* simulation_set_policy() starts or replaces the policy of miniature i, which has `scale` times the
 * limits. It is followed by simulation_resize(). Numbers are assigned in ascending order. */
int simulation_set_policy(struct simulation *s, uint32_t i, double scale,
                          const struct store_policy *policy, struct error *error);

/* simulation_resize() selects the keys whose hash is below hash_below, which are the share `rate`
 * of all keys, and drops the others. The limits are those of the real cache, or 0 for none. */
void simulation_resize(struct simulation *s, uint64_t hash_below, double rate, double max_bytes,
                       double max_items);

/* simulation_apply() ignores an event whose key is not selected. If shared.table.is_crowded is set
 * afterwards, the caller should clear it and select fewer keys. */
void simulation_apply(struct simulation *s, const struct advisor_event *event);

/* simulation_set_persistent() replaces all keys without a TTL by the keys of n writes. */
void simulation_set_persistent(struct simulation *s, const struct advisor_event *writes,
                               uint32_t n);

/* simulation_check_memory() stops the largest policy if all together exceed their 3 MiB. It
 * returns the memory of the whole simulation. */
uint64_t simulation_check_memory(struct simulation *s);

#endif
