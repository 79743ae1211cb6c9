/* Each node reports the levels (placement/level.h) of all data groups to its peers. From these
 * reports and its own levels, a node derives the share of each group that it holds
 * (wal/write/share.h). A new leader therefore knows its share at once.
 *
 *   LINK_RECONCILE  u8 RECONCILE_LEVELS | u8 version (2) | u8 pool | u32 mask of all pools |
 *                   u8 enum pool_evicts |
 *                   u8 flags | u64 max_memory | u64 max_items | u64 restore stamp | u16 n |
 *                   n x (u64 bytes | u64 items | u64 fitting_items |    see struct levels
 *                        u64 applied index | u64 bytes | u64 items |    the node's copy
 *                        u64 index | u64 term | u64 bytes)              its newest sample
 *   flags:          1 the node has a storage backend
 *
 * A report is computed at every heartbeat, and sooner if the node is filling up quickly. While it
 * stays the same, it is only repeated at the idle interval (transport/cadence.h). It includes
 * the groups that the node does not hold, so a learner counts before it receives any data. A member
 * that is unreachable or has sent no recent report does not count. Bytes after the last group are
 * ignored. A node sends one report for each of its pools (pool.h).
 *
 * The same keys take different amounts of memory on different nodes, because each has its own
 * index, policy state and spare capacity. A member can therefore exceed its level although the
 * leader does not. The leader compares the sizes of both copies after the same entry, and lowers
 * the member's level by the difference.
 *
 * The levels of the shared pool count only between nodes that have the same pools. A node that
 * lacks a pool would otherwise evict that database's keys to fit into the other node's remainder.
 * Nor does a node evict for a peer whose policy would keep the keys. It never evicts from a
 * database whose own pool has the policy none on a peer (store_keep_dbs()).
 *
 * Thread: The cluster thread, unless marked otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_LEVEL_REPORT_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_LEVEL_REPORT_H

#include "plugins/internal/cluster/membership/membership_layer.h"
#include "plugins/internal/cluster/placement/plan.h"

int level_reports_open(struct cluster *c, struct error *error);
void level_reports_close(struct cluster *c);
/* level_reports_tick() sends this node's report if it is due, and updates the shares if a report
 * has changed. It proposes evictions for the groups that this node leads and that exceed their new
 * share. It takes the groups' locks. It returns the time at which it must be called again. */
uint64_t level_reports_tick(struct cluster *c, uint64_t now_ms);
/* level_report_fit() estimates whether the peer's memory limits suffice for a copy of all keys of
 * the cluster, as a read replica needs. A voter always fits, except after a restore, when it must
 * have space for its groups. It takes the groups' locks. */
enum plan_fit level_report_fit(struct cluster *c, const struct peer *peer, bool is_reader,
                               uint64_t now_ms);
/* level_report_receive() stores a peer's report. It ignores a malformed one. */
void level_report_receive(struct cluster *c, const struct peer *peer, struct unpack *u,
                          uint64_t now_ms);

#endif
