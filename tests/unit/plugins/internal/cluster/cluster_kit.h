/* This header runs several cluster nodes on one thread, without sockets, with a manually advanced clock and in-memory
 * disks.
 *
 *     kit_open(&kit, 3, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3});
 *     kit_start_all(&kit);
 *     kit_until(&kit, kit_all_formed, 5000);
 *     kit_close(&kit);
 *
 * Connections deliver data immediately and in order. Discovery reports all nodes to each node.
 * Election timeouts and ids come from a fixed seed, so a test does the same in each run. The environment
 * variable LOOM_KIT_SEED chooses another seed, and LOOM_KIT_LOG turns on the log of the nodes.
 */
#ifndef TESTS_UNIT_PLUGINS_INTERNAL_CLUSTER_CLUSTER_KIT_H
#define TESTS_UNIT_PLUGINS_INTERNAL_CLUSTER_CLUSTER_KIT_H

#include <criterion/criterion.h>

#include "plugins/internal/cluster/membership/reconciler.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "tests/kit/disk_sim.h"

#define KIT_NODES 11

struct kit_setup {
    uint32_t n_groups, expect, replicas;
    uint64_t replace_after_ms;
    uint32_t scrub_interval_ms;
    uint64_t reserve_bytes, trailing_bytes; /* of the disk; of the log, for those who lag */
    bool lazy;                              /* sync = interval */
    uint64_t snapshot_wal_bytes;            /* 0 means that the WAL is not bounded. */
    bool lease;
    struct node_labels labels;
    const char *policy; /* NULL: fifo */
    bool only_expiring; /* the policy evicts only keys with a TTL */
    uint64_t max_memory, max_items;
    bool housekeeping; /* leaders expire and evict keys in the background */
};
struct kit;
struct kit_node {
    struct kit *kit;
    uint32_t index;
    char name[16], dir[512], fatal[512];
    const char *secret;
    struct kit_setup setup; /* the kit's; may be changed before it starts */
    struct disk_sim *disk;
    struct store *store;
    struct wal_node *wal_node;
    struct cluster *cluster;
    struct executor executor;
    struct submit_queue *queue;
    bool up, dead;        /* dead: it has said that it cannot go on */
    uint64_t heard_bytes; /* of all messages */
    bool has_no_worker;   /* True while the I/O thread is busy elsewhere. */
    bool has_no_sync;     /* True while the WAL thread does not run. */
    bool kept_back;       /* not to be started by kit_start_all() */
};
struct kit_link {
    bool open;
    uint32_t peer[2]; /* of the smaller node, of the greater */
    struct link_in *in[2];
};
struct kit {
    uint32_t n;
    uint64_t now_us;
    struct kit_node nodes[KIT_NODES];
    bool cut[KIT_NODES][KIT_NODES];              /* they do not see each other */
    struct kit_link links[KIT_NODES][KIT_NODES]; /* [smaller][greater] */
    char refused[512]; /* the last sentence of a meeting that came to nothing, or of a link closed */
};

void kit_open(struct kit *kit, uint32_t n, struct kit_setup setup);
void kit_close(struct kit *kit);
void kit_start(struct kit *kit, uint32_t i);
/* kit_try_start - whose disk may fail meanwhile: then it is not up. */
void kit_try_start(struct kit *kit, uint32_t i);
void kit_start_all(struct kit *kit);
void kit_stop(struct kit *kit, uint32_t i);  /* in order */
void kit_crash(struct kit *kit, uint32_t i); /* without power */
void kit_wipe(struct kit *kit, uint32_t i);  /* stopped: its directory is empty now */
void kit_cut(struct kit *kit, uint32_t a, uint32_t b, bool cut);
void kit_isolate(struct kit *kit, uint32_t i, bool cut);
void kit_run(struct kit *kit, uint64_t ms);
/* kit_until - run until it is so; fails the test when it is not within ms. */
void kit_until(struct kit *kit, bool (*is_so)(struct kit *kit), uint64_t ms);
bool kit_becomes(struct kit *kit, bool (*is_so)(struct kit *kit), uint64_t ms);
/* KIT_WHILE - run by milliseconds; fails the test after a minute of them. */
#define KIT_WHILE(kit, condition)                                                                                      \
    for (int kit_ms = 0; (condition); kit_run(kit, 1)) cr_assert_lt(kit_ms++, 60000, "still %s", #condition)

/* Of the nodes that are up: */
bool kit_all_formed(struct kit *kit);
bool kit_all_led(struct kit *kit); /* formed, in one cluster, and each group has a leader that takes writes */
bool kit_settled(struct kit *kit); /* and every group is where the ring wants it, and led from there */
/* kit_same_cluster - all of them belong to one, and it is the same. */
void kit_same_cluster(struct kit *kit);
/* kit_set() logs a string at the leader of its group, and returns true once that node has applied it. */
bool kit_set(struct kit *kit, const char *key, const char *value);
/* kit_has - the node's own store has it. */
bool kit_has(struct kit *kit, uint32_t i, const char *key);

/* kit_submit_string() proposes an entry that stores a string, without executing a command. The leader
 * applies it as a follower does. The caller holds the group's lock. */
struct group;
int kit_submit_string(struct group *group, struct loom_slice key, struct loom_slice value, uint64_t now_ms);

#endif
