/* This file creates, encodes and frees requests. */
#include "plugins/internal/wal/state/request.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/arguments.h"
#include "core/command/transaction.h"
#include "core/server/conn_suspend.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/forward_record.h"
#include "plugins/internal/wal/records/transaction_log.h"
#include "plugins/internal/wal/state/delivery.h"

struct request *request_new(struct submit_queue *queue, const struct call *call,
                            const struct store_key *key)
{
    struct arguments_size size = arguments_size(call);
    size_t bytes = sizeof(struct request) + size.bytes;
    struct request *request = mem_alloc(MEM_CONN, bytes);

    if (request == NULL) return NULL;
    /* The inline reply is a quarter of the struct, and needs no initial value. */
    memset(request, 0, offsetof(struct request, inline_reply));
    memset((char *)request + sizeof request->head, 0, sizeof *request - sizeof request->head);
    request->queue = queue;
    request->command = call->command;
    request->argc = call->argc;
    request->bytes = bytes + size.blob_bytes;
    request->client = call->session->id;
    request->client_wait_id = call->wait_id;
    request->db = call->session->db;
    request->proto = call->session->proto;
    request->no_touch = call->session->no_touch;
    request->tracks = call->session->tracks;
    request->is_monitored = call->executor != NULL && (filters_enabled(&call->executor->filters) &
                                                       call->executor->filters.following);
    request->silent = call->silent;
    request->is_rewritten = call->is_rewritten;
    request->argv = (struct loom_slice *)(void *)(request + 1);
    request->blobs = arguments_copy(call, request->argv);
    if (call->session->permissions != NULL && permissions_are_forwarded(call->command)) {
        request->permissions = permissions_hold(call->session->permissions);
        request->bytes += request->permissions->text.len;
    }
    if (key != NULL) {
        request->key = *key;
        request->key.key.at = request->argv[call->command->first_key].data;
        request->hashed = true;
    }
    return request;
}

struct request *request_new_chunk(struct submit_queue *queue, struct loom_slice chunk)
{
    struct request *request = mem_alloc(MEM_CONN, sizeof *request + chunk.len);

    if (request == NULL) return NULL;
    *request = (struct request){.queue = queue,
                                .bytes = sizeof *request + chunk.len,
                                .chunk_bytes = (uint32_t)chunk.len,
                                .logged = true,
                                .proto = 2};
    if (chunk.data != NULL) memcpy(request + 1, chunk.data, chunk.len);
    return request;
}

void request_set_transaction(struct request *request, struct transaction *transaction)
{
    request->transaction = transaction;
    request->logged = true;
    request->bytes += transaction_bytes(transaction);
}

bool request_can_be_sent(const struct request *request)
{
    size_t bytes = request_sent_bytes(request);

    return bytes <= MEM_LARGE_BYTES || headroom_has_copies(bytes, 3);
}

size_t request_sent_bytes(const struct request *request)
{
    size_t uploaded = request->uploaded != NULL ? request->uploaded->bytes : 0;

    return request->bytes > uploaded ? request->bytes - uploaded : 0;
}

void request_encode(const struct request *request, uint64_t acknowledged, struct record_buffer *to)
{
    bool numbered = request_is_numbered(request);

    if (request->upload != 0) record_upload(to, request->upload);
    if (numbered)
        record_number(to, &(struct record_number){request->session_id, acknowledged,
                                                  request->number, request->proto == 3});
    if (request->is_attempt) record_attempt(to, &request->script.history);
    if (request->permissions != NULL) record_permissions(to, request->permissions->text);
    else if (request->client_wait_id != 0) record_wait_id(to, request->client_wait_id);
    if (request->chunk_bytes != 0) record_chunk(to, request_chunk(request));
    else if (request->transaction == NULL)
        record_command(to, request->db, request->argc, request->argv);
    else transaction_encode(request->transaction, to);
}

#define SMALL_REPLY_BYTES 1024u /* A reply of at most this size may use the reserve. */

/* owns_blob() returns true if a blob exists only for this reply, as that of DUMP does. */
static bool owns_blob(const struct reply *reply)
{
    for (uint32_t i = reply->blob_start; i < reply->n_blobs; i++)
        if (LOAD_RELAXED(reply->blobs[i].blob->refs) == 1) return true;
    return false;
}

static bool fits_in_half_of_reserve(size_t bytes)
{
    return mem_available_bytes() - (int64_t)bytes > -(int64_t)mem_limit_get().reserve_bytes / 2;
}

static bool may_store_reply(const struct reply *reply)
{
    size_t bytes = reply->bytes - reply->start;

    if (reply->failed != REPLY_NO_FAILURE) return false;
    if (bytes > SMALL_REPLY_BYTES || owns_blob(reply)) return mem_is_available(0);
    return bytes <= REQUEST_INLINE_REPLY_BYTES || reply->at[reply->start] == '-' ||
           fits_in_half_of_reserve(0);
}

static __attribute__((noinline, cold)) void replace_with_error(struct reply *reply)
{
    reply_begin(reply, reply->proto, reply->limit);
    reply_error(reply, REQUEST_REPLY_LOST "does not fit in server.process_memory_max");
}

void request_store_reply(struct pending_reply *pending, struct reply *reply)
{
    if (!may_store_reply(reply)) replace_with_error(reply);
    pending_reply_store(pending, reply);
}

