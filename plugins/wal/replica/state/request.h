/* request.h - one command of a client on its way through the log: a copy of it, and then its reply.
 *
 *   made by the submit queue of its connection -> gathered for a group -> in an entry
 *   -> applied, perhaps by another submit queue's thread -> back to its submit queue, done
 *
 * Thread: its submit queue's while it is gathered and once it is done; between the two, the one
 * that holds its group's lock.  Its head is all that its owner sees.
 */
#ifndef PLUGINS_WAL_REPLICA_STATE_REQUEST_H
#define PLUGINS_WAL_REPLICA_STATE_REQUEST_H

#include "core/command/promise.h"

struct record_buffer;

#define REQUEST_OVER_LIMIT "OOM command not allowed when used memory > 'maxmemory'."

/* Where a request comes from, and so what its owner points to. */
enum request_origin {
    REQUEST_OF_CLIENT,
    REQUEST_OF_PEER,    /* another node has forwarded it: forward_in.c */
    REQUEST_OF_SCATTER, /* a part of a command over several groups: scatter.c */
    REQUEST_OF_UPLOAD   /* a chunk of a large value: upload.c */
};

struct request {
    union {
        struct promise head;
        struct {
            PROMISE_FIELDS
        };
    };
    struct request *next;
    struct rights *rights;    /* held; NULL: its scripts may do everything */
    struct loom_blob **blobs; /* NULL: none; else held */
    struct store_key key;
    bool hashed;    /* key is made: a command with one key */
    bool logged;    /* changes something; else a read that keeps its place in the order */
    bool swaps;     /* exchanges databases, see swaps_under_way */
    bool concludes; /* its outcome changes its session: request_conclude() */
    bool no_touch;
    bool tracks;          /* its session does: the node that runs it is told whose it is */
    bool follows;         /* in a cluster: its client has others under way, before it */
    uint8_t origin;       /* enum request_origin */
    bool once;            /* in a cluster: it must not run twice: a change, or a read before one */
    bool repeated;        /* in a cluster: it has been sent before, and may have run */
    bool opens;           /* of a peer: the first of its message that has a number */
    bool bounced;         /* of a peer, which gets it back: this node does not lead */
    uint8_t from;         /* in a cluster: its place in struct streams */
    bool timed;           /* of a peer that wants to be told took_ns */
    uint32_t chunk_bytes; /* in a cluster: not 0: it is a chunk, and has no command */
    uint64_t upload;      /* in a cluster: its values have gone ahead under this id; 0: none have */
    uint64_t until_ms;    /* in a cluster: when to stop looking for a leader, boot time */
    uint64_t order;       /* in a cluster: of those for its group on this node */
    uint64_t stream, number; /* as in record.h; stream 0: the cluster does not know them yet */
    uint64_t term;           /* of a peer: whose leader it is for */
    uint64_t client;         /* session->id */
    uint64_t node;           /* of a peer: its id */
    uint32_t first_partition, n_partitions; /* in a cluster: its group's; see struct call */
    uint8_t proto;
};

/* request_chunk - of one that is a chunk (upload.h): its bytes lie behind it. */
static inline struct slice request_chunk(const struct request *request)
{
    return slice_of(request + 1, request->chunk_bytes);
}

/* request_new - a copy of the call: arguments copied, blobs held.  NULL: no memory. */
struct request *request_new(struct submit_queue *queue, const struct call *call,
                            const struct store_key *key);
/* request_said - a request that is done already: with what reply holds (moved). */
struct request *request_said(struct submit_queue *queue, struct reply *reply, bool silent);
#define request_keep_reply(request, reply) promise_keep_reply(&(request)->head, reply)
#define request_peek_reply(request) promise_peek_reply(&(request)->head)
#define request_says(request, prefix) promise_says(&(request)->head, prefix)
#define request_reply(request, to) promise_reply(&(request)->head, to)
/* request_conclude - its owner, before request_reply(): what the outcome means for the client's
 * session.  WATCH gives it a version; an EXEC that did not run takes back the SELECT that was in
 * it. */
void request_conclude(struct request *request, struct session *session);
/* request_take_reply - append its reply to another, so that it may keep a new one. */
void request_take_reply(struct request *request, struct reply *to);
void request_free(struct request *request);

/* request_new_chunk - the chunk is copied; with chunk.at NULL there is only room for it. */
struct request *request_new_chunk(struct submit_queue *queue, struct slice chunk);
/* request_set_transaction - it is an EXEC, and owns the transaction from now on. */
void request_set_transaction(struct request *request, struct transaction *transaction);
/* request_is_numbered - its number stands in the log, and its reply is kept. */
static inline bool request_is_numbered(const struct request *request)
{
    return request->once && request->stream != 0;
}
/* request_encode - append its records, for the log or for another node.  acknowledged: as in
 * struct record_number. */
void request_encode(const struct request *request, bool for_log, uint64_t acknowledged,
                    struct record_buffer *to);

struct request_list { /* empty: {NULL, &list.first} */
    struct request *first, **last;
};
static inline void request_list_add(struct request_list *list, struct request *request)
{
    request->next = NULL;
    *list->last = request;
    list->last = &request->next;
}
/* request_pop - take the first one off a chain that is not empty. */
static inline struct request *request_pop(struct request **chain)
{
    struct request *request = *chain;

    *chain = request->next;
    request->next = NULL;
    return request;
}
uint32_t request_count(const struct request *chain);
void request_free_all(struct request *chain);

#endif
