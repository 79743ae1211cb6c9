/* A feed sends writes to a node in pipelined batches, and retries them where that is safe.
 *
 * While a cluster has no leader (-TRYAGAIN, -CLUSTERDOWN, -UNCERTAIN), the feed retries for up to a
 * minute:
 * - A RESTORE is always retried. It replaces the key, so order and repetition do not matter.
 * - A part of a key is retried only if it was not executed.
 * - A command without a key is retried only if it was not executed.
 *
 * If the target stays full, the feed only measures the remaining keys, and feed_flush() reports how
 * much memory they need.
 *
 * In a dry run, the feed sends EXISTS in place of each key, and nothing else.
 *
 * Any other error reply is a failure, whose message begins with the write's origin. Other writes in
 * the same batch may have been executed.
 * Cost: memory for twice FEED_BATCH_BYTES plus the largest write. */
#ifndef TOOLS_LOOMCTL_TRANSFER_FEED_H
#define TOOLS_LOOMCTL_TRANSFER_FEED_H

#include "core/base/text.h"
#include "tools/loomctl/cli/args.h"
#include "tools/loomctl/cli/progress_bar.h"
#include "tools/loomctl/client/link.h"
#include "tools/loomctl/transfer/evictions.h"

#define FEED_BATCH_WRITES 512u
#define FEED_BATCH_BYTES (1u << 20)
#define FEED_ORIGIN_BYTES 192
#define FEED_NAMED_MAX 5u /* A dry run names this many of the keys that it would replace. */

struct feed {
    struct link *link; /* The link must start in database 0, and only the feed may use it. */
    struct error *error;
    struct progress_bar
        *progress; /* The progress bar to clear before a line is printed, or NULL. */
    bool partial;  /* True to report and skip values that the node cannot read. */
    uint64_t n_done, n_skipped;
    bool is_dry_run;     /* feed_begin() sets this. */
    uint64_t n_commands; /* A dry run reports this number of commands that follow the keys. */
    struct evictions evictions;
    /* feed_check_target() sets these two members (see source_state.h). */
    uint64_t state_db;
    bool is_reserved;
    /* The remaining members are private, and must be zero initially. */
    struct text writes, wire;
    int rc;
    /* The target's used_memory at the start, and the estimated sizes of the keys that it has taken
     * and of those that it has not. */
    uint64_t start_bytes, done_bytes, left_bytes, n_left;
    uint64_t full_db, batch_bytes;
    char refusal[96];     /* The OOM reply to a write of the last batch, or "". */
    bool is_at_maxmemory; /* True if that reply is about the limit of the data. */
    uint64_t db;          /* The link's database after all sent commands have run. */
    /* The findings of a dry run: the keys that exist, the origins of the first of them, and the
     * distinct origins of the commands without a key. */
    uint64_t n_replaced;
    struct text replaced, keyless;
    int (*reconnect)(void *arg, uint64_t *since_ns);
    void *reconnect_arg;
};

struct feed_key {
    uint64_t db;
    struct loom_slice name, payload;
    int64_t expiry_ms; /* 0 means no expiry. */
    bool absolute;     /* True if expiry_ms is a Unix time, false if it is a time to live. */
    const char *origin;
};

/* A record of a backup, or a part of one (LOOM.RESTORE). */
struct feed_record {
    struct feed_key key;
    bool continues, has_more; /* True if there is an earlier part, and a later one. */
    bool has_offset;          /* True for a part of a string. */
    uint64_t offset;
    bool may_end_early; /* True if the key may go by itself, as when all elements expire. */
};

/* feed_begin() precedes the first write. Without --evict, the target then refuses writes instead
 * of evicting. feed_check() flushes the feed, and fails if keys are missing anyway. */
int feed_begin(struct feed *feed, const struct ctl_args *args);
int feed_check(struct feed *feed);
/* feed_attach() makes the feed part of a replay (replay.h). The link may then have any database
 * selected, no key expires, and a batch is repeated if the link breaks and reconnect() returns
 * 0. */
void feed_attach(struct feed *feed, int (*reconnect)(void *arg, uint64_t *since_ns), void *arg);
/* feed_check_target() comes first. It fails if the target has a source that is on. Afterwards,
 * feed_check_database() fails with LOOM_E_STATE for a database that the target has reserved. */
int feed_check_target(struct feed *feed, const struct ctl_args *args);
int feed_check_database(const struct feed *feed, uint64_t db);
/* feed_confirm() is the confirmation (confirm.h) before feed_begin(). It does nothing in a dry run,
 * which ends with feed_report_dry_run() after feed_check(). That returns CONFIRM_DRY_RUN. */
enum feed_kind {
    FEED_MERGES,        /* The operator is asked if the target has keys or function libraries. */
    FEED_MIRRORS,       /* In addition, a script needs --yes if the target has keys. */
    FEED_MIRRORS_USERS, /* In addition, ACL users are replaced, so the operator is always asked. */
};
int feed_confirm(struct feed *feed, const struct ctl_args *args, enum feed_kind kind);
int feed_report_dry_run(struct feed *feed, const struct ctl_args *args, enum feed_kind kind);
/* feed_restore() copies its arguments into the batch, and sends the batch when it is full. */
int feed_restore(struct feed *feed, const struct feed_key *key);
/* feed_record() is like feed_restore(), but sends a part at once. An incomplete key expires after
 * ten minutes, in case loomctl is killed. */
int feed_record(struct feed *feed, const struct feed_record *record);
/* feed_source_state() is like feed_record() for a pending write or the stream of dead letters. */
int feed_source_state(struct feed *feed, const struct feed_record *record);
/* feed_is_full() returns true once the feed only measures its keys. */
static inline bool feed_is_full(const struct feed *feed) { return feed->left_bytes > 0; }
/* feed_libraries() immediately sends a payload of FUNCTION DUMP. It replaces libraries of the same
 * names. */
int feed_libraries(struct feed *feed, struct loom_slice payload, const char *origin);
/* feed_run() immediately sends a command that writes no key. */
int feed_run(struct feed *feed, size_t n_words, const struct loom_slice *words, const char *origin);
/* feed_flush() sends the batch, and returns 0 once all writes have been executed. After a failure
 * it keeps returning the error. */
int feed_flush(struct feed *feed);
/* feed_skip() reports a skipped record on standard error, and increments n_skipped. */
void feed_skip(struct feed *feed, const char *origin, const char *why);
void feed_close(struct feed *feed);

#endif
