/* These functions connect the requests of a submit queue with the connections of their clients
 * (core/server/conn_requests.h). They serve a node with a WAL, and a node in cache mode.
 *
 *   requests.c   proposes and completes requests, and limits their number and their time
 *   intake.c     makes input wait in its socket while too many requests are in flight
 *   review.c     lets a filter review a reply before it is sent
 *   retry.c      takes a request back that must wait for memory
 *
 * Thread: the connection's loop. */
#ifndef PLUGINS_INTERNAL_WAL_CLIENTS_CLIENTS_H
#define PLUGINS_INTERNAL_WAL_CLIENTS_CLIENTS_H

#include "core/server/conn_suspend.h"

/* requests_done() is called by a submit queue when a request has completed. */
void requests_done(struct loop *loop, struct pending_reply *request);

/* These implement struct request_ops. */
enum execute_action requests_propose(void *arg, struct call *call, const struct store_key *key);
void requests_abandon_overdue(struct loop *loop);
void requests_conclude(struct conn_requests *t, struct pending_reply *request);
bool intake_holds_read(struct conn *conn);
bool intake_gives_turn(struct conn_requests *t, uint64_t *admitted_bytes);
bool review_request(struct conn_requests *t, struct pending_reply *request);

/* review_begin() attaches a copy of the call to its request, or frees it if that is NULL. */
void review_begin(struct conn_requests *t, const struct call *call, struct held *copy,
                  struct pending_reply *request);
/* review_end() detaches that copy, which the caller then owns. */
struct held *review_end(struct conn_requests *t, struct pending_reply *request);
/* retry_if_memory_lacks() takes a completed request back if it has lacked memory, or if its reply
 * must wait. It then frees the request, and returns true. */
bool retry_if_memory_lacks(struct conn_requests *t, struct pending_reply *request);

#endif
