/* A request is one client command on its way through the log. It holds a copy of the command and
 * later the reply.
 *
 *   created by the connection's submit queue -> batched for a group
 *     -> executed, possibly by another queue's thread -> delivered to its submit queue
 *
 * Thread: The submit queue's thread owns the request while it is batched and after it is delivered.
 * In between, the thread that holds the group's lock owns it. The connection sees only the member
 * `head`. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_REQUEST_H
#define PLUGINS_INTERNAL_WAL_STATE_REQUEST_H

#include "core/command/pending_reply.h"
#include "plugins/internal/common/script_scope.h"

struct record_buffer;
struct staged;

#define REQUEST_LOADING "LOADING LoomCache is loading the dataset in memory"

/* This replaces a reply that no client would read. The statistics do not count it. */
#define REQUEST_ABANDONED "ERR the client no longer waits for this reply"
#define REQUEST_REPLY_NOT_SENT                                                                     \
    REQUEST_REPLY_LOST "cannot be sent between nodes: the copies do not fit in "                   \
                       "server.process_memory_max. Request less data at a time"
/* Both arguments are the number of the database. */
#define REQUEST_MISMATCHED                                                                         \
    "TRYAGAIN database %d is unavailable until all nodes "                                         \
    "have the same value of [database.%d] sharded"
/* A leader gives this reply to a resent command that its own node has executed. */
#define REQUEST_AT_ORIGIN "UNCERTAIN the command was executed, but its reply was lost"

/* The origin of a request determines the type to which its `owner` points. */
enum request_origin {
    REQUEST_OF_CLIENT,
    REQUEST_OF_PEER, /* Another node forwarded the request (forward_in.c). */
    /* The request is one part of a command that spans several groups (scatter.c). */
    REQUEST_OF_SCATTER,
    REQUEST_OF_EXEC,   /* The request is one group's part of a transaction (divide.c). */
    REQUEST_OF_UPLOAD, /* The request is a chunk of a large value (upload.c). */
    /* The request is a client's script that may have to be sent again (script_route.c). */
    REQUEST_OF_SCRIPT,
    REQUEST_OF_READS /* The request is a read ticket (read_ticket.h), and has no command. */
};

/* This is the state of a request that is an attempt of a script. Only the history is forwarded. */
struct request_script {
    struct script_history history;
    uint8_t n_moves;
    bool is_exclusive;  /* True if no other command of the client can be in flight. */
    bool may_read_here; /* True if a follower may run the next attempt on its own copy. */
};

struct request {
    union {
        struct pending_reply head;
        struct {
            PENDING_REPLY_FIELDS
        };
    };
    struct request *next;
    /* Unless the origin is REQUEST_OF_CLIENT, request_free() calls this to detach the request from
     * its owner. */
    void (*forget)(struct request *request);
    /* Reference to the ACL permissions for the request's scripts, or NULL if they are
     * unrestricted. */
    struct permissions *permissions;
    const struct request *parent; /* The request of which this is a part (scatter.c), or NULL. */
    struct held *original;        /* The command as the client sent it if is_rewritten, or NULL. */
    struct blob **blobs;          /* References to the blobs of large arguments, or NULL. */
    union {
        struct store_key key;
        struct request_script script;
    };
    bool hashed;     /* True if `key` is set, which is the case for a command with one key. */
    bool is_attempt; /* True if `script` is set. */
    /* True for a write. False for a read that is queued only to preserve the order. */
    bool logged;
    /* In a cluster: true if the stored reply is from an execution on this node that was abandoned.
     * It is the right reply if the new leader says that this execution was committed. */
    bool has_own_reply;
    bool has_written; /* True from the execution of a write until its reply is kept. */
    bool concludes;   /* True if the result changes the client's session. See request_conclude(). */
    bool no_touch;
    bool is_rewritten; /* True if the arguments are no longer the client's (normalize.h). */
    /* True if the client sends this command to every node, so that its result may exist already. */
    bool is_fanned_out;
    /* True if the client uses tracking. The executing node then receives the client's id. */
    bool tracks;
    bool is_monitored; /* True if the node of the client has a MONITOR. */
    bool follows;   /* In a cluster: true if earlier requests of the same client are in flight. */
    uint8_t origin; /* An enum request_origin. */
    /* In a cluster: true if the request must not run twice. This applies to a write and to a read
     * that precedes a write. */
    bool once;
    bool repeated; /* In a cluster: true if the request has been sent before and may have run. */
    /* In a cluster: true if the request may have brought down a leader. It then gets the reply of
     * an earlier execution or an error, but is not executed again. */
    bool is_suspect;
    uint32_t lost_term; /* The low bits of the term of a leader that was lost with it, or 0. */
    /* For a peer's request: true if it is the first numbered request in its message. */
    bool first_in_message;
    /* For a peer's request: true if it is returned unexecuted because this node is not the
     * leader. */
    bool bounced;
    uint8_t from; /* In a cluster: index of the request's session in struct forward_sessions. */
    /* In a cluster: the size of the chunk if the request is an upload chunk, which has no command.
     * Otherwise 0. */
    uint32_t chunk_bytes;
    /* In a cluster: id of the upload that carried the request's large values, or 0. */
    uint64_t upload;
    /* In a cluster: the Unix time at which the request reached this node. */
    uint64_t arrived_ms;
    uint64_t until_ms; /* In a cluster: deadline for finding a leader, by clock_boot_ms(). */
    /* In a cluster: position among this node's requests for the group. While a read waits on its
     * own thread, this is the number of its ticket instead. */
    uint64_t order;
    /* Forwarding session id and sequence number (forward_record.h). The id is 0 on a standalone
     * node. */
    uint64_t session_id, number;
    uint64_t acknowledged; /* For a peer's request: as in struct record_number. */
    uint64_t term;   /* For a peer's request: the term of the leader to which it is addressed. */
    uint64_t client; /* The client's session->id. */
    uint64_t node;   /* For a peer's request: the peer's node id. */
    /* In a cluster: the partitions of the request's group. See struct call. */
    uint32_t first_partition, n_partitions;
    /* In a cluster: the group to which the request is routed, and the depth that the sender expects
     * it to have. They are valid if n_partitions is not 0. */
    uint16_t group;
    uint8_t depth;
    bool is_out;   /* True while the request counts in its submit queue's n_out. */
    bool is_stale; /* True if it was not executed because its group has been split (reroute.h). */
    uint8_t proto;
    /* The large values that an upload has taken out of the arguments, or NULL. A split makes the
     * upload start again. */
    struct staged *uploaded;
};

