/* A struct loop is one I/O thread, with its event loop, its connections and its executor.
 *
 * Other threads may use only loop_post() and the members and functions that are marked for them. */
#ifndef CORE_SERVER_LOOP_H
#define CORE_SERVER_LOOP_H

#include "core/base/clock.h"
#include "core/protocol/resp.h"
#include "core/server/pace.h"
#include "core/server/server.h"
#include "core/server/waker.h"
#include <sys/queue.h>

#define LOOP_READ_BYTES 65536 /* The maximum size of one read. */
/* The size of the buffer for all reads of one event-loop iteration. */
#define LOOP_BUFFER_BYTES (4 * LOOP_READ_BYTES)
#define LOOP_READS_MAX 64 /* The maximum number of connections that are served as one batch. */

struct conn;

/* The reasons for which a connection can be suspended (conn_suspend.h), and what ends them. */
enum suspend_reason {
    /* A module holds the next command, the store's fence delays the next reply, too many large
     * writes are pending, or memory is lacking. requests_wake() and every tick end it. */
    SUSPEND_CONDITION,
    SUSPEND_INPUT,   /* The socket is not read until the backlog shrinks or a request fits. */
    SUSPEND_OUTPUT,  /* The client must first read its replies. */
    SUSPEND_KEYS,    /* A blocking command waits for a key or its timeout (conn_blocked.h). */
    SUSPEND_PRIORITY /* A command waits until blocked clients are served (conn_priority.h). */
};
/* The loop lists the connections for this many reasons, which have no wake-up of their own. */
#define SUSPEND_LISTS (SUSPEND_INPUT + 1)

/* The counters of one loop. Only the loop writes them. Any thread may read them with
 * LOAD_RELAXED(). */
struct loop_stats {
    uint64_t bytes_in, bytes_out;
    uint64_t commands;
    uint64_t protocol_errors, output_overruns, idle_closed, evicted_clients;
    uint64_t n_blocked;          /* The current number of blocked clients. */
    uint64_t eventloop_max_ns;   /* The duration of the longest housekeeping step. */
    uint64_t query_buffer_bytes; /* The memory held by incomplete commands. */
};

/* The input of one connection in this event-loop iteration. */
struct loop_read {
    struct conn *conn;
    struct loom_slice input;
};

struct loop_unauth { /* The unauthenticated connections of one loop (see conn_unauth.h). */
    TAILQ_HEAD(unauth_list, conn) list; /* The connections, oldest first. */
    size_t held_bytes;
    uint32_t n; /* The length of the list. The control thread reads it with LOAD_RELAXED(). */
    /* The atomic number of sockets that were accepted beyond server.max_clients and are queued for
     * this loop, to replace an unauthenticated connection. */
    uint32_t n_excess;
};

struct loop {
    struct server *server;
    uint32_t index;
    pthread_t thread;
    uv_loop_t uv;
    uv_async_t wake;
    /* A timerfd starts each tick. With a repeating libuv timer, every wait for events would have a
     * timeout, for which the kernel starts and cancels a timer of its own. */
    int tick_fd;
    uint64_t tick_ms;
    uv_poll_t tick_poll;
    uv_timer_t tick, catch_up; /* catch_up runs only while housekeeping has a backlog. */
    uv_timer_t reclaim;        /* This timer runs while memory is being freed or compacted. */
    struct pace pace;
    struct executor executor;
    struct resp_batch batch;
    struct reply reply; /* The reply buffer that all connections of the loop share. */
    /* The connection for which reply is being written, or NULL. */
    struct conn *reply_target;
    size_t reply_step_bytes;    /* A reply is first checked at this size (conn_memory.h). */
    size_t refused_reply_bytes; /* The size at which the running command was told to wait, or 0. */
    uv_check_t iteration_end;
    /* This handle is active after a module has called loop_before_sleep(). */
    uv_prepare_t before_sleep;
    /* A buffer of LOOP_BUFFER_BYTES. Its first read_used bytes hold the input in reads[]. */
    char *read_buffer;
    uint32_t read_used, n_reads;
    bool defers_reads; /* True if no more input is read in this iteration (conn_memory.h). */
    struct loop_read reads[LOOP_READS_MAX];
    uint64_t now_ms; /* The Unix time, which loop_time() updates in each iteration. */
    /* This lock protects conns, and the strings of a connection that CLIENT LIST shows, such as its
     * name. It is held only briefly. */
    pthread_mutex_t conns_lock;
    LIST_HEAD(conn_list, conn) conns; /* All connections of this loop, newest first. */
    /* The atomic number of connections. The control thread uses it for load balancing. */
    uint32_t n_conns;
    /* The connection at which the next sweep for idle clients continues. */
    struct conn *idle_cursor;
    struct loop_unauth unauth;
    /* The filter's state (conn_filter.h), or NULL until a connection is filtered. */
    struct loop_filter *filter;
    struct loop_stats stats;
    struct submit_queue *queue; /* The submit queue (request_ops.h), or NULL without a WAL. */
    struct waker queue_waker;
    /* The connections to process and the suspended connections (conn_suspend.h), newest first. */
    LIST_HEAD(requests_list, conn_requests) ready, suspended[SUSPEND_LISTS];
    bool has_suspended; /* An atomic flag. If it is true, requests_wake() wakes this thread. */
    pthread_mutex_t post_lock; /* This lock protects the remaining members. */
    struct loop_request *posted, **posted_tail;
    TAILQ_HEAD(woken_list, conn_requests) woken; /* They are in the order of processing. */
};

