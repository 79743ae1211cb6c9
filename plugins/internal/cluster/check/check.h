/* The consistency check verifies, in a running cluster, that the members of each data group hold
 * the same data. It compares a checksum of every applied entry. It also runs periodic scrubs, which
 * compare a digest of all data. wal/REPLICATION.md describes the design. A group on one node has
 * these state transitions:
 *
 *   CONSISTENT  -> QUARANTINED  a majority of the voters agrees on another checksum or digest
 *   CONSISTENT  -> DISPUTED     members differ, and no majority agrees
 *   DISPUTED    -> CONSISTENT   a late vote or a later scrub puts this member in a majority
 *   DISPUTED    -> QUARANTINED  a late vote or a later scrub puts it outside the majority
 *   any state   -> QUARANTINED  the member's keys do not fit into its process
 *   QUARANTINED -> CONSISTENT   another member's snapshot has durably replaced the data
 *   QUARANTINED -> CONSISTENT   no member had all keys, and this one has logged its evictions
 *
 * A quarantined member keeps its Raft log and its vote, but no later command reads its data. */
#ifndef PLUGINS_INTERNAL_CLUSTER_CHECK_CHECK_H
#define PLUGINS_INTERNAL_CLUSTER_CHECK_CHECK_H

#include "plugins/common/pack.h"
#include "plugins/internal/cluster/base/cluster_settings.h"
#include "plugins/internal/wal/wal_node.h"

/* Number of evidence lines that are kept. Older lines are dropped. */
#define CHECK_EVIDENCE_MAX 32u
#define CHECK_EVIDENCE_BYTES 480u

enum check_state { CHECK_CONSISTENT, CHECK_DISPUTED, CHECK_QUARANTINED };

/* ---- for core/server (any thread) ------------------------------------------------------------ */

struct check_view {
    uint8_t states[WAL_NODE_IDS_MAX]; /* An enum check_state for each group. */
    bool awaits_keys[WAL_NODE_IDS_MAX];
    /* Numbers of groups that are currently quarantined and disputed. */
    uint32_t n_quarantined, n_disputed;
    /* The following counters are totals since startup. */
    /* Number of comparisons of an entry's checksum with that of another voter. */
    uint64_t n_compared;
    uint64_t n_scrubs;      /* Number of group scrubs in which a majority had this node's digest. */
    uint64_t n_divergences; /* Number of times that a group became quarantined or disputed. */
    uint64_t n_reinstalls;
};
void check_view(struct cluster *c, struct check_view *ret);
/* check_evidence() copies line i of the recorded findings, where line 0 is the oldest. It returns
 * false if that line does not exist. */
bool check_evidence(struct cluster *c, uint32_t i, char ret[CHECK_EVIDENCE_BYTES]);
/* check_request_scrub() requests an immediate scrub, at full speed, of every group on this node. */
void check_request_scrub(struct cluster *c);
/* check_request_reinstall() applies an operator's decision that node `source` has the correct copy
 * of a group. This node installs that copy. If source is this node, the group becomes consistent
 * again. If only_check is true, nothing changes. The function fails with LOOM_E_INVALID or
 * LOOM_E_STATE. */
int check_request_reinstall(struct cluster *c, uint32_t group, uint64_t source, bool only_check,
                            struct error *error);

/* ---- for the rest of the plugin -------------------------------------------------------------- */

struct group;
struct peer;

/* checks_open() allocates the checks and loads their saved state from the data directory. */
int checks_open(struct cluster *c, struct error *error);
void checks_close(struct cluster *c);
/* checks_poll() does the checks that are due and returns the time at which it must be called again.
 * This function and the next two run on the cluster thread. */
uint64_t checks_poll(struct cluster *c, uint64_t now_ms);
/* check_report() builds the checksum report that is appended to the gossip for a peer. The result
 * is valid until the next call. check_report_receive() processes a peer's report and keeps no
 * reference to u. If it returns LOOM_E_INVALID, the caller must close the link. */
struct loom_slice check_report(struct cluster *c, const struct peer *peer, uint64_t now_ms);
int check_report_receive(struct cluster *c, const struct peer *peer, struct unpack *u,
                         struct error *error);

/* check_is_quarantined() returns true if this node's copy of the group must not be read. Any thread
 * may call it. */
bool check_is_quarantined(const struct group *group);
/* check_is_consistent() returns false if this replica, or that of another voter, is disputed or
 * quarantined. The caller holds the group's lock. */
bool check_is_consistent(const struct group *group);

/* The caller of the following functions holds the group's lock. The membership group always counts
 * as consistent. */
/* check_applied() is called after each log entry is applied. The entry's checksum is `mismatches`
 * (plugins/internal/wal/records/redo.h), which is 0 on the leader and on every member that agrees
 * with it. */
void check_applied(struct group *group, uint64_t index, uint32_t mismatches);
/* These functions do JOB_SCRUB, JOB_SEARCH and JOB_MISSING (group/member.h). The caller is the
 * group's worker. They release the lock meanwhile, as check_applied() does for the barrier that
 * begins a scrub. */
void check_scrub_step(struct group *group);
void check_search_step(struct group *group);
void check_missing_step(struct group *group);
/* check_awaits_snapshot() returns true while a quarantined member waits for a replacement snapshot.
 * No entry is applied meanwhile, so that the snapshot cannot be older than the local data. */
bool check_awaits_snapshot(const struct group *group);
/* check_may_send_snapshot() returns false if this node's data may be wrong. Copying such data to
 * another member could give it a majority. */
bool check_may_send_snapshot(const struct group *group, const struct peer *to);
/* check_may_lead() returns false if member id has reported that it is quarantined. */
bool check_may_lead(const struct group *group, uint64_t id);
/* check_has_backlog() returns true unless voter id has reported that it applies the committed
 * entries within a heartbeat. A new leader serves nothing until it has applied them. */
bool check_has_backlog(const struct group *group, uint64_t id);
/* check_lacks_data() returns true if voter id is quarantined, or has not yet applied the entries
 * from before it became a voter. A voter that is down is judged by its last report. */
bool check_lacks_data(const struct group *group, uint64_t id);
/* check_split() is called when a group has been halved, with the locks of both halves held. The
 * child takes over its part of a running scrub. If it has the parent's keys, it also inherits a
 * quarantine or dispute. */
void check_split(struct group *parent, struct group *child, bool has_keys);
/* check_await_keys() quarantines a group that starts with group->lacks_keys. The disk has an intact
 * copy, so this quarantine is not saved. check_awaits_keys() returns true until the group has saved
 * its new keys. Any thread may call that function. */
void check_await_keys(struct group *group);
bool check_awaits_keys(const struct group *group);
/* check_drops_keys() is for a worker that has no memory for the next entry. It returns true if this
 * node will drop its keys and await a snapshot, so that the worker should try again. */
bool check_drops_keys(struct group *group);
/* check_replaced() is called after the group's data has been replaced by a snapshot or dropped. */
void check_replaced(struct group *group);

#endif
