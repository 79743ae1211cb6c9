/* A node asks its peers for the addresses of the members that it cannot reach (addresses.c).
 * Thread: The cluster thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_ADDRESSES_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_ADDRESSES_H

#include "plugins/internal/cluster/membership/membership_layer.h"
#include "plugins/internal/cluster/transport/peer_message.h"

/* addresses_tick() asks one peer about each unreachable member, a few times a second. */
void addresses_tick(struct cluster *c, uint64_t now_ms);
/* These functions handle BOOTSTRAP_MSG_ASK_ADDRESS and BOOTSTRAP_MSG_ADDRESS. */
peer_handler addresses_on_question, addresses_on_answer;

#endif
