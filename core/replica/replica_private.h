/* replica_private.h - what the files of this room share; nobody else includes it. */
#ifndef CORE_REPLICA_REPLICA_PRIVATE_H
#define CORE_REPLICA_REPLICA_PRIVATE_H

#include <pthread.h>

#include "core/command/record.h"
#include "core/replica/group/cache.h"
#include "core/replica/group/follower.h"
#include "core/replica/raft/adapter.h"
#include "core/replica/replica.h"
#include "core/replica/state/dedup.h"
#include "core/replica/state/stage.h"
#include "core/replica/stream/submit_queue.h"
#include "core/store/checkpoint.h"
#include "core/store/logged.h"
#include "core/store/versions.h"

/* A set of groups. */
struct group_set {
    uint64_t bits[REPLICA_GROUPS_MAX / 64];
};
static inline void group_set_add(struct group_set *set, uint32_t i)
{
    set->bits[i / 64] |= 1ull << (i % 64);
}
static inline bool group_set_has(const struct group_set *set, uint32_t i)
{
    return set->bits[i / 64] >> (i % 64) & 1;
}
uint32_t group_set_count(const struct group_set *set);
/* group_set_next - the first member >= i; REPLICA_GROUPS_MAX: none. */
uint32_t group_set_next(const struct group_set *set, uint32_t i);

/* A command over several groups: one entry in each; it runs when it is next in all of them. */
struct multi_group {
    struct request *request;
    struct group_set groups;
    uint32_t n_groups;
    uint32_t n_arrived, n_left; /* atomic: groups that wait for it; groups that hold it */
    uint32_t done;              /* atomic */
    uint64_t stamp_ms;
    struct logged_reservation reservation;
};

/* Requests that one log entry carries; or, index 0, reads that come after the entry before. */
struct entry {
    struct entry *next;
    uint64_t index, position; /* of the log, after it */
    uint64_t before;          /* a position of the log not after its begin */
    uint64_t term;            /* in a cluster: another leader's entry may take its index */
    uint64_t since_ms;        /* in a cluster: when it was proposed, boot time */
    uint64_t stamp_ms;
    struct request *requests;
    struct multi_group *multi_group;
    uint32_t n_swaps; /* its part of swaps_under_way */
    bool one_db;      /* a cluster's entry of version 1: see record.h */
    bool arrived;     /* at a cross: counted already */
    bool voided;      /* in a cluster: another leader's entry has its place in the log, so far */
    struct logged_reservation reservation;
    uint32_t n_keys;           /* keys that leave: victims, expired */
    struct record_buffer keys; /* those, as a payload of their own, for applying */
};

struct group {
    pthread_mutex_t lock;
    struct replica *replica;
    uint16_t index;
    uint32_t first_partition, n_partitions;
    struct raft_adapter *adapter;
    struct entry *head, **tail; /* proposed, not yet applied, in order */
    uint64_t applied, applied_term, last_index;
    uint64_t commit;
    uint64_t stamp_ms;
    uint64_t n_entries;         /* applied since the last snapshot */
    uint32_t expire_next;       /* partition whose expired keys are looked for next */
    struct request_dedup dedup; /* part of the group's state, as the store's data are */
    struct stage stage;         /* and so is this */
    struct versions versions;   /* likewise */
    struct record_buffer buffer;
    uint64_t waiting;      /* atomic: 1 while head is not NULL; in a cluster: while anything is not
                            * durable,      not told to the engine, or not applied */
    struct member *member; /* in a cluster; NULL on a node of its own */
};

#define AWAY_CLIENTS 64u

