/* loop.h - one I/O thread: its event loop, its connections, its executor.
 *
 * Nothing here is touched by another thread, except through loop_post() and what is marked so.
 */
#ifndef CORE_SERVER_LOOP_H
#define CORE_SERVER_LOOP_H

#include "core/base/clock.h"
#include "core/protocol/resp.h"
#include "core/server/pace.h"
#include "core/server/server.h"
#include "core/server/waker.h"
#include <sys/queue.h>

#define LOOP_READ_BYTES 65536                   /* room for one read */
#define LOOP_BUFFER_BYTES (4 * LOOP_READ_BYTES) /* for the reads of one turn */
#define LOOP_TURN 64                            /* connections served together */

struct conn;
struct conn_requests; /* conn_requests.h */

struct loop_stats { /* written by the loop, read by any thread (METRIC_READ) */
    uint64_t bytes_in, bytes_out;
    uint64_t commands;
    uint64_t protocol_errors, output_overruns, idle_closed;
    uint64_t n_blocked;          /* clients, now */
    uint64_t turn_max_ns;        /* longest batch or housekeeping step */
    uint64_t query_buffer_bytes; /* held by unfinished commands */
};

/* What one connection has sent in this turn, and the key that it probably asks for. */
struct loop_read {
    struct conn *conn;
    struct slice input;
    struct store_key key;
    bool hinted;
};

struct loop_strangers {                   /* conn_stranger.h */
    TAILQ_HEAD(stranger_list, conn) list; /* the oldest first */
    size_t held_bytes;
    uint32_t n;           /* METRIC_READ() by the control thread */
    uint32_t n_newcomers; /* atomic: sockets on their way here to take a stranger's place */
};

struct loop {
    struct server *server;
    uint32_t index;
    pthread_t thread;
    uv_loop_t uv;
    uv_async_t wake;
    uv_timer_t tick, catch_up; /* the second one while housekeeping is behind */
    uv_timer_t reclaim;        /* while large values are being freed */
    struct pace pace;
    struct executor executor;
    struct resp_batch batch;
    struct reply reply;     /* scratch of the turn */
    struct conn *addressed; /* NULL, or for whom that is being written; only compared */
    uv_check_t turn_end;
    uv_prepare_t before_sleep; /* while a module has asked for it */
    char *read_buffer;         /* LOOP_BUFFER_BYTES, of which read_used belong to the reads below */
    uint32_t read_used, n_reads;
    struct loop_read reads[LOOP_TURN];
    uint64_t now_ms;            /* unix; one reading per turn */
    pthread_mutex_t conns_lock; /* guards the list, and what CLIENT LIST shows of a connection that
                                 * is not a plain number: names.  Held for moments. */
    LIST_HEAD(conn_list, conn) conns; /* all of this loop, newest first */
    uint32_t n_conns;                 /* atomic for others: how the control thread balances */
    struct conn *idle_cursor;         /* where the next sweep for idle clients goes on */
    struct loop_strangers strangers;
    struct loop_filter *filter; /* conn_filter.h; NULL: no connection has been filtered yet */
    struct loop_stats stats;
    struct submit_queue *queue; /* request_log.h, or NULL; the rest is conn_requests.c's */
    struct waker queue_waker;
    struct conn_requests *ready, *paused;
    struct conn_requests *stalled;                 /* wait for a module, or for the store's fence */
    bool has_stalled;                              /* atomic: requests_wake() wakes the thread */
    LIST_HEAD(turn_clients, turn_client) yielding; /* conn_turn.h */
    pthread_mutex_t post_lock;
    struct loop_request *posted, **posted_tail;
    struct blocked *woken; /* conn_blocked.h; under post_lock too */
};

struct loop *loop_start(struct server *server, uint32_t index, struct error *error);
/* loop_set_tick - a request for loop_post(): arg is the new interval of housekeeping in ms. */
void loop_set_tick(struct loop *loop, void *arg);
/* Requests too.  loop_leave - close each connection with its next reply; loop_drain - as soon as
 * its replies are out; loop_cut_off - now. */
void loop_leave(struct loop *loop, void *arg);
void loop_drain(struct loop *loop, void *arg);
void loop_cut_off(struct loop *loop, void *arg);
/* loop_join - close what is left, end the thread.  Others may still post and wake until
 * loop_release(), which frees the loop. */
void loop_join(struct loop *loop);
void loop_release(struct loop *loop);

/* loop_time - set now_ms for this turn: nearly free, from the time that the event loop has read. */
static inline void loop_time(struct loop *loop)
{
    METRIC_SET(loop->now_ms, clock_steady_ms(server_clock(loop->server), uv_now(&loop->uv)));
}

/* loop_before_sleep - tell the modules (module.h) before this thread next waits for events.  It
 * costs no system call, unlike a post to itself. */
void loop_before_sleep(struct loop *loop);
/* loop_post - run a function on the loop's thread soon.  [any-thread] */
int loop_post(struct loop *loop, void (*run)(struct loop *loop, void *arg), void *arg);
/* loop_post_all - on each of the node's. */
void loop_post_all(struct server *server, void (*run)(struct loop *loop, void *arg), void *arg);

/* loop_count_client - one more (1) or fewer (-1), of this loop and of the node.  [any-thread] */
void loop_count_client(struct loop *loop, int change);
/* loop_adopt - hand an accepted socket to this loop.  [any-thread]; on failure fd is closed. */
void loop_adopt(struct loop *loop, int fd);

#endif
