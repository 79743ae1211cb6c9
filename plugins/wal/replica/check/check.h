/* check.h - a running cluster checks that the members of each data group hold the same.  How it
 * works: README.md, "A cluster checks itself".  The states of one group on one node:
 *
 *   SOUND        -> QUARANTINED  a majority of voters agrees on another checksum or digest
 *   SOUND        -> DISPUTED     members differ, and no majority agrees
 *   DISPUTED     -> SOUND        a late vote, or a later scrub, puts this member in a majority
 *   DISPUTED     -> QUARANTINED  or outside of one
 *   QUARANTINED  -> SOUND        another member's snapshot has replaced the data, durably
 *
 * A quarantined member keeps its log and its vote; no command that comes later sees its data.
 */
#ifndef PLUGINS_WAL_REPLICA_CHECK_CHECK_H
#define PLUGINS_WAL_REPLICA_CHECK_CHECK_H

#include "core/base/pack.h"
#include "plugins/wal/replica/cluster.h"

#define CHECK_EVIDENCE_MAX 32u /* the newest lines are kept */
#define CHECK_EVIDENCE_BYTES 480u

enum check_state { CHECK_SOUND, CHECK_DISPUTED, CHECK_QUARANTINED };

/* ---- for core/server: [any-thread] ----------------------------------------------------------- */

struct check_view {
    uint8_t states[REPLICA_GROUPS_MAX]; /* enum check_state */
    uint32_t n_quarantined, n_disputed; /* groups, now */
    /* Since the start: */
    uint64_t n_compared;    /* checksums of entries, with each other voter's */
    uint64_t n_scrubs;      /* of a group, in which a majority had the digest of this node */
    uint64_t n_divergences; /* quarantines and disputes */
    uint64_t n_reinstalls;
};
void check_view(struct cluster *c, struct check_view *ret);
/* check_evidence - a copy of line i, the oldest first.  false: there are fewer. */
bool check_evidence(struct cluster *c, uint32_t i, char ret[CHECK_EVIDENCE_BYTES]);
/* check_ask_scrub - every group of this node is to be scrubbed now, at full speed. */
void check_ask_scrub(struct cluster *c);
/* check_ask_reinstall - an operator says whose copy of a group is right: this node takes it, or,
 * where that is its own, is sound again.  LOOM_E_INVALID, LOOM_E_STATE with a sentence. */
int check_ask_reinstall(struct cluster *c, uint32_t group, uint64_t source, struct error *error);

/* ---- for this room --------------------------------------------------------------------------- */

struct group;
struct peer;

int checks_open(struct cluster *c, struct error *error); /* reads the folder */
void checks_close(struct cluster *c);
/* checks_turn - returns when to come again.  The cluster's thread, as the next two. */
uint64_t checks_turn(struct cluster *c, uint64_t now_ms);
/* check_report - what is appended to the gossip for a peer; borrowed until the next call.
 * check_report_heard - keeps nothing of u.  LOOM_E_INVALID: close the link. */
struct slice check_report(struct cluster *c, const struct peer *peer, uint64_t now_ms);
int check_report_heard(struct cluster *c, const struct peer *peer, struct unpack *u,
                       struct error *error);

/* check_is_quarantined - nothing may be read from this node's copy.  [any-thread] */
bool check_is_quarantined(const struct group *group);

/* With the group's lock held; the metadata group is always sound. */
/* check_applying, check_applied - before and after each entry of the log. */
void check_applying(struct group *group);
void check_applied(struct group *group, uint64_t index);
/* check_awaits_snapshot - no entry is applied meanwhile, so that the snapshot is not older. */
bool check_awaits_snapshot(const struct group *group);
/* check_may_send_snapshot - false: the data may be wrong, and must not win by being copied. */
bool check_may_send_snapshot(const struct group *group, const struct peer *to);
/* check_may_lead - false: that member says that it is quarantined. */
bool check_may_lead(const struct group *group, uint64_t id);
/* check_replaced - the data have been replaced by a snapshot, or dropped. */
void check_replaced(struct group *group);

#endif
