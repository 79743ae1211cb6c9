/* This header connects the two replicas of commands.c to the further checks of commands_probes.c.
 * Functions that return a text return NULL, or a description of the failure. */
#ifndef TOOLS_CHECK_COMMANDS_H
#define TOOLS_CHECK_COMMANDS_H

#include "core/command/execute.h"
#include "core/store/logged.h"
#include "plugins/internal/wal/records/redo.h"
#include "tools/check/conformance.h"

#define ARGUMENTS_MAX 12u
#define PLUGIN_COMMANDS_MAX 512u
#define PAIR_KEYS 4u

extern const char *const pair_keys[PAIR_KEYS];

struct replica {
    struct store *store;
    struct executor executor;
    struct reply reply;
};

struct pair {
    struct replica leader, follower;
    struct store_log log;
    struct effects fx;
    struct plugin_instance *instance;
    const struct command *commands[PLUGIN_COMMANDS_MAX];
    size_t n_commands;
    struct random random;
    /* The current call is commands[drawn] with these arguments. */
    size_t drawn;
    struct loom_slice argv[ARGUMENTS_MAX];
    uint32_t argc;
    bool used_random; /* True if the latest call has used loom_random(). */
    uint64_t now_ms;

    /* The remaining members select a check, and may be zero. */
    bool allocations_fail;
    /* execute() runs the current call at the leader, instead of pair_execute(). */
    const char *(*execute)(struct pair *pair, const struct command *command);
    /* after_step() runs when the follower has applied the entry in fx.redo. */
    const char *(*after_step)(struct pair *pair);
    struct random before_draw; /* The state from which pair_draw_call() repeats the call. */
};

/* pair_run() opens the replicas, runs n random calls, and closes the replicas. */
int pair_run(struct pair *pair, const struct subject *s, uint64_t n, struct error *error);
int pair_open(struct pair *pair, const struct subject *s, struct error *error);
/* pair_draw_call() chooses the next call. It returns NULL if this step has none. */
const struct command *pair_draw_call(struct pair *pair);
void pair_execute(struct pair *pair, struct replica *r, const struct command *command);
/* pair_apply() applies a log entry to the follower. */
const char *pair_apply(struct pair *pair, struct loom_slice bytes);
/* pair_find_key() also finds a key that has expired. */
loom_entry *pair_find_key(struct store *store, const char *name, struct store_key *ret_key);
uint64_t pair_hash_keys(struct store *store);
/* pair_report() sets an error that names the current call, and returns its code. */
int pair_report(const struct pair *pair, const char *fault, struct error *error);

int probe_declared_access(const struct subject *s, struct error *error);
int probe_other_process(const struct subject *s, struct error *error);
int probe_damaged_input(const struct subject *s, struct error *error);

#endif
