/* This header defines the table of functions through which the server sends commands to the
 * write-ahead log (WAL). In cache mode, the cluster sends them to the key's owner instead.
 *
 * A module installs the table in server->request_ops during MODULE_OPEN. Each I/O thread then has a
 * submit queue, to which it proposes commands. Completed requests come back through
 * requests_done(), in any order. An in-memory node has no table and no queues.
 *
 * Thread: the queue's loop, unless marked otherwise. */
#ifndef CORE_SERVER_REQUEST_OPS_H
#define CORE_SERVER_REQUEST_OPS_H

#include "core/command/pending_reply.h"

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
    /* wait_limit_ms() returns the time for which a client may wait for a request while a disk fault
     * keeps requests from completing. It returns 0 if there is no such fault. */
    uint32_t (*wait_limit_ms)(const struct submit_queue *queue);
    /* abandon() returns a completed request that holds the error for the client of an unfinished
     * request, or NULL if memory ran out. The unfinished request continues. */
    struct pending_reply *(*abandon)(const struct pending_reply *request);
    /* These two functions take a completed request. conclude() applies its effects to the session,
     * and is called before the reply is sent. */
    void (*conclude)(struct pending_reply *request, struct session *session);
    void (*free)(struct pending_reply *request);
};

#endif
