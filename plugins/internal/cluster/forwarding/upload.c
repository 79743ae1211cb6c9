/* This file sends the large values of a command through the log in chunks. */
#include "plugins/internal/cluster/forwarding/upload.h"

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/command/transaction.h"
#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/common/mem_limit_part.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/write/batch.h"

#define CHUNK_BYTES (512u << 10)
/* Minimum size of an upload, in chunks. Smaller uploads are not worth the round trips. */
#define LARGE_CHUNKS 4u
/* Maximum number of values in a chunk. Values too small for this stay in their command. */
#define VALUES_PER_CHUNK 1024u
/* An upload that must wait for others tries to begin this many times. Each attempt takes one
 * commit, as does each chunk of the others. */
#define ATTEMPTS_MAX 1024u

struct upload {
    struct request *request;
    struct staged_cursor staged, sent; /* The positions before and after the chunk in flight. */
    uint32_t n_attempts;
};

size_t upload_chunk_bytes(const struct cluster *c)
{
    return c->settings.chunk_bytes != 0 ? c->settings.chunk_bytes : CHUNK_BYTES;
}

bool upload_is_large(const struct cluster *c, uint64_t bytes)
{
    /* Cache mode has no log, and its links divide large messages themselves. */
    return bytes >= LARGE_CHUNKS * upload_chunk_bytes(c) && !cluster_is_cache(c) &&
           bootstrap_state(c) == BOOTSTRAP_FORMED;
}

/* ---- the values of a request ----------------------------------------------------------------- */

/* A request's arguments are walked twice: first to list the large values, then to remove them. The
 * request therefore stays unchanged if the listing fails. */
struct value_walk {
    struct staged *list; /* List to fill in the first pass, or NULL in the second pass. */
    size_t above_bytes;
    uint32_t argument;
    bool failed;
};

static void walk_command(struct value_walk *walk, const struct command *command, uint32_t argc,
                         struct loom_slice *argv, struct blob **blobs)
{
    for (uint32_t i = 0; i < argc; i++, walk->argument++) {
        const struct staged_value value = {walk->argument, argv[i], blobs ? blobs[i] : NULL};

        if (argv[i].len <= walk->above_bytes || !stage_takes(command, argc, i)) continue;
        if (walk->list != NULL) {
            walk->failed |= staged_add(walk->list, &value) != 0;
            walk->list->bytes += argv[i].len;
            continue;
        }
        argv[i] = slice_of("", 0);
        blob_drop(value.blob);
        if (blobs != NULL) blobs[i] = NULL;
    }
}

