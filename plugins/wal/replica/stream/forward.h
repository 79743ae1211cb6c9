/* forward.h - commands for other nodes, and theirs for this one. */
#ifndef PLUGINS_WAL_REPLICA_STREAM_FORWARD_H
#define PLUGINS_WAL_REPLICA_STREAM_FORWARD_H

#include "plugins/wal/replica/codec/forward_frame.h"
#include "plugins/wal/replica/group/member.h"

/* ---- forward.c: with the group's lock held, but for the last two ----------------------------- */

/* forward_follow - this node's commands go this way from now on: those that went another wait
 * again, to be repeated.  false: not yet. */
bool forward_follow(struct group *group, struct way way, uint64_t now_ms);
/* forward_send - one message, that way.  Returns the requests if it cannot be sent now. */
struct request *forward_send(struct group *group, struct request *requests, uint64_t now_ms);
/* forward_look - now and then, while some are out: acknowledge, or ask again. */
void forward_look(struct group *group, uint64_t now_ms);
int forward_replied(struct cluster *c, struct peer *peer, struct slice in, uint64_t now_ms,
                    struct error *error); /* LINK_REPLY */
void forward_drop(struct group *group);   /* those that are out are freed: this node is going */

/* ---- forward_in.c: the cluster's thread ------------------------------------------------------ */

/* forward_take - a LINK_FORWARD came: its commands become requests of the cluster's submit
 * queue. */
int forward_take(struct cluster *c, struct peer *peer, uint16_t stream, struct slice in,
                 struct error *error);
void forward_done(struct cluster *c, struct request *request); /* one of those */
/* forward_forget - one is freed without having been done: this node is going.  [any-thread] */
void forward_forget(struct request *request);
/* forward_answer - what is done, and found no room in its link until now. */
void forward_answer(struct cluster *c);
void forward_close(struct cluster *c); /* drop the answers that are not sent */

#endif
