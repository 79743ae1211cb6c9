/* A node asks its peers for the addresses of the members that it cannot reach (addresses.c).
 * Thread: The cluster thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_ADDRESSES_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_ADDRESSES_H

#include "core/base/pack.h"
#include "plugins/internal/cluster/membership/membership_layer.h"

/* addresses_tick() asks one peer about each unreachable member, a few times a second. */
void addresses_tick(struct cluster *c, uint64_t now_ms);
/* addresses_receive() handles a LINK_BOOTSTRAP message. It returns false if the message is not a
 * question or an answer about an address. */
bool addresses_receive(struct cluster *c, struct peer *from, struct unpack u);

#endif
