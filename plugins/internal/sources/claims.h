/* The leader of a key keeps two things about it in its memory only. Losing either costs a retry.
 *
 * A claim is the right of one node to load the key. It is a lease as in Nishtala et al., "Scaling
 * Memcache at Facebook" (NSDI 2013). Any write or invalidation of the key cancels it. A change of
 * the leader does so too, because this node may not have seen such a write.
 *
 * The contenders are the nodes whose write-through has had to wait, in their order of arrival.
 * Without them, the clients of the leader would always be the first to find the key free.
 *
 * Thread: the caller holds the lock of the key's partition. Cost: O(1). */
#ifndef PLUGINS_INTERNAL_SOURCES_CLAIMS_H
#define PLUGINS_INTERNAL_SOURCES_CLAIMS_H

#include "plugins/internal/sources/sources.h"

/* partition_role() returns a number that changes whenever this node begins or ceases to lead the
 * partition. It needs no lock. */
uint64_t partition_role(const struct partition *p);

/* claim_grant() sets *ret_token to the token of a new claim. A requester that asks again gets a new
 * token. Errors: LOOM_E_BUSY if another requester has the claim, LOOM_E_NOMEM. */
int claim_grant(const struct source *source, const struct store_key *key, uint64_t requester,
                uint64_t *ret_token);
/* claim_end() ends the claim with this token. It returns the partition's time at which the claim
 * was granted, or 0 if it is no longer valid. */
uint64_t claim_end(const struct source *source, const struct store_key *key, uint64_t token);
void claim_cancel(const struct store_key *key);
/* claims_cancel_all() cancels the claims of a physical database, or of all if db is negative. */
void claims_cancel_all(const struct partition *p, int db);

/* contender_admit() returns true if the node may write the key now. Otherwise it notes the node.
 * is_busy is true if another write of the key is in flight. */
bool contender_admit(const struct store_key *key, uint64_t node, bool is_busy);

/* claims_free() frees the memory of all partitions at shutdown. */
void claims_free(void);

#endif
