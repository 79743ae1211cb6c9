/* An item is a value of memcached: data with client flags, a CAS number and the state of a lease.
 * It is stored as a packed value. Numbers are little-endian:
 *
 *   1 byte            Bits 0 and 1 are enum mc_item_state. Bits 2 and 3 select the size of the
 *                     flags, and bit 4 that of the CAS number. The other bits are 0.
 *   7 or 8 bytes      The CAS number. Generated numbers have 7 bytes until the year 2109.
 *   0, 1, 2 or 4      The flags.
 *   The remainder     The data.
 *
 * Thread: the functions run inside a command, and concern its key 0.
 * Errors: a function that returns int has written the error reply if the result is negative. */
#ifndef PLUGINS_COMMAND_MEMCACHED_ITEM_H
#define PLUGINS_COMMAND_MEMCACHED_ITEM_H

#include <loomcache/args.h>

enum mc_item_state {
    MC_ITEM_STALE = 1, /* The data have been invalidated, but may still be served. */
    MC_ITEM_LEASED = 2 /* A client has won the right to refill the item. */
};

#define MC_ITEM_EXPIRED_MS 1u /* The expiry time that a negative TTL stands for. */

struct mc_item {
    struct loom_slice data; /* Borrowed until the next write. data.data is NULL if there is none. */
    uint64_t cas;           /* For a string, mc_item_cas() computes it on demand. */
    uint64_t expires_ms;    /* 0 if the item does not expire. */
    uint32_t flags;
    uint8_t state;  /* Bits of enum mc_item_state. */
    bool is_string; /* The key holds a Redis string, which has neither flags nor a state. */
};

extern const struct loom_type mc_item_type;

/* mc_item_load() reads the key's item or string. The lookup counts as `mode`.
 * Errors: -WRONGTYPE for any other type, and the errors of loom_value_get(). */
int mc_item_load(struct loom_call *c, enum loom_lookup mode, struct mc_item *ret);

/* mc_item_save() replaces the key's value with the item, whose data are followed by `suffix`, and
 * publishes the keyspace event. With MC_ITEM_EXPIRED_MS, it deletes the key instead.
 * Errors: those of loom_value_set(). The key is then unchanged. */
int mc_item_save(struct loom_call *c, const struct mc_item *item, struct loom_slice suffix);

/* mc_item_cas() returns the item's CAS number. That of a string is a hash of its bytes, which is
 * never 0, never a generated number, and below 2^63. Cost: linear in the length of a string. */
uint64_t mc_item_cas(const struct mc_item *item);

/* mc_item_age_s() returns the seconds since the item got its CAS number, or 0 if the number does
 * not come from the clock. */
uint64_t mc_item_age_s(const struct loom_call *c, const struct mc_item *item);

/* mc_item_next_cas() generates a CAS number that this process has never given out. old_cas is the
 * number that it replaces, or 0 if that is unknown. The README has the guarantees. */
uint64_t mc_item_next_cas(struct loom_call *c, uint64_t old_cas);

#endif
