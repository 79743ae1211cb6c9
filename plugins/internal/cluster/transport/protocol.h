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

#include <stdbool.h>
#include <stdint.h>

enum protocol {
    PROTOCOL_7 = 7, /* Versions 1 to 6 replicated commands instead of their effects. */
    /* Version 8 adds tagged fields (fields.h) and the second format of the membership table. */
    PROTOCOL_8,
    /* Oldest supported version. A release also supports the protocol of the previous release. */
    PROTOCOL_OLDEST = PROTOCOL_7,
    PROTOCOL_NEWEST = PROTOCOL_8
};

#endif
