/* A walk visits every key of every database of a node or cluster, using SCAN and DUMP. It skips a
 * database that is reserved for sources (source_state.h).
 *
 * It is not a snapshot. A key that exists during the whole walk is visited at least once. A key
 * that is created or deleted meanwhile may be missed.
 * Cost: memory for a few MiB of values, or for the largest value. */
#ifndef TOOLS_LOOMCTL_TRANSFER_WALK_H
#define TOOLS_LOOMCTL_TRANSFER_WALK_H

#include "tools/loomctl/cli/args.h"
#include "tools/loomctl/cli/progress_bar.h"

#define WALK_DATABASES 16u

struct walk_key { /* The slices are valid only during visit(). */
    unsigned db;  /* Databases are visited in ascending order. */
    struct loom_slice name, payload;
    int64_t expiry_ms; /* 0 means no expiry. */
};

struct walk {
    struct link *from;
    bool absolute; /* True to report expiry_ms as a Unix time, false for a time to live. */
    /* An error from visit() ends the walk. */
    int (*visit)(void *arg, const struct walk_key *key);
    /* If not NULL, undumpable() is called instead for a key whose type does not support DUMP. */
    int (*undumpable)(void *arg, const struct walk_key *key, const char *reason);
    void *arg;
    struct error *error;
    uint64_t n_expected; /* Number of keys, as counted by walk_count(). */
    int64_t n_keys[WALK_DATABASES];
    /* The remaining members are private, and must be zero initially. */
    uint64_t n_visited;
    unsigned db;
    struct progress_bar progress;
};

/* walk_count() counts the keys, and leaves the link in database 0. */
int walk_count(struct walk *walk);
/* walk_skip_sources() follows walk_count(). It leaves out a database that any member has reserved,
 * and warns if that has pending writes or dead letters. */
int walk_skip_sources(struct walk *walk, const struct ctl_args *args);
/* walk_run() visits the keys, and shows a progress bar with the given label. Call walk_count()
 * first. Ctrl-C stops the walk (see interrupt.h). */
int walk_run(struct walk *walk, const char *label);
/* walk_libraries() returns the reply to FUNCTION DUMP, which the caller frees with
 * freeReplyObject(). *ret is NULL if the source has no libraries or does not support the
 * command. */
int walk_libraries(struct walk *walk, redisReply **ret);

#endif