static bool walk_values(const struct cluster *c, struct request *request, struct staged *list)
{
    struct value_walk walk = {.list = list,
                              .above_bytes = upload_chunk_bytes(c) / VALUES_PER_CHUNK};

    if (request->transaction == NULL)
        walk_command(&walk, request->command, request->argc, request->argv, request->blobs);
    else
        for (struct queued *q = stage_next_write(request->transaction->first); q != NULL;
             q = stage_next_write(q->next))
            walk_command(&walk, q->command, q->argc, q->argv, q->blobs);
    return !walk.failed;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

/* end_upload() frees the upload and returns its request, which the caller then owns. */
static struct request *end_upload(struct upload *upload)
{
    struct request *request = upload->request;

    mem_free(MEM_CONN, upload);
    return request;
}

/* refuse_upload() fails the command without executing it. Chunks that are already staged expire
 * later. */
static void refuse_upload(struct submit_queue *queue, struct upload *upload, const char *error)
{
    submit_queue_count(queue, upload->request);
    request_fail(queue, end_upload(upload), error);
}

static void upload_chunk(struct submit_queue *queue, struct upload *upload)
{
    const struct request *request = upload->request;
    bool is_waiting = upload->n_attempts > 0 && upload->sent.offset == 0;
    size_t capacity =
        STAGE_HEADS_BYTES + (is_waiting ? 1 : upload_chunk_bytes(queue->wal_node->cluster));
    struct request *chunk = request_new_chunk(queue, slice_of(NULL, capacity));

    if (chunk == NULL) {
        refuse_upload(queue, upload, REQUEST_NO_MEMORY);
        return;
    }
    upload->staged = upload->sent;
    chunk->chunk_bytes =
        (uint32_t)staged_chunk(request->uploaded, &upload->sent, (char *)(chunk + 1), capacity);
    chunk->origin = REQUEST_OF_UPLOAD;
    chunk->forget = upload_forget;
    chunk->owner = upload;
    /* The client id orders the chunk, like a write, after that client's earlier reads. */
    chunk->client = request->client;
    request_set_route(chunk, request->group, request->depth);
    submit_queue_continue(queue, chunk, request->group);
}

/* ---- starting and continuing an upload ------------------------------------------------------- */

bool upload_begin(struct submit_queue *queue, const struct call *call, struct request *request,
                  uint32_t group)
{
    const struct cluster *c = queue->wal_node->cluster;
    struct upload *upload;

    if (c == NULL || !request->logged || !upload_is_large(c, request->bytes)) return false;
    upload = mem_alloc(MEM_CONN, sizeof *upload);
    struct staged *values = mem_zalloc(MEM_LOG, sizeof *values);
    uint64_t max_bytes = store_max_memory(queue->wal_node->store);
    bool is_out_of_memory = upload == NULL || values == NULL;

    if (is_out_of_memory || !walk_values(c, request, values) ||
        !upload_is_large(c, values->bytes)) {
        mem_free(MEM_CONN, upload);
        staged_free_all(values);
        return false;
    }
    *upload = (struct upload){.request = request};
    request->uploaded = values;
    if (request->n_partitions == 0) request_route(request, group);
    walk_values(c, request, NULL);
    while (values->id == 0) random_entropy(&values->id, sizeof values->id);
    values->end = (struct staged_cursor){.value = values->n, .offset = values->bytes};
    request->upload = values->id;
    call->session->in_steps = true;
    queue->now_ms = call->now_ms;
    /* The leader would refuse the command too, but only after every member had staged all of its
     * values. */
    if (max_bytes != 0 && values->bytes > max_bytes)
        refuse_upload(queue, upload, call_over_limit_text(queue->wal_node->store, request->db));
    else upload_chunk(queue, upload);
    return true;
}

void upload_done(struct submit_queue *queue, struct request *chunk)
{
    struct upload *upload = chunk->owner;
    uint32_t group = upload->request->group;
    bool staged = request_reply_starts_with(chunk, "+OK"),
         lost = request_reply_starts_with(chunk, "-UNCERTAIN");
    /* The uploads to other groups may hold the memory that this one lacks. */
    bool must_wait = request_reply_starts_with(chunk, "-TRYAGAIN " STAGE_FULL) ||
                     (request_reply_starts_with(chunk, "-" REQUEST_NO_MEMORY) &&
                      upload->request->bytes <= mem_limit_part(HEADROOM_ORDINARY_PARTS));

    reply_begin(&queue->reply, upload->request->proto, 0);
    request_reply(chunk, &queue->reply);
    chunk->origin = REQUEST_OF_CLIENT;
    request_free(chunk);
    if (lost) {
        refuse_upload(queue, upload,
                      "TRYAGAIN the leader was lost while a large value was being sent; "
                      "the command was not executed");
    } else if (must_wait && ++upload->n_attempts < ATTEMPTS_MAX) {
        upload->sent = upload->staged;
        upload_chunk(queue, upload);
    } else if (!staged) { /* The chunk's error becomes the command's reply. */
        request_keep_reply(upload->request, &queue->reply);
        submit_queue_count(queue, upload->request);
        request_deliver(queue, end_upload(upload));
    } else if (upload->sent.offset < upload->request->uploaded->bytes) {
        upload_chunk(queue, upload);
    } else {
        submit_queue_continue(queue, end_upload(upload), group);
    }
}

/* restore_command() puts the values back that belong to one command, whose first argument has the
 * number `first`. It returns the next value. */
static const struct staged_value *restore_command(const struct staged *values,
                                                  const struct staged_value *value, uint32_t first,
                                                  uint32_t argc, struct loom_slice *argv,
                                                  struct blob **blobs)
{
    for (; value < values->values + values->n && value->argument - first < argc; value++) {
        uint32_t i = value->argument - first;

        argv[i] = value->bytes;
        if (blobs == NULL) continue;
        blob_drop(blobs[i]); /* An abandoned execution on this node may have filled it. */
        blobs[i] = value->blob != NULL ? blob_hold(value->blob) : NULL;
    }
    return value;
}

struct request *upload_cancel(struct request *request)
{
    if (request->origin == REQUEST_OF_UPLOAD) {
        struct request *chunk = request;

        request = end_upload(chunk->owner);
        chunk->origin = REQUEST_OF_CLIENT;
        request_free(chunk);
    }
    struct staged *values = request->uploaded;

    if (values == NULL) return request;
    const struct staged_value *value = values->values;
    uint32_t first = 0;

    if (request->transaction == NULL)
        restore_command(values, value, 0, request->argc, request->argv, request->blobs);
    else
        for (struct queued *q = stage_next_write(request->transaction->first); q != NULL;
             q = stage_next_write(q->next)) {
            value = restore_command(values, value, first, q->argc, q->argv, q->blobs);
            first += q->argc;
        }
    staged_free_all(values);
    request->uploaded = NULL;
    request->upload = 0;
    return request;
}

void upload_forget(struct request *chunk) { request_free(end_upload(chunk->owner)); }
