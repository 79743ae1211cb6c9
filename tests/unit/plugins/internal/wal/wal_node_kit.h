/* This header provides a persistent node without sockets: a store, a WAL node, one submit queue and one session, on an
 * in-memory disk.
 *
 *     struct node node;
 *     cr_assert_eq(node_start(&node, sim, &error), 0);
 *     node_say(&node, "SET k v");      It returns the reply after the write is in the WAL.
 *     node_stop(&node);
 */
#ifndef TESTS_UNIT_PLUGINS_INTERNAL_WAL_WAL_NODE_KIT_H
#define TESTS_UNIT_PLUGINS_INTERNAL_WAL_WAL_NODE_KIT_H

#include "plugins/internal/wal/wal_node.h"
#include "plugins/internal/wal/write/submit_queue.h"
#include "tests/kit/disk_sim.h"

#define NODE_PARTITIONS 4
#define NODE_SEGMENT_BYTES 16384

struct node {
    struct store *store;
    struct wal_node *wal_node;
    struct executor executor;
    struct session session;
    struct submit_queue *queue;
    struct reply reply;
    struct request *done;
    char text[4096]; /* the last reply */
};

/* node_start - open and recover, in scratch_dir(): on the disk in memory, but for the lock, which
 * is a real one.  On failure everything is gone again. */
int node_start(struct node *node, struct disk_sim *sim, struct error *error);
void node_stop(struct node *node);
/* node_say - words with spaces between; the reply (RESP2). */
const char *node_say(struct node *node, const char *line);
/* node_save - a snapshot of now. */
void node_save(struct node *node);
/* describe_node - a number that any difference of keys, values, expiries or databases changes. */
uint64_t describe_node(struct node *node);

#endif
