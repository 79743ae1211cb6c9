/* This kit runs the real protocol of the cluster-wide settings in a simulator, with an operator and a configuration of
 * its own. There are two settings, and `low` must be less than `high`. The operator edits the files one by one, and
 * sends commands to several nodes at once. Setters may be slow.
 *
 * The kit checks that every applied record is valid, and that no value of a refused command is ever applied. The
 * simulator calls settings_sim_is_behind() for the rule that nothing runs under an older record after an OK.
 *
 * Times are values of clock_boot_ms(), so a node's clock must be the current one during each call for that node. */
#ifndef TESTS_KIT_SETTINGS_SIM_H
#define TESTS_KIT_SETTINGS_SIM_H

#include "core/base/random.h"
#include "plugins/internal/cluster/settings/protocol.h"

#define SETTINGS_SIM_COMMANDS_MAX 4096u

struct settings_sim {
    struct random random;
    bool is_active;     /* While this is false, the operator only completes the last edit, and setters are quick. */
    uint32_t edited[2]; /* The values that the operator is putting into the files. */
    uint32_t n_commands;
    enum { VALUE_UNSEEN, VALUE_APPLIED, VALUE_REFUSED } values[SETTINGS_SIM_COMMANDS_MAX];
    /* The newest record for which a command has got OK, and the cluster in which that was. */
    uint64_t ok_version, ok_id, ok_cluster;
    uint64_t n_ok, n_refused, n_uncertain, n_edits;
    void (*wrong)(const char *text);
};

struct settings_sim_node {
    struct settings_sim *sim;
    const char *name;
    uint32_t file[2];
    struct settings_protocol *protocol; /* It is NULL while the node is down. */
    struct text changes;
    uint32_t command; /* The number of the running command, or 0. */
    uint64_t version, id, cluster;
    uint64_t files_id; /* The record that the node has built from its files. It uses that one until it applies any. */
    uint64_t delayed_id, busy_until_ms, next_ms, next_operator_ms;
    void (*wake)(void *arg);
    void *arg;
};

void settings_sim_init(struct settings_sim *sim, uint64_t seed, void (*wrong)(const char *text));
/* settings_sim_start() goes between opening the cluster and the recovery. wake() may be NULL. */
void settings_sim_start(struct settings_sim *sim, struct settings_sim_node *node, const char *name,
                        struct cluster *cluster, void (*wake)(void *arg), void *arg);
void settings_sim_stop(struct settings_sim_node *node);
/* settings_sim_step() runs the operator and the protocol. It needs a call every 100 ms, and after wake(). `cluster`
 * identifies the node's cluster. The function returns true if a command has just got OK. */
bool settings_sim_step(struct settings_sim_node *node, uint64_t cluster);
/* settings_sim_change() sends a command now, unless one is running. */
void settings_sim_change(struct settings_sim_node *node);
/* settings_sim_is_behind() returns true if the node uses a record from before the last OK in its cluster. */
bool settings_sim_is_behind(const struct settings_sim_node *node);
/* settings_sim_is_settled() returns true if both nodes use the same record, and that has the last edit. */
bool settings_sim_is_settled(const struct settings_sim_node *node, const struct settings_sim_node *other);

#endif
