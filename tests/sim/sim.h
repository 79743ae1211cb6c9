/* This header declares a deterministic simulation of a cluster on one thread. A seed determines the behavior of the
 * clock, the network and the disks.
 *
 *   clients -> executor, submit queue -> cluster, groups, WAL -> disk (in memory)
 *                                  \-> links -> network -> the other nodes
 *
 * Everything except sockets, threads and main() is the real code: Raft, the WAL, snapshots, bootstrap, membership,
 * routing, forwarding and the state machine. A seed always produces the same events in the same order.
 *
 * The simulation checks that each key's history is linearizable, that a connection's commands take effect in order, and
 * that no acknowledged write is lost. After the faults end, every group must have a leader, every node must reply, and
 * the members of a group must hold the same data. */
#ifndef TESTS_SIM_SIM_H
#define TESTS_SIM_SIM_H

#include <stddef.h>
#include <stdint.h>

#define SIM_NODES_MAX 128
#define SIM_WAIT_MS 1500 /* Value of the setting cluster.wait. */

struct sim_faults {     /* Fault rates in events per virtual minute. 0 disables a fault. */
    uint32_t crash;     /* A node loses power, and may lose unsynced data. */
    uint32_t kill;      /* A process is killed, and the page cache survives. */
    uint32_t cut;       /* Two nodes are temporarily partitioned from each other. */
    uint32_t one_way;   /* Traffic between two nodes is lost in one direction. */
    uint32_t isolate;   /* A node is partitioned from all other nodes. */
    uint32_t flap;      /* Connections are closed. */
    uint32_t stall;     /* The syncs of a disk become slow. */
    uint32_t pause;     /* A node is paused while its clock advances, as with SIGSTOP. */
    uint32_t full;      /* A disk is temporarily full. */
    uint32_t snapshot;  /* A node takes a snapshot. */
    uint32_t transfer;  /* An operator transfers the leadership of a group. */
    uint32_t move;      /* A node leaves or loses its disk, and an empty node replaces it. */
    uint32_t worker;    /* A group's worker is paused between two steps, and may be deposed meanwhile. */
    uint32_t zone;      /* All nodes of a zone lose power, or are partitioned from the other zones. */
    uint32_t no_memory; /* Number of writes per 10,000 in which an allocation fails. */
    uint32_t repeat;    /* Number of Raft messages per 10,000 that are duplicated. As many are delayed. */
};

/* One link can fail after the other faults have ended (links.c). */
enum sim_link { SIM_LINK_WORKS, SIM_LINK_CUT, SIM_LINK_FLAPS };

struct sim;
struct sim_setup {
    uint64_t seed;
    uint32_t n_nodes, n_groups, n_clients; /* n_clients is per node. */
    uint32_t replicas;                     /* Number of replicas of each group. */
    uint32_t n_doublings;                  /* Number of times that the groups are doubled during the run. */
    uint32_t n_zones, n_readers; /* Node i is in zone i % n_zones. The last n_readers nodes are read replicas. */
    uint32_t n_keys;
    uint32_t max_items;       /* Number of keys per node above which keys are evicted, or 0 for no limit. */
    uint64_t run_ms, calm_ms; /* Durations of the phase with faults and of the final phase without faults. */
    uint32_t chunk_bytes; /* Upload chunk size, or 0 for the default. A small size makes short values use uploads. */
    bool mixers; /* True to send every kind of command (mixer.c) and to configure the nodes' stores differently. */
    uint32_t clock_offset_ms; /* Maximum difference between the clocks of two nodes. */
    /* Unless it is 0, nodes run only at multiples of this time. That makes a large cluster faster to simulate. */
    uint32_t turn_every_us;
    bool changes_settings; /* True to run the protocol of the cluster-wide settings, and to change them. */
    enum sim_link link;
    bool lease;
    bool idles; /* True to end with the checks of idle.c. */
    bool verbose;
    struct sim_faults faults;
    /* This optional hook runs when a message arrives, before the node processes it. sim_private.h defines struct
     * sim. */
    void (*heard)(struct sim *sim, uint32_t node, uint32_t from, uint8_t kind, uint16_t stream, const void *at,
                  size_t bytes);
};

/* These are the rare cases that a long series of seeds must reach. main.c has their names. */
enum sim_count {
    COUNT_ROLLBACKS,          /* A former leader undid its batches. */
    COUNT_SNAPSHOT_ROLLBACKS, /* A leader undid its batches for a snapshot. */
    COUNT_SURVIVING_BATCHES,  /* A batch was committed after its leader was deposed. */
    COUNT_ISOLATED_FLUSHES,   /* A leader was cut off with an uncommitted flush. */
    COUNT_BATCHES_IN_PARTS,
    COUNT_UNFINISHED_BATCHES, /* A leader was killed between two parts of a batch. */
    COUNT_PAUSED_WORKERS,
    COUNT_DEPOSED_WORKERS, /* A leader was deposed while it executed a batch. */
    COUNT_FAILED_ALLOCATIONS,
    COUNT_KILLED_SCRIPTS,
    COUNT_RENEWED_LOCKS,
    COUNT_MESSAGES,
    COUNT_ZONE_FAILURES,
    COUNT_BROKEN_LINKS,
    COUNT_FLAPPING_LINKS,
    COUNT_READER_READS, /* A read replica answered linearizable reads from its own data. */
    COUNT_LEADER_READS, /* A read ran on its client's thread, with a ticket. */
    COUNT_FOLLOWER_READS,
    COUNT_REFUSED_READS, /* A check failed after the grant. */
    COUNT_SPLITS,
    COUNT_REPLAYED_SPLITS,   /* Recovery replayed a split. */
    COUNT_MISSED_SPLITS,     /* A member installed a snapshot from after a split that its log lacked. */
    COUNT_EMPTY_SPLITS,      /* A node halved a group of which it had no replica. */
    COUNT_OWED_SPLITS,       /* A member had to apply a split before it could discard its log. */
    COUNT_CHECKPOINT_SPLITS, /* A node applied a split while it wrote a snapshot. */
    COUNT_SETTINGS_OK,
    COUNT_SETTINGS_REFUSED,
    COUNT_SETTINGS_UNCERTAIN,
    COUNT_SETTINGS_EDITS,
    SIM_COUNTS
};

struct sim_result {
    char wrong[8000]; /* Description of the violation, or "". */
    uint64_t events, now_ms;
    uint64_t operations, answered, unknown, failed; /* Counts of client operations. */
    uint64_t retries; /* Number of those operations that were unsuccessful attempts of a LOOM.ONCE. */
    uint64_t starts, crashes, kills, pauses, cuts, elections, forwards, transfers, reads_index, reads_lease;
    uint64_t snapshots, uncertain, moves;
    /* A packet is one write to a connection. idle.c measures the rate of one node, and the times after a pause. */
    uint64_t packets, idle_packets, failover_ms, suspected_ms;
    uint64_t evicted, expired; /* Numbers of keys, summed over all nodes. */
    uint64_t counts[SIM_COUNTS];
    uint64_t digest; /* Hash of all events. Equal seeds give equal digests. */
};

void sim_run(const struct sim_setup *setup, struct sim_result *ret);
/* sim_setup_of() derives a setup from a seed: the fault rates, the number of groups and the use of leases. */
struct sim_setup sim_setup_of(uint64_t seed);
/* sim_setup_large() returns a short run with few faults, for n_nodes in three zones. */
struct sim_setup sim_setup_large(uint64_t seed, uint32_t n_nodes);

#endif
