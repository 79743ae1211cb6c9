/* feed.h - changes on their way to a node, pipelined in batches, and repeated where that is safe.
 *
 * While a cluster has no leader (-TRYAGAIN, -CLUSTERDOWN, -UNCERTAIN), for up to a minute:
 *   - a RESTORE is repeated: it replaces, so neither order nor a second time matters;
 *   - a command is repeated if it was surely not done, and no later one was.
 * Any other refusal is a failure, whose sentence begins with the change's place; others of its
 * batch may have been done.  Memory: FEED_BATCH_BYTES and the largest change, twice.
 */
#ifndef TOOLS_LOOMCTL_FEED_H
#define TOOLS_LOOMCTL_FEED_H

#include "core/base/text.h"
#include "tools/loomctl/link.h"
#include "tools/loomctl/meter.h"

#define FEED_BATCH_CHANGES 512u
#define FEED_BATCH_BYTES (1u << 20)
#define FEED_PLACE_BYTES 192

struct feed {
    struct link *link; /* in database 0 at first, and the feed's alone */
    struct error *error;
    struct meter *meter; /* is cleared before a line on standard error; may be NULL */
    bool partial;        /* a value that the node cannot read is named there, and left out */
    uint64_t n_done, n_left_out;
    /* the rest is private, and zero at first */
    struct text changes, wire;
    int rc;
    uint64_t db; /* of the link, once all that is sent has been done */
};

struct feed_key {
    uint64_t db;
    struct slice name, payload;
    int64_t expiry_ms; /* 0: never */
    bool absolute;     /* a unix time, not a time to live */
    const char *place;
};

/* One command, or a whole transaction. */
struct feed_commands {
    uint64_t db;
    struct slice wire; /* RESP */
    uint64_t count;
    bool selects;     /* another database on its way */
    bool expects_key; /* a reply of 0 says that the key is gone: it is named as left out */
    const char *place;
};

/* All is copied, and sent when the batch is full.  feed_flush() stands between the two kinds. */
int feed_restore(struct feed *feed, const struct feed_key *key);
int feed_send(struct feed *feed, const struct feed_commands *commands);
/* feed_libraries - a payload of FUNCTION DUMP, sent at once; they replace those of their names. */
int feed_libraries(struct feed *feed, struct slice payload, const char *place);
/* feed_flush - 0: all has been done.  A failure stays. */
int feed_flush(struct feed *feed);
/* feed_leave_out - one line on standard error, and one more of n_left_out. */
void feed_leave_out(struct feed *feed, const char *place, const char *why);
void feed_close(struct feed *feed);

#endif
