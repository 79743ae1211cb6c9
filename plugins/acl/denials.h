/* denials.h - ACL LOG: the newest refusals at this node; like ones within a minute are one entry.
 *
 * Thread: [any-thread]; its lock is a leaf.  Zeroed is empty.
 */
#ifndef PLUGINS_ACL_DENIALS_H
#define PLUGINS_ACL_DENIALS_H

#include <pthread.h>
#include <sys/queue.h>

#include "core/protocol/reply.h"

enum denial_reason {
    DENIED_AUTH,
    DENIED_COMMAND,
    DENIED_KEY,
    DENIED_CHANNEL,
    DENIED_DB,
    DENIED_REASONS
};

struct denial { /* all is borrowed, and cut to a bound */
    enum denial_reason reason;
    const char *context; /* static: "toplevel", "multi", "lua" */
    struct slice object, user;
    const char *client;
};

struct denials {
    pthread_mutex_t lock;
    TAILQ_HEAD(denial_list, denial_entry) entries; /* the newest first; made when n is 0 */
    uint32_t n, n_max;                             /* the latter is atomic */
    uint64_t next_id;
    uint64_t counts[DENIED_REASONS]; /* METRIC_READ() */
};

const char *denial_reason_name(enum denial_reason reason);
/* denials_add - without memory it is only counted. */
void denials_add(struct denials *denials, const struct denial *denial);
void denials_reply(struct denials *denials, int64_t n_max, struct reply *reply);
void denials_clear(struct denials *denials);

#endif
