/* This header lists the versions of the peer protocol.
 *
 * Two nodes use the newest version that both support (hello.c). A log entry or a snapshot, however,
 * reaches every member, including members that are currently down. The features of a version are
 * therefore used only once all members support it. The cluster-wide version then increases
 * permanently. It is stored in the file `cluster`, and a node with an older release is refused with
 * an error message. Until then an upgrade can be rolled back. etcd's cluster version works in the
 * same way.
 *
 * To add a version, raise PROTOCOL_NEWEST and EPOCH_OWN (core/command/epoch.h), and check
 * protocol_is_active() before sending a new kind of message or record. Replicas do not run built-in
 * commands, so a new command needs only its epoch, which keeps it from being forwarded to a leader
 * that lacks it. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_PROTOCOL_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_PROTOCOL_H

#include <stdint.h>
#include <stdlib.h>

#include "core/command/epoch.h"

enum protocol {
    PROTOCOL_1_0 = 10, /* The version of LoomCache 1.0. Lower numbers are reserved. */
    /* Oldest supported version. A release also supports the protocol of the previous release. */
    PROTOCOL_OLDEST = PROTOCOL_1_0,
    PROTOCOL_NEWEST = PROTOCOL_1_0
};

/* PROTOCOL_EPOCH() is the epoch of LoomCache's own commands in a version of the protocol. */
#define PROTOCOL_EPOCH(version) ((uint8_t)((version) - PROTOCOL_1_0 + 1))
static_assert(PROTOCOL_EPOCH(PROTOCOL_NEWEST) == EPOCH_OWN, "raise both numbers together");

/* protocol_newest() returns the newest version that this node offers. In a build with tests, the
 * variable LOOM_NEXT_PROTOCOL adds a version without features, so that the node can act as the next
 * release in a rolling upgrade. Any thread may call it. */
static inline uint16_t protocol_newest(void)
{
#ifdef LOOM_PAUSE_POINTS
    if (getenv("LOOM_NEXT_PROTOCOL") != NULL) return PROTOCOL_NEWEST + 1;
#endif
    return PROTOCOL_NEWEST;
}

#endif
