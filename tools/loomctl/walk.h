/* walk.h - every key of every database of a node or cluster, as a client sees them: SCAN and DUMP.
 *
 * It is no snapshot.  A key that is there all the while is visited, perhaps twice; one that comes
 * or goes meanwhile may be missed.  Memory: a few MiB of values, or the largest one.
 */
#ifndef TOOLS_LOOMCTL_WALK_H
#define TOOLS_LOOMCTL_WALK_H

#include "tools/loomctl/link.h"
#include "tools/loomctl/meter.h"

#define WALK_DATABASES 16u

struct walk_key { /* borrowed for the visit */
    unsigned db;  /* never lower than the one before */
    struct slice name, payload;
    int64_t expiry_ms; /* 0: never */
};

struct walk {
    struct link *from;
    bool absolute; /* expiry_ms is a unix time, not a time to live */
    int (*visit)(void *arg, const struct walk_key *key); /* a failure ends the walk */
    void *arg;
    struct error *error;
    uint64_t n_expected; /* by walk_count() */
    /* the rest is private, and zero at first */
    int64_t n_keys[WALK_DATABASES];
    uint64_t n_visited;
    unsigned db;
    struct meter meter;
};

int walk_count(struct walk *walk);
/* walk_run - after walk_count(), with a meter that says what.  Heeds interrupt_check(). */
int walk_run(struct walk *walk, const char *what);
/* walk_libraries - the payload of FUNCTION DUMP, for freeReplyObject().  *ret NULL: the source has
 * no library, or no such command. */
int walk_libraries(struct walk *walk, redisReply **ret);

#endif
