/* A pending reply reserves a position in the order of a connection's replies. Its contents may not
 * be available yet.
 *
 * A pending reply is either standalone or the first part of a request that goes through the WAL. A
 * standalone one is a reply that is being held back, or that a module provides later. For a
 * request, the server sees only this first part.
 *
 * Thread: the owner's thread may always access the members after, owner, then and ticket. It may
 * access the other members only after `done` is set. */
#ifndef CORE_COMMAND_PENDING_REPLY_H
#define CORE_COMMAND_PENDING_REPLY_H

#include "core/command/blocking.h"
#include "core/command/execute.h"

#define REQUEST_INLINE_REPLY_BYTES 119 /* A reply up to this size is stored inside the struct. */
/* REQUEST_NO_MEMORY is the reply of every write that lacked the memory of the process and changed
 * nothing, and of no other write. Such a write can run again, as after the next three errors. */
#define REQUEST_NO_MEMORY                                                                          \
    "OOM not enough free memory for this command. Split it, lower maxmemory, or enlarge the "      \
    "container or server.process_memory_max"
#define REQUEST_TIMED_OUT "ERR command timed out and had no effect: "
#define REQUEST_ROLLED_BACK "OOM the command was rolled back: "
#define REQUEST_TOO_LARGE REQUEST_ROLLED_BACK "its changes exceed server.transaction_max"
/* REQUEST_REPLY_LOST begins every error that replaces the reply of an executed command. It is not
 * -OOM, because clients take that code as a refusal and repeat the write. */
#define REQUEST_REPLY_LOST "ERR the command was executed but its reply "

/* These members are a macro so that a request can begin with the same members and access them
 * directly. */
#define PENDING_REPLY_FIELDS                                                                       \
    struct pending_reply *conn_next; /* The next reply of the connection. */                       \
    struct held *reviewed;           /* A copy of the command under review, or NULL. */            \
    void *owner;                                                                                   \
    void (*on_done)(void *owner,                                                                   \
                    struct pending_reply *pending); /* Set if the owner is not a client. */        \
    struct submit_queue *queue;                     /* NULL for a standalone reply. */             \
    const struct command *command;                                                                 \
    struct transaction *transaction; /* Set for EXEC. */                                           \
    struct loom_slice *argv;         /* Copies, stored after the request. */                       \
    size_t bytes;                    /* The memory that it uses. */                                \
    uint64_t took_ns;                /* The run time, on any node. */                              \
    uint64_t received_ns;            /* The arrival of the command. */                             \
    uint64_t client_wait_id;         /* In a cluster: call.wait_id. */                             \
    uint64_t fence_seq;              /* The fence to wait for (fence_holds()). */                  \
    uint32_t argc;                                                                                 \
    bool done, silent;                                                                             \
    uint8_t db, inline_reply_bytes;                                                                \
    struct reply *long_reply; /* Holds a reply that is too large to be inline. */                  \
    bool is_abandoned;        /* True once no client waits for it. It is atomic. */                \
    char inline_reply[REQUEST_INLINE_REPLY_BYTES];

struct pending_reply {
    PENDING_REPLY_FIELDS
};

/* pending_reply_new_done() creates a pending reply that is already complete, and moves the contents
 * of *reply into it. If `silent` is true, the reply is not sent to the client. The function returns
 * NULL if memory is exhausted. */
struct pending_reply *pending_reply_new_done(struct reply *reply, bool silent);
/* pending_reply_store() moves the contents of *reply into the pending reply. It returns false if
 * the system has no memory for that. */
bool pending_reply_store(struct pending_reply *pending, struct reply *reply);
/* The limits are for a single reply that is stored, and for one that is sent to a client. 0 means
 * none. [any-thread] */
void pending_reply_set_limits(uint64_t stored_bytes, uint64_t sent_bytes);
uint64_t pending_reply_limit(void);
/* pending_reply_begin() is reply_begin() for a reply that will be stored. That reply fails as soon
 * as it outgrows the limit. */
void pending_reply_begin(struct reply *reply, int proto);
/* pending_reply_begin_write() does the same for a write. Its reply fails while the write can still
 * be rolled back, if it could not be stored or sent. */
void pending_reply_begin_write(struct reply *reply, int proto);
/* pending_reply_peek() returns the stored reply, even if it is silent. The result is borrowed and
 * read-only. */
struct reply pending_reply_peek(struct pending_reply *pending);
/* pending_reply_starts_with() returns true if the stored reply begins with `prefix`. */
bool pending_reply_starts_with(struct pending_reply *pending, const char *prefix);
/* pending_reply_bytes() returns the size of the stored reply, or 0 if it is inline. */
static inline size_t pending_reply_bytes(const struct pending_reply *pending)
{
    return pending->long_reply != NULL ? reply_waiting(pending->long_reply) : 0;
}
/* pending_reply_would_block() returns true if the stored reply is a would-block marker. */
static inline bool pending_reply_would_block(struct pending_reply *pending)
{
    return pending->command != NULL && (pending->command->flags & COMMAND_BLOCKS) &&
           pending_reply_starts_with(pending, BLOCKING_MARK);
}
/* pending_reply_append_to() appends the stored reply to `to`, unless it is silent. */
void pending_reply_append_to(struct pending_reply *pending, struct reply *to);
/* pending_reply_clear() discards the stored reply, so that a new one can be stored. */
void pending_reply_clear(struct pending_reply *pending);
void pending_reply_free(struct pending_reply *pending);

#endif
