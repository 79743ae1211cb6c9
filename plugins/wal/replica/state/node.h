/* node.h - the node's replicated state, group by group: what all rooms above this one work on. */
#ifndef PLUGINS_WAL_REPLICA_STATE_NODE_H
#define PLUGINS_WAL_REPLICA_STATE_NODE_H

#include <pthread.h>

#include "core/base/clock.h"
#include "core/store/catalog.h"
#include "core/store/checkpoint.h"
#include "core/store/logged.h"
#include "core/store/versions.h"
#include "plugins/wal/record.h"
#include "plugins/wal/replica/raft/adapter.h"
#include "plugins/wal/replica/replica.h"
#include "plugins/wal/replica/state/dedup.h"
#include "plugins/wal/replica/state/replies.h"
#include "plugins/wal/replica/state/request.h"
#include "plugins/wal/replica/state/sequencer.h"
#include "plugins/wal/replica/state/stage.h"

/* A set of groups. */
struct group_set {
    uint64_t bits[REPLICA_GROUPS_MAX / 64];
};
static inline void group_set_add(struct group_set *set, uint32_t i)
{
    set->bits[i / 64] |= 1ull << (i % 64);
}
static inline void group_set_remove(struct group_set *set, uint32_t i)
{
    set->bits[i / 64] &= ~(1ull << (i % 64));
}
static inline bool group_set_has(const struct group_set *set, uint32_t i)
{
    return set->bits[i / 64] >> (i % 64) & 1;
}
uint32_t group_set_count(const struct group_set *set);
/* group_set_next - the first member >= i; REPLICA_GROUPS_MAX: none. */
uint32_t group_set_next(const struct group_set *set, uint32_t i);

struct group {
    pthread_mutex_t lock;
    struct replica *replica;
    uint16_t index;
    uint32_t first_partition, n_partitions;
    struct raft_adapter *adapter; /* in a cluster */
    struct entry *head, **tail;   /* proposed, not yet applied, in order */
    uint64_t applied, applied_term, last_index;
    uint64_t commit;
    uint64_t stamp_ms;
    uint64_t n_entries;         /* applied since the last snapshot */
    struct request_dedup dedup; /* part of the group's state, as the store's data are */
    struct stage stage;         /* and so is this */
    struct versions versions;   /* likewise */
    struct record_buffer buffer;
    uint64_t waiting;       /* atomic: 1 while head is not NULL; in a cluster: while anything is not
                            * durable, not told to the engine, or not applied */
    struct member *member;  /* in a cluster; NULL on a standalone node */
    struct catalog catalog; /* part of its state, too; under the locks of its partitions */
    struct replies replies; /* in its snapshots as well, though members may differ in them */
};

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
    char config_payload[ADAPTER_ADDRESS_BYTES + 64];
    size_t config_bytes;
    uint32_t n_groups, partitions_per_group_shift;
    enum log_sync sync; /* relaxed */
    struct group *groups;
    struct submit_queue *queues[REPLICA_QUEUES_MAX];
    uint32_t n_queues;
    struct epochs epochs;            /* in force; epochs_load(), epochs_raise() */
    uint32_t swaps_under_way;        /* atomic: SWAPDB requests, proposed and not applied */
    uint64_t newest_stamp_ms;        /* atomic */
    uint64_t applied, replayed;      /* atomic */
    uint64_t entries_since_snapshot; /* atomic */
    uint64_t snapshot_entries;       /* relaxed */
    uint64_t sequence;               /* of the newest snapshot; the snapshotter's */
    struct replica_status status;    /* under status_lock */
    uint64_t snapshot_began_ms;      /* under status_lock: the one that runs; the engine's clock */
    pthread_mutex_t status_lock;
    uint32_t cancelled, stopping, phase; /* atomic */
    struct snapshotter *snapshotter, *snapshotter_ended;
    uint32_t space_news; /* atomic: the disk is full now, or is not any more: snapshotter_due() */
    const struct sequencer *sequencer;
    struct cluster *cluster; /* NULL: a standalone node.  Else groups has one more, the metadata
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

static inline struct group *group_of_slot(struct replica *r, uint16_t slot)
{
    return group_of_partition(r, store_partition_of_slot(r->store, slot)->index);
}
struct group_set groups_of_partitions(struct replica *r, const struct partition_set *set);

/* With the group's lock held. */
/* group_stamp - the time stamp of the next entry: now, but never behind the one before. */
uint64_t group_stamp(struct group *group, uint64_t now_ms);
/* group_stamp_peek - the time for a read: not behind the newest entry either. */
static inline uint64_t group_stamp_peek(const struct group *group, uint64_t now_ms)
{
    return now_ms > group->stamp_ms ? now_ms : group->stamp_ms;
}
/* What a group keeps beside the store's data lies in sections of its snapshot.
 * group_load_section - one of them: LOOM_E_CORRUPT, LOOM_E_NOMEM. */
int group_load_section(struct group *group, struct slice section, struct error *error);
void group_clear_sections(struct group *group);
void group_clear_partition(struct group *group, uint32_t i); /* its i-th */
void group_clear(struct group *group);                       /* all sections and partitions */

/* replica_broken - the node cannot go on: settings.fatal() is called.  [any-thread] */
void replica_broken(struct replica *r, const struct error *error);
void replica_set_phase(struct replica *r, enum replica_phase phase);
/* replica_refusal - why no change can be taken now; NULL: it can. */
const char *replica_refusal(struct replica *r, char *room, size_t bytes);

/* replica_write_durably - one bundle into the log, and wait for the disk: when a group starts. */
int replica_write_durably(struct replica *r, struct log_frame *frames, size_t n,
                          struct error *error);

/* id_text - 32 hex digits: a disk's uuid, or a cluster's id.  id_parse - false: it is not one. */
#define ID_TEXT_BYTES 33
void id_text(const uint8_t id[16], char ret[ID_TEXT_BYTES]);
bool id_parse(const char *text, uint8_t ret[16]);

#endif
