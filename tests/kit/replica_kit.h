/* replica_kit.h - a node without sockets whose changes go through a log on a disk in memory.
 *
 *     struct replica_kit kit;
 *     replica_kit_init(&kit, &(struct replica_kit_setup){.sync = WAL_SYNC_ALWAYS});
 *     replica_kit_start(&kit);                       start, stop, start again: the disk stays
 *     cr_assert_str_eq(replica_kit_say(&kit, 0, "SET k v"), "+OK\r\n");
 *     replica_kit_stop(&kit);
 *     replica_kit_free(&kit);
 *
 * Each submit queue has one client, and is driven by whoever calls: its wake-up sets a flag that
 * replica_kit_wait() waits for.  Time stands still until the test moves now_ms.  The log's thread and
 * the snapshots' are the real ones.
 *
 * Thread: one submit queue, one thread; starting and stopping while no other thread uses the kit.
 */
#ifndef TESTS_KIT_REPLICA_KIT_H
#define TESTS_KIT_REPLICA_KIT_H

#include <pthread.h>

#include "plugins/wal/replica/forwarding/submit_queue.h"
#include "plugins/wal/replica/replica.h"
#include "tests/kit/disk_sim.h"

#define REPLICA_KIT_NOW_MS UINT64_C(1700000000000)
#define REPLICA_KIT_QUEUES 4
#define REPLICA_KIT_SENT 4096 /* commands that one client may have under way */
#define REPLICA_KIT_DEADLINE_MS 30000

struct replica_kit;
struct replica_kit_setup {
    uint32_t n_groups, n_partitions, n_queues; /* 0: 16, 16, 1 */
    enum wal_sync sync;
    const char *policy; /* NULL: fifo */
    uint64_t max_memory, segment_bytes, reserve_bytes, snapshot_entries, snapshot_memory_bytes;
    uint64_t retain_ms;
    bool idle_thread;    /* a submit queue says that it is alone: it syncs by itself */
    bool real_disk;      /* in the folder, instead of in memory */
    const char *node_id; /* NULL: "kit" */
    /* In between open and recover, and before close: what makes it a node of a cluster.  May be NULL. */
    int (*opened)(struct replica_kit *kit);
    void (*closing)(struct replica_kit *kit);
    void *arg;
};

/* A command that was sent: its request, or what was answered at once, or it is held. */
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
    const char *line; /* being executed */
    bool taken, went_on_hold;
    char *said; /* of the last wait */
    size_t inline_reply_bytes, said_room;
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
    uint64_t fail_at; /* the allocation that fails once the store is there, see mem_fail_at(); 0 */
    uint32_t n_fatal; /* atomic */
    struct error fatal, error;
};

void replica_kit_init(struct replica_kit *kit, const struct replica_kit_setup *setup);
void replica_kit_free(struct replica_kit *kit);
/* replica_kit_start - open and recover, open the submit queues.  0; LOOM_E_*, the sentence is in error, and
 * nothing is open. */
int replica_kit_start(struct replica_kit *kit);
/* replica_kit_stop - close everything but the disk; what is under way is dropped unanswered. */
void replica_kit_stop(struct replica_kit *kit);
/* replica_kit_queue_close - one submit queue goes, the others stay. */
void replica_kit_queue_close(struct replica_kit *kit, uint32_t queue);
void replica_kit_queue_mute(struct replica_kit *kit, uint32_t i); /* only closing may follow */
/* replica_kit_reboot - stop, the power comes back, start. */
int replica_kit_reboot(struct replica_kit *kit, uint64_t seed);

/* replica_kit_send - a line of a submit queue's client; nothing is proposed before the turn.
 * replica_kit_sendf - as printf says it. */
void replica_kit_send(struct replica_kit *kit, uint32_t queue, const char *line);
void replica_kit_sendf(struct replica_kit *kit, uint32_t queue, const char *format, ...) LOOM_PRINTF(3, 4);
void replica_kit_turn(struct replica_kit *kit, uint32_t queue);
/* replica_kit_run - if it was woken. */
void replica_kit_run(struct replica_kit *kit, uint32_t queue);
/* replica_kit_tick - the submit queue's housekeeping. */
void replica_kit_tick(struct replica_kit *kit, uint32_t queue);
/* replica_kit_wait - turns and runs until everything is answered, held commands too; the answers in
 * their order.  NULL: the node has failed.  Aborts when it takes too long. */
const char *replica_kit_wait(struct replica_kit *kit, uint32_t queue);
/* replica_kit_answered - replies that are there, from the first on: as many as are in order. */
uint32_t replica_kit_answered(struct replica_kit *kit, uint32_t queue);
const char *replica_kit_say(struct replica_kit *kit, uint32_t queue, const char *line);
const char *replica_kit_sayf(struct replica_kit *kit, uint32_t queue, const char *format, ...) LOOM_PRINTF(3, 4);

/* replica_kit_snapshot - take one and wait for its end. */
int replica_kit_snapshot(struct replica_kit *kit);
/* replica_kit_digest - 64 bits of every key, value and expiry of a group (or of all: UINT32_MAX),
 * in whatever order they lie; 0: there are none. */
uint64_t replica_kit_digest(struct replica_kit *kit, uint32_t group);
/* replica_kit_verify - the store is sound, and what was reserved or claimed for entries was given back:
 * nothing is under way, and no snapshot. */
bool replica_kit_verify(struct replica_kit *kit);
uint64_t replica_kit_items(struct replica_kit *kit);

#endif