/* One group on one node of a cluster: what comes on top.  Under the group's lock, unless said. */
struct member {
    struct cache cache;
    struct applier *applier; /* for entries without requests */
    bool metadata;           /* this is the metadata group: no partitions, see members.h */
    uint64_t vote;           /* with adapter_term(): as the log has it */
    uint64_t meta_position;  /* of the newest LOG_META; messages wait until it is durable */
    struct held_message *held, **held_last;
    size_t n_held, held_bytes;
    uint64_t term_now;      /* atomic: the engine's term, for read rounds */
    uint64_t leads;         /* atomic: 1 while it leads and is ready */
    uint64_t deadline_ms;   /* atomic: adapter_tick() then */
    uint64_t applied_term;  /* of the entry at group->applied */
    uint64_t ready_applied; /* reads may be served once this index is applied */
    uint64_t hinted;        /* commit index that the log says */
    uint64_t started_ms;
    bool pre_voting; /* for an election that has been counted */
    /* followers: the leader's own time, given back to it */
    uint64_t echo_term, echo_ms;
    /* the leader: what each peer gave back, by its place in cluster->peers */
    struct {
        uint64_t term, ms;
    } echoes[64];
    /* the leader: the entries that each peer was sent last, over its connection number `epoch` */
    struct sent {
        uint64_t epoch, term, first, last, ms;
        uint32_t pause_ms; /* before they are sent again */
    } sent[64];
    uint64_t lease_until_ms; /* atomic */
    uint64_t no_lease_term;  /* it has been told to hand over in this term */
    uint64_t
        fresh_ms; /* atomic: when the store last had everything that the leader had committed */
    uint64_t leader_commit; /* as the leader said last, and when it said so, by our clock */
    uint64_t leader_heard_ms;
    struct apart {         /* how far our clock is ahead of that of a term's leader, at most */
        uint64_t term, ms; /* it may be behind: then ms wraps */
        uint64_t since_ms;
    } apart;
    uint64_t hint_id, hint_term; /* what leader_heard() was told last */
    /* the configuration in force, committed or not */
    uint64_t voters[32]; /* other nodes */
    uint32_t n_voters;
    bool votes;      /* this node is one */
    bool sole_voter; /* atomic reads: the only one */
    struct reads {   /* reads.c */
        struct read_batch *first, **last;
    } reads;
    struct follower follower;
    uint32_t n_voided; /* entries in the queue */
    /* route.c: requests that wait, in their order; the last one, and the one that came last */
    struct request *parked, *parked_last, *parked_near;
    uint64_t n_parked;        /* atomic */
    uint64_t parked_until_ms; /* atomic: when one of them has waited for too long; 0: none */
    bool parked_foreign;      /* some are other nodes' */
    bool moving;              /* they are being sent on their way */
    uint64_t last_order;      /* of a request */
    uint64_t retry_ms;        /* parked requests are tried again then */
    struct away {             /* requests of this node's clients that were sent to other nodes */
        uint64_t id, term;    /* where the last ones went: to whom, as the leader of which term */
        uint64_t way;         /* counts changes of that */
        uint64_t n, n_there;  /* not answered; those of them that went there */
        /* by client: the last change that it sent behind other commands, answered or not */
        uint64_t changes[AWAY_CLIENTS];
    } away;
    uint64_t confirmed_round; /* the newest read round that a majority has answered in our term */
    bool installing; /* atomic reads: the store holds half a snapshot, or one that this node's
                      * own snapshots do not have yet */
    bool loading;    /* it holds half of one: no checkpoint meanwhile */
    bool belongs;    /* this node is a member, as the newest configuration says; atomic reads */
};

struct submit_queue {
    struct replica *replica;
    uint32_t index;
    struct executor *executor;
    struct submit_queue_hooks hooks;
    struct session session; /* what applied commands see */
    struct reply reply;
    struct group_set dirty; /* groups with gathered requests */
    struct request_list {
        struct request *first, **last;
    } batches[REPLICA_GROUPS_MAX], done;
    uint64_t batch_bytes[REPLICA_GROUPS_MAX];
    uint64_t n_under_way, bytes_under_way; /* requests not yet delivered */
    uint64_t n_proposed;                   /* requests, ever */
    uint64_t n_reads_lease;                /* reads that asked nobody, ever */
    pthread_mutex_t inbox_lock;
    bool open;                 /* under inbox_lock: somebody is there to be woken */
    struct request_list inbox; /* done by other threads */
    uint32_t next_share;
    uint64_t now_ms; /* unix, of the turn */
    bool always;     /* it is woken whenever something is durable, requests or no requests */
};
static inline void request_list_add(struct request_list *list, struct request *request)
{
    request->next = NULL;
    *list->last = request;
    list->last = &request->next;
}

#define REPLICA_CHANGED_PLACES 16384u

