/* These functions forward commands to a group's leader and receive the commands that other nodes
 * forward. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_FORWARD_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_FORWARD_H

#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/transport/forward_frame.h"

/* ---- forward.c: all but the last two functions require the group's lock ---------------------- */

/* forward_set_target() directs this node's commands to a new target. Commands in flight to the
 * previous target return to their session and are sent again. The function returns false if the
 * switch must wait. */
bool forward_set_target(struct group *group, struct forward_target target);
/* forward_awaits_suspect() returns true if the batches in flight should go on waiting for a target
 * that is suspected. Sending them to the same leader again would gain nothing, and would lose the
 * replies that are too large for the log. They wait no longer than they would wait for a leader. */
bool forward_awaits_suspect(struct group *group, struct forward_target target, uint64_t now_ms);
/* forward_window_bytes() returns the size of the requests that this node may have in flight to the
 * group's leader, which must hold them until it has executed them. */
uint64_t forward_window_bytes(const struct group *group);
/* forward_send() sends requests to the current target in one message. It returns the requests if
 * they cannot be sent now, and otherwise NULL. */
struct request *forward_send(struct group *group, struct request *requests, uint64_t now_ms);
/* forward_mark_slow() makes the request in flight with this sequence number suspect (request.h).
 * The number 0 stands for all reads without a number that are not fast. */
void forward_mark_slow(struct group *group, uint64_t number);
/* forward_check_batches() is called periodically while batches are in flight. It acknowledges
 * received replies, or requeues the batches after a timeout. */
void forward_check_batches(struct group *group, uint64_t now_ms);
/* forward_replied() processes a LINK_REPLY frame. */
int forward_replied(struct cluster *c, struct peer *peer, struct loom_slice in, uint64_t now_ms,
                    struct error *error);
/* forward_drop() frees the requests in flight when the node shuts down. */
void forward_drop(struct group *group);

/* ---- forward_in.c: called on the cluster thread ---------------------------------------------- */

/* forward_receive() processes a LINK_FORWARD frame. Its commands become requests of the cluster's
 * submit queue. */
int forward_receive(struct cluster *c, struct peer *peer, uint16_t channel, struct loom_slice in,
                    struct error *error);
/* forward_done() handles a finished request that forward_receive() created. */
void forward_done(struct cluster *c, struct request *request);
/* forward_send_replies() sends the finished replies that could not be sent earlier, for example
 * because the link was full. */
void forward_send_replies(struct cluster *c);
/* forward_close() drops the replies that have not been sent. */
void forward_close(struct cluster *c);

#endif