bool request_keep_reply(struct request *request, struct reply *reply)
{
    static const char at_origin[] = "-" REQUEST_AT_ORIGIN "\r\n";
    bool keeps_own = request->has_own_reply && reply->n_blobs == 0 &&
                     slice_equal(slice_of(reply->at + reply->start, reply_waiting(reply)),
                                 slice_of_text(at_origin));
    bool is_final = request->has_written && !reply->failed;

    request->has_own_reply = request->has_written = false;
    if (keeps_own) return true;
    if (request->long_reply != NULL) pending_reply_clear(&request->head);
    request->inline_reply_bytes = 0;
    if (!is_final) {
        request_store_reply(&request->head, reply);
        return true;
    }
    bool was_refusable = mem_set_refusable(false);
    bool is_kept = pending_reply_store(&request->head, reply);

    mem_set_refusable(was_refusable);
    return is_kept;
}

struct request *request_new_completed(struct submit_queue *queue, struct reply *reply, bool silent)
{
    struct request *request = mem_zalloc(MEM_CONN, sizeof *request);

    if (request == NULL) return NULL;
    request->queue = queue;
    request->bytes = sizeof *request;
    request->silent = silent;
    request->done = true;
    request_keep_reply(request, reply);
    return request;
}

struct request *request_new_timeout(const struct request *pending)
{
    uint32_t flags = pending->command != NULL ? pending->command->flags : COMMAND_WRITE;
    bool is_read =
        (flags & (COMMAND_READ | COMMAND_WATCHES)) && !(flags & (COMMAND_WRITE | COMMAND_BLOCKS));
    struct reply reply = {0};

    reply_begin(&reply, 2, 0);
    reply_error(
        &reply, "%s",
        is_read ? "TRYAGAIN timed out waiting for a full or stalled disk: no result is available"
                : "UNCERTAIN timed out waiting for a full or stalled disk: this command "
                  "may or may not be executed");
    struct request *error =
        reply.failed ? NULL : request_new_completed(pending->queue, &reply, pending->silent);

    reply_free(&reply);
    if (error == NULL) return NULL;
    error->concludes = pending->concludes;
    error->command = pending->command;
    error->db = pending->db;
    return error;
}

static void conclude_exec(struct request *request, struct session *session)
{
    struct reply executed = {0}, complete = {0};
    const struct call exec = {.executor = request->queue->executor,
                              .store = request->queue->wal_node->store,
                              .session = session,
                              .reply = &complete,
                              .now_ms = clock_unix_ms()};
    bool is_skipped = request->silent && !session->reply_off;

    request->silent = false;
    request_take_reply(request, &executed);
    pending_reply_begin(&complete, session->proto);
    /* The transaction is committed, and the copy replaces a reply that has been admitted. */
    size_t bytes = executed.bytes - executed.start + SMALL_REPLY_BYTES;
    bool was_refusable = mem_set_refusable(mem_is_refusable && !fits_in_half_of_reserve(bytes));

    reply_reserve(&complete, bytes);
    mem_set_refusable(was_refusable);
    transaction_conclude(&exec, request->transaction, &executed);
    if (executed.failed) complete.failed = executed.failed;
    if (complete.failed) replace_with_error(&complete);
    pending_reply_store(&request->head, &complete);
    /* As in the executor, the mode is read again, because CLIENT REPLY may have changed it. */
    request->silent = is_skipped || session->reply_off;
    reply_free(&executed);
    reply_free(&complete);
}

void request_conclude(struct request *request, struct session *session)
{
    static const char ok[] = "+OK\r\n";
    uint64_t version = VERSIONS_NEVER;

    if (!request->concludes) return;
    /* The error from request_new_timeout() has the command EXEC, but no transaction. */
    if (request->transaction != NULL ||
        (request->command != NULL && !(request->command->flags & COMMAND_WATCHES))) {
        if (request_reply_starts_with(request, "*") && !request_reply_starts_with(request, "*-1"))
            conclude_exec(request, session);
        return;
    }
    if (request->inline_reply_bytes > 3 && request_reply_starts_with(request, ":") &&
        bytes_to_u64(slice_of(request->inline_reply + 1, request->inline_reply_bytes - 3u),
                     &version)) {
        memcpy(request->inline_reply, ok, sizeof ok);
        request->inline_reply_bytes = sizeof ok - 1;
    }
    transaction_watch_complete(session, version);
}

void request_take_reply(struct request *request, struct reply *to)
{
    request_reply(request, to);
    pending_reply_clear(&request->head);
}

void request_free(struct request *request)
{
    if (request->origin != REQUEST_OF_CLIENT) request->forget(request);
    if (request->permissions != NULL) permissions_drop(request->permissions);
    arguments_drop(request->argc, request->blobs);
    if (request->original != NULL) held_free(request->original);
    if (request->uploaded != NULL) staged_free_all(request->uploaded);
    if (request->transaction != NULL) transaction_destroy(request->transaction);
    pending_reply_free(&request->head);
}

void request_free_all(struct request *list)
{
    while (list != NULL) request_free(request_pop(&list));
}

uint32_t request_count(const struct request *list)
{
    uint32_t n = 0;

    for (; list != NULL; list = list->next) n++;
    return n;
}
