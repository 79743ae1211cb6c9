/* This header provides a node without sockets that logs its writes to a WAL on an in-memory disk.
 *
 *     struct replica_kit kit;
 *     replica_kit_init(&kit, &(struct replica_kit_setup){.sync = WAL_SYNC_ALWAYS});
 *     replica_kit_start(&kit);                       The disk persists across stop and start.
 *     cr_assert_str_eq(replica_kit_say(&kit, 0, "SET k v"), "+OK\r\n");
 *     replica_kit_stop(&kit);
 *     replica_kit_free(&kit);
 *
 * Each submit queue has one client and is driven by the calling thread. Its wake-up callback sets a flag that
 * replica_kit_wait() waits for. Time advances only when the test changes now_ms. The WAL and snapshot threads are real.
 *
 * Thread: Use each submit queue from one thread. Start and stop the kit only while no other thread uses it. */
#ifndef TESTS_KIT_REPLICA_KIT_H
#define TESTS_KIT_REPLICA_KIT_H

#include <pthread.h>

#include "plugins/internal/wal/replica.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/kit/disk_sim.h"

#define REPLICA_KIT_NOW_MS UINT64_C(1700000000000)
#define REPLICA_KIT_QUEUES 4
#define REPLICA_KIT_SENT 4096 /* Maximum number of pending commands per client. */
#define REPLICA_KIT_DEADLINE_MS 30000

struct replica_kit;
struct replica_kit_setup {
    uint32_t n_groups, n_partitions, n_queues; /* 0 selects the defaults: 16, 16 and 1. */
    enum wal_sync sync;
    const char *policy; /* NULL selects fifo. */
    uint64_t max_memory, segment_bytes, reserve_bytes, snapshot_entries, snapshot_memory_bytes;
    uint64_t retain_ms;
    bool real_disk;      /* True to use a real directory instead of the in-memory disk. */
    const char *node_id; /* NULL selects "kit". */
    /* These optional hooks run between opening and recovery, and before closing. They can attach the node to a
     * cluster. */
    int (*opened)(struct replica_kit *kit);
    void (*closing)(struct replica_kit *kit);
    void *arg;
};

/* This struct is a sent command. It has a pending request or an immediate reply, unless the command is on hold. */
struct replica_kit_sent {
    struct request *request;
    char *text;
};

struct replica_kit_queue {
    struct replica_kit *kit;
    struct submit_queue *queue;
    struct executor executor;
    struct session session;
    struct reply reply;
    struct replica_kit_sent sent[REPLICA_KIT_SENT];
    uint32_t n_sent, n_answered;
    char **held;
    uint32_t n_held;
    const char *line; /* Command that is being executed. */
    bool taken, went_on_hold;
    char *output; /* Replies from the last replica_kit_wait(). */
    size_t inline_reply_bytes, output_capacity;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool woken;
};

struct replica_kit {
    struct replica_kit_setup setup;
    struct replica_settings settings;
    struct disk_sim *sim;
    char dir[256];
    struct store *store;
    struct replica *replica;
    struct replica_kit_queue queues[REPLICA_KIT_QUEUES];
    uint64_t now_ms;
    uint64_t fail_at; /* Number of the allocation that fails after the store is open (see mem_fail_at()), or 0. */
    uint32_t n_fatal; /* Number of fatal errors. It is accessed atomically. */
    struct error fatal, error;
};

void replica_kit_init(struct replica_kit *kit, const struct replica_kit_setup *setup);
void replica_kit_free(struct replica_kit *kit);
/* replica_kit_start() opens and recovers the node and opens the submit queues. It returns 0, or a LOOM_E_* code with
 * the message in kit->error and nothing left open. */
int replica_kit_start(struct replica_kit *kit);
/* replica_kit_stop() closes everything except the disk. Pending commands are dropped without a reply. */
void replica_kit_stop(struct replica_kit *kit);
/* replica_kit_queue_close() closes one submit queue and leaves the others open. */
void replica_kit_queue_close(struct replica_kit *kit, uint32_t queue);
void replica_kit_queue_mute(struct replica_kit *kit, uint32_t i); /* After this call, the queue may only be closed. */
/* replica_kit_reboot() stops the node, reboots the simulated disk and starts the node again. */
int replica_kit_reboot(struct replica_kit *kit, uint64_t seed);

/* replica_kit_send() sends a command line from a submit queue's client. Nothing is proposed until replica_kit_turn().
 * replica_kit_sendf() takes a printf format. */
void replica_kit_send(struct replica_kit *kit, uint32_t queue, const char *line);
void replica_kit_sendf(struct replica_kit *kit, uint32_t queue, const char *format, ...) LOOM_PRINTF(3, 4);
void replica_kit_turn(struct replica_kit *kit, uint32_t queue);
/* replica_kit_run() runs the submit queue if it was woken. */
void replica_kit_run(struct replica_kit *kit, uint32_t queue);
/* replica_kit_tick() runs the periodic maintenance of the submit queue. */
void replica_kit_tick(struct replica_kit *kit, uint32_t queue);
/* replica_kit_wait() drives the queue until every command has a reply, including commands on hold. It returns the
 * replies in order, or NULL if the node has failed. It aborts on a timeout. */
const char *replica_kit_wait(struct replica_kit *kit, uint32_t queue);
/* replica_kit_answered() returns the number of consecutive commands, from the first, that have a reply. */
uint32_t replica_kit_answered(struct replica_kit *kit, uint32_t queue);
const char *replica_kit_say(struct replica_kit *kit, uint32_t queue, const char *line);
const char *replica_kit_sayf(struct replica_kit *kit, uint32_t queue, const char *format, ...) LOOM_PRINTF(3, 4);

/* replica_kit_snapshot() takes a snapshot and waits for it to finish. */
int replica_kit_snapshot(struct replica_kit *kit);
/* replica_kit_digest() returns an order-independent hash of the keys, values and expiry times of a group, or of all
 * groups for UINT32_MAX. It returns 0 if no keys exist. */
uint64_t replica_kit_digest(struct replica_kit *kit, uint32_t group);
/* replica_kit_verify() checks that the store is valid and that all reservations and claimed victims were released. No
 * command or snapshot may be in progress. */
bool replica_kit_verify(struct replica_kit *kit);
uint64_t replica_kit_items(struct replica_kit *kit);

#endif
