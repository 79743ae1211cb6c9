/* A member of a group runs the reads of its own clients on their I/O threads, without the worker.
 *
 *   reads wait in their submit queue -> one ticket for all of them (group/read_ticket.h)
 *     -> the read index is confirmed and applied -> each read locks its keys, is checked, and runs
 *
 * A read that fails a check, or whose ticket is denied, is routed to the leader's worker instead.
 *
 * A read is linearizable if it sees a committed prefix of the log that contains every write that
 * was committed before the read arrived. The grant shows that the store has reached such a prefix.
 * The following checks, with the read's partitions locked, show that its keys are still in one.
 * They do not depend on the node's role, so the leader may change after the grant.
 *
 * - No key has a hazard. An uncommitted change keeps its hazard until it is committed or undone.
 *   Applied entries are committed. An entry with a command on several keys is applied with all
 *   partitions locked, and any other entry in the order of its commands (wal/records/redo.c).
 * - The data have not been reset, by a snapshot or because this node has left the group. The member
 *   is not quarantined.
 * - The group has the depth for which the read was routed. The read index of a parent says nothing
 *   about the writes of its child.
 * - No key expires between the ticket's safe time and the time of the read. A write that the store
 *   lacks may have renewed such a key. It cannot renew a key that expired earlier.
 *
 * The commands of one connection for one group must also run in order. A read therefore stays only
 * if no earlier request of its client is routed. Whenever a request is routed, the waiting reads of
 * its client are routed too, in their order. One thread makes both decisions.
 *
 * A read waits only briefly for a partition, so a slow command does not stop the threads of other
 * clients.
 *
 * Thread: the submit queue's thread, with no lock held. Cost: one hold of the group's lock for each
 * ticket. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_LOCAL_READS_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_LOCAL_READS_H

#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/cluster/group/member.h"

/* Both functions return the requests that the caller must route, in order. local_reads_keep() takes
 * a batch for the group, and issues tickets for the reads that stay. local_reads_run() takes a
 * ticket that has returned, finishes the reads that it covers, and frees it. */
struct request *local_reads_keep(struct submit_queue *queue, struct group *group,
                                 struct request *requests);
struct request *local_reads_run(struct submit_queue *queue, struct group *group,
                                struct read_ticket *ticket);

#endif
