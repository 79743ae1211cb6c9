/* protocol.h - the version of the peer protocol that the whole cluster speaks.
 *
 * Two nodes speak the newest version that both know (hello.c).  But a log entry or a snapshot
 * reaches every member, also one that is down now, so what is new in a version is used only once
 * all members know it.  Then the cluster's version rises, for good: it stands in the file
 * `cluster`, and a node of an older release is turned away with a sentence.  Until then an upgrade
 * can be rolled back.  (As etcd's cluster version.)
 */
#ifndef PLUGINS_WAL_REPLICA_CODEC_PROTOCOL_H
#define PLUGINS_WAL_REPLICA_CODEC_PROTOCOL_H

#include <stdbool.h>
#include <stdint.h>

enum protocol {
    PROTOCOL_1 = 1,
    PROTOCOL_2 = 2, /* what each adds: README.md, "Upgrades" */
    PROTOCOL_3 = 3,
    PROTOCOL_4 = 4,
    PROTOCOL_5 = 5,
    PROTOCOL_OLDEST = PROTOCOL_1, /* a release speaks that of the one before as well */
    PROTOCOL_NEWEST = PROTOCOL_5
};

#endif
