/* This header is the one way in which a connection waits. suspend_begin() records a reason (enum
 * suspend_reason in loop.h), and the connection's further commands are held (conn_requests.h). When
 * the reason ends, the connection joins loop->ready. requests_process() then retries whatever was
 * waiting, which may suspend the connection again. A connection can have several reasons at once.
 *
 * Thread: the connection's loop, unless stated otherwise. */
#ifndef CORE_SERVER_CONN_SUSPEND_H
#define CORE_SERVER_CONN_SUSPEND_H

#include "core/server/conn_requests.h"

/* A connection is not read above this many requests, or this many bytes while memory is scarce. */
#define REQUESTS_MAX 4096u
#define REQUESTS_SCARCE_BYTES_MAX (256u << 10)

/* A held command, stored as it was received. If argc is 0, the entry is instead a fatal error, and
 * argv[0] is its text. */
struct held {
    struct held *next;
    uint32_t argc;
    struct blob **blobs; /* The blobs of large arguments, or NULL if there are none. */
    size_t bytes;
    uint64_t received_ns; /* The arrival of the command. */
    bool may_retry;       /* This member and the next are only for reviewed replies. */
    bool is_uncounted;    /* The command has run, and enters the statistics after its review. */
    struct loom_slice argv[];
};
/* The first two functions return NULL if memory ran out. */
struct held *held_new(const struct call *call);
struct held *held_new_error(const char *error);
void held_free(struct held *held);
/* held_fits() returns true if a copy is small enough for the reserve, or if memory is free. */
bool held_fits(const struct call *call);

/* This is a client's position in server.memory_queue. */
struct conn_wait {
    TAILQ_ENTRY(conn_wait) link;
    uint64_t retry_ms;        /* The command does not run again before this time. */
    uint32_t n_guesses;       /* How often the command has waited without a visible cause. */
    bool is_pop;              /* True if the command that waits is a blocking write. */
    uint64_t since_ms, bytes; /* since_ms is 0 if the client is not in the queue. */
    bool holds_commands, holds_input;
};

struct conn_requests {
    struct conn *conn;
    uint8_t reasons; /* A bit for each enum suspend_reason that applies. */
    uint8_t woken;   /* The reasons that suspend_wake() has ended. post_lock protects them. */
    LIST_ENTRY(conn_requests) ready_link, links[SUSPEND_LISTS];
    TAILQ_ENTRY(conn_requests) woken_link;
    struct pending_reply *first, **last;
    struct held *held_first, **held_last;
    /* While requests are being turned into held commands, this is the position of the next one. */
    struct held **retry_at;
    uint32_t n, n_retryable; /* The number of requests, and of those with REVIEW_MAY_RETRY. */
    uint32_t n_delayable;    /* The number of the other reviewed requests. */
    /* Time since which the first request has been waiting for a blocked WAL, or 0. */
    uint64_t waiting_since_ms;
    /* The end of the client's last intended wait, as in a blocking command. The latency of the
     * commands that were held meanwhile begins then. */
    uint64_t unblocked_ns;
    /* The latest deferred request if it waits for the WAL, or NULL. It is only compared. */
    const struct pending_reply *deferred_write;
    /* The most requests that may be pending when a reply can be large, or 0 if it is not set. */
    uint32_t window;
    size_t bytes;       /* The memory of the requests and held commands, without replies. */
    size_t held_bytes;  /* The part of `bytes` that belongs to held commands. */
    size_t reply_bytes; /* The memory of the replies of completed requests. */
    struct conn_wait memory;
    uint64_t unread_since_ms; /* The time at which request_ops.holds_read() held it, or 0. */
    bool has_turn;            /* True if its next read must not be held. */
    bool keeps_reading;       /* True if a throttled client must not be paused. */
    bool has_large_replies;   /* True if the window applies to writes too. */
    bool had_small_reply;     /* True if the pipeline's last reply that could be large was not. */
    bool has_waited_in_vain;  /* True if its last read has failed after waiting for memory. */
    bool ready; /* True while it is in loop->ready, the list of connections to process. */
    /* True while a module holds its next command. It then counts as a blocked client. */
    bool postponed;
    bool resuming;   /* True while a held command is being executed. */
    bool held_again; /* True if that command was held again. */
};

/* requests_of() returns the connection's request state, and creates it if necessary. It returns
 * NULL if memory ran out. */
struct conn_requests *requests_of(struct conn *conn);

static inline bool is_suspended(const struct conn_requests *t, enum suspend_reason reason)
{
    return t->reasons >> reason & 1;
}
/* suspend_begin() adds a reason. suspend_end() removes it, together with any wake-up for it that
 * the loop has not yet seen. Neither function schedules the connection. */
void suspend_begin(struct conn_requests *t, enum suspend_reason reason);
void suspend_end(struct conn_requests *t, enum suspend_reason reason);
/* suspend_schedule() makes the next requests_process() examine the connection. */
void suspend_schedule(struct conn_requests *t);
/* suspend_wake() makes the connection's loop end a reason and schedule the connection. The caller
 * keeps the connection from closing, and may hold partition locks or conns_lock. [any-thread] */
void suspend_wake(struct conn_requests *t, enum suspend_reason reason);
/* suspend_is_woken() returns true if the reason has ended, or if a wake-up for it is on its way. */
bool suspend_is_woken(const struct conn_requests *t, enum suspend_reason reason);
/* suspend_collect() schedules the connections that have been woken, and those that wait for a
 * condition. The loop calls it after each wake-up and at every tick. */
void suspend_collect(struct loop *loop);
/* suspend_remove() ends all reasons of a closing connection, which nothing may wake any more. */
void suspend_remove(struct conn_requests *t);

/* requests_append() adds a request to the connection, and requests_count() adds a completed one to
 * the statistics, even if its client has disconnected. */
void requests_append(struct conn_requests *t, struct pending_reply *request);
void requests_count(struct loop *loop, struct pending_reply *request);
/* requests_close_unheld() closes a connection whose command could not be held. */
void requests_close_unheld(struct session *session);
/* throttle_resume_paused() resumes reading from each paused connection that now has a small enough
 * backlog. It runs once in an iteration, so that they are read before further ones get a turn. */
void throttle_resume_paused(struct loop *loop);

/* suspend_release() clears the postponed state after a held command has been run or proposed. */
void suspend_release(struct conn_requests *t);

#endif
