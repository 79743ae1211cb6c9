/* This header handles suspended connections. A connection is suspended while a module holds its
 * next command (for example during CLIENT PAUSE), or while the store's fence (observer.h) delays
 * its next reply. Suspended connections are retried after requests_wake() and at every tick. The
 * header is private to conn_requests.c, conn_suspend.c and conn_throttle.c.
 *
 * Thread: the connection's loop. */
#ifndef CORE_SERVER_CONN_SUSPEND_H
#define CORE_SERVER_CONN_SUSPEND_H

#include "core/server/conn_requests.h"

struct conn_requests {
    struct conn *conn;
    struct conn_requests *next_ready, *next_paused, *next_suspended;
    struct pending_reply *first, **last;
    struct held *held_first, **held_last;
    uint32_t n;
    /* Time since which the first request has been waiting for a blocked WAL, or 0. */
    uint64_t waiting_since_ms;
    /* The latest deferred request if it waits for the WAL, or NULL. It is only compared. */
    const struct pending_reply *deferred_write;
    /* The most requests that may be pending when a reply can be large, or 0 if it is not set. */
    uint32_t window;
    size_t bytes;       /* The memory of the requests and held commands, without replies. */
    size_t held_bytes;  /* The part of `bytes` that belongs to held commands. */
    size_t reply_bytes; /* The memory of the replies of completed requests. */
    size_t large_bytes; /* Its part of server->large_write_bytes. */
    bool throttled;     /* True while commands are held until the client has read its replies. */
    bool keeps_reading; /* True if a throttled client must not be paused. */
    bool has_large_replies; /* True if the window applies to writes too. */
    bool ready;     /* True while it is in loop->ready, the list of connections to process. */
    bool paused;    /* True while reading is paused because of too many pending requests. */
    bool suspended; /* True while it is in loop->suspended. */
    /* True while a module holds its next command. It then counts as a blocked client. */
    bool postponed;
    /* True while a held command is being executed. The command may be held again. */
    bool resuming;
    bool held_again; /* True if that command was held again. */
};

/* requests_of() returns the connection's request state, and creates it if necessary. It returns
 * NULL if memory ran out. */
struct conn_requests *requests_of(struct conn *conn);
void requests_append(struct conn_requests *t, struct pending_reply *request);

/* The reply of a request is stored before the connection can react to its size. A window therefore
 * limits the pending requests of a pipeline. It starts small, grows with each reply, and shrinks so
 * that replies of the size just seen fit in the clients' budget. throttle_proposed() holds further
 * commands when the window is full, throttle_answered() adjusts the window, and throttle_reset()
 * shrinks it at the end of a pipeline, because the next one may have larger replies. */
void throttle_proposed(struct conn_requests *t, const struct command *command);
void throttle_answered(struct conn_requests *t, const struct pending_reply *request);
void throttle_reset(struct conn_requests *t);
/* In a container, the copies that the WAL makes of large writes must fit in memory.
 * throttle_admit() returns EXECUTE_NOW if the command may be proposed. It returns EXECUTE_HOLD
 * while too many large writes are pending, and EXECUTE_TAKEN if it has refused the write.
 * throttle_drained() must be called when the connection has no request left. */
enum execute_action throttle_admit(struct conn_requests *t, struct call *call);
void throttle_drained(struct conn_requests *t);
/* suspend_until_wake() has the connection processed after requests_wake() or at the next tick. */
void suspend_until_wake(struct conn_requests *t);
/* throttle_resume_paused() resumes reading from each paused connection that now has a small enough
 * backlog. */
void throttle_resume_paused(struct loop *loop);

/* These two functions are the executor's hooks for intercepting commands. suspend_intercept()
 * passes a client's command to the modules, and returns false if one of them holds or refuses it.
 * suspend_intercept_nested() passes on a command that EXEC or a script runs. */
bool suspend_intercept(void *arg, struct call *call);
void suspend_intercept_nested(void *arg, const struct call *call);
/* suspend_if_fenced() returns true, and suspends the connection, if the reply of this request must
 * still wait for the store's fence. */
bool suspend_if_fenced(struct conn_requests *t, const struct pending_reply *request);
/* suspend_release() clears the postponed state after a held command has been run or proposed. */
void suspend_release(struct conn_requests *t);
/* suspend_remove() removes a closing connection from the list of suspended connections. */
void suspend_remove(struct conn_requests *t);
/* timeout_abandon_overdue() is called at every tick. If a connection's first request has waited for
 * wal_ops.wait_limit_ms(), its unfinished requests that depend on the WAL are answered with an
 * error. */
void timeout_abandon_overdue(struct loop *loop);

#endif
