/* This header holds the internals of the Raft simulation. raft_sim.c implements the nodes, network and disks,
 * raft_sim_rules.c checks the invariants, and raft_sim_faults.c generates the workload and the faults. */
#ifndef TESTS_KIT_RAFT_SIM_PRIVATE_H
#define TESTS_KIT_RAFT_SIM_PRIVATE_H

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/random.h"
#include "tests/kit/raft_sim.h"

#define NODES 5
#define ELECTION_MS 150
#define HEARTBEAT 40
#define COMMITS_MAX 65536
#define TERMS_MAX 8192

/* This struct is a log entry. Payloads stay allocated until the run ends. */
struct entry {
    uint64_t term;
    enum raft_entry_type type;
    struct loom_slice payload;
};
struct entries { /* Entries with the indexes first to first + n - 1. */
    uint64_t first;
    size_t n, capacity;
    struct entry *at;
};
struct snapshot {
    uint64_t index, term, config_index, hash;
    struct loom_slice config;
};
enum op_kind { OP_META, OP_APPEND, OP_INSTALL, OP_TAKE };
struct op { /* A pending disk operation. Operations complete in order. */
    enum op_kind kind;
    uint64_t id, term, vote;
    struct entries entries;
    uint64_t report; /* Index of the last of these entries that has not been replaced since. */
    struct snapshot snapshot;
};
struct letter {
    struct raft_message message; /* Its peer field is the sender. */
    uint64_t to;
    uint64_t need; /* The message is held until this disk operation completes. */
    struct raft_entry *entries;
    struct snapshot snapshot;
};
struct node {
    uint64_t id; /* After a disk loss, the replacement node has a new id. */
    int index;
    bool up;
    uint64_t life; /* Number of starts. */
    double drift;
    struct raft *raft;
    uint64_t granted_term, granted_to; /* Last vote that the node sent. */
    /* The following state is on disk. */
    uint64_t term, vote;
    struct snapshot disk_snapshot;
    struct entries disk;
    /* The following state is in memory. */
    struct entries log;
    uint64_t commit, applied, hash, op_last, op_done, op_meta, disk_free, led_term;
    uint64_t timer, armed; /* Time of the requested tick, and of the next EV_TIMER (0 for none). */
    uint64_t paused_until;
    uint64_t heard_term, heard_ms; /* Term and local time of the last message from the leader. */
    bool installing, taking;
    struct op *ops[4096];
    unsigned ops_from, ops_to;
    struct letter *held[4096];
    unsigned n_held;
    uint64_t sent_snapshot[NODES]; /* Time at which a snapshot was last sent to each node. */
};
enum event_kind { EV_LETTER, EV_DISK, EV_TIMER, EV_CLIENT, EV_CONTROL, EV_FAULT, EV_STRIKE, EV_HEAL };
struct event {
    uint64_t at, order;
    enum event_kind kind;
    int node;
    uint64_t life;
    struct letter *letter;
};

struct sim {
    struct random random;
    uint64_t now, order, command;
    uint64_t pace_ms; /* Maximum time between two faults. */
    uint32_t voters_min;
    bool quiet; /* True after the faults have ended. */
    struct node nodes[NODES];
    struct event *heap;
    size_t n_heap, heap_capacity;
    bool cut[NODES][NODES];
    uint64_t drop; /* Number of messages dropped per 10,000. */
    struct {
        uint64_t term, hash, in_term;
    } *commits;
    struct raft_config members; /* Latest committed configuration. */
    uint64_t n_commits, commits_when_quiet;
    struct reign {
        /* Leader of the term, index of its first entry, and term of the preceding entry. */
        uint64_t leader, first, term_before;
    } reigns[TERMS_MAX];
    struct sim_blob {
        struct sim_blob *next;
        char bytes[];
    } *blobs;
    struct raft_sim_result *result;
};

static inline uint64_t below(struct sim *sim, uint64_t n) { return random_below(&sim->random, n); }

static inline uint64_t last_of(const struct entries *log) { return log->first + log->n - 1; }

static inline struct entry *entry_at(const struct entries *log, uint64_t index)
{
    return index < log->first || index > last_of(log) ? NULL : &log->at[index - log->first];
}

static inline uint64_t clock_of(struct sim *sim, struct node *node)
{
    return 1000 * node->id + (uint64_t)((double)sim->now * node->drift);
}

static inline int index_of(uint64_t id) { return (int)((id - 1) % NODES); }

/* term_at() returns the term of an entry in memory, or 0 if the entry does not exist. */
static inline uint64_t term_at(const struct node *node, uint64_t index)
{
    const struct entry *entry = entry_at(&node->log, index);

    if (entry != NULL) return entry->term;
    return index == node->disk_snapshot.index ? node->disk_snapshot.term : 0;
}

void engine_sim_wrong(struct sim *sim, const char *format, ...) LOOM_PRINTF(2, 3);
struct loom_slice engine_sim_keep(struct sim *sim, const void *at, size_t bytes);
void engine_sim_push(struct entries *log, struct entry entry);
void engine_sim_later(struct sim *sim, uint64_t delay, struct event event);
struct event engine_sim_next(struct sim *sim);
void engine_sim_letter_free(struct letter *letter);
struct op *engine_sim_to_disk(struct sim *sim, struct node *node, enum op_kind kind);
void engine_sim_settle(struct sim *sim, struct node *node, int rc, const struct raft_update *update,
                       const struct error *error);
void engine_sim_start(struct sim *sim, struct node *node);
void engine_sim_crash(struct sim *sim, struct node *node);
/* engine_sim_happen() handles a message, disk or timer event. */
void engine_sim_happen(struct sim *sim, const struct event *event);

void rules_elected(struct sim *sim, struct node *node);
/* rules_appended() must be called before the entry is appended. */
void rules_appended(struct sim *sim, struct node *node, const struct raft_entry *entry);
/* rules_committed() checks the committed entries and applies them. */
void rules_committed(struct sim *sim, struct node *node);
void rules_sent(struct sim *sim, struct node *node, const struct letter *letter);
bool rules_has_leader(struct sim *sim, struct node *node);
void rules_received(struct sim *sim, struct node *node, const struct raft_message *message, bool had_leader,
                    const struct raft_update *update);

#endif
