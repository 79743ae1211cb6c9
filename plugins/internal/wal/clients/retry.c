/* This file makes a connection wait for memory, and then run a request again (see conn_memory.h).
 * Later requests may have run already, so that is possible only if all of them are reads. */
#include "plugins/internal/wal/clients/clients.h"

#include "core/base/mem_limit.h"
#include "core/command/transaction.h"
#include "core/server/conn_memory.h"
#include "core/server/conn_priority.h"
#include "plugins/internal/wal/records/transaction_log.h"
#include "plugins/internal/wal/state/request.h"

/* A command that ran this long before it failed is not repeated without a visible cause, because
 * each attempt holds up its group. */
#define COSTLY_NS 500000000u

static bool is_plain(const struct pending_reply *request)
{
    const struct request *whole = (const struct request *)request;

    return request->queue != NULL && request->command != NULL && !request->silent &&
           (!whole->is_rewritten || whole->original != NULL || request->reviewed != NULL) &&
           whole->uploaded == NULL &&
           (request->transaction == NULL || !request->transaction->runs_once);
}

/* A read such as XREAD also joins a wait queue, but only if it finds nothing. */
static bool only_reads(struct pending_reply *request)
{
    if (!is_plain(request)) return false;
    if (request->transaction != NULL)
        return !(request->transaction->flags & (COMMAND_WRITE | COMMAND_PUBLISHES));
    if ((request->command->flags & (COMMAND_BLOCKS | COMMAND_WRITE)) == COMMAND_BLOCKS)
        return request->done && !pending_reply_would_block(request);
    return command_only_reads(request->command);
}

static struct call call_of(struct loop *loop, const struct pending_reply *request)
{
    return (struct call){.command = request->command,
                         .executor = &loop->executor,
                         .argc = request->argc,
                         .argv = request->argv,
                         .blobs = ((const struct request *)request)->blobs};
}

/* may_run_again() returns true if that changes no result. While a review retries the requests, it
 * runs this one again too. */
static bool may_run_again(const struct conn_requests *t, const struct pending_reply *request)
{
    for (struct pending_reply *later = request->conn_next; later != NULL; later = later->conn_next)
        if (!only_reads(later)) return false;
    if (!is_plain(request) || t->retry_at != NULL) return false;
    /* An earlier step may have had an effect, unless it was an attempt of a script. */
    if (t->conn->session.in_steps && !((const struct request *)request)->is_attempt) return false;
    const struct call call = call_of(t->conn->loop, request);

    return held_fits(&call) &&
           (request->transaction != NULL || command_may_run_again(request->command));
}

/* held_of() returns the command as its client sent it, or NULL if memory ran out. */
static struct held *held_of(struct conn_requests *t, struct pending_reply *request)
{
    struct held *original = ((struct request *)request)->original;
    const struct call call = call_of(t->conn->loop, request);

    if (request->reviewed != NULL) return review_end(t, request);
    ((struct request *)request)->original = NULL;
    return original != NULL ? original : held_new(&call);
}

/* take_back() turns a request and all later ones into held commands. */
static void take_back(struct conn_requests *t, struct pending_reply *request)
{
    struct loop *loop = t->conn->loop;
    struct held **at = &t->held_first;

    for (t->last = &t->first; *t->last != request;) t->last = &(*t->last)->conn_next;
    *t->last = NULL;
    t->window = 1; /* The later reads would otherwise be repeated with every attempt. */
    t->conn->session.waiting = SESSION_HELD;
    t->conn->session.filtered = filters_enabled(&loop->executor.filters) != 0;
    if (request->transaction != NULL) transaction_return(&t->conn->session, request->transaction);
    request->transaction = NULL;
    for (struct pending_reply *next; request != NULL; request = next) {
        struct held *held = held_of(t, request);

        next = request->conn_next;
        t->n--;
        t->bytes -= request->bytes;
        if (t->conn->priority != NULL) priority_client_answered(t->conn, request);
        if (request->done) t->reply_bytes -= pending_reply_bytes(request);
        STORE_RELAXED(request->is_abandoned, true);
        if (request->done) request_free((struct request *)request);
        else request->owner = NULL;
        if (held == NULL && !t->conn->session.close_after_reply)
            requests_close_unheld(&t->conn->session);
        if (held == NULL) continue;
        if ((held->next = *at) == NULL) t->held_last = &held->next;
        *at = held;
        at = &held->next;
        t->bytes += held->bytes;
        t->held_bytes += held->bytes;
    }
}

bool retry_if_memory_lacks(struct conn_requests *t, struct pending_reply *request)
{
    size_t bytes = pending_reply_bytes(request);
    bool is_lost =
        only_reads(request) && pending_reply_starts_with(request, "-" REQUEST_REPLY_LOST);

    if (is_lost || pending_reply_starts_with(request, "-" REQUEST_NO_MEMORY)) bytes = 0;
    else if (bytes <= CONN_ORDINARY_BYTES || !only_reads(request) ||
             conn_memory_admit(t->conn, bytes))
        return false;
    /* In a pipeline of reads that never fit, only the first is repeated. */
    if (!may_run_again(t, request) || (bytes == 0 && t->has_waited_in_vain && only_reads(request)))
        return false;
    if (!conn_memory_wait(t->conn, request->command, bytes, request->took_ns < COSTLY_NS)) {
        t->has_waited_in_vain = only_reads(request);
        return false;
    }
    bool was_refusable = mem_set_refusable(false); /* The copies replace the requests. */

    t->reply_bytes += pending_reply_bytes(request);
    take_back(t, request);
    mem_set_refusable(was_refusable);
    if (t->conn->blocked != NULL) suspend_schedule(t); /* blocked_step() ends the block. */
    return true;
}
