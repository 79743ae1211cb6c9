/* conn_stall.h - connections that wait for something of the whole node: a module holds their next
 * command, or the store's fence their next reply.  They are looked at again after requests_wake(),
 * and at every tick.  Private to conn_requests.c and conn_stall.c.  Thread: the loop's.
 */
#ifndef CORE_SERVER_CONN_STALL_H
#define CORE_SERVER_CONN_STALL_H

#include "core/server/conn_requests.h"

struct conn_requests {
    struct conn *conn;
    struct conn_requests *next_ready, *next_paused, *next_stalled;
    struct promise *first, **last;
    struct held *held_first, **held_last;
    uint32_t n;
    size_t bytes;
    bool ready;     /* in the loop's list of those with something to answer */
    bool paused;    /* not read until less is under way */
    bool stalled;   /* in the loop's list of those */
    bool postponed; /* a module holds its next command: it counts as blocked */
    bool resuming;  /* a held command is being looked at: it may have to go back */
    bool returned;  /* and did */
};

/* requests_of - the connection's, made when there are none.  NULL: no memory. */
struct conn_requests *requests_of(struct conn *conn);
void requests_append(struct conn_requests *t, struct promise *request);

/* The executor's hooks: modules are shown the command. */
bool stall_attend(void *arg, struct call *call);
void stall_nested(void *arg, const struct call *call);
/* stall_keeps_back - must this reply still wait for the fence?  Then the connection is stalled. */
bool stall_keeps_back(struct conn_requests *t, const struct promise *request);
/* stall_let_go - a held command has been run or proposed.  stall_leave - the connection closes. */
void stall_let_go(struct conn_requests *t);
void stall_leave(struct conn_requests *t);

#endif
