/* session.h - one client as commands see it: database, protocol, transaction.  Owned by its
 * connection (core/server), which embeds it; small, since idle clients are many. */
#ifndef CORE_COMMAND_SESSION_H
#define CORE_COMMAND_SESSION_H

#include "core/command/command.h"

struct transaction; /* MULTI's queue and WATCH's list; allocated when first needed */
struct rights;      /* defined by the ACL plugin */
struct subscriber;  /* its subscriptions, and the messages that wait for it: a module's */

enum session_subscription {
    SESSION_CHANNELS,
    SESSION_PATTERNS,
    SESSION_SHARD_CHANNELS,
    SESSION_SUBSCRIPTIONS
};

/* Commands of this session that are still on their way through the log. */
enum session_waiting {
    SESSION_CLEAR = 0, /* none */
    SESSION_REQUESTS,  /* some: what follows may join them, or is held */
    SESSION_HELD       /* some, and a command that must come after them: all that follows is held */
};

/* CLIENT LIST looks from other threads: id, transaction, db, proto, last_command, tracks, redirect,
 * monitors and n_subscriptions are written with METRIC_SET() once the session is in use, the names
 * under the loop's lock. */
struct session {
    uint64_t id;
    struct transaction *transaction;     /* NULL outside MULTI and WATCH */
    char *name, *lib_name, *lib_version; /* CLIENT SETNAME, SETINFO, from MEM_CONN; NULL: unset */
    struct subscriber *subscriber;       /* NULL: it has had no subscription */
    struct rights *rights;               /* borrowed; NULL: it may do everything */
    /* By clock_monotonic_ns(): from then on its commands are shown to hooks.judge. */
    uint64_t unjudged_until_ns;
    uint64_t redirect; /* while it tracks: the client that gets its invalidations; 0: itself */
    uint32_t n_subscriptions[SESSION_SUBSCRIPTIONS];
    struct {               /* while its next command waits for values (fetch.h); else zeros */
        uint32_t since_ms; /* the last progress, truncated */
        uint32_t n_missing : 24, n_setbacks : 8;
    } fetching;
    uint32_t reads_batch; /* of its oldest read that is under way, in a cluster; 0: there is none */
    uint8_t db;
    uint8_t proto; /* 2 or 3 */
    bool authenticated;
    bool close_after_reply;          /* QUIT, protocol errors */
    bool reply_off, reply_skip_next; /* CLIENT REPLY OFF and SKIP */
    bool no_evict, no_touch;
    bool tracks;   /* CLIENT TRACKING: what it reads must not be older than its invalidations */
    bool monitors; /* MONITOR */
    bool attended; /* its next command has been shown to hooks.attend before */
    bool admitted; /* likewise, to hooks.admit */
    bool cluster_client;   /* it has sent CLUSTER or READONLY: it knows what MOVED means */
    bool readonly;         /* READONLY: it takes what a follower has */
    bool in_steps;         /* its last request takes several steps, which nothing may overtake */
    bool one_db;           /* it applies a cluster's entry of version 1: see record.h */
    uint8_t waiting;       /* enum session_waiting */
    uint16_t last_command; /* command_index(); UINT16_MAX: none yet */
};

static inline bool session_is_subscribed(const struct session *session)
{
    return (METRIC_READ(session->n_subscriptions[SESSION_CHANNELS]) |
            METRIC_READ(session->n_subscriptions[SESSION_PATTERNS]) |
            METRIC_READ(session->n_subscriptions[SESSION_SHARD_CHANNELS])) != 0;
}
/* session_only_listens - in RESP2 a subscriber could not tell most replies from messages. */
static inline bool session_only_listens(const struct session *session)
{
    return session->subscriber != NULL && session->proto == 2 && session_is_subscribed(session);
}

void session_init(struct session *session, uint64_t id);
void session_close(struct session *session); /* unwatches, frees */
/* session_reset - RESET: as new, but for the id. */
void session_reset(struct session *session);

/* ---- transaction.c, called by the executor -------------------------------------------------- */
bool session_in_multi(const struct session *session);
uint32_t session_watched(const struct session *session); /* keys */
/* transaction_queue - copy a command into MULTI's queue; writes +QUEUED or an error. */
void transaction_queue(struct call *call);
/* transaction_spoil - an error while queueing: EXEC will answer EXECABORT. */
void transaction_spoil(struct session *session);

#endif
