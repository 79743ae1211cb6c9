/* A pair is a leader and a follower of a command plugin. The leader executes random calls of the
 * plugin's commands and records their effects. It rolls some calls back, which must restore its
 * values. The follower applies the log entries of the other calls, and must then hold the same
 * values. The leader is compacted and removes expired elements. The follower repeatedly encodes and
 * decodes its values, as a restart from a snapshot would.
 *
 * Functions that return a text return NULL, or a description of the failure. */
#ifndef TOOLS_CHECK_PAIR_H
#define TOOLS_CHECK_PAIR_H

#include "core/command/execute.h"
#include "core/store/logged.h"
#include "core/store/object.h"
#include "tools/check/conformance.h"

#define PAIR_ARGUMENTS_MAX 12u
#define PLUGIN_COMMANDS_MAX 512u
#define PAIR_KEYS 4u

struct pair_node {
    struct store *store;
    struct executor executor;
    struct reply reply;
};

struct pair {
    struct pair_node leader, follower;
    struct store_log log;
    struct effects fx;
    struct plugin_instance *instance;
    const struct command *commands[PLUGIN_COMMANDS_MAX];
    size_t n_commands;
    struct random random;
    /* The current call is commands[drawn] with these arguments. */
    size_t drawn;
    struct loom_slice argv[PAIR_ARGUMENTS_MAX];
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

extern const char *const pair_keys[PAIR_KEYS];

/* pair_run() opens the replicas, runs n random calls, and closes the replicas. */
int pair_run(struct pair *pair, const struct subject *s, uint64_t n, struct error *error);
/* pair_report() sets an error that names the current call, and returns its code. */
int pair_report(const struct pair *pair, const char *fault, struct error *error);

/* ---- the parts of pair_run() ----------------------------------------------------------------- */

/* pair_open() starts the plugin and opens the replicas. A process can call it only once. */
int pair_open(struct pair *pair, const struct subject *s, struct error *error);
/* pair_open_node() opens an in-memory node, which never encodes a value. */
int pair_open_node(struct pair_node *node, const struct subject *s, uint64_t seed,
                   struct error *error);

/* pair_draw_call() chooses the next call, and pair_draw_arguments() a call of commands[drawn]. They
 * return NULL if this step has no call. */
const struct command *pair_draw_call(struct pair *pair);
const struct command *pair_draw_arguments(struct pair *pair, size_t drawn);
/* pair_execute() runs the current call. The leader needs pair_begin_entry() first. */
void pair_execute(struct pair *pair, struct pair_node *node, const struct command *command);
void pair_begin_entry(struct pair *pair);
/* pair_roll_back() undoes the call, unless it has made a change that has no undo. `before` is the
 * hash of the leader's keys before the call. */
const char *pair_roll_back(struct pair *pair, const struct effects_position *to, uint64_t before);
/* pair_maintain_leader() removes expired elements, or all keys. */
const char *pair_maintain_leader(struct pair *pair, bool removes_keys);
/* pair_replicate() ends the log entry, and passes it to pair_apply(), which applies an entry to the
 * follower. */
const char *pair_replicate(struct pair *pair);
const char *pair_apply(struct pair *pair, struct loom_slice bytes);
const char *pair_reload_follower(struct pair *pair);

/* ---- values and replies ---------------------------------------------------------------------- */

/* pair_find_key() also finds a key that has expired. */
loom_entry *pair_find_key(struct store *store, const char *name, struct store_key *ret_key);
/* pair_put_copy() stores a copy of the object in e, which encode() and decode() make, in the key.
 * `old` is the key's entry or NULL. The caller holds the key's lock. */
const char *pair_put_copy(loom_entry *e, const struct store_key *key, loom_entry *old);
uint64_t pair_hash_keys(struct store *store);
/* pair_hash_reply() ignores the order of the lines, which may depend on the seed of a hash table.
 * The result is practically never 0. */
uint64_t pair_hash_reply(const struct pair_node *node);
/* pair_is_repeatable() returns true if the call that has just run only reads keys, and has not used
 * loom_random(). */
bool pair_is_repeatable(const struct pair *pair, const struct command *command);
/* pair_read_differs() repeats on `second` the call that has just run on `first`. It returns true if
 * the call is a read whose replies differ between the nodes, but not between calls on one node. */
bool pair_read_differs(struct pair *pair, const struct command *command, struct pair_node *first,
                       struct pair_node *second);

#endif
