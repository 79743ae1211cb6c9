/* check_private.h - what check*.c share.
 *
 *   check.c             the whole: opened, its turn, the checksums of entries
 *   check_voters.c      what each voter has computed
 *   check_report.c      what members tell each other, as bytes
 *   check_scrub.c       when a scrub begins, and its pace
 *   check_ballot.c      who differs from whom
 *   check_quarantine.c  what a member does that differs
 *   check_evidence.c    what was found, and the file that keeps it
 *
 * A struct check is under its group's lock, and functions that take one want the lock held.
 */
#ifndef PLUGINS_WAL_REPLICA_CHECK_CHECK_PRIVATE_H
#define PLUGINS_WAL_REPLICA_CHECK_CHECK_PRIVATE_H

#include "core/store/digest.h"
#include "plugins/wal/replica/check/check.h"
#include "plugins/wal/replica/group/member.h"

/* What a member has computed: the checksums of its newest entries, and its newest digest. */
struct check_sums {
    uint64_t first, end;         /* entries [first, end) */
    uint32_t *ring;              /* checks->ring_entries, by index */
    uint64_t scrub_index;        /* 0: there is no digest */
    struct digest_range *ranges; /* checks->n_ranges */
};

/* Another voter of the group. */
struct check_voter {
    uint64_t id;
    struct check_sums sums;
    enum check_state state;
    bool scrubbing, asks_scrub;
    bool forced;                   /* an operator has told it to take our copy */
    uint64_t confirmed_index;      /* see struct check */
    uint64_t compared_end;         /* its entries before this one have been compared with ours */
    uint64_t sent_end, sent_epoch; /* our entries, and over which connection */
    uint64_t sent_scrub_index, sent_scrub_ms; /* our digest */
};

/* The checksums, or the digests, that the voters have at one index. */
struct ballot {
    uint64_t index;    /* 0: none is open */
    uint64_t since_ms; /* when two were seen to differ; 0: they do not */
    uint32_t n;
    struct ballot_vote {
        uint64_t id, value;
    } votes[ADAPTER_MEMBERS_MAX]; /* the first is ours */
};

struct check {
    struct checks *all;
    struct group *group;
    enum check_state state; /* relaxed for others */
    uint64_t differs_index; /* not SOUND: at which entry the difference was seen */
    uint64_t *checksum;     /* of the entry that is being applied; the store's */
    struct check_sums sums;
    struct check_voter *voters[CLUSTER_NODES_MAX]; /* by place in cluster->peers */
    struct ballot entry_ballot, scrub_ballot;
    uint64_t confirmed_index; /* of the newest scrub in which a majority had our digest */
    struct scrub {
        uint64_t index;    /* of the one under way; 0: none */
        uint64_t step_ms;  /* atomic: when it goes on; 0: none is under way */
        uint64_t began_ms; /* the last one, or this node */
        uint64_t end_ms, work_left;
        bool asked;    /* this member wants one now */
        bool obsolete; /* the one under way is of data that count no more */
    } scrub;
    struct partition *searched; /* for the key that differs; NULL: none is */
    struct digest_search search;
    uint64_t source; /* QUARANTINED: whose snapshot is awaited; 0: none yet */
    bool forced;     /* an operator has named it */
};

struct checks {
    struct cluster *c;
    uint32_t ring_entries, n_ranges; /* of each group */
    uint64_t look_ms;                /* when the groups are looked at next */
    uint32_t next_group;             /* whose scrub has the next step */
    char *report;
    uint64_t n_compared, n_scrubs, n_divergences, n_reinstalls; /* atomic */
    pthread_mutex_t lock;                                       /* a leaf: of the evidence */
    char evidence[CHECK_EVIDENCE_MAX][CHECK_EVIDENCE_BYTES];
    uint32_t n_evidence;
    bool unsaved;     /* atomic */
    uint64_t save_ms; /* not before: it has failed */
    struct check groups[];
};

/* ---- check_voters.c -------------------------------------------------------------------------- */

bool check_sums_open(const struct checks *all, struct check_sums *sums); /* false: no memory */
void check_sums_close(struct check_sums *sums);
void check_voter_drop(struct check_voter **at);

static inline uint32_t check_sum_at(const struct checks *all, const struct check_sums *sums,
                                    uint64_t index)
{
    return sums->ring[index & (all->ring_entries - 1)];
}
/* check_sum_add - after a gap the older ones are forgotten. */
void check_sum_add(const struct checks *all, struct check_sums *sums, uint64_t index, uint32_t sum);
/* check_voter_of - NULL: one of the two nodes does not vote in the group, or no memory. */
struct check_voter *check_voter_of(struct check *check, uint64_t id);
/* check_voters - the other voters that are not quarantined; reachable: and can be reached. */
uint32_t check_voters(struct check *check, bool reachable,
                      struct check_voter *ret[ADAPTER_MEMBERS_MAX]);
static inline uint32_t check_majority(const struct check *check)
{
    return (check->group->member->voters.n_others + 1) / 2 + 1;
}

/* ---- check_report.c -------------------------------------------------------------------------- */

size_t check_report_bytes_max(const struct checks *all);

/* ---- check_scrub.c --------------------------------------------------------------------------- */

void scrub_propose_if_due(struct check *check, uint64_t now_ms);
/* scrub_begin - the entry at index, a barrier with a payload, has just been applied. */
void scrub_begin(struct check *check, uint64_t index);
/* scrubs_step - one step of one group.  Takes its lock.  Returns when to come again. */
uint64_t scrubs_step(struct checks *all, uint64_t now_ms);

/* ---- check_ballot.c -------------------------------------------------------------------------- */

void ballot_open_scrub(struct check *check); /* check->sums has a new digest */
/* ballots_count - compare what has come, and change the state where that decides something. */
void ballots_count(struct check *check, uint64_t now_ms);

/* ---- check_quarantine.c ---------------------------------------------------------------------- */

/* quarantine_forget_sums - what was computed from the data so far has no say any more. */
void quarantine_forget_sums(struct check *check);
/* quarantine_set_state - why goes into the evidence. */
void quarantine_set_state(struct check *check, enum check_state state, uint64_t index,
                          const char *why);
/* quarantine_turn - returns the member to which the group is to be handed; 0: none. */
uint64_t quarantine_turn(struct check *check, uint64_t now_ms);

/* ---- check_evidence.c ------------------------------------------------------------------------ */

/* evidence_add - a line, which is logged too.  What cannot be printed becomes '?'. */
void evidence_add(struct check *check, const char *format, ...) LOOM_PRINTF(2, 3);
int evidence_load(struct checks *all, struct error *error);
void evidence_save(struct checks *all, uint64_t now_ms); /* if it has changed; no lock is held */

#endif
