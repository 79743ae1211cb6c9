/* A replay loads the keys of an RDB file into a target, and then executes the commands that follow
 * it in an append-only file or a replication stream.
 *
 * Nothing expires until replay_end() (hold.h), and every command runs exactly once (target.h). The
 * commands are sent in batches, with one transaction for each Raft group. A transaction of the
 * source is therefore atomic within a group, unless it is too large for the target.
 * Cost: memory for twice a batch, which has at most 16 MiB plus one command. */
#ifndef TOOLS_LOOMCTL_IMPORT_REPLAY_H
#define TOOLS_LOOMCTL_IMPORT_REPLAY_H

#include "tools/loomctl/import/translate.h"
#include "tools/loomctl/transfer/feed.h"
#include "tools/loomctl/transfer/input.h"

struct replay {
    struct feed *feed; /* The feed has the link, the error and the counts. */
    struct hold hold;
    const char *file; /* The file of the next commands, for messages, or NULL. */
    uint64_t db;      /* The database of the next command. */
    bool in_transaction;
    uint64_t n_commands;
    int rc; /* The first failure. */
    /* The remaining members are private, and must be zero initially. */
    bool has_begun;
    const char *renames; /* LOOMCTL_SOURCE_RENAMES, once it has been read. */
    struct target target;
    struct translation translation;
    struct text wire, writes;
    uint64_t offset;
};

/* replay_begin() follows feed_begin(), and marks the target. Without it, replay_command() only
 * checks that the commands are supported. */
int replay_begin(struct replay *replay, const struct ctl_args *args);
/* replay_check() flushes the feed, and fails if the target has evicted or lost keys. Call it
 * between the keys and the commands. */
int replay_check(struct replay *replay);
/* replay_command() adds a command to the batch, and sends the batch when it is full. The offset is
 * for messages. With feed->partial, an unsupported command is reported and skipped. A renamed
 * command receives its original name. */
int replay_command(struct replay *replay, struct input_command *command, uint64_t offset);
/* replay_send() returns 0 once the target has executed all commands. */
int replay_send(struct replay *replay);
/* replay_end() frees the replay, and returns rc or a new failure. It sets the real expiry times
 * also after a failure. If that is impossible, the error names the remedy. */
int replay_end(struct replay *replay, int rc);

/* replay_finish() implements `loomctl import --finish`. */
int replay_finish(struct link *link, const struct ctl_args *args, struct error *error);

#endif
