/* This header is shared by the files of the consistency check.
 *
 *   check.c             opening, periodic work, checksums of entries
 *   check_voters.c      the checksums received from each voter
 *   check_report.c      the wire format of the reports between members
 *   check_scrub.c       starting and pacing scrubs
 *   check_vote.c        majority votes on checksums and digests
 *   check_quarantine.c  the handling of a member that differs
 *   check_memory.c      the handling of a member whose keys do not fit
 *   check_missing.c     the handling of a group in which every voter lacks keys
 *   check_evidence.c    the findings, and the file that stores them
 *
 * Locks: The group's lock protects a struct check. The caller of any function that takes a struct
 * check holds that lock. */
#ifndef PLUGINS_INTERNAL_CLUSTER_CHECK_CHECK_PRIVATE_H
#define PLUGINS_INTERNAL_CLUSTER_CHECK_CHECK_PRIVATE_H

#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/check/digest.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/wal/snapshot/retry.h"

/* check_sums holds one member's checksums of its newest entries, and its newest digest. */
struct check_sums {
    uint64_t first, end;  /* The ring has the checksums of the indexes [first, end). */
    uint32_t *ring;       /* Ring of checks->ring_entries checksums, addressed by log index. */
    uint64_t scrub_index; /* Log index at which the digest was taken, or 0 without a digest. */
    struct digest_range *ranges; /* The digest, as checks->n_ranges ranges of slots. */
};

/* A check_voter is this node's record of another voter of the group. */
struct check_voter {
    uint64_t id;
    struct check_sums sums;
    enum check_state state;
    bool scrubbing, asks_scrub;
    bool forced;             /* True if an operator has instructed the voter to install our copy. */
    bool is_unfit;           /* The voter's value of check.is_unfit. */
    bool is_unsaved_evictor; /* See missing_is_unsaved_evictor(). */
    bool keeps_up;           /* The voter's value of check.keeps_up. */
    bool exceeds_limit;      /* The voter's value of checks.exceeds_limit. */
    uint64_t first_commit;   /* This node's commit index when it created the record. */
    uint64_t confirmed_index;      /* The voter's value of check.confirmed_index. */
    uint64_t applied, reported_ms; /* Its applied index, and the time of its last report. */
    /* The voter's checksums before this index have been compared with ours. */
    uint64_t compared_end;
    /* End of the checksums that we have sent, and the number of the connection that carried
     * them. */
    uint64_t sent_end, sent_connection_id;
    /* Index and send time of the last digest that we sent. */
    uint64_t sent_scrub_index, sent_scrub_ms;
};

/* A checksum_vote collects the checksums or digests that the voters have at one index. */
struct checksum_vote {
    uint64_t index;    /* Log index of the vote, or 0 if no vote is open. */
    uint64_t since_ms; /* Time at which a difference was first seen, or 0. */
    uint32_t n;
    struct voter_checksum {
        uint64_t id, value;
    } votes[RAFT_MEMBERS_MAX]; /* The first vote is this node's vote. */
};

struct check {
    struct checks *all;
    struct group *group;
    enum check_state state; /* Other threads read the state with a relaxed atomic load. */
    /* Index at which the difference was seen, unless the state is CHECK_CONSISTENT. */
    uint64_t differs_index;
    struct check_sums sums;
    /* The other voters, indexed like cluster->transport->peers. */
    struct check_voter *voters[CLUSTER_NODES_MAX];
    struct checksum_vote entry_vote, scrub_vote;
    uint64_t confirmed_index; /* Index of the newest scrub in which a majority had our digest. */
    struct scrub {
        uint64_t index; /* Log index of the scrub in progress, or 0. */
        /* Time of the scrub's next step, or 0 if none is scheduled (atomic). */
        uint64_t step_ms;
        /* Start time of the last scrub, or of this node if it has not scrubbed yet. */
        uint64_t began_ms;
        uint64_t end_ms, work_left;
        bool asked; /* True if this member requests an immediate scrub. */
        /* True if the scrub in progress covers data that has since been quarantined or replaced. */
        bool obsolete;
        struct retry retry; /* Backoff after I/O errors. It is zero if the last scrub had none. */
    } scrub;
    struct partition *searched; /* Partition being searched for the key that differs, or NULL. */
    struct digest_search search;
    /* While quarantined: id of the node from which a snapshot is expected, or 0 if none is chosen
     * yet. */
    uint64_t source;
    bool forced;                  /* True if an operator chose the source. */
    bool awaits_keys;             /* Relaxed atomic. See check_await_keys(). */
    enum check_state saved_state; /* While awaits_keys: the state of the copy on the disk. */
    bool keeps_up;          /* True if all that was committed at the last check has been applied. */
    uint64_t polled_commit; /* The commit index at the last check. */
    /* check_missing.c maintains the remaining members. */
    bool is_orphaned; /* True if this voter lacks keys, and no other can provide them. */
    bool is_unfit;    /* True if this copy can become neither current nor the valid one. */
    uint64_t moved_index, moved_ms; /* The applied index, and when it was last not stuck. */
    uint64_t leaderless_ms;         /* The last time at which the group had no leader. */
    /* The term in which this node is the evictor, and its position in the list of missing keys. */
    uint64_t missing_term, missing_offset;
};

/* check_first_range() returns the first range of a group's digest. The digest always has the width
 * of the group's first ancestor, and is zero outside the group's own slots. */
static inline uint32_t check_first_range(const struct group *group)
{
    const struct group_map *map = &group->wal_node->map;

    return group_map_id_at(map, group->first_partition, 0) * (DIGEST_RANGES / map->n_initial);
}

