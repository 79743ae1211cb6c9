/* This header declares login throttling. A client address may fail THROTTLE_BURST logins for one
 * user, and after that gets one attempt per delay.
 *
 * An attempt waits before its password is checked, because otherwise the wait would reveal the
 * result. Successful logins are not counted. Other addresses and other users are never delayed. An
 * IPv6 address is identified by its first 64 bits. All unknown user names share one counter.
 *
 * Thread: any.
 * Cost: the table has a fixed size. When a set is full, the entry that expires first is replaced. A
 * zeroed struct throttle is an empty table. */
#ifndef PLUGINS_INTERNAL_ACL_THROTTLE_H
#define PLUGINS_INTERNAL_ACL_THROTTLE_H

#include <pthread.h>
#include <sys/socket.h>

#include "core/base/bytes.h"

#define THROTTLE_BURST 16u
/* Maximum number of waiting attempts per key. Further attempts are refused without a password
 * check. */
#define THROTTLE_WAITING_MAX 32u
#define THROTTLE_SETS 1024u
#define THROTTLE_WAYS 4u

struct throttle {
    pthread_mutex_t lock;
    uint64_t seed;
    uint32_t delay_ms; /* Atomic. The setting acl.login_delay; 0 disables throttling. */
    /* Numbers of delayed and refused attempts. Read with LOAD_RELAXED(). */
    uint64_t n_waits, n_refusals;
    struct throttle_entry {
        /* The result of throttle_key(), and the time when all failures of this key have expired. */
        uint64_t key, expires_ms;
        uint64_t counted_ms; /* Start of the interval in which n_waiting counts attempts. */
        uint32_t n_waiting;
    } entries[THROTTLE_SETS][THROTTLE_WAYS];
};

enum throttle_answer { THROTTLE_TRY, THROTTLE_WAIT, THROTTLE_REFUSE };

/* throttle_key() returns the hash that identifies a client address and user. Pass "" as the user if
 * the name is unknown. */
uint64_t throttle_key(const struct throttle *t, const struct sockaddr_storage *from,
                      struct loom_slice user);
/* throttle_check() decides whether a login attempt may proceed now. After THROTTLE_WAIT, the caller
 * repeats the check about ten times per second. */
enum throttle_answer throttle_check(struct throttle *t, uint64_t key, uint64_t now_ms);
void throttle_count_failure(struct throttle *t, uint64_t key, uint64_t now_ms);

#endif
