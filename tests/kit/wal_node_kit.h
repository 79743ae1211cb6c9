/* This header provides a node without sockets that logs its writes to a WAL on an in-memory disk.
 *
 *     struct wal_node_kit kit;
 *     wal_node_kit_init(&kit, &(struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
 *     wal_node_kit_start(&kit);                       The disk persists across stop and start.
 *     cr_assert_str_eq(wal_node_kit_say(&kit, 0, "SET k v"), "+OK\r\n");
 *     wal_node_kit_stop(&kit);
 *     wal_node_kit_free(&kit);
 *
 * Each submit queue has one client and is driven by the calling thread. Its wake-up callback sets a flag that
 * wal_node_kit_wait() waits for. Time advances only when the test changes now_ms. The WAL and snapshot threads are
 * real.
 *
 * Thread: Use each submit queue from one thread. Start and stop the kit only while no other thread uses it. */
#ifndef TESTS_KIT_WAL_NODE_KIT_H
#define TESTS_KIT_WAL_NODE_KIT_H

#include <pthread.h>

#include "plugins/internal/wal/wal_node.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/kit/disk_sim.h"

#define WAL_NODE_KIT_NOW_MS UINT64_C(1700000000000)
#define WAL_NODE_KIT_QUEUES 4
#define WAL_NODE_KIT_SENT 4096 /* Maximum number of pending commands per client. */
#define WAL_NODE_KIT_DEADLINE_MS 30000

struct wal_node_kit;
struct wal_node_kit_setup {
    uint32_t n_groups, n_partitions, n_queues; /* 0 selects the defaults: 16, 16 and 1. */
    enum wal_sync sync;
    const char *policy; /* NULL selects fifo. */
    uint64_t max_memory, segment_bytes, reserve_bytes, snapshot_entries, snapshot_memory_bytes;
    uint64_t retain_ms;
    bool real_disk;      /* True to use a real directory instead of the in-memory disk. */
    const char *node_id; /* NULL selects "kit". */
    /* These optional hooks run between opening and recovery, and before closing. They can attach the node to a
     * cluster. */
    int (*opened)(struct wal_node_kit *kit);
    void (*closing)(struct wal_node_kit *kit);
    void *arg;
};

/* This struct is a sent command. It has a pending request or an immediate reply, unless the command is on hold. */
struct wal_node_kit_sent {
    struct request *request;
    char *text;
};

struct wal_node_kit_queue {
    struct wal_node_kit *kit;
    struct submit_queue *queue;
    struct executor executor;
    struct session session;
    struct reply reply;
    struct wal_node_kit_sent sent[WAL_NODE_KIT_SENT];
    uint32_t n_sent, n_answered;
    char **held;
    uint32_t n_held;
    const char *line; /* Command that is being executed. */
    bool taken, went_on_hold;
    char *output; /* Replies from the last wal_node_kit_wait(). */
    size_t inline_reply_bytes, output_capacity;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool woken;
};

struct wal_node_kit {
    struct wal_node_kit_setup setup;
    struct wal_node_settings settings;
    struct disk_sim *sim;
    char dir[256];
    struct store *store;
    struct wal_node *wal_node;
    struct wal_node_kit_queue queues[WAL_NODE_KIT_QUEUES];
    uint64_t now_ms;
    uint64_t fail_at; /* Number of the allocation that fails after the store is open (see mem_fail_at()), or 0. */
    uint32_t n_fatal; /* Number of fatal errors. It is accessed atomically. */
    struct error fatal, error;
};

void wal_node_kit_init(struct wal_node_kit *kit, const struct wal_node_kit_setup *setup);
void wal_node_kit_free(struct wal_node_kit *kit);
/* wal_node_kit_start() opens and recovers the node and opens the submit queues. It returns 0, or a LOOM_E_* code with
 * the message in kit->error and nothing left open. */
int wal_node_kit_start(struct wal_node_kit *kit);
/* wal_node_kit_stop() closes everything except the disk. Pending commands are dropped without a reply. */
void wal_node_kit_stop(struct wal_node_kit *kit);
/* wal_node_kit_queue_close() closes one submit queue and leaves the others open. */
void wal_node_kit_queue_close(struct wal_node_kit *kit, uint32_t queue);
void wal_node_kit_queue_mute(struct wal_node_kit *kit, uint32_t i); /* After this call, the queue may only be closed. */
/* wal_node_kit_reboot() stops the node, reboots the simulated disk and starts the node again. */
int wal_node_kit_reboot(struct wal_node_kit *kit, uint64_t seed);

/* wal_node_kit_send() sends a command line from a submit queue's client. Nothing is proposed until wal_node_kit_turn().
 * wal_node_kit_sendf() takes a printf format. */
void wal_node_kit_send(struct wal_node_kit *kit, uint32_t queue, const char *line);
void wal_node_kit_sendf(struct wal_node_kit *kit, uint32_t queue, const char *format, ...) LOOM_PRINTF(3, 4);
void wal_node_kit_turn(struct wal_node_kit *kit, uint32_t queue);
/* wal_node_kit_run() runs the submit queue if it was woken. */
void wal_node_kit_run(struct wal_node_kit *kit, uint32_t queue);
/* wal_node_kit_tick() runs the periodic maintenance of the submit queue. */
void wal_node_kit_tick(struct wal_node_kit *kit, uint32_t queue);
/* wal_node_kit_wait() drives the queue until every command has a reply, including commands on hold. It returns the
 * replies in order, or NULL if the node has failed. It aborts on a timeout. */
const char *wal_node_kit_wait(struct wal_node_kit *kit, uint32_t queue);
/* wal_node_kit_answered() returns the number of consecutive commands, from the first, that have a reply. */
uint32_t wal_node_kit_answered(struct wal_node_kit *kit, uint32_t queue);
const char *wal_node_kit_say(struct wal_node_kit *kit, uint32_t queue, const char *line);
const char *wal_node_kit_sayf(struct wal_node_kit *kit, uint32_t queue, const char *format, ...) LOOM_PRINTF(3, 4);

/* wal_node_kit_snapshot() takes a snapshot and waits for it to finish. */
int wal_node_kit_snapshot(struct wal_node_kit *kit);
/* wal_node_kit_digest() returns an order-independent hash of the keys, values and expiry times of a group, or of all
 * groups for UINT32_MAX. It returns 0 if no keys exist. */
uint64_t wal_node_kit_digest(struct wal_node_kit *kit, uint32_t group);
/* wal_node_kit_verify() checks that the store is valid and that all reservations and claimed victims were released. No
 * command or snapshot may be in progress. */
bool wal_node_kit_verify(struct wal_node_kit *kit);
uint64_t wal_node_kit_items(struct wal_node_kit *kit);

#endif