struct replica {
    struct replica_settings settings;
    char *dir, *node_id;
    struct disk *disk;
    struct store *store;
    struct log *log;
    int lock_fd;
    uint8_t uuid[16];
    uint64_t self; /* the engine's id */
    struct adapter_config config;
    char config_payload[ADAPTER_ADDRESS_BYTES + 64];
    size_t config_bytes;
    uint32_t n_groups, partitions_per_group_shift;
    enum log_sync sync; /* relaxed */
    struct group *groups;
    struct submit_queue *queues[REPLICA_QUEUES_MAX];
    uint32_t n_queues;
    uint32_t
        swaps_under_way; /* atomic: requests that exchange databases, proposed and not applied */
    uint64_t newest_stamp_ms;        /* atomic */
    uint64_t applied, replayed;      /* atomic */
    uint64_t entries_since_snapshot; /* atomic */
    uint64_t snapshot_entries;       /* relaxed */
    uint64_t sequence;               /* of the newest snapshot; the snapshotter's */
    struct replica_status status;    /* under status_lock */
    uint64_t snapshot_began_ms;      /* under status_lock: the one that runs; the engine's clock */
    pthread_mutex_t status_lock;
    uint32_t cancelled, stopping, phase; /* atomic */
    uint32_t refused;                    /* atomic: the disk has no room; why, under status_lock */
    struct snapshotter *snapshotter, *snapshotter_ended;
    uint32_t space_news; /* atomic: the disk is full now, or is not any more: snapshotter_due() */
    struct cluster *cluster; /* NULL: a node of its own.  Then groups has one more, the metadata
                              * group, at n_groups */
    /* admission.c: by group and a key's hash, the last entry that changes it; the group's lock */
    uint64_t changed_at[REPLICA_CHANGED_PLACES];
    /* housekeeping.c: by partition, the entry that it rests for; the group's lock */
    uint64_t expiry_rests_for[STORE_PARTITIONS_MAX];
};

/* request_in_group - in a cluster: what it does without keys it does to this group's partitions. */
static inline void request_in_group(struct request *request, const struct group *group)
{
    request->first_partition = group->first_partition;
    request->n_partitions = group->n_partitions;
}

static inline struct group *group_of_partition(struct replica *r, uint32_t partition)
{
    return &r->groups[partition >> r->partitions_per_group_shift];
}

/* ---- group.c --------------------------------------------------------------------------------- */

/* group_propose - one entry of these requests (all of one group).  Takes the group's lock. */
void group_propose(struct submit_queue *queue, struct group *group, struct request *requests,
                   uint64_t now_ms);
/* group_leave - propose that these keys leave (records gathered by fill(), which returns how many);
 * nothing when there are none. */
void group_leave(struct submit_queue *queue, struct group *group,
                 uint32_t (*fill)(void *arg, struct group *group, struct entry *entry,
                                  uint64_t now_ms),
                 void *arg, uint64_t now_ms);
/* group_advance - what is durable is committed and applied, over these groups and those that wait
 * for them. */
void group_advance(struct submit_queue *queue, struct group_set set);
/* What a group keeps beside the store's data lies in sections of its snapshot.
 * group_load_section - one of them: LOOM_E_CORRUPT, LOOM_E_NOMEM. */
int group_load_section(struct group *group, struct slice section, struct error *error);
void group_clear_sections(struct group *group);
/* ---- multi_group.c --------------------------------------------------------------------------- */
void multi_group_propose(struct submit_queue *queue, struct request *request,
                         const struct group_set *groups, uint64_t now_ms);
/* ---- apply.c --------------------------------------------------------------------------------- */
/* apply_request - once: the group's, of which the request is; NULL: it is of several, or a read. */
void apply_request(struct submit_queue *queue, struct request *request, struct request_dedup *dedup,
                   uint64_t stamp_ms);
void apply_keys(struct replica *r, const struct record_buffer *keys, uint64_t stamp_ms);
/* apply_payload - a command entry out of the log, without its requests: recovery.  cross: this is
 * the whole of a command over several groups. */
struct applier; /* executor, session, reply, reader */
struct applier *applier_open(struct store *store, struct error *error);
void applier_close(struct applier *applier);
/* applier_set_range - in a cluster: what follows is of the group that has these partitions, and a
 * command without keys (FLUSHALL) is about them alone.  n 0: about all. */
