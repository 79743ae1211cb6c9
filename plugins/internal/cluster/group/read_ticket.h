/* A read ticket obtains the read index for the reads that one I/O thread has received for one group
 * (forwarding/local_reads.h). The reads stay with their thread, so the group's lock and the cluster
 * thread have no work per read.
 *
 * A ticket waits at the leader (reads.h) or at a follower (follower.h). It then returns to its
 * submit queue like any finished request, either granted or denied. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_READ_TICKET_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_READ_TICKET_H

#include "plugins/internal/wal/state/request.h"

#define READ_TICKET_KEY_BYTES_MAX (64u << 10)

struct read_ticket {
    struct request request; /* Its `order` is the number of the ticket. */
    /* True if the store has held every write that was committed before the ticket was issued. */
    bool is_granted;
    /* The reads run at now_ms or later. A write that the store lacks runs at safe_ms or later. */
    uint64_t now_ms, safe_ms;
    uint64_t n_resets; /* The value of member.n_resets when the ticket was granted. */
    /* At a follower: the keys of the reads, for the leader's eviction policy (read_report.h). */
    uint32_t key_bytes;
    char keys[];
};

static inline struct read_ticket *read_ticket_of(struct request *request)
{
    return (struct read_ticket *)request;
}

#endif
