/* promise.h - a reply that has its place in a connection's order, and may not be known yet.
 *
 * It stands by itself (a reply that is kept back, or that a module gives later), or is the head of
 * a request that goes through a log: all that the server sees of one.  Thread: its owner's, once it
 * is done; after, owner, then and ticket always.
 */
#ifndef CORE_COMMAND_PROMISE_H
#define CORE_COMMAND_PROMISE_H

#include "core/command/execute.h"

#define REQUEST_SAID_BYTES 120 /* a reply up to this size is kept inside */
#define REQUEST_NO_MEMORY "OOM the machine has no memory left for this command"

/* A request begins with the same members, and has them by their own names. */
#define PROMISE_FIELDS                                                                             \
    struct promise *after;                                                                         \
    void *owner;                                                                                   \
    void (*then)(void *owner, struct promise *promise); /* not NULL: its owner is no client */     \
    struct submit_queue *queue;                         /* NULL: it stands by itself */            \
    const struct command *command;                                                                 \
    struct transaction *transaction; /* of an EXEC */                                              \
    struct slice *argv;              /* copies, behind the request */                              \
    size_t bytes;                    /* of memory that it takes */                                 \
    uint64_t took_ns;                /* to run, wherever that was */                               \
    uint64_t line_ticket;            /* in a cluster: call.ticket */                               \
    uint64_t ticket;                 /* the reply waits for this (fence_holds()) */                \
    uint32_t argc;                                                                                 \
    bool done, silent;                                                                             \
    uint8_t db, said_bytes;                                                                        \
    struct reply *long_reply; /* instead of said */                                                \
    char said[REQUEST_SAID_BYTES];

struct promise {
    PROMISE_FIELDS
};

/* promise_said - one that is done already: with what reply holds (moved).  NULL: no memory. */
struct promise *promise_said(struct reply *reply, bool silent);
/* promise_keep_reply - move what was said into it. */
void promise_keep_reply(struct promise *promise, struct reply *reply);
/* promise_peek_reply - what was said, even if it is silent; borrowed, to be read. */
struct reply promise_peek_reply(struct promise *promise);
bool promise_says(struct promise *promise, const char *prefix); /* does its reply begin so? */
/* promise_reply - append its reply to another.  promise_drop_reply - it may keep a new one. */
void promise_reply(struct promise *promise, struct reply *to);
void promise_drop_reply(struct promise *promise);
void promise_free(struct promise *promise);

#endif