struct checks {
    struct cluster *c;
    /* Number of checksums and of digest ranges for each group. */
    uint32_t ring_entries, n_ranges;
    uint64_t next_check_ms;   /* Time at which the groups are checked next. */
    struct group_set foreign; /* The groups of which this node was no member at the last check. */
    uint32_t next_group;      /* Group that gets the next scrub step. */
    /* These are for check_missing.c, on the cluster thread. */
    bool is_unfit; /* True once this node has proved unable to be the evictor of some group. */
    uint64_t settled_ms;                /* The time from which it may become an evictor. */
    bool may_drop_keys, must_drop_keys; /* These relaxed atomics are for check_memory.c. */
    bool exceeds_limit; /* True if this node may have to give up its keys (cluster thread). */
    char *report;
    /* Atomic counters. See struct check_view. */
    uint64_t n_compared, n_scrubs, n_divergences, n_reinstalls;
    pthread_mutex_t lock; /* Leaf lock that protects the evidence. */
    char evidence[CHECK_EVIDENCE_MAX][CHECK_EVIDENCE_BYTES];
    uint32_t n_evidence;
    bool unsaved;     /* True if the file `divergence` is out of date (atomic). */
    uint64_t save_ms; /* Earliest time at which to retry after a failed save. */
    struct check groups[];
};

/* ---- check_voters.c -------------------------------------------------------------------------- */

/* check_sums_open() allocates the arrays. It returns false if memory is exhausted. */
bool check_sums_open(const struct checks *all, struct check_sums *sums);
void check_sums_close(struct check_sums *sums);
void check_voter_drop(struct check_voter **at);

static inline uint32_t check_sum_at(const struct checks *all, const struct check_sums *sums,
                                    uint64_t index)
{
    return sums->ring[index & (all->ring_entries - 1)];
}
/* check_sum_add() records the checksum of an entry. If index is not consecutive, it discards all
 * older checksums. */
void check_sum_add(const struct checks *all, struct check_sums *sums, uint64_t index, uint32_t sum);
/* check_voter_of() finds or creates the record of voter id. A voter also has a record of each
 * read replica. It returns NULL for other nodes, or if memory is exhausted. */
struct check_voter *check_voter_of(struct check *check, uint64_t id);
/* check_voters() lists the other voters that are not quarantined and returns their number. If
 * reachable is true, it lists only reachable voters. */
uint32_t check_voters(struct check *check, bool reachable,
                      struct check_voter *ret[RAFT_MEMBERS_MAX]);
/* check_is_behind() returns true if another voter has applied more entries than this member. */
bool check_is_behind(struct check *check);
static inline uint32_t check_majority(const struct check *check)
{
    return member_majority(check->group->member);
}
/* check_takes_part() returns true if this node is a voter of the group, or its read replica. */
static inline bool check_takes_part(const struct check *check)
{
    const struct voters *voters = &check->group->member->voters;

    return voters->self || (voters->belongs && check->all->c->settings.labels.is_reader);
}

/* ---- check_report.c -------------------------------------------------------------------------- */

size_t check_report_bytes_max(const struct checks *all);

/* ---- check_scrub.c --------------------------------------------------------------------------- */

void scrub_propose_if_due(struct check *check, uint64_t now_ms);
/* scrub_begin() starts a scrub. The entry at index, a barrier with a payload, has just been
 * applied. */
void scrub_begin(struct check *check, uint64_t index);
/* scrubs_step() asks the worker of one group for a step of its scrub, and takes that group's lock
 * itself. It returns the time at which it must be called again. */
uint64_t scrubs_step(struct checks *all, uint64_t now_ms);

/* ---- check_vote.c ---------------------------------------------------------------------------- */

/* check_vote_open_scrub() opens a vote on the new digest in check->sums. */
void check_vote_open_scrub(struct check *check);
/* check_votes_count() compares the checksums and digests received so far. It changes the group's
 * state if a vote is decided. */
void check_votes_count(struct check *check, uint64_t now_ms);

/* ---- check_quarantine.c ---------------------------------------------------------------------- */

/* quarantine_forget_sums() discards the checksums and digests computed so far, so that they no
 * longer count in any vote. */
void quarantine_forget_sums(struct check *check);
/* quarantine_set_state() changes the group's state and adds the reason `why` to the evidence. */
void quarantine_set_state(struct check *check, enum check_state state, uint64_t index,
                          const char *why);
/* quarantine_end() makes a group consistent whose data have come to match its log. */
void quarantine_end(struct check *check, const char *why);
/* quarantine_poll() advances the repair of a quarantined group. It returns the id of the member to
 * which leadership must be transferred, because this leader is quarantined, or 0. */
uint64_t quarantine_poll(struct check *check);

/* ---- check_memory.c -------------------------------------------------------------------------- */

/* check_memory_poll() makes a node that is out of memory await smaller copies of its groups. The
 * caller holds no lock. */
void check_memory_poll(struct checks *all);

/* ---- check_missing.c ------------------------------------------------------------------------- */

/* missing_poll() runs periodically on every member. It returns the id of the evictor if this leader
 * must transfer leadership to it, or 0. */
uint64_t missing_poll(struct check *check, uint64_t now_ms);
/* missing_is_unsaved_evictor() returns true if this node has become the evictor of the group, and
 * cannot take the snapshot for it yet. */
bool missing_is_unsaved_evictor(const struct check *check);

/* ---- check_evidence.c ------------------------------------------------------------------------ */

/* evidence_add() records and logs one line of evidence. Non-printable characters are replaced with
 * '?'. */
void evidence_add(struct check *check, const char *format, ...) LOOM_PRINTF(2, 3);
int evidence_load(struct checks *all, struct error *error);
/* evidence_save() writes the file `divergence` if it has changed. The caller holds no lock. */
void evidence_save(struct checks *all, uint64_t now_ms);

#endif
