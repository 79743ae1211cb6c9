/* A target is the node or cluster into which a replay (replay.h) writes. It executes each
 * transaction exactly once, also if the connection breaks or the node fails.
 *
 * Each Raft group has a marker key, which counts the transactions of the import. A transaction
 * watches the marker and advances it. If the outcome is unknown, loomctl reconnects, to another
 * member if necessary, and repeats the transaction unless the marker has advanced. Only one attempt
 * can succeed, because it aborts the others. A marker that is missing or too old reveals that the
 * group has lost writes. A marker that remains reveals an unfinished import.
 *
 * Every function retries for up to a minute after LOOM_E_IO (see pipeline_run()). */
#ifndef TOOLS_LOOMCTL_TRANSFER_TARGET_H
#define TOOLS_LOOMCTL_TRANSFER_TARGET_H

#include "tools/loomctl/cli/args.h"
#include "tools/loomctl/client/pipeline.h"

#define TARGET_DATABASES 16u

struct target {
    struct link *link; /* Its selected database is unknown after any call. */
    size_t n_groups;
    uint64_t n_reconnects;
    /* True once the target is unreachable, or another import has taken over its markers. */
    bool is_given_up;
    bool has_missed_marker; /* True if a marker was missing, which only --evict tolerates. */
    /* The remaining members are private. */
    const struct ctl_args *args;
    struct error *error;
    struct text groups, addresses;
    size_t address;
    uint32_t unsharded; /* This mask has a bit for each unsharded database. */
    char cluster[64];
};

/* target_open() asks for the groups and members. Call target_close() even if it fails. */
int target_open(struct target *target, struct link *link, const struct ctl_args *args,
                struct error *error);
void target_close(struct target *target);
size_t target_group_of(const struct target *target, uint64_t db, struct loom_slice key);

/* target_reconnect() replaces the connection after a failure. *since_ns is the time of the first
 * failure of this operation, and must be 0 initially. If since_ns is NULL, nothing is printed. */
int target_reconnect(struct target *target, uint64_t *since_ns);
/* target_ask() runs a pipeline that may safely run more than once. */
int target_ask(struct target *target, struct pipeline *pipeline);
/* target_commit() runs the commands as one transaction in a group. The first command must be a
 * SELECT. It adds its own commands to the pipeline.
 * Errors: LOOM_E_INVALID for an error reply, whose command is commands->refused, and LOOM_E_STATE
 * if the marker is wrong. */
int target_commit(struct target *target, size_t group, struct pipeline *commands);

/* target_mark() runs a pipeline, which may be empty or flush databases, and then writes the
 * markers. target_marker_db() returns the database of a group's marker, or TARGET_DATABASES for
 * none. */
int target_mark(struct target *target, struct pipeline *before);
uint64_t target_marker_db(const struct target *target, size_t group);
/* target_check() fails unless every marker has its latest value. */
int target_check(struct target *target);
int target_is_marked(struct target *target, bool *ret);
int target_unmark(struct target *target);

/* target_check_name() fails with LOOM_E_UNSUPPORTED if a word of the source may name a marker. */
int target_check_name(struct loom_slice word, struct error *error);
/* target_check_sources() fails if the node has a source (docs/guides/sources.md). An old value
 * could overwrite a row, a command would load rows that Redis did not have, and the deletion of an
 * expired key could delete its row. */
int target_check_sources(struct link *link, struct error *error);

/* target_has_marker() returns true if the link, which must be in database 0, finds a marker. It
 * does not retry. TARGET_UNFINISHED is the message for that case. */
bool target_has_marker(struct link *link);
#define TARGET_UNFINISHED                                                                          \
    "an import is running or was killed, so its keys do not expire. End it with Ctrl-C. If it "    \
    "was killed, run FLUSHALL and import again, or run loomctl import --finish"

#endif