/* loop_start() creates a loop and starts its thread. On failure it sets error and returns NULL. */
struct loop *loop_start(struct server *server, uint32_t index, struct error *error);
/* loop_set_tick() sets the housekeeping interval to arg, an integer in milliseconds. Run it with
 * loop_post(). */
void loop_set_tick(struct loop *loop, void *arg);
/* The next three functions close all connections of the loop, and are run with loop_post().
 * loop_close_after_next_reply() closes each connection after its next reply. loop_drain() closes
 * each as soon as its outstanding replies are sent, but leaves those with unread input open if
 * skips_unread is not NULL. loop_close_connections() closes them immediately. */
void loop_close_after_next_reply(struct loop *loop, void *arg);
void loop_drain(struct loop *loop, void *skips_unread);
void loop_close_connections(struct loop *loop, void *arg);
/* loop_join() closes the remaining connections and waits for the thread to end. Other threads may
 * still post to the loop and wake it until loop_release() frees it. */
void loop_join(struct loop *loop);
void loop_release(struct loop *loop);

/* loop_time() updates now_ms for this event-loop iteration. It is very cheap, because it uses
 * libuv's cached time. */
static inline void loop_time(struct loop *loop)
{
    const uint64_t ms = uv_now(&loop->uv);

    STORE_RELAXED(loop->now_ms, clock_steady_ms(server_clock(loop->server), ms));
    /* The line is shared, so it is written only when the time advances or has been set back. */
    if (LOAD_RELAXED(loop->server->now_ms) - loop->now_ms > 1000)
        STORE_RELAXED(loop->server->now_ms, loop->now_ms);
    loop->executor.now_ends_ns = (ms + 2) * 1000000; /* A whole millisecond is left at least. */
}

/* loop_before_sleep() makes the loop call the modules' before_sleep hooks (module.h) before it next
 * waits for events. Unlike a post to the same loop, it needs no system call. */
void loop_before_sleep(struct loop *loop);
/* loop_post() queues a call of run() on the loop's thread. It returns 0 or LOOM_E_NOMEM.
 * [any-thread] */
int loop_post(struct loop *loop, void (*run)(struct loop *loop, void *arg), void *arg);
/* loop_post_all() calls loop_post() for every loop of the node, and ignores failures. */
void loop_post_all(struct server *server, void (*run)(struct loop *loop, void *arg), void *arg);
/* loop_run_posted() runs the queued calls. */
void loop_run_posted(struct loop *loop);

/* loop_count_client() adds change (1 or -1) to the client counts of this loop and of the node.
 * [any-thread] */
void loop_count_client(struct loop *loop, int change);
/* loop_run_posted_early() makes the oldest posted call of `run` now, or returns false if there is
 * none. Only the loop's thread may call it. */
bool loop_run_posted_early(struct loop *loop, void (*run)(struct loop *loop, void *arg));

#endif
