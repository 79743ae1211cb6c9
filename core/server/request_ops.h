/* This header defines the table of functions through which the server sends commands to the
 * write-ahead log (WAL). In cache mode, the cluster sends them to the key's owner instead.
 *
 * A module installs the table in server->request_ops during MODULE_OPEN. Each I/O thread then has a
 * submit queue, to which it proposes commands. Requests complete in any order, and the
 * module then schedules their connection. An in-memory node has no table and no queues.
 *
 * Thread: the queue's loop, unless marked otherwise. */
#ifndef CORE_SERVER_REQUEST_OPS_H
#define CORE_SERVER_REQUEST_OPS_H

#include "core/command/pending_reply.h"

struct conn;
struct conn_requests;
struct loop;

struct request_ops {
    /* open() creates the loop's queue before the loop's thread starts. [control] The queue uses
     * loop->queue_waker to request a call of run(), until stop_waking() is called. close() frees
     * the queue after the thread has ended. [control] */
    struct submit_queue *(*open)(struct loop *loop, struct error *error);
    void (*stop_waking)(struct submit_queue *queue);
    void (*close)(struct submit_queue *queue);
    /* propose() decides whether the command runs now, is held or is taken by the queue. With
     * EXECUTE_TAKEN, *ret is the new request, which is either queued or already completed with an
     * error. *ret is NULL if the reply was written directly instead. */
    enum execute_action (*propose)(struct submit_queue *queue, struct call *call,
                                   const struct store_key *key, struct pending_reply **ret);
    /* propose_for_client() is the executor's hook. It adds the request to its connection. */
    enum execute_action (*propose_for_client)(void *loop, struct call *call,
                                              const struct store_key *key);
    /* inspect() runs a COMMAND_INSPECTS, and holds its reply until the data are committed. */
    void (*inspect)(void *loop, struct call *call);
    /* flush() submits the queued requests to the WAL, and is cheap if there are none. run() returns
     * the completed requests to the loop. tick() does periodic housekeeping, and returns true if
     * work remains. */
    void (*flush)(struct submit_queue *queue, uint64_t now_ms);
    void (*run)(struct submit_queue *queue, uint64_t now_ms);
    bool (*tick)(struct submit_queue *queue, uint64_t now_ms, uint32_t budget_us);
    /* applies() returns true if this node's store applies the writes of this partition. */
    bool (*applies)(const struct submit_queue *queue, const struct partition *p);
    /* congested() returns true if too many requests are in progress, so that the loop must stop
     * reading from clients. */
    bool (*congested)(const struct submit_queue *queue);
    /* holds_read() suspends a connection whose input must wait for earlier requests. gives_turn()
     * is then asked in each iteration, oldest first, and adds what it lets in to the sum. */
    bool (*holds_read)(struct conn *conn);
    bool (*gives_turn)(struct conn_requests *t, uint64_t *admitted_bytes);
    /* wait_limit_ms() returns the time for which a client may wait for a request while a disk fault
     * keeps requests from completing. It returns 0 if there is no such fault. */
    uint32_t (*wait_limit_ms)(const struct submit_queue *queue);
    /* abandon_overdue() answers the requests that have waited for that long with an error. */
    void (*abandon_overdue)(struct loop *loop);
    /* These three functions take a completed request. review() is for one with `reviewed`, and
     * returns false if its reply is delayed. conclude() is called before the reply is sent. */
    bool (*review)(struct conn_requests *t, struct pending_reply *request);
    void (*conclude)(struct conn_requests *t, struct pending_reply *request);
    void (*free)(struct pending_reply *request);
};

#endif
