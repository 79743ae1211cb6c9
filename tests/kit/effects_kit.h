/* This header provides a logged store without a WAL. It can execute commands and record their effects, as a leader
 * does, and apply log entries, as a follower does. Any unexpected failure aborts. */
#ifndef TESTS_KIT_EFFECTS_KIT_H
#define TESTS_KIT_EFFECTS_KIT_H

#include "core/command/execute.h"
#include "core/store/logged.h"
#include "plugins/internal/common/metadata.h"

struct effects_node {
    struct store *store;
    struct metadata metadata;
    struct store_log log;
    struct executor executor;
    struct session session;
    struct reply reply;
    struct effects fx;
    uint64_t now_ms;
};

/* effects_kit_register() registers the commands on keys, all data types, SORT and scripts. */
void effects_kit_register(void);

/* effects_node_open() takes over an empty store. */
void effects_node_open(struct effects_node *node, struct store *store, uint64_t now_ms);
void effects_node_close(struct effects_node *node);

/* effects_node_begin() starts a batch. effects_node_seal() ends it and returns its log entry, which is valid until the
 * next batch. */
void effects_node_begin(struct effects_node *node);
struct loom_slice effects_node_seal(struct effects_node *node);

/* effects_node_run() executes a command in the open batch. The reply is in node->reply. effects_node_say() does the
 * same for a line of words that single spaces separate. */
void effects_node_run(struct effects_node *node, uint32_t argc, const struct loom_slice *argv);
void effects_node_say(struct effects_node *node, const char *line);

/* effects_node_roll_back() undoes and discards the changes after a position. It returns the result of
 * effects_undo(). */
int effects_node_roll_back(struct effects_node *node, const struct effects_position *to);

/* effects_node_apply() applies a log entry. It returns 0 or the error of the entry or of its first bad record. */
int effects_node_apply(struct effects_node *node, struct loom_slice payload, uint32_t *ret_mismatches);

/* effects_node_digest() returns a digest of the metadata and of all stored keys, including those that have expired. It
 * also checks the memory accounts. effects_kit_digest() does the same for any store that no other thread uses. */
uint64_t effects_node_digest(struct effects_node *node);
uint64_t effects_kit_digest(struct store *store);

#endif