void applier_set_range(struct applier *applier, uint32_t first, uint32_t n);
/* applier_set_dedup - and a LOOM.ONCE is remembered here. */
void applier_set_dedup(struct applier *applier, struct request_dedup *dedup);
/* applier_set_stage - and chunks are staged here. */
void applier_set_stage(struct applier *applier, struct stage *stage);
int applier_run(struct applier *applier, struct slice payload, uint64_t *ret_stamp_ms,
                uint64_t *ret_n, struct error *error);
/* applier_check - whether applier_run() could do it, whatever the store holds.  LOOM_E_CORRUPT. */
int applier_check(struct applier *applier, struct slice payload, struct error *error);
/* applier_describe - for people: the first command of each name in an entry, and its key. */
void applier_describe(struct applier *applier, struct slice payload, char *ret, size_t room);
/* ---- submit_queue.c -------------------------------------------------------------------------- */
/* submit_queue_request - a request of this call.  NULL: it is refused, *ret_refused is the answer;
 * where that is NULL too, the reply has been written. */
struct request *submit_queue_request(struct submit_queue *queue, struct call *call,
                                     const struct store_key *key, struct request **ret_refused);
/* submit_queue_refuse - the answer is there already, and keeps its place all the same: *ret.  NULL:
 * the reply has been written.  Returns EXECUTE_TAKEN. */
enum execute_way submit_queue_refuse(struct submit_queue *queue, struct call *call,
                                     const char *error, struct request **ret);
void submit_queue_deliver(struct submit_queue *from,
                          struct request *request); /* it is done: to its submit queue */
void submit_queue_deliver_all(struct submit_queue *from,
                              struct request *requests); /* a list of them */
/* submit_queue_wake - if it has requests under way.  submit_queue_free - with the replica: until
 * then others may hold its requests, and what is durable may concern it. */
void submit_queue_wake(struct submit_queue *queue);
void submit_queue_free(struct submit_queue *queue);
/* submit_queue_refusal - why no change can be taken now; NULL: it can. */
const char *submit_queue_refusal(struct replica *r, char *room, size_t bytes);
/* submit_queue_groups_of - the groups that these partitions belong to. */
void submit_queue_groups_of(struct replica *r, const struct partition_set *set,
                            struct group_set *ret);
/* submit_queue_count - one more request of this submit queue is under way.  submit_queue_add - it
 * is for this group; proposed at the end of the turn. */
void submit_queue_count(struct submit_queue *queue, const struct request *request);
void submit_queue_add(struct submit_queue *queue, struct request *request, uint32_t group,
                      uint64_t now_ms);
/* submit_queue_continue - both, for the next step of a command, at any moment of the turn. */
void submit_queue_continue(struct submit_queue *queue, struct request *request, uint32_t group);
/* ---- recover.c, identity.c, snapshotter.c ---------------------------------------------------- */
int identity_open(struct replica *r, struct error *error);
/* id_text - 32 hex digits: a disk's uuid, or a cluster's id.  id_parse - false: it is not one. */
#define ID_TEXT_BYTES 33
void id_text(const uint8_t id[16], char ret[ID_TEXT_BYTES]);
bool id_parse(const char *text, uint8_t ret[16]);
/* identity_regroup - an empty folder is made for so many groups: at the next start. */
int identity_regroup(struct replica *r, uint32_t n_groups, struct error *error);
int snapshotter_open(struct replica *r, struct error *error);
/* snapshotter_close - no more snapshots.  snapshotter_free - with the replica. */
void snapshotter_close(struct replica *r);
void snapshotter_free(struct replica *r);
void snapshotter_due(struct replica *r); /* perhaps begin one */
/* snapshotter_want - begin one now.  false: one is under way, or the last one failed just now.
 * snapshotter_idle - none is under way, nor wanted.  snapshotter_pin - any that is in the folder,
 * as replica_snapshot_pin(); false: too many pins.  [any-thread] */
bool snapshotter_want(struct replica *r);
bool snapshotter_idle(struct replica *r);
bool snapshotter_pin(struct replica *r, uint64_t owner, uint64_t sequence, uint64_t lease_ms);
void replica_broken(struct replica *r, const struct error *error);
void replica_set_phase(struct replica *r, enum replica_phase phase);

#endif
