/* throttle.h - failed logins are slowed down: an address may guess at one user's password
 * THROTTLE_BURST times, and from then on once in each delay.
 *
 * An attempt waits before its password is looked at, or the wait would tell the answer.  One that
 * succeeds costs nothing.  Other addresses, and other users, never wait for it.  An address of IPv6
 * counts by its first 64 bits; all names that are no user's count as one.
 *
 * Thread: [any-thread].  Memory: this struct; when it is full, what is nearest to being forgiven
 * is forgotten.  Zeroed is empty.
 */
#ifndef PLUGINS_ACL_THROTTLE_H
#define PLUGINS_ACL_THROTTLE_H

#include <pthread.h>
#include <sys/socket.h>

#include "core/base/bytes.h"

#define THROTTLE_BURST 16u
#define THROTTLE_WAITING_MAX 32u /* at a time; more are refused, and not tried */
#define THROTTLE_SETS 1024u
#define THROTTLE_WAYS 4u

struct throttle {
    pthread_mutex_t lock;
    uint64_t seed;
    uint32_t delay_ms;            /* atomic; 0: off */
    uint64_t n_waits, n_refusals; /* METRIC_READ() */
    struct throttle_place {
        uint64_t key, forgiven_ms; /* when all its failures are */
        uint64_t counted_ms;       /* since when n_waiting counts */
        uint32_t n_waiting;
    } places[THROTTLE_SETS][THROTTLE_WAYS];
};

enum throttle_answer { THROTTLE_TRY, THROTTLE_WAIT, THROTTLE_REFUSE };

/* throttle_key - user: "" for a name that is none's. */
uint64_t throttle_key(const struct throttle *t, const struct sockaddr_storage *from,
                      struct slice user);
/* throttle_ask - one that waits asks again, about ten times a second. */
enum throttle_answer throttle_ask(struct throttle *t, uint64_t key, uint64_t now_ms);
void throttle_count_failure(struct throttle *t, uint64_t key, uint64_t now_ms);

#endif