/* request_chunk() returns the data of an upload chunk (upload.h), which is stored directly after
 * the struct. */
static inline struct loom_slice request_chunk(const struct request *request)
{
    return slice_of(request + 1, request->chunk_bytes);
}

/* request_new() creates a request from a call. It copies the arguments and takes references to the
 * blobs. It returns NULL if memory is exhausted. */
struct request *request_new(struct submit_queue *queue, const struct call *call,
                            const struct store_key *key);
/* request_new_completed() creates a request that is already done and moves the contents of reply
 * into it. It returns NULL if memory is exhausted. */
struct request *request_new_completed(struct submit_queue *queue, struct reply *reply, bool silent);
/* request_new_timeout() creates a completed request with the error for a client that stops waiting
 * for `pending`. It reads only members that do not change while another thread owns `pending`. It
 * returns NULL if memory is exhausted. */
struct request *request_new_timeout(const struct request *pending);
/* request_keep_reply() moves *reply into the request, in place of any earlier reply. The reply of
 * a write that has just run was limited while it was built, and is always kept. The function
 * returns false if the system has no memory even for that reply. */
bool request_keep_reply(struct request *request, struct reply *reply);
/* A whole batch of requests is answered before any connection can be charged. This function
 * therefore stores the reply of one command only if memory is available, and otherwise an error. */
void request_store_reply(struct pending_reply *pending, struct reply *reply);
#define request_peek_reply(request) pending_reply_peek(&(request)->head)
#define request_reply_starts_with(request, prefix)                                                 \
    pending_reply_starts_with(&(request)->head, prefix)
#define request_reply(request, to) pending_reply_append_to(&(request)->head, to)
/* request_conclude() updates the client's session from the request's result. The owner calls it
 * before request_reply(). WATCH records the returned version. An EXEC that has succeeded runs its
 * local commands (transaction_log.h). */
void request_conclude(struct request *request, struct session *session);
/* request_take_reply() appends the request's reply to `to` and clears it, so that the request can
 * store a new reply. */
void request_take_reply(struct request *request, struct reply *to);
void request_free(struct request *request);

/* request_new_chunk() creates a request with a copy of an upload chunk. If chunk.data is NULL, it
 * only allocates the space. */
struct request *request_new_chunk(struct submit_queue *queue, struct loom_slice chunk);
/* request_set_transaction() turns the request into an EXEC and passes ownership of the transaction
 * to it. */
void request_set_transaction(struct request *request, struct transaction *transaction);
/* request_set_history() makes a forwarded request an attempt if its record says so. */
static inline void request_set_history(struct request *request,
                                       const struct script_history *history)
{
    if (history->seed == 0 || request->hashed) return;
    request->is_attempt = true;
    request->script.history = *history;
}
/* request_is_numbered() returns true if the request's sequence number is written to the log and its
 * reply is kept (replies.h). */
static inline bool request_is_numbered(const struct request *request)
{
    return request->once && request->session_id != 0;
}
static inline bool request_may_be_slow(const struct request *request)
{
    return request->command != NULL && !(request->command->flags & COMMAND_FAST);
}
/* request_is_abandoned() returns true if no client waits for an unfinished request. [any-thread] */
static inline bool request_is_abandoned(const struct request *request)
{
    while (request->parent != NULL) request = request->parent;
    return LOAD_RELAXED(request->is_abandoned);
}
/* request_can_be_sent() returns true if there is memory to encode a request and to queue the
 * message. The receiver needs no more than that. */
bool request_can_be_sent(const struct request *request);
/* request_sent_bytes() returns the size of a request without its uploaded values. */
size_t request_sent_bytes(const struct request *request);
/* request_encode() appends the request's records to `to` for forwarding.
 * acknowledged has the same meaning as in struct record_number. */
void request_encode(const struct request *request, uint64_t acknowledged, struct record_buffer *to);

/* A list of requests. An empty list is {NULL, &list.first}. */
struct request_list {
    struct request *first, **last;
};
static inline void request_list_add(struct request_list *list, struct request *request)
{
    request->next = NULL;
    *list->last = request;
    list->last = &request->next;
}
/* request_pop() removes and returns the first request of a non-empty list. */
static inline struct request *request_pop(struct request **list)
{
    struct request *request = *list;

    *list = request->next;
    request->next = NULL;
    return request;
}
uint32_t request_count(const struct request *list);
void request_free_all(struct request *list);

#endif
