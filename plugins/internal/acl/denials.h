/* This header declares the list that ACL LOG returns. It holds the most recent denied commands and
 * logins on this node. Identical denials within a minute are merged into one entry.
 *
 * Thread: any. The lock is a leaf lock. A zeroed struct denials is an empty list. */
#ifndef PLUGINS_INTERNAL_ACL_DENIALS_H
#define PLUGINS_INTERNAL_ACL_DENIALS_H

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

/* One denied command or login. The strings are borrowed; denials_add() copies and truncates
 * them. */
struct denial {
    enum denial_reason reason;
    const char *context; /* A static string: "toplevel", "multi" or "lua". */
    /* The denied command, key, channel or database, and the user's name. */
    struct loom_slice object, user;
    /* Description of the client, as in CLIENT LIST. */
    const char *client;
};

struct denials {
    pthread_mutex_t lock;
    /* The entries, newest first. The list head is initialized on insertion when n is 0. */
    TAILQ_HEAD(denial_list, denial_entry) entries;
    uint32_t n, n_max; /* Current and maximum number of entries; n_max is atomic. */
    uint64_t next_id;
    /* Number of denials for each reason. Read with LOAD_RELAXED(). */
    uint64_t counts[DENIED_REASONS];
};

const char *denial_reason_name(enum denial_reason reason);
/* denials_add() counts a denial and adds it to the list. If memory is exhausted, it only counts
 * it. */
void denials_add(struct denials *denials, const struct denial *denial);
/* denials_reply() writes the reply of ACL LOG with at most n_max entries, newest first. */
void denials_reply(struct denials *denials, int64_t n_max, struct reply *reply);
void denials_clear(struct denials *denials);

#endif
