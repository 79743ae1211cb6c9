/* This header lists the versions of the peer protocol.
 *
 * Two nodes use the newest version that both support (hello.c). A log entry or a snapshot, however,
 * reaches every member, including members that are currently down. The features of a version are
 * therefore used only once all members support it. The cluster-wide version then increases
 * permanently. It is stored in the file `cluster`, and a node with an older release is refused with
 * an error message. Until then an upgrade can be rolled back. etcd's cluster version works in the
 * same way. */
#ifndef PLUGINS_WAL_REPLICA_CODEC_PROTOCOL_H
#define PLUGINS_WAL_REPLICA_CODEC_PROTOCOL_H

#include <stdbool.h>
#include <stdint.h>

enum protocol {
    PROTOCOL_1 = 1,
    PROTOCOL_2 = 2, /* "Upgrades" in README.md lists the features of each version. */
    PROTOCOL_3 = 3,
    PROTOCOL_4 = 4,
    PROTOCOL_5 = 5,
    PROTOCOL_6 = 6,
    /* Oldest supported version. A release also supports the protocol of the previous release. */
    PROTOCOL_OLDEST = PROTOCOL_1,
    PROTOCOL_NEWEST = PROTOCOL_6
};

#endif
