/* sim.h - a whole cluster in one thread, on a clock, a network and disks that a seed decides.
 *
 *   clients -> executor, submit queue -> cluster, groups, log -> disk (in memory)
 *                                  \-> links -> network -> the other nodes
 *
 * Everything but sockets, threads and main() is the real code: the adapter and the engine, log and
 * snapshots, forming, membership, routing, forwarding, the state machine.  One seed, one run: the
 * same events in the same order, every time.
 *
 * Checked: histories are linearizable, key by key, and what one connection asks happens in its
 * order; no acknowledged write is lost; at the end, when
 * nothing fails any more, every group has a leader, everybody answers, and members hold the same data.
 */
#ifndef TESTS_SIM_SIM_H
#define TESTS_SIM_SIM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SIM_NODES_MAX 7
#define SIM_WAIT_MS 1500 /* cluster.wait */

struct sim_faults {    /* how often each happens, in events per virtual minute; 0: never */
    uint32_t crash;    /* the power goes: what was not synced may be lost */
    uint32_t kill;     /* the process ends: the kernel keeps what it has */
    uint32_t cut;      /* two nodes do not hear each other for a while */
    uint32_t one_way;  /* one does not hear the other */
    uint32_t isolate;  /* a node hears nobody */
    uint32_t flap;     /* connections break */
    uint32_t stall;    /* a disk's syncs take long */
    uint32_t pause;    /* a node stands still, its clock goes on (SIGSTOP) */
    uint32_t full;     /* a disk is full for a while */
    uint32_t snapshot; /* one is taken now */
    uint32_t transfer; /* an operator wants a group to be led elsewhere */
    uint32_t move;     /* a node leaves, or loses its disk, and an empty one takes its place */
    uint32_t repeat;   /* of 10,000 Raft messages: so many come twice, so many late */
};

struct sim;
struct sim_setup {
    uint64_t seed;
    uint32_t n_nodes, n_groups, n_clients; /* clients per node */
    uint32_t replicas;                     /* of each group */
    uint32_t n_keys;
    uint32_t max_items;       /* of a node, then keys are evicted; 0: no limit */
    uint64_t run_ms, calm_ms; /* with faults; without, at the end */
    uint32_t chunk_bytes;     /* so few that short values count as large; 0: the default */
    bool mixers;              /* every command is sent, and the nodes' stores are set up differently */
    bool lease;
    bool verbose;
    struct sim_faults faults;
    /* For those who want to see more; NULL: nobody.  A message has arrived, and is not looked at yet.
     * struct sim is that of sim_private.h. */
    void (*heard)(struct sim *sim, uint32_t node, uint32_t from, uint8_t kind, uint16_t stream, const void *at,
                  size_t bytes);
};

struct sim_result {
    char wrong[2000]; /* "": nothing */
    uint64_t events, now_ms;
    uint64_t operations, answered, unknown, failed; /* of clients */
    uint64_t retries;                               /* of those, the tries of a LOOM.ONCE that came to nothing */
    uint64_t starts, crashes, kills, pauses, cuts, elections, forwards, transfers, reads_index, reads_lease;
    uint64_t snapshots, uncertain, moves;
    uint64_t evicted, expired; /* keys, on all nodes */
    uint64_t digest;           /* of everything that happened: equal for equal seeds */
};

void sim_run(const struct sim_setup *setup, struct sim_result *ret);
/* sim_setup_of - what a seed stands for: mixtures of faults, group counts, lease or none. */
struct sim_setup sim_setup_of(uint64_t seed);

#endif
