/* A session is the state of one client that commands can see, such as its database, protocol
 * version and transaction. The connection (core/server) embeds and owns it. The struct is kept
 * small because a node may have many idle clients. */
#ifndef CORE_COMMAND_SESSION_H
#define CORE_COMMAND_SESSION_H

#include "core/command/command.h"

/* A transaction holds the queue of MULTI and the keys of WATCH. It is allocated on first use. */
struct transaction;
struct permissions; /* Defined by the ACL plugin. */

enum session_subscription {
    SESSION_CHANNELS,
    SESSION_PATTERNS,
    SESSION_SHARD_CHANNELS,
    SESSION_SUBSCRIPTIONS
};

/* This enum specifies whether the session has pending requests, which are commands that are still
 * going through the log. */
enum session_waiting {
    SESSION_CLEAR = 0, /* No request is pending. */
    SESSION_REQUESTS,  /* Requests are pending. A later command either joins them or is held. */
    /* Requests are pending, and a command is held until they finish. All later commands are held
     * too. */
    SESSION_HELD
};

/* CLIENT LIST reads sessions from other threads. Once a session is in use, the members id,
 * transaction, db, proto, last_command, tracks, redirect, monitors and the counts must be written
 * with STORE_RELAXED(). The three names must be written under the event loop's lock. */
struct session {
    uint64_t id;
    struct transaction *transaction; /* NULL unless MULTI or WATCH is active. */
    /* The values from CLIENT SETNAME and CLIENT SETINFO, allocated as MEM_CONN. NULL means
     * unset. */
    char *name, *lib_name, *lib_version;
    /* The user's ACL permissions (borrowed). NULL means that everything is permitted. */
    struct permissions *permissions;
    /* From this time of clock_monotonic_ns() onward, the session's commands are passed to
     * hooks.authorize. */
    uint64_t authorize_from_ns;
    /* A postponed command that is taking effect, and so is not authorized again, or NULL. */
    const struct command *begun;
    /* With CLIENT TRACKING: the id of the client that receives the invalidation messages, or 0 for
     * this client. */
    uint64_t redirect;
    const struct command *last_command; /* NULL before the first command. */
    uint64_t n_commands; /* The commands received so far, and those that their scripts called. */
    /* These copies of the transaction's counts are valid while `transaction` is not NULL. Outside
     * MULTI, n_queued is -1. */
    int32_t n_queued, n_watched;
    uint32_t n_subscriptions[SESSION_SUBSCRIPTIONS];
    /* This is the state of a command that waits for tiered storage, to read its values or to
     * write a backlog. It is zero at other times. */
    struct {
        uint32_t since_ms; /* The time of the last progress, truncated to 32 bits. */
        uint32_t n_missing : 24, n_setbacks : 7, waits : 1;
    } fetching;
    /* In a cluster: the batch that contains the session's oldest pending read, or 0 if no read is
     * pending. */
    uint32_t reads_batch;
    uint8_t db;
    uint8_t proto; /* The RESP version, 2 or 3. */
    bool authenticated;
    bool close_after_reply;          /* Set by QUIT and by protocol errors. */
    bool reply_off, reply_skip_next; /* Set by CLIENT REPLY OFF and SKIP. */
    bool no_evict, no_touch;
    bool accepts_redirect; /* Set by CLIENT CAPA REDIRECT. */
    /* True with CLIENT TRACKING. A read must then not return data older than an invalidation that
     * the client has received. */
    bool tracks;
    bool is_subscriber; /* True if the client has subscribed or monitored since its last reset. */
    bool monitors;      /* True after MONITOR. */
    /* True if the next command has already passed the filters with FILTER_ALL, or those with
     * FILTER_ADMINISTRATIVE (filter.h). */
    bool filtered, admin_filtered;
    bool holds_writes;  /* True if a pending request must remain able to run again. */
    bool is_unblocking; /* True while the command of a blocked client runs again. */
    /* True if the client has requested the slot map, for example, so it can handle -MOVED. */
    bool cluster_client;
    bool detects_mode;     /* True if the client has probed whether the node is a Sentinel. */
    bool sees_replica;     /* True if such a client takes the node for a replica. It is atomic. */
    bool needs_forwarding; /* True if cluster.routing = redirect does not apply to the client. */
    bool readonly; /* True after READONLY: the client accepts stale reads from a follower. */
    /* True if the last request takes several steps, so later commands must wait for it. */
    bool in_steps;
    uint8_t waiting; /* A value of enum session_waiting. */
};

static inline bool session_is_subscribed(const struct session *session)
{
    return (LOAD_RELAXED(session->n_subscriptions[SESSION_CHANNELS]) |
            LOAD_RELAXED(session->n_subscriptions[SESSION_PATTERNS]) |
            LOAD_RELAXED(session->n_subscriptions[SESSION_SHARD_CHANNELS])) != 0;
}
/* session_is_resp2_subscriber() returns true if the client is subscribed and uses RESP2. Such a
 * client may send only a few commands, because it could not distinguish most replies from published
 * messages. */
static inline bool session_is_resp2_subscriber(const struct session *session)
{
    return session->is_subscriber && session->proto == 2 && session_is_subscribed(session);
}

void session_init(struct session *session, uint64_t id);
/* session_close() unwatches all keys and frees the memory that the session owns. */
void session_close(struct session *session);
/* session_reset() implements RESET. It restores the initial state of the session, but keeps its
 * id. */
void session_reset(struct session *session);

/* ---- transaction.c, called by the executor -------------------------------------------------- */
bool session_in_multi(const struct session *session);
/* session_watched() returns the number of watched keys. */
uint32_t session_watched(const struct session *session);
/* transaction_queue() copies a command into the queue of MULTI, and replies +QUEUED or an error. */
void transaction_queue(struct call *call);
/* transaction_mark_aborted() records an error during queuing, so that EXEC replies -EXECABORT. It
 * does nothing outside MULTI. */
void transaction_mark_aborted(struct session *session);

#endif
